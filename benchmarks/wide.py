"""Benchmark problems of variable width for every mechanism. The width is the number of goods,
alternatives, links, types or periods.

Each function takes the number of agents and the width, and returns the arguments of ``vicinal.run``.
"""

from functools import partial
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable

Arguments = dict[str, Any]
SEED = {"seed": 1}  # a section with a seed draws the inputs that it lacks
SCORES = {"scores": {"uniform": [0.0, 1.0]}}


def build(environment: Arguments, mechanism: Arguments, topology: int | Arguments, **more: Any) -> Arguments:
    """Return the arguments for a scenario. An integer ``topology`` selects a binary tree with that many
    agents.
    """
    if isinstance(topology, int):
        topology = {"generator": "binary-tree", "agents": topology}
    sections = {"seed": 1, "topology": topology, "environment": environment, "mechanism": mechanism}
    return {"source": sections | more}


def name_agents(agents: int) -> list[str]:
    """Return the ids that graph generators give to their agents."""
    return [f"a{k:0{max(2, len(str(agents - 1)))}d}" for k in range(agents)]


def build_goods(mechanism: str, agents: int, goods: int) -> Arguments:
    """Build a scenario in which agents share private goods or choose the features of a public good."""
    public = {"kind": "public-goods", "features": goods}
    private = {"capacities": [float(agents)] * goods, "floor": "none"}
    environment = public if mechanism == "public-goods" else private
    return build(environment | {"eta": 3.0}, {"name": mechanism}, agents, utilities=SEED)


def build_price_search(agents: int, goods: int) -> Arguments:
    """Build a scenario in which agents share private goods and no share may be negative."""
    return build({"capacities": [float(agents)] * goods, "floor": 0.0}, {}, agents, utilities=SEED)


def build_consensus(primitive: str, agents: int, numbers: int) -> Arguments:
    """Build a consensus scenario in which each agent's input is a vector of length ``numbers``."""
    return build({"kind": "consensus", "shape": [numbers], **SEED}, {"primitive": primitive}, agents)


def build_vote(agents: int, alternatives: int, rounds: int = 20) -> Arguments:
    """Build a scenario in which agents vote on the given number of alternatives."""
    return build({"kind": "alternatives", "alternatives": alternatives, **SCORES}, {"rounds": rounds}, agents)


def build_items(agents: int, items: int, *, total: bool = False) -> Arguments:
    """Build a scenario that assigns one item to each agent, by bids or by the highest ``total``."""
    mechanism = {"rule": "total"} if total else {"rounds": 20}
    return build({"kind": "items", "items": items, **SCORES}, mechanism, agents)


def build_partners(agents: int, partners: int) -> Arguments:
    """Build a matching scenario with ``agents`` agents on one side and ``partners`` on the other, larger
    side.
    """
    side = name_agents(agents + partners)[:agents]
    return build({"kind": "partners", "side": side, **SCORES}, {"rounds": 10}, agents + partners)


def build_types(mechanism: str, agents: int, types: int) -> Arguments:
    """Build a scenario in which agents share one good, and each has one of ``types`` possible valuations."""
    levels = [5.0 + 10.0 * k / types for k in range(types)]
    environment = {"kind": "types", "valuation": "grid", "types": levels, "cost": 0.3, "minimum": 0.1}
    fairness = {"eps": 1e-4 / agents} if mechanism.startswith("fair") else {}
    return build(environment | SEED, {"name": mechanism, **fairness}, agents)


def build_links(mechanism: str, agents: int, links: int) -> Arguments:
    """Build a network scenario in which each link is shared by two agents."""
    ids = name_agents(agents)
    shared = {
        f"l{k}": {"capacity": 1.0 + k / links, "agents": [ids[k % agents], ids[(k + 1) % agents]]}
        for k in range(links)
    }
    environment: Arguments = {"kind": "network", "links": shared, "valuations": SEED}
    if mechanism == "multicast":
        environment["groups"] = {f"g{k}": [agent] for k, agent in enumerate(ids)}
    return build(environment, {"name": mechanism}, {"links": "hub"}, stopping={"tolerance": 1e-3})


