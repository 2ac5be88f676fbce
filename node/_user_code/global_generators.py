"""Let each process draw its own numbers from ``random`` and ``numpy.random``.

Every process imports the user's modules again. If one begins with ``np.random.seed(42)``, all processes would
go on with the same numbers. So imports draw from states of their own, which agents never see. Data that the
modules draw is then still equal everywhere, and a late import does not undo an agent's own seed.
"""

import contextlib
import os
import random
import sys
from collections.abc import Iterator
from importlib.machinery import SourceFileLoader
from types import ModuleType
from typing import Any

from vicinal.node._user_code.imports import is_in_requested_package
from vicinal.node._user_code.source_files import is_bundled, is_user_file

# The generator behind `random`. It is used directly, because a simulation replaces the module's functions.
GLOBAL_GENERATOR: random.Random = vars(random)["_inst"]

_execute_module = SourceFileLoader.exec_module
# The states that the latest import has left, by the generator's module. It is None during an import.
_states_of_imports: dict[str, Any] | None = {}


def separate_draws_of_imports() -> None:
    """From now on, keep the seeds and draws of the user's imports from the rest of this process.

    Call it only in a process that vicinal has started. It replaces a method of Python's loader, because
    agents, pickles and vicinal all import modules, each in their own way.
    """
    SourceFileLoader.exec_module = _execute_apart  # type: ignore[method-assign,assignment]


def seed_for_run(seed: int) -> None:
    """Seed both generators from a run's seed. Their numbers differ from those of ``random.Random(seed)``."""
    import numpy.random

    GLOBAL_GENERATOR.seed(f"global generators {seed}")
    numpy.random.seed([GLOBAL_GENERATOR.getrandbits(32) for _ in range(4)])


def _execute_apart(loader: SourceFileLoader, module: ModuleType) -> None:
    is_users = not is_bundled(loader.name) and (
        is_in_requested_package(loader.name) or is_user_file(os.fspath(loader.path))
    )
    with _use_states_of_imports() if is_users else contextlib.nullcontext():
        _execute_module(loader, module)


@contextlib.contextmanager
def _use_states_of_imports() -> Iterator[None]:
    global _states_of_imports
    if _states_of_imports is None:  # one module imports another
        yield
        return
    own_states = _swap_states(_states_of_imports)
    _states_of_imports = None
    try:
        yield
    finally:
        _states_of_imports = _swap_states(own_states)


def _swap_states(states: dict[str, Any]) -> dict[str, Any]:
    """Give the generators these states, and return their previous ones.

    A generator that has no entry is seeded from the system's entropy.
    """
    previous: dict[str, Any] = {"random": GLOBAL_GENERATOR.getstate()}
    if "random" in states:
        GLOBAL_GENERATOR.setstate(states["random"])
    else:
        GLOBAL_GENERATOR.seed()
    if (numpy_random := sys.modules.get("numpy.random")) is not None:
        previous["numpy.random"] = numpy_random.get_bit_generator(), numpy_random.get_state(legacy=False)
        if "numpy.random" in states:
            bit_generator, state = states["numpy.random"]
            numpy_random.set_bit_generator(bit_generator)
            numpy_random.set_state(state)
        else:
            numpy_random.seed()
    return previous
