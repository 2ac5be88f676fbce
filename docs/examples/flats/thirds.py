"""A custom learning dynamic; see docs/mechanisms/goods.md."""

import numpy as np


class Thirds:
    """Beliefs that weight the newest message by two thirds and the previous one by one third."""

    def __init__(self):
        self.before = self.now = {}

    def update(self, messages):
        """Take this round's messages by sender (the agent's own under "") and return the beliefs."""
        self.before, self.now = (self.now or messages), dict(messages)
        return {j: (2 * m + self.before[j]) / 3 for j, m in messages.items()}

    def spread(self, agent):
        """Return the largest difference between an agent's remembered and newest messages."""
        return float(np.abs(self.before[agent] - self.now[agent]).max())

    def state(self):
        """Return a snapshot of plain values. It must not be None or be modified later."""
        return self.now

    def restore(self, state):
        self.now = dict(state)
