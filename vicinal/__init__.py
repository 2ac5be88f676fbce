"""A distributed runtime for strategic agents that allocate by messages to graph neighbours only.

>>> import vicinal
>>> result = vicinal.run("topologies/binary-tree-31.toml")  # doctest: +SKIP

The names below are those of ``vicinal.runner``, loaded on first use: an agent's process needs none of them.
"""

from __future__ import annotations

import os.path
from typing import TYPE_CHECKING, Any

from vicinal._compat.finder import install as _install_former_names

if TYPE_CHECKING:
    from vicinal.runner import Result as Result
    from vicinal.runner import RunFailed as RunFailed
    from vicinal.runner import RunResult as RunResult
    from vicinal.runner import UserError as UserError
    from vicinal.runner import plot as plot
    from vicinal.runner import run as run
    from vicinal.runner import run_async as run_async

# A checkout reaches the folders by links; an unpacked sdist has none, and the folders lie beside this one.
if not os.path.isdir(f"{__path__[0]}/node"):
    __path__.append(os.path.dirname(__path__[0]))

_install_former_names()

__version__ = "0.2.0"
__all__ = ["Result", "RunFailed", "RunResult", "UserError", "plot", "run", "run_async"]


def __getattr__(name: str) -> Any:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from vicinal import runner

    return getattr(runner, name)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
