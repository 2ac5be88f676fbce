"""Random markets for ``vicinal simulate``."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.interface.game import Workload
from vicinal.mechanisms.proportional._protocol.agent import RESOURCE
from vicinal.mechanisms.proportional._protocol.bidding import CONSUMER, SUPPLIER
from vicinal.mechanisms.proportional._scenario.network_environment import (
    build_communication_graph,
    find_simple_routes,
)
from vicinal.topologies._graphs.generators import numbered_agent_ids

if TYPE_CHECKING:
    import random

    from vicinal.interface.game import PrivateInput, Rules
    from vicinal.mechanisms.proportional._protocol.schema import MarketInput


def _star_graph(graph: nx.DiGraph) -> nx.DiGraph:
    """Return a star with as many agents as ``graph``, but at least 4. The central agent sums the bids."""
    return nx.star_graph(numbered_agent_ids(max(4, len(graph)))).to_directed()


def _truncate_graph(graph: nx.DiGraph) -> nx.DiGraph:
    """Cut the graph down to 31 agents, because summing bids takes many rounds on a graph of large diameter.
    Keep the agents nearest to the one with the smallest id.
    """
    first = min(graph)
    nearest = [first, *(j for _, j in nx.bfs_edges(graph, first))]
    return graph.subgraph(sorted(nearest[:31])).copy()


def sample_central_market(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
    """Sample the rules and private inputs of a market in which one agent sums the bids. Only markets of up to
    10 players may use the slower best-response dynamics.
    """
    resource, *players = sorted(graph)
    small = len(players) <= 10
    rules = {
        "mechanism": "proportional",
        "life": "vicinal.mechanisms.proportional._protocol.agent:market_protocol",
        "dynamics": rng.choice(("posting", "posting", "sequential", "damped")) if small else "posting",
        "answers": "strategic",
        "power": rng.choice((1.0, 1.0, 1.5)),
        "guarantee": False,
        "resource": resource,
        "own_scales": True,
        "stopping": {"tolerance": rng.choice((1e-4, 1e-6)), "max_rounds": 400},
    }
    return rules, {resource: {"role": RESOURCE}, **sample_player_curves(players, rng)}


def sample_gossip_market(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
    """Sample a market whose players sum their bids among themselves. Markets of more than 10 players run only
    4 bidding rounds, which is enough to test the code that drives the protocol.
    """
    players = sorted(graph)
    rules = {
        "mechanism": "proportional-gossip",
        "life": "vicinal.mechanisms.proportional._protocol.gossip:run_gossip_player",
        "dynamics": "posting",
        "answers": "strategic",
        "power": 1.0,
        "guarantee": False,
        "sums": rng.choice(("gossip", "tree")) if len(players) <= 10 else "tree",
        "own_scales": True,
        "stopping": {"tolerance": rng.choice((1e-3, 1e-4)), "max_rounds": 100 if len(players) <= 10 else 4},
    }
    return rules, sample_player_curves(players, rng)


def _network_market_graph(graph: nx.DiGraph) -> nx.DiGraph:
    """Return the communication graph of a network market with as many agents as ``graph``, but at least 7 and
    at most 31.
    """
    return build_communication_graph(_network_roles_and_routes(min(len(graph), 31)))


def sample_network_market(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
    """Sample the rules, valuations and costs of a network market with as many agents as the graph."""
    private_inputs = _network_roles_and_routes(len(graph))
    for private_input in private_inputs.values():
        if private_input["role"] == CONSUMER:
            private_input["valuation"] = {
                "form": "log",
                "weight": rng.uniform(0.5, 3.0),
                "scale": rng.uniform(0.5, 2.0),
            }
        elif private_input["role"] == SUPPLIER:
            private_input["cost"] = {"form": "quadratic", "slope": rng.uniform(0.3, 2.0)}
    rules = {
        "mechanism": "proportional-network",
        "life": "vicinal.mechanisms.proportional._protocol.network_agent:run_network_market_agent",
        "own_scales": True,
        "stopping": {"tolerance": rng.choice((1e-3, 1e-5)), "max_rounds": 300},
    }
    return rules, {i: dict(private_input) for i, private_input in private_inputs.items()}


def _network_roles_and_routes(agents: int) -> dict[str, MarketInput]:
    """Return the roles and routes of a network market with this many agents, but at least 7. The network has
    two edges in series. With 10 or more agents, a third edge runs parallel to both.
    """
    agents = max(agents, 7)
    arcs = {"e0": ("x", "y"), "e1": ("y", "z"), "e2": ("x", "z")}
    if agents < 10:
        del arcs["e2"]
    private_inputs: dict[str, MarketInput] = {e: {"role": RESOURCE} for e in arcs}
    for k in range(agents - len(arcs)):
        if k < 2 * len(arcs):
            private_inputs[f"s{k:02d}"] = {"role": SUPPLIER, "edge": f"e{k // 2}"}
        else:
            routes = find_simple_routes(arcs, "x", "z") if k % 2 == 0 else [["e0"]]
            used = {e: list(arcs[e]) for e in sorted({e for route in routes for e in route})}
            sink = "z" if k % 2 == 0 else "y"
            private_inputs[f"c{k:02d}"] = {
                "role": CONSUMER,
                "source": "x",
                "sink": sink,
                "arcs": used,
                "routes": routes,
            }
    return private_inputs


def sample_player_curves(players: Sequence[str], rng: random.Random) -> dict[str, PrivateInput]:
    """Sample each player's role and its valuation or cost. A third of the players are suppliers, with a
    minimum of two if there are at least three players.
    """
    suppliers = set(rng.sample(list(players), max(min(2, len(players) - 1), len(players) // 3)))
    private_inputs: dict[str, PrivateInput] = {}
    for i in players:
        if i in suppliers:
            cost: dict[str, Any] = {"form": "quadratic", "slope": rng.uniform(0.3, 2.0)}
            if rng.random() < 0.5:
                cost = {"form": "power", "factor": rng.uniform(0.2, 1.0), "exponent": 3.0}
            private_inputs[i] = {"role": SUPPLIER, "cost": cost}
        else:
            numbers = {"weight": rng.uniform(0.5, 3.0), "scale": rng.uniform(0.5, 2.0)}
            private_inputs[i] = {"role": CONSUMER, "valuation": {"form": "log", **numbers}}
    return private_inputs


WORKLOADS = {"rounds": Workload(sample_central_market, graph=_star_graph)}
GOSSIP_WORKLOADS = {"rounds": Workload(sample_gossip_market, graph=_truncate_graph)}
NETWORK_WORKLOADS = {"rounds": Workload(sample_network_market, graph=_network_market_graph)}
