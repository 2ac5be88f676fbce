"""The keywords that ``sweep`` passes on to its runs, for editors and type checkers."""

from typing import TYPE_CHECKING, Any

from vicinal._caller.request.keywords import SettingKeywords

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from vicinal._caller.request.keywords import AgentArgument


class SweepKeywords(SettingKeywords, total=False):
    """The ``ProblemKeywords`` of ``run`` and its agent. A function may draw the inputs and the rules."""

    agent: AgentArgument | None
    private: Mapping[Any, Any] | Callable[..., Any] | None
    rules: Mapping[str, Any] | Callable[..., Any] | None
    utilities: Any
    capacities: Any
    environment: Mapping[str, Any] | Callable[..., Any] | None
