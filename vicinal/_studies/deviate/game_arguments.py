"""Read the arguments that ``search_false_inputs`` and ``find_equilibria`` share."""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from vicinal._caller.request.keywords import GameKeywords
from vicinal._caller.request.notices import log_notice, skip_ignored
from vicinal._caller.request.ways import list_named_parameters, refuse_unknown_keywords
from vicinal._caller.scenario_variables import require_known_variables
from vicinal.errors import UserError
from vicinal.interface import plugins
from vicinal.interface.errors import format_for_error
from vicinal.interface.suggestions import did_you_mean
from vicinal.topologies import LoadedScenario, ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments
from vicinal.topologies._python_api.sources import make_graph_reusable
from vicinal.topologies._sections.overrides import make_reusable


@dataclass(frozen=True, slots=True)
class GameArguments:
    """The problem that a search for lies was given.

    Attributes:
        liars: the ids of the agents that may misreport. It is empty if the search may choose them.
        nodes: id -> node in the graph's order, if the findings are to name nodes. Otherwise it is empty.
    """

    loaded: LoadedScenario
    liars: list[str]
    nodes: Mapping[str, Hashable]


def read_game_arguments(
    search: Callable[..., object],
    source: Any,
    second: Any,
    agents: Sequence[Any] | None,
    problem: Mapping[str, Any],
) -> GameArguments:
    """Load the problem of ``search``, whose ``second`` argument is a mechanism or the agents that lie.

    The problem's notices are logged.
    """
    call = search.__name__
    known = [*list_named_parameters(search), *GameKeywords.__optional_keys__]
    refuse_unknown_keywords(call, problem, known)
    _require_mechanism_or_agents(call, second)
    source = make_graph_reusable(source)
    if "overrides" in problem:
        problem = {**problem, "overrides": make_reusable(problem["overrides"])}
    if _is_mechanism(second, source, problem):
        loaded = _load(source, {**problem, "agent": second})
    else:
        if second is not None:
            if agents is not None:
                raise TypeError(f"{call}() got multiple values for argument 'agents'")
            agents = second
        loaded = _load(source, problem)
    require_known_variables([loaded])
    if loaded is not source:  # whose notices the caller has seen
        for notice in loaded.notes:
            skip_ignored(loaded, log_notice)(notice)
    return GameArguments(loaded, resolve_agent_names(loaded, () if agents is None else agents), loaded.nodes)


def _require_mechanism_or_agents(call: str, second: object) -> None:
    if second is None or isinstance(second, type | Iterable):
        return
    if callable(second):
        raise UserError(
            f"{call}: a function has no payoffs; expected a mechanism, such as a subclass of "
            "vicinal.mechanisms.DirectMechanism with your function as its protocol"
        )
    raise UserError(
        f"{call}: got {format_for_error(second)} as the second argument; expected a mechanism's name or "
        "class, or a list of agents"
    )


def _is_mechanism(second: Any, source: Any, problem: Mapping[str, Any]) -> bool:
    """Return whether a second argument is a mechanism. An agent with a mechanism's name stays an agent."""
    name = second.get("name") if isinstance(second, Mapping) else second
    if not isinstance(name, str):
        return isinstance(name, type)
    if name not in plugins.mechanism_names() and ":" not in name:
        return False
    try:
        resolve_agent_names(_load(source, problem), second)
    except ScenarioError, UserError:
        return True
    return False


def _load(source: Any, problem: Mapping[str, Any]) -> LoadedScenario:
    if isinstance(source, LoadedScenario) and not problem:
        return source
    return scenario_from_arguments(source, **problem)


def resolve_agent_names(loaded: LoadedScenario, agents: Sequence[Any]) -> list[str]:
    """Return the ids of the agents that are given by id or by name."""
    ids = {name: i for i in loaded.agents for name in (loaded.labels.get(i, i), i)}
    names = [agents] if isinstance(agents, str) else list(map(str, agents))
    if strangers := [name for name in names if name not in ids]:
        hint = did_you_mean(strangers[0], ids)
        if not hint and isinstance(agents, str):  # it may have been meant as the mechanism
            hint = did_you_mean(agents, plugins.mechanism_names())
        raise UserError(f"agents: {strangers[0]} is no agent of the scenario{hint}")
    return [ids[name] for name in names]
