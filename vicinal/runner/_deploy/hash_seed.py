"""Let the agents of a deployment hash strings alike, as those that one runner launches do.

Otherwise agents that shard by ``hash(name)``, or take the first member of a set, disagree without an error.
"""

from __future__ import annotations

import os
import sys

from vicinal.broker._system.portability import is_posix

# Any number would do. It is fixed, because a deployment's processes are started one by one, and again later.
SHARED_HASH_SEED = {"PYTHONHASHSEED": "1"}


def choose_hash_seed() -> dict[str, str]:
    """Return the variable to add for an agent's process on this machine, or {} if a seed is set already."""
    return SHARED_HASH_SEED if os.environ.get("PYTHONHASHSEED", "") in ("", "random") else {}


def restart_with_hash_seed() -> None:
    """Start this program again if it lacks a hash seed, which Python reads only when it starts."""
    if is_posix() and (variables := choose_hash_seed()):
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], os.environ | variables)
