"""See whether agents that share a process seed a global random generator, which all of them draw from.

Draws alone are a valid sample in every mode, so they are not watched.
"""

import functools
import random
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal.node._user_code.source_files import is_user_file
from vicinal.node.protocol._rules.async_rules import has_async_agents
from vicinal.node.protocol._rules.world import find_world

_MODULES: dict[str, Any] = {"random": random, "np.random": np.random}
_TORCH = "torch"
_lock = threading.Lock()
_watches: list[SeedWatch] = []


class SeedWatch:
    """The calls of ``seed`` that the user's functions make in this thread, until ``finish``.

    Args:
        rules: the agents' public rules, by which the notice chooses its advice.
    """

    def __init__(self, rules: Mapping[str, Any]) -> None:
        self.thread = threading.get_ident()
        self.seeded: set[str] = set()
        self._rules = rules
        self._torch_seed = _read_torch_seed()
        # Under `intercept`, each simulated agent has its own `random`.
        self.labels = ["np.random"] if rules.get("intercept") else list(_MODULES)
        with _lock:
            for label in self.labels:
                if not isinstance(seed := _MODULES[label].seed, _WatchedSeed):
                    _MODULES[label].seed = _WatchedSeed(label, seed)
            _watches.append(self)

    def finish(self) -> dict[str, str]:
        """Stop watching. Return a notice that fails the run if an agent has seeded a generator."""
        with _lock:
            _watches.remove(self)
            for label, module in _MODULES.items():
                if isinstance(module.seed, _WatchedSeed) and not any(label in x.labels for x in _watches):
                    module.seed = module.seed.original
        # `fork_rng` restores the seed, so the way that the manual teaches leaves no trace.
        if self._torch_seed not in (None, _read_torch_seed()):
            self.seeded.add(_TORCH)
        return {"seeded": _describe_seeding(sorted(self.seeded), self._rules)} if self.seeded else {}


class _WatchedSeed:
    """A module's function ``seed``, which tells the watches of its caller's thread."""

    def __init__(self, label: str, original: Callable[..., None]) -> None:
        functools.update_wrapper(self, original)
        self.original = original
        self._label = label

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "original"), name)  # such as a method's `__self__`

    def __call__(self, *arguments: object, **keywords: object) -> None:
        caller = sys._getframe(1).f_code
        if caller.co_name != "<module>" and is_user_file(caller.co_filename):
            for watch in _watches:
                if watch.thread == threading.get_ident():
                    watch.seeded.add(self._label)
        self.original(*arguments, **keywords)


def _read_torch_seed() -> int | None:
    """Return the seed of PyTorch's global generator, or None unless the user's code has imported PyTorch."""
    read = getattr(sys.modules.get(_TORCH), "initial_seed", None)
    return None if read is None else int(read())


def _describe_seeding(modules: Sequence[str], rules: Mapping[str, Any]) -> Notice:
    cures = {
        "random": "random.Random(seed)",
        "np.random": "np.random.default_rng(seed)",
        _TORCH: "torch.Generator().manual_seed(seed)",
    }
    own = "node.random" if has_async_agents(rules) else "config.random"
    text = (
        f"the agents seeded the global generator of {' and of '.join(modules)}, which they share here but "
        f"not in separate processes; draw from {own}, or give each agent"
        f"{' and the world' if find_world(rules) else ''} a generator of its own, such as "
        f"{' and '.join(cures[module] for module in modules)}"
    )
    if _TORCH in modules:
        text += (
            ". Layers and dropout take none, so create and call them inside `with torch.random.fork_rng():`, "
            "after torch.manual_seed, and yield outside that block"
        )
    return Notice("global-random", text, "fault")
