"""A protocol whose agent b is killed late, and then replays its log slowly."""

import os
import signal
import threading
import time
from pathlib import Path

from vicinal.mechanisms import Say

KILLED_IN = 40
REPLAY_STEP_SECONDS = 0.2  # the whole replay takes 8 s


def train(config):
    """Only replayed steps take time. Without the rule ``folder``, nobody is killed."""
    folder = config.rules.get("folder") if config.agent == "b" else None
    is_restarted = folder is not None and Path(folder, "killed").exists()
    if is_restarted:
        Path(folder, "replaying").touch()
    x = 0.1 if config.agent == "a" else 0.7
    for k in range(KILLED_IN + 5):
        heard = yield Say(x)
        if is_restarted and k == config.rules.get("stuck_in"):
            threading.Event().wait()
        if is_restarted and k < KILLED_IN:
            time.sleep(config.rules.get("step_seconds", REPLAY_STEP_SECONDS))
        if folder is not None and not is_restarted and k == KILLED_IN:
            Path(folder, "killed").touch()
            os.kill(os.getpid(), signal.SIGKILL)
        # The values do not converge, so every round shows in the result.
        x = (3.7 * x + sum(heard.messages.values())) % 1.0
    return x
