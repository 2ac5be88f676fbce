"""Valid and invalid examples of user-defined learning dynamics."""

import numpy as np


class Halfway:
    """An independent implementation of k-period dynamics with k = 2: the mean of the last two messages."""

    def __init__(self):
        self.before, self.now = {}, {}

    def update(self, messages):
        self.before, self.now = self.now or messages, dict(messages)
        return {j: (m + self.before[j]) / 2 for j, m in messages.items()}

    def spread(self, agent):
        return float(np.abs(self.before[agent] - self.now[agent]).max())

    def state(self):
        return self.now

    def restore(self, state):
        self.now = dict(state)


class Forgetful:
    """A learning rule that is invalid because it lacks the methods ``restore`` and ``spread``."""

    def update(self, messages):
        return messages

    def state(self):
        return ()


class Demanding:
    """Invalid dynamics whose constructor requires an argument."""

    def __init__(self, patience):
        self.patience = patience
