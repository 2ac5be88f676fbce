"""The keywords that ``sweep`` passes on to its runs, for editors and type checkers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypedDict

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from vicinal._caller.request.keywords import AgentArgument
    from vicinal.node._async.conditions import Condition


class SweepKeywords(TypedDict, total=False):
    """The ``ProblemKeywords`` of ``run`` and its agent. A function may draw the inputs and the rules."""

    agent: AgentArgument | None
    private: Mapping[Any, Any] | Callable[..., Any] | None
    rules: Mapping[str, Any] | Callable[..., Any] | None
    utilities: Any
    capacities: Any
    environment: Mapping[str, Any] | Callable[..., Any] | None
    faults: Mapping[str, Any] | None
    duration: float | None
    fifo: bool | None
    always: Sequence[Condition] | None
    eventually: Sequence[Condition] | None
    expected: Any
    world: str | Callable[..., Any] | None
    links: Mapping[str, Any] | None
