"""Bandwidth allocation problems whose convergence times are known, and test helpers to load and run them."""

import json

from vicinal.interface.registry import protocol_of
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

ONES = {"l1": 1, "l2": 1, "l3": 1}
FOUR = {"a1": ["l1", "l2", "l3"], "a2": ["l1"], "a3": ["l2"], "a4": ["l3"]}
SIX = {f"l{j}": 1 for j in range(1, 7)}
FIVE = {
    "a1": ["l1", "l2", "l7"],
    "a2": ["l3", "l4", "l7"],
    "a3": ["l5", "l6", "l7"],
    "a4": ["l1", "l3", "l5"],
    "a5": ["l2", "l4", "l6"],
}
GIVEN = {
    "line3": (ONES, FOUR),
    "slack3": (
        {**ONES, "l3": 5},
        {"a1": ["l1", "l2", "l3"], "a2": ["l1", "l3"], "a3": ["l2"], "a4": ["l2", "l3"]},
    ),
    "wide3": ({**ONES, "l3": 5}, FOUR),
    "plaut5x7": ({**SIX, "l7": 2}, FIVE),
    "private": ({"l1": 1, "l2": 10}, {"a1": ["l1", "l2"], "a2": ["l2"]}),
}
DRAWN = {"rand10x8": (10, 8, 1), "rand30x20": (30, 20, 2)}


def scenario(folder, name, rho=0.0, mechanism="trading-post", environment=None, **more):
    """Load the bandwidth problem ``name`` as a scenario.

    The keywords ``tolerance`` and ``rounds`` set the stopping rule, and ``links`` sets the topology. Other
    extra keywords go into the scenario's [mechanism] section.
    """
    if name in DRAWN:
        agents, links, seed = DRAWN[name]
        given = {"draw": {"agents": agents, "links": links}, "seed": seed}
    else:
        links, needs = GIVEN[name]
        given = {"links": links, "needs": needs}
    stopping = {"tolerance": more.pop("tolerance", 1e-6), "max_rounds": more.pop("rounds", 5000)}
    plain = {
        "topology": {"links": more.pop("links", "hub")},
        "environment": {"kind": "bandwidth", **given, **(environment or {})},
        "mechanism": {"name": mechanism, **({"rho": rho} if rho is not None else {}), **more},
        "stopping": stopping,
    }
    path = folder / f"{name}.json"
    path.write_text(json.dumps(plain), "utf-8")
    return load_scenario(path)


def play(loaded):
    """Run a scenario in lockstep, and return the result and the agents' allocations in every round."""
    rounds = []

    def observe(round_, says):
        row = {i: say.record["allocation"] for i, say in says.items() if "allocation" in (say.record or {})}
        if row:
            rounds.append(row)

    configs = loaded.parts("test")
    protocols = {i: protocol_of(config) for i, config in configs.items()}
    ended = lockstep.run(protocols, {i: config.in_neighbours for i, config in configs.items()}, observe)
    return ended, rounds


def first_within(rounds, optimum, accuracy):
    """Return the first bidding round in which every agent's relative error from ``optimum`` is below
    ``accuracy``, or None if there is none. The opening bids are round 0.
    """
    for k, row in enumerate(rounds):
        if max(abs(row[i] / u - 1.0) for i, u in optimum.items()) < accuracy:
            return k
    return None
