"""Launch, monitor and judge runs. The runner takes no part in the agents' protocol.

>>> from vicinal.runner import run
>>> result = run("topologies/binary-tree-31.toml")  # doctest: +SKIP

The exported names are imported on first use, so that ``vicinal --help`` starts quickly.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vicinal._compat.results import RunResult as RunResult
    from vicinal.node._standing.decision import Decision as Decision
    from vicinal.node._standing.schedule import Schedule as Schedule
    from vicinal.runner._compare import compare as compare
    from vicinal.runner._standing.api import StandingAgent as StandingAgent
    from vicinal.runner._standing.api import join as join
    from vicinal.runner.api import open_run as open_run
    from vicinal.runner.api import run as run
    from vicinal.runner.api import run_async as run_async
    from vicinal.runner.commands.sweep._python import plot_sweep as plot_sweep
    from vicinal.runner.commands.sweep._python import sweep as sweep
    from vicinal.runner.errors import RunFailed as RunFailed
    from vicinal.runner.errors import UserError as UserError
    from vicinal.runner.judge.result import Result as Result
    from vicinal.runner.show.figures.python import plot as plot

# The first release named this package `runner`, without the `vicinal.` prefix. Keep that import working.
if __name__ == "runner":
    from vicinal._compat.unprefixed import stand_in

    stand_in(__name__)

_HOME = {
    "join": "vicinal.runner._standing.api",
    "StandingAgent": "vicinal.runner._standing.api",
    "Decision": "vicinal.node._standing.decision",
    "Schedule": "vicinal.node._standing.schedule",
    "Result": "vicinal.runner.judge.result",
    "RunFailed": "vicinal.runner.errors",
    "RunResult": "vicinal._compat.results",
    "UserError": "vicinal.runner.errors",
    "open_run": "vicinal.runner.api",
    "compare": "vicinal.runner._compare",
    "sweep": "vicinal.runner.commands.sweep._python",
    "plot_sweep": "vicinal.runner.commands.sweep._python",
    "plot": "vicinal.runner.show.figures.python",
    "run": "vicinal.runner.api",
    "run_async": "vicinal.runner.api",
}

__all__ = [
    "Decision",
    "Result",
    "RunFailed",
    "RunResult",
    "Schedule",
    "StandingAgent",
    "UserError",
    "compare",
    "join",
    "open_run",
    "plot",
    "plot_sweep",
    "run",
    "run_async",
    "sweep",
]


def __getattr__(name: str) -> Any:
    if name not in _HOME:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(_HOME[name]), name)
