"""Validate ``environment.forbidden``: the pairs that an assignment or matching must not contain.

The pairs are public. Each agent's input lists them as agent -> indices of items, or as agent of the first
side -> indices of its partners.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.interface.suggestions import did_you_mean
from vicinal.mechanisms.apex._protocol.optimal_assignment import solve_assignment
from vicinal.mechanisms.apex._protocol.schema import typed_inputs, typed_results

if TYPE_CHECKING:
    from vicinal.interface._built_graph import BuiltGraph
    from vicinal.interface.game import FinishedRun
    from vicinal.mechanisms.apex._protocol.schema import ApexInput
    from vicinal.topologies.model import Scenario

_FORBIDDEN_KEY = "environment.forbidden"


def apply_forbidden_items(
    scenario: Scenario,
    built: BuiltGraph,
    rows: dict[str, list[float]],
    items: Sequence[str],
    capacities: Sequence[int],
) -> dict[str, dict[str, list[int]]]:
    """Apply the scenario's list of items that each agent must not get.

    Return that list as the ``forbidden`` entry of the agents' inputs. In ``rows``, which holds each agent's
    scores, give forbidden items and items without places the agent's lowest score.

    Raises:
        Invalid: for unknown names, or if some agents have too few permitted places.
    """
    forbidden: dict[str, set[int]] = {i: set() for i in rows}
    for agent, item in _read_forbidden_pairs(scenario, built, {name: name for name in items}, "item"):
        forbidden[agent].add(items.index(item))
    if closed := {k for k, count in enumerate(capacities) if count == 0}:
        _lower_forbidden_scores(rows, dict.fromkeys(rows, closed))
    if not any(forbidden.values()):
        return {}
    places = np.minimum(capacities, len(rows))
    permitted = np.zeros((places.sum(), len(items)), np.int64)
    permitted[: len(rows)] = [[k not in forbidden[i] for k in range(len(items))] for i in rows]
    # Check that every agent is sure to get a permitted item. If removing an agent does not shrink the maximum
    # matching of agents to permitted items, then some maximum matching leaves that agent without an item.
    losses = solve_assignment(permitted[:, places > 0], None, places[places > 0]).loss.min(axis=1)
    if short := [built.labels.get(i, i) for k, i in enumerate(rows) if losses[k] == 0]:
        expected = "fewer forbidden pairs, larger capacities, or an item for getting nothing"
        raise invalid(_FORBIDDEN_KEY, f"leaves too few places for {format_name_list(short)}", expected)
    _lower_forbidden_scores(rows, forbidden)
    return {"forbidden": {i: sorted(forbidden[i]) for i in sorted(rows) if forbidden[i]}}


def apply_forbidden_partners(
    scenario: Scenario, built: BuiltGraph, rows: dict[str, list[float]], sides: Sequence[Sequence[str]]
) -> dict[str, dict[str, list[int]]]:
    """Apply the scenario's list of pairs of agents that must not be matched.

    Return that list as the ``forbidden`` entry of the agents' inputs. In ``rows``, which holds each agent's
    scores, give forbidden partners the agent's lowest score.
    """
    forbidden: dict[str, set[int]] = {i: set() for i in rows}
    for agent, partner in _read_forbidden_pairs(scenario, built, _index_agent_names(built), "agent"):
        if (agent in sides[0]) == (partner in sides[0]):
            raise invalid(
                _FORBIDDEN_KEY, f"{agent} and {partner} are on the same side", "agents on different sides"
            )
        forbidden[agent].add(sides[partner in sides[1]].index(partner))
        forbidden[partner].add(sides[agent in sides[1]].index(agent))
    _lower_forbidden_scores(rows, forbidden)
    pairs = {i: sorted(forbidden[i]) for i in sides[0] if forbidden[i]}
    return {"forbidden": pairs} if pairs else {}


def list_forbidden_partners(
    agent: str, sides: Sequence[Sequence[str]], pairs: Mapping[str, Sequence[int]]
) -> list[int]:
    """Return the indices of an agent's forbidden partners, given those of the first side's agents."""
    if agent in sides[0]:
        return list(pairs.get(agent, ()))
    own = sides[1].index(agent)
    return [k for k, partner in enumerate(sides[0]) if own in pairs.get(partner, ())]


def to_forbidden_setting(private_input: ApexInput) -> dict[str, dict[str, list[str]]]:
    """Convert the forbidden pairs in an agent's input back to the format of the scenario setting
    ``environment.forbidden``.
    """
    if "forbidden" not in private_input:
        return {}
    names = private_input["sides"][1] if "sides" in private_input else private_input["names"]
    return {
        "forbidden": {i: [names[k] for k in indices] for i, indices in private_input["forbidden"].items()}
    }


def measure_forbidden_probability(run: FinishedRun) -> dict[str, float]:
    """Measure how far the results violate the forbidden pairs: return the largest probability that an agent
    gets a forbidden item or partner. Return an empty dict if nothing is forbidden.
    """
    private_input = next(iter(typed_inputs(run.game.private).values()))
    pairs = [(i, k) for i, indices in private_input.get("forbidden", {}).items() for k in indices]
    if "sides" in private_input:
        pairs += [(private_input["sides"][1][k], private_input["sides"][0].index(i)) for i, k in pairs]
    results = typed_results(run.results)
    chances = [x for i, k in pairs if i in results for x in results[i]["allocation"][k : k + 1]]
    return {"forbidden_chance": max(chances, default=0.0)} if pairs else {}


def _index_agent_names(built: BuiltGraph) -> dict[str, str]:
    return {label: i for i, label in built.labels.items()} | {i: i for i in built.graph}


def _read_forbidden_pairs(
    scenario: Scenario, built: BuiltGraph, targets: Mapping[str, str], kind: str
) -> Iterator[tuple[str, str]]:
    setting, agents = scenario.environment.forbidden or {}, _index_agent_names(built)
    if setting and getattr(scenario.mechanism, "regulariser", None):
        raise invalid(_FORBIDDEN_KEY, "given with mechanism.regulariser", "only one of the two")
    for agent, names in setting.items():
        for name in names:
            yield _look_up_name(agent, agents, "agent"), _look_up_name(name, targets, kind)


def _look_up_name(name: str, known: Mapping[str, str], kind: str) -> str:
    if name not in known:
        raise invalid(
            _FORBIDDEN_KEY,
            f"no {kind} {format_for_error(name)}",
            f"one of {format_name_list(list(known))}{did_you_mean(name, known)}",
        )
    return known[name]


def _lower_forbidden_scores(rows: dict[str, list[float]], forbidden: Mapping[str, set[int]]) -> None:
    """Give forbidden choices the agent's lowest score, so that its favourite is a permitted one."""
    for agent, row in rows.items():
        lowest = min(row)
        rows[agent] = [lowest if k in forbidden[agent] else score for k, score in enumerate(row)]
