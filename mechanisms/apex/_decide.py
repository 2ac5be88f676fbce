"""Build the scenario for ``vicinal decide`` from files of preferences.

``vote``, ``assign`` and ``match`` take the parsed arguments, append notices to ``notes``, and return the
scenario's sections.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.interface.errors import invalid, listed, shown
from vicinal.interface.nearest import did_you_mean
from vicinal.mechanisms.apex._preferences import read_preferences
from vicinal.topologies.files._tabular import fold, index_folded
from vicinal.topologies.files.naming import agent_ids, on_one_line

if TYPE_CHECKING:
    from argparse import Namespace
    from collections.abc import Collection, Mapping, Sequence

NOTHING = "(nothing)"
_ROUNDS = 2000


def vote(arguments: Namespace, notes: list[str]) -> dict[str, object]:
    """Return a scenario that chooses one alternative for all voters."""
    found = read_preferences(arguments.files[0], arguments, notes)
    environment = {"kind": "alternatives", "alternatives": list(found.names)}
    # Run the bidding rounds one after another (lag 1). Overlapping rounds would hide network latency, but
    # there is none, because all agents run in one process. Overlapping would only raise the agents' regret,
    # by making them bid on older information.
    return _scenario(found.scores, environment, {"name": "apex-voting", "lag": 1})


def assign(arguments: Namespace, notes: list[str]) -> dict[str, object]:
    """Return a scenario that gives each agent at most one item."""
    found = read_preferences(arguments.files[0], arguments, notes)
    items, scores = list(found.names), found.scores
    capacities = _capacities(arguments.capacity, items, len(scores), notes)
    forbidden = _forbidden(arguments, found.unranked, scores, items)
    missing = len(scores) - sum(capacities)
    if missing > 0:
        notes.append(f"there are places for only {sum(capacities)} of {len(scores)} agents")
    if missing > 0 or forbidden:
        notes.append(f"an agent without a permitted place gets {NOTHING}, which ranks below every item")
        scores = {name: [*row, _score_below(row)] for name, row in scores.items()}
        items.append(NOTHING)
        capacities.append(len(scores) if forbidden else missing)
    environment = {"kind": "items", "items": items, "capacities": capacities, **forbidden}
    # Double the rounds if there are more items than agents. With many items, adjacent ranks differ little in
    # utility, so bids need longer to rise to their final level.
    rounds = 2 * _ROUNDS if len(found.names) > len(scores) else _ROUNDS
    return _scenario(scores, environment, {"name": "apex-allocation", "rule": "hold", "rounds": rounds})


def match(arguments: Namespace, notes: list[str]) -> dict[str, object]:
    """Return a scenario that matches two groups of agents. Each group has a file with one row per agent,
    which scores the agents of the other group.
    """
    first, second = (read_preferences(path, arguments, notes, named=True) for path in arguments.files)
    if both := [name for name in first.scores if name in second.scores]:
        raise invalid("FILE", f"both files have a row {shown(both[0])}", "different names on the two sides")
    ids = agent_ids(sorted([*first.scores, *second.scores]))
    scores, alone, unranked = {}, {}, {}
    for path, side, other in zip(arguments.files, (first, second), (second, first), strict=True):
        partners = sorted(other.scores, key=ids.__getitem__)
        columns = {name: _find(name, [*partners, "alone"], path.name) for name in side.names}
        if len(set(columns.values())) < len(columns):
            raise invalid(path.name, f"got the columns {listed(side.names)}", "each partner once")
        if absent := [name for name in partners if name not in columns.values()]:
            notes.append(f"{path.name}: nobody rates {listed(absent)}; they get each row's lowest score")
        for agent, row in side.scores.items():
            given = dict(zip(columns.values(), row, strict=True))
            scores[agent] = [given.get(name, min(row)) for name in partners]
            alone[ids[agent]] = given.get("alone", _score_below(row))
            unranked[agent] = [
                columns[name] for name in side.unranked[agent] if columns[name] != "alone"
            ] + absent
    environment = {
        "kind": "partners",
        "side": sorted(ids[name] for name in first.scores),
        "alone": alone,
        **_forbidden(arguments, unranked, ids, ids),
    }
    return _scenario(scores, environment, {"name": "apex-matching"})


def _scenario(
    scores: Mapping[str, list[float]], environment: Mapping[str, object], mechanism: dict[str, object]
) -> dict[str, object]:
    if len(scores) < 2:
        raise invalid("FILE", "has the preferences of 1 agent", "at least 2")
    ids = agent_ids(sorted(scores))
    hub, *others = sorted(ids.values())
    return {
        # Use a star graph, which needs the fewest message rounds. The outcome does not depend on the graph.
        "topology": {
            "nodes": [hub, *others],
            "edges": [[hub, i] for i in others],
            "labels": {i: on_one_line(name) for name, i in ids.items() if i != name},
        },
        "environment": {**environment, "scores": {i: scores[name] for name, i in ids.items()}},
        "mechanism": {"rounds": _ROUNDS, **mechanism},
        "record": {"every": 10},
    }


def _score_below(row: Sequence[float]) -> float:
    """Return a score that is worse than all of an agent's scores in ``row``.

    It is the lowest score minus the mean gap between adjacent scores.
    """
    return min(row) - ((max(row) - min(row)) / (len(row) - 1) or abs(row[0]) or 1.0)


def _capacities(given: Sequence[str], items: Sequence[str], agents: int, notes: list[str]) -> list[int]:
    usual, named = 1, {}
    if not given and agents > len(items):
        usual = -(-agents // len(items))
        notes.append(
            f"each item takes {usual} agents, so that all {agents} fit; --capacity sets other limits"
        )
    for text in given:
        name, _, count = (part.strip() for part in text.rpartition("="))
        if not count.isdecimal() or int(count) < 1:
            raise invalid("--capacity", f"got {shown(text)}", "N or ITEM=N, with a whole number N >= 1")
        if name:
            named[_find(name, items, "--capacity")] = int(count)
        else:
            usual = int(count)
    return [named.get(name, usual) for name in items]


def _forbidden(
    arguments: Namespace, unranked: Mapping[str, list[str]], agents: Collection[str], targets: Collection[str]
) -> dict[str, object]:
    pairs = {agent: list(names) for agent, names in unranked.items() if names and arguments.only_ranked}
    for agent, target in arguments.forbid:
        pairs.setdefault(_find(agent, agents, "--forbid"), []).append(_find(target, targets, "--forbid"))
    return {"forbidden": pairs} if pairs else {}


def _find(name: str, known: Collection[str], where: str) -> str:
    """Return the known spelling of a name, ignoring letter case and accents if that is unambiguous."""
    found = name if name in known else index_folded((each, each) for each in known).get(fold(name))
    if found is None:
        raise invalid(where, f"got {shown(name)}", f"one of {listed(list(known))}{did_you_mean(name, known)}")
    return found
