"""Build the scenario for ``vicinal decide`` from files of preferences.

``build_voting_scenario``, ``build_allocation_scenario`` and ``build_matching_scenario`` take the parsed
arguments, append notices to ``notes``, and return the scenario's sections.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.interface.suggestions import did_you_mean
from vicinal.mechanisms.apex._scenario.acceptable_outcomes import count_placeable, find_dominated
from vicinal.mechanisms.apex._scenario.capacities import parse_capacities
from vicinal.mechanisms.apex._scenario.preferences import read_preferences
from vicinal.mechanisms.apex._scenario.stated_ranks import NO_ITEM, rank_choices
from vicinal.topologies._files.naming import assign_agent_ids, replace_control_characters
from vicinal.topologies._files.table_loading import index_by_normalised_name, normalise_name

if TYPE_CHECKING:
    from argparse import Namespace
    from collections.abc import Collection, Mapping, Sequence

_DEFAULT_ROUNDS = 2000


def build_voting_scenario(arguments: Namespace, notes: list[str]) -> dict[str, object]:
    """Return a scenario that chooses one alternative for all voters."""
    found = read_preferences(arguments.files[0], arguments, notes)
    environment = {"kind": "alternatives", "alternatives": list(found.names)}
    if arguments.rule != "total" and (dominated := find_dominated(found.scores.values())):
        environment["excluded"] = names = [found.names[k] for k in dominated]
        notes.append(
            f"{format_name_list(names)} cannot win: another alternative is as good for all voters, "
            "and better for some"
        )
    # Run the bidding rounds one after another (lag 1). Overlapping rounds would hide network latency, but
    # there is none, because all agents run in one process. Overlapping would only raise the agents' regret,
    # by making them bid on older information.
    return _assemble_scenario(found.scores, environment, {"name": "apex-voting", "rule": "steady", "lag": 1})


def build_allocation_scenario(arguments: Namespace, notes: list[str]) -> dict[str, object]:
    """Return a scenario that gives each agent at most one item."""
    places = parse_capacities(arguments.capacity, arguments.encoding, notes)
    found = read_preferences(arguments.files[0], arguments, notes, capacities=places)
    items, scores = list(found.names), found.scores
    capacities = places.count_places(items, len(scores), notes)
    forbidden = _collect_forbidden_pairs(arguments, found.unranked, scores, items)
    ids = assign_agent_ids(sorted(scores))
    stated = {
        ids[i]: rank_choices(dict(zip(items, row, strict=True)), found.unranked[i], items)
        for i, row in scores.items()
    }
    placed = count_placeable(
        scores, dict(zip(items, capacities, strict=True)), forbidden.get("forbidden", {})
    )
    if missing := len(scores) - placed:
        notes.append(
            f"there are {'permitted ' * bool(forbidden)}places for only {placed} of {len(scores)} agents"
        )
        stated = {i: [*ranks, 0] for i, ranks in stated.items()}
        notes.append(f"an agent without a permitted place gets {NO_ITEM}, which ranks below every item")
        scores = {name: [*row, _score_below_worst(row)] for name, row in scores.items()}
        items.append(NO_ITEM)
        capacities.append(missing)
    environment = {
        "kind": "items",
        "items": items,
        "capacities": capacities,
        "stated_ranks": stated,
        **forbidden,
    }
    # Double the rounds if there are more items than agents. With many items, adjacent ranks differ little in
    # utility, so bids need longer to rise to their final level.
    rounds = 2 * _DEFAULT_ROUNDS if len(found.names) > len(scores) else _DEFAULT_ROUNDS
    return _assemble_scenario(
        scores, environment, {"name": "apex-allocation", "rule": "hold", "rounds": rounds}
    )


def build_matching_scenario(arguments: Namespace, notes: list[str]) -> dict[str, object]:
    """Return a scenario that matches two groups of agents. Each group has a file with one row per agent,
    which scores the agents of the other group.
    """
    first, second = (read_preferences(path, arguments, notes, named=True) for path in arguments.files)
    if both := [name for name in first.scores if name in second.scores]:
        raise invalid(
            "FILE", f"both files have a row {format_for_error(both[0])}", "different names on the two sides"
        )
    ids = assign_agent_ids(sorted([*first.scores, *second.scores]))
    scores, alone, unranked, stated = {}, {}, {}, {}
    rates_alone = False
    for path, side, other in zip(arguments.files, (first, second), (second, first), strict=True):
        partners = sorted(other.scores, key=ids.__getitem__)
        columns = {name: _find_known_spelling(name, [*partners, "alone"], path.name) for name in side.names}
        if len(set(columns.values())) < len(columns):
            raise invalid(path.name, f"got the columns {format_name_list(side.names)}", "each partner once")
        rates_alone |= "alone" in columns.values()
        if absent := [name for name in partners if name not in columns.values()]:
            notes.append(
                f"{path.name}: nobody rates {format_name_list(absent)}; they get each row's lowest score"
            )
        for agent, row in side.scores.items():
            given = dict(zip(columns.values(), row, strict=True))
            scores[agent] = [given.get(name, min(row)) for name in partners]
            alone[ids[agent]] = given.get("alone", _score_below_worst(row))
            unranked[agent] = [
                columns[name] for name in side.unranked[agent] if columns[name] != "alone"
            ] + absent
            rated = {name: score for name, score in given.items() if name != "alone"}
            stated[ids[agent]] = rank_choices(rated, unranked[agent], partners)
    environment: dict[str, object] = {
        "kind": "partners",
        "side": sorted(ids[name] for name in first.scores),
        "alone": alone,
        "stated_ranks": stated,
        **_collect_forbidden_pairs(arguments, unranked, ids, ids),
    }
    # If nobody rates staying alone, a forbidden pair must not leave more agents alone than necessary.
    if "forbidden" in environment and not rates_alone:
        environment["complete"] = True
    return _assemble_scenario(scores, environment, {"name": "apex-matching"})


def _assemble_scenario(
    scores: Mapping[str, list[float]], environment: Mapping[str, object], mechanism: dict[str, object]
) -> dict[str, object]:
    if len(scores) < 2:
        raise invalid("FILE", "has the preferences of 1 agent", "at least 2")
    ids = assign_agent_ids(sorted(scores))
    hub, *others = sorted(ids.values())
    return {
        # Use a star graph, which needs the fewest message rounds. The outcome does not depend on the graph.
        "topology": {
            "nodes": [hub, *others],
            "edges": [[hub, i] for i in others],
            "labels": {i: replace_control_characters(name) for name, i in ids.items() if i != name},
        },
        "environment": {**environment, "scores": {i: scores[name] for name, i in ids.items()}},
        "mechanism": {"rounds": _DEFAULT_ROUNDS, **mechanism},
        "record": {"every": 10},
    }


def _score_below_worst(row: Sequence[float]) -> float:
    """Return a score that is worse than all of an agent's scores in ``row``.

    It is the lowest score minus the mean gap between adjacent scores.
    """
    return min(row) - ((max(row) - min(row)) / (len(row) - 1) or abs(row[0]) or 1.0)


def _collect_forbidden_pairs(
    arguments: Namespace, unranked: Mapping[str, list[str]], agents: Collection[str], targets: Collection[str]
) -> dict[str, dict[str, list[str]]]:
    pairs = {agent: list(names) for agent, names in unranked.items() if names and arguments.only_ranked}
    for agent, target in arguments.forbid:
        pairs.setdefault(_find_known_spelling(agent, agents, "--forbid"), []).append(
            _find_known_spelling(target, targets, "--forbid")
        )
    return {"forbidden": pairs} if pairs else {}


def _find_known_spelling(name: str, known: Collection[str], where: str) -> str:
    """Return the known spelling of a name, ignoring letter case and accents if that is unambiguous."""
    found = (
        name
        if name in known
        else index_by_normalised_name((each, each) for each in known).get(normalise_name(name))
    )
    if found is None:
        raise invalid(
            where,
            f"got {format_for_error(name)}",
            f"one of {format_name_list(list(known))}{did_you_mean(name, known)}",
        )
    return found
