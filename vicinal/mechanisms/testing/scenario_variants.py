"""Rewrite a resolved scenario into variants whose outcomes a mechanism's claims relate to the original's."""

import itertools
from collections.abc import Collection, Iterator, Mapping
from typing import Any

type Sections = dict[str, Any]

# The sections that state the problem, as opposed to the network that solves it.
_PROBLEM_SECTIONS = ("environment", "utilities", "mechanism")


def rename_agents(sections: Sections, names: Mapping[str, str]) -> Sections:
    """Return the scenario with each agent id, as a key or a value, replaced according to ``names``."""
    return sections | {
        key: _rename(sections[key], names) for key in ("topology", *_PROBLEM_SECTIONS) if key in sections
    }


def _rename(value: object, names: Mapping[str, str]) -> object:
    if isinstance(value, dict):
        return {names.get(key, key): _rename(item, names) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_rename(item, names) for item in value]
    return names.get(value, value) if isinstance(value, str) else value


def find_identical_agents(sections: Sections) -> Iterator[tuple[str, str]]:
    """Yield pairs of agents whose names can be exchanged without changing the problem. Their positions in
    the communication graph may differ. Each agent is paired with the first that is identical to it.
    """
    agents = sections["topology"]["nodes"]
    problem = [sections.get(key) for key in _PROBLEM_SECTIONS]
    original, distinct = _sort_agent_lists(problem, agents), list[str]()
    for j in agents:
        twins = (i for i in distinct if _sort_agent_lists(_rename(problem, {i: j, j: i}), agents) == original)
        if (twin := next(twins, None)) is None:
            distinct.append(j)
        else:
            yield twin, j


def _sort_agent_lists(value: object, agents: Collection[str]) -> object:
    """Sort each list of agent ids in JSON data, so that groups compare equal in any order."""
    if isinstance(value, dict):
        return {key: _sort_agent_lists(item, agents) for key, item in value.items()}
    if not isinstance(value, list | tuple):
        return value
    if all(isinstance(item, str) and item in agents for item in value):
        return sorted(value)
    return [_sort_agent_lists(item, agents) for item in value]


def copy_agent(sections: Sections, source: str, target: str) -> Sections:
    """Return the scenario in which ``target`` has the entry of ``source`` in each table that lists both."""

    def copy(value: object) -> object:
        if not isinstance(value, dict):
            return value
        copied = {key: copy(item) for key, item in value.items()}
        return copied | {target: copied[source]} if {source, target} <= copied.keys() else copied

    return sections | {key: copy(sections[key]) for key in _PROBLEM_SECTIONS if key in sections}


def list_other_graphs(sections: Sections) -> dict[str, Sections]:
    """Return the scenario on a complete graph, a path and a star, except where it has that graph already."""
    topology = sections["topology"]
    agents = topology["nodes"]
    graphs = {
        "a complete graph": list(itertools.combinations(agents, 2)),
        "a path": list(itertools.pairwise(agents)),
        "a star": [(agent, agents[-1]) for agent in agents[:-1]],
    }
    return {
        name: sections | {"topology": topology | {"edges": [list(edge) for edge in edges], "directed": False}}
        for name, edges in graphs.items()
        if topology["directed"] or set(edges) != set(map(tuple, topology["edges"]))
    }