def build_bandwidth(mechanism: str, agents: int, links: int) -> Arguments:
    """Build a bandwidth scenario in which each agent uses at least half of all links."""
    draw = {"agents": agents, "links": links, "each": [links // 2, links]}
    environment = {"kind": "bandwidth", "draw": draw, "hosted": True}
    return build(environment, {"name": mechanism}, {"links": "hub"}, stopping={"tolerance": 1e-3})


def build_market(mechanism: str, consumers: int, suppliers: int) -> Arguments:
    """Build a market scenario with one good and many suppliers."""
    environment = {
        "kind": "two-sided-market",
        "consumers": consumers,
        "suppliers": suppliers,
        "valuations": [{"form": "log", "weight": {"uniform": [0.5, 3.0]}, "scale": 1.0}],
        "costs": [{"form": "quadratic", "slope": {"uniform": [0.3, 2.0]}}],
    }
    star = {"generator": "star", "agents": consumers + suppliers}
    return build(environment, {"name": mechanism}, star if "gossip" in mechanism else {"links": "hub"})


def build_path(consumers: int, edges: int) -> Arguments:
    """Build a market in which consumers buy capacity along one path. Each edge has two suppliers."""
    path = {f"e{k}": [f"n{k}", f"n{k + 1}"] for k in range(edges)}
    players: Arguments = {
        f"{edge}-{k}": {"edge": edge, "cost": {"form": "quadratic", "slope": k / edges}, "capacity": 1.0}
        for edge in path
        for k in (1, 2)
    }
    for k in range(consumers):
        valuation = {"form": "log", "weight": 2.0 + k, "scale": 1.0}
        players[f"c{k}"] = {"source": "n0", "sink": f"n{edges}", "valuation": valuation}
    environment = {"kind": "two-sided-network", "edges": path, "players": players}
    return build(environment, {}, {"links": "hub"})


def build_stages(agents: int, stages: int) -> Arguments:
    """Build a multi-stage contribution game with two players. The other agents only relay messages."""
    environment = {"kind": "contribution", "players": name_agents(agents)[:2], "stages": stages}
    environment["prior"] = [0.5, 0.5]
    # This grid is too coarse for an exact equilibrium, which does not matter for the sizes measured here.
    return build(environment, {"grid": 3, "refine": 0, "unguaranteed": True}, agents)


def build_periods(agents: int, periods: int) -> Arguments:
    """Build a scenario in which electric vehicles share one transformer to charge over several periods."""
    vehicles = {
        agent: {"device": "vehicle", "energy": periods * (1.0 + k / agents), "power": 7.0}
        for k, agent in enumerate(name_agents(agents))
    }
    environment = {
        "kind": "convex",
        "periods": periods,
        "tariff": [0.1 + 0.2 * k / periods for k in range(periods)],
        "limits": {"transformer": {"upper": 3.0 * agents}},
        "agents": vehicles,
    }
    return build(environment, {}, agents)


PROBLEMS: dict[str, Callable[[int, int], Arguments]] = {
    **{name: partial(build_goods, name) for name in ("private-goods", "public-goods", "summary")},
    "price-search": build_price_search,
    "consensus": partial(build_consensus, "ratio"),
    "consensus-set": partial(build_consensus, "set"),
    "consensus-minimum": partial(build_consensus, "minimum"),
    "apex-voting": build_vote,
    "apex-voting-3000-rounds": partial(build_vote, rounds=3000),
    "apex-allocation": build_items,
    "apex-allocation-total": partial(build_items, total=True),
    "apex-matching": build_partners,
    **{name: partial(build_types, name) for name in ("fair", "fair-bayesian", "clarke", "peak-price")},
    **{name: partial(build_links, name) for name in ("unicast", "multicast", "linear")},
    **{name: partial(build_bandwidth, name) for name in ("trading-post", "maxmin")},
    **{name: partial(build_market, name) for name in ("proportional", "proportional-gossip")},
    "proportional-network": build_path,
    "dynamic-game": build_stages,
    "clearing": build_periods,
}
