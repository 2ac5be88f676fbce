"""The environment of a network in which suppliers serve edges and consumers buy routes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

import networkx as nx
import numpy as np

from vicinal.interface.environment import Environment
from vicinal.interface.errors import Invalid, Problem, format_for_error, format_name_list
from vicinal.interface.suggestions import did_you_mean
from vicinal.mechanisms.proportional._protocol.agent import RESOURCE
from vicinal.mechanisms.proportional._protocol.bidding import CONSUMER, SUPPLIER
from vicinal.mechanisms.proportional._protocol.curves import COST_FORMS, VALUATION_FORMS, build_curve
from vicinal.mechanisms.proportional._protocol.schema import MarketInput, market_inputs
from vicinal.mechanisms.proportional._scenario.curve_inputs import (
    capacity_entry,
    curve_sections_by_key,
    curve_to_section,
    custom_curve_classes,
    reject_features_after_0_1,
    sample_curve_parameters,
    validate_player_curve,
)
from vicinal.mechanisms.proportional._scenario.sections import NetworkMarketSection
from vicinal.topologies.model import SharedLinkTopology

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence
    from pathlib import Path

    from vicinal.interface.game import Amounts, Game, PrivateInput
    from vicinal.interface.legend import Legend
    from vicinal.interface.section import Section
    from vicinal.mechanisms.proportional._scenario.sections import NetworkPlayerSection
    from vicinal.topologies.model import Scenario

# The maximum number of routes per consumer. It limits the work per round, because the number of routes grows
# quickly with the size of the network.
MAX_ROUTES = 64


class TwoSidedNetwork(Environment):
    """A market for capacity on the edges of a network. Each edge has its own agent, which communicates with
    that edge's suppliers and consumers.
    """

    kind = "two-sided-network"
    standing_adapter_path = "vicinal.mechanisms.proportional._standing:NetworkMarketAdapter"
    agent_table = "environment.players"
    all_want = False
    section: ClassVar[type[Section]] = NetworkMarketSection
    mechanism = "proportional-network"

    def graph(self, spec: Scenario, folder: Path) -> tuple[nx.DiGraph, bool] | None:
        """Return the communication graph, or None if the scenario gives its own. Each network edge has an
        agent that sets its price, and that agent is connected to the edge's buyers and sellers.
        """
        if not isinstance(spec.topology, SharedLinkTopology):
            return None  # the scenario gives its own graph, which ``build`` validates
        if spec.topology.links != "hub":
            expected = '"hub": players around the agents of their edges'
            raise Invalid(Problem("topology.links", f"got {format_for_error(spec.topology.links)}", expected))
        graph = build_communication_graph(_build_private_inputs(spec))
        parts = list(nx.strongly_connected_components(graph))
        if len(parts) > 1:
            apart = format_name_list(min((tuple(sorted(part)) for part in parts), key=lambda part: len(part)))
            expected = "edges that are connected by consumers' routes; use one scenario per network"
            raise Invalid(Problem("environment.players", f"{apart} are disconnected from the rest", expected))
        return graph, False

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[str, PrivateInput]:
        """Return each agent's private input: its role, plus a consumer's valuation and routes, or a
        supplier's cost and edge.
        """
        own = _build_private_inputs(spec)
        if set(graph) != set(own) or set(graph.edges) != set(build_communication_graph(own).edges):
            raise Invalid(
                Problem("topology", "does not match the market", 'links = "hub": players around their edges')
            )
        reject_features_after_0_1(own, spec.defaults)
        supply = dict.fromkeys(spec.environment.edges, 0.0)
        for one in own.values():
            if one["role"] == SUPPLIER:
                supply[one["edge"]] += one.get("capacity", 1.0)
        for i, one in own.items():
            if one["role"] != RESOURCE:
                edges = one["arcs"] if one["role"] == CONSUMER else [one["edge"]]
                validate_player_curve(i, one, max(supply[e] for e in edges), f"environment.players.{i}")
            if one["role"] == SUPPLIER and build_curve(one["cost"]).slope(one.get("capacity", 1.0)) == 0.0:
                got = "is zero, so no positive price may clear its edge"
                expected = 'a small cost, such as form = "quadratic" at a thousandth of the other costs'
                raise Invalid(Problem(f"environment.players.{i}.cost", got, expected))
        return {i: dict(own[i]) for i in graph}

    def resolve(self, spec: Scenario, own: Mapping[str, PrivateInput]) -> dict[str, Any]:
        """Return an [environment] section that lists every player with its sampled parameters."""
        players: dict[str, Any] = {}
        for i, one in own.items():
            if one["role"] == CONSUMER:
                curve = curve_to_section(one["valuation"])
                players[i] = {"valuation": curve, "source": one["source"], "sink": one["sink"]}
            elif one["role"] == SUPPLIER:
                players[i] = {"cost": curve_to_section(one["cost"]), "edge": one["edge"]}
                if "capacity" in one:
                    players[i]["capacity"] = one["capacity"]
        edges = {e: list(ends) for e, ends in sorted(spec.environment.edges.items())}
        return {"environment": {"kind": spec.environment.kind, "edges": edges, "players": players}}

    def classes(self, spec: Scenario) -> Mapping[str, str]:
        """Return the import paths of the scenario's custom valuation and cost functions."""
        return custom_curve_classes(curve_sections_by_key(spec.environment.players))

    def optimum(self, game: Game) -> Amounts:
        """Return the flows and supplies that maximise welfare."""
        from vicinal.mechanisms.proportional._evaluation.planner import optimal_amounts

        return {i: [x] for i, x in optimal_amounts(game).items()}

    def value(self, own: PrivateInput, amounts: Sequence[float]) -> float:
        """Return a consumer's valuation of its flow, or minus a supplier's cost of its supply. Return 0 for
        an agent that only prices an edge.
        """
        if own["role"] == RESOURCE:
            return 0.0
        amount = float(amounts[0])
        if own["role"] == CONSUMER:
            return build_curve(own["valuation"]).value(amount)
        return -build_curve(own["cost"]).value(amount) if amount > 0.0 else 0.0

    def describe_private_input(self, own: PrivateInput) -> tuple[str, Mapping[str, Any]]:
        """Describe an agent for display. Return a heading, and the agent's role, valuation or cost, and
        position in the network.
        """
        curve = own.get("valuation") or own.get("cost") or {}
        where = {key: own[key] for key in ("source", "sink", "edge", "capacity") if key in own}
        return "[environment]  private: valuation or cost", {
            "role": own["role"],
            **curve,
            **where,
        }

    def legend(self, game: Game) -> Legend:
        """Return a legend for display that lists each edge with its consumers, and each agent's role."""
        from vicinal.interface.legend import Legend, Link

        roles: dict[str, str] = {}
        arcs: dict[str, Sequence[str]] = {}
        users: dict[str, dict[str, float]] = {
            i: {} for i, o in market_inputs(game).items() if o["role"] == RESOURCE
        }
        for i, own in market_inputs(game).items():
            if own["role"] == CONSUMER:
                roles[i] = f"consumer, from {own['source']} to {own['sink']}"
                arcs.update(own["arcs"])
                for e in own["arcs"]:
                    users[e][i] = 1.0
            elif own["role"] == SUPPLIER:
                roles[i] = f"supplier on {own['edge']}"
        roles |= {e: f"the edge from {a} to {b}" for e, (a, b) in arcs.items()}
        return Legend(
            links=[Link(e, None, users[e], (a, b)) for e, (a, b) in sorted(arcs.items())],
            roles=roles,
            givers=frozenset(i for i, own in market_inputs(game).items() if own["role"] == SUPPLIER),
        )


def build_communication_graph(own: Mapping[str, MarketInput]) -> nx.DiGraph:
    """Build the communication graph. Each network edge has an agent that sets its price, and that agent is
    connected to the edge's buyers and sellers.
    """
    graph: nx.DiGraph = nx.DiGraph()
    graph.add_nodes_from(sorted(own))
    for i, one in own.items():
        for e in one["arcs"] if one["role"] == CONSUMER else [one["edge"]] if one["role"] == SUPPLIER else ():
            graph.add_edges_from([(i, e), (e, i)])
    return graph


def find_simple_routes(arcs: Mapping[str, Sequence[str]], source: str, sink: str) -> list[list[str]]:
    """Return the simple paths from source to sink as lists of edge names, shortest first. The search stops
    after ``MOST_ROUTES + 1`` paths, so that the caller can tell that there are too many.
    """
    places: nx.MultiDiGraph = nx.MultiDiGraph()
    places.add_edges_from((a, b, e) for e, (a, b) in sorted(arcs.items()))
    if source not in places or sink not in places:
        return []
    found: list[list[str]] = []
    for way in nx.all_simple_edge_paths(places, source, sink):
        found.append([e for _, _, e in way])
        if len(found) > MAX_ROUTES:
            break
    return sorted(found, key=lambda way: (len(way), way))


def _build_private_inputs(spec: Scenario) -> dict[str, MarketInput]:
    """Build each agent's private input. Random parameters are sampled in order of player id.

    Raises:
        Invalid: naming the player and the missing key, superfluous key or unreachable sink.
    """
    network, rng = spec.environment, np.random.default_rng(spec.seed)
    own: dict[str, MarketInput] = {e: {"role": RESOURCE} for e in network.edges}
    for i, player in sorted(network.players.items()):
        key = f"environment.players.{i}"
        if i in network.edges:
            raise Invalid(Problem(key, "is an edge, too", "an id that no edge has"))
        _check_keys(key, player)
        if player.cost is not None:
            _check_known(f"{key}.edge", player.edge, network.edges)
            own[i] = {
                "role": SUPPLIER,
                "cost": sample_curve_parameters(player.cost, COST_FORMS, f"{key}.cost", rng),
            }
            own[i]["edge"] = player.edge
        else:
            own[i] = _consumer_routes(key, player, network.edges)
            own[i]["valuation"] = sample_curve_parameters(
                player.valuation, VALUATION_FORMS, f"{key}.valuation", rng
            )
        if entry := capacity_entry(player, key):
            own[i]["capacity"] = entry["capacity"]
    used = {e for one in own.values() if one["role"] == CONSUMER for e in one["arcs"]}
    if not used:
        raise Invalid(Problem("environment.players", "no consumer", "at least 1"))
    sold = [one["edge"] for one in own.values() if one["role"] == SUPPLIER]
    for e in sorted(network.edges):
        if e not in used:
            raise Invalid(
                Problem(f"environment.edges.{e}", "is on no consumer's route", "only edges that are used")
            )
        if sold.count(e) < 2:
            got = f"{'one' if e in sold else 'no'} supplier, and it is on a consumer's route"
            raise Invalid(
                Problem(
                    f"environment.edges.{e}",
                    got,
                    "at least 2: a monopolist would raise its bid without limit",
                )
            )
    return own


def _consumer_routes(
    key: str, player: NetworkPlayerSection, edges: Mapping[str, Sequence[str]]
) -> MarketInput:
    places = sorted({place for ends in edges.values() for place in ends})
    for end in ("source", "sink"):
        _check_known(f"{key}.{end}", getattr(player, end), places)
    if player.source == player.sink:
        raise Invalid(
            Problem(f"{key}.sink", f"got {format_for_error(player.sink)}, the source", "a different node")
        )
    routes = find_simple_routes(edges, str(player.source), str(player.sink))
    if not routes:
        got = f"no route leads from {player.source} to {player.sink}"
        raise Invalid(Problem(f"{key}.sink", got, "a node that is reachable from the source"))
    if len(routes) > MAX_ROUTES:
        got = f"more than {MAX_ROUTES} routes lead from {player.source} to {player.sink}"
        raise Invalid(
            Problem(f"{key}.sink", got, "fewer routes: a consumer evaluates each one in every round")
        )
    arcs = {e: list(edges[e]) for e in sorted({e for route in routes for e in route})}
    return {
        "role": CONSUMER,
        "source": str(player.source),
        "sink": str(player.sink),
        "arcs": arcs,
        "routes": routes,
    }


def _check_known(key: str, name: str | None, known: Collection[str]) -> None:
    if name not in known:
        near = did_you_mean(name or "", list(known))
        raise Invalid(
            Problem(key, f"got {format_for_error(name)}", f"one of {format_name_list(tuple(known))}{near}")
        )


def _check_keys(key: str, player: NetworkPlayerSection) -> None:
    if (player.valuation is None) == (player.cost is None):
        got = "neither valuation nor cost" if player.cost is None else "both valuation and cost"
        raise Invalid(Problem(key, got, "one of them: a consumer has a valuation, a supplier a cost"))
    of_consumers, of_suppliers = ["source", "sink"], ["edge"]
    sells = player.cost is not None
    needed, other = (of_suppliers, of_consumers) if sells else (of_consumers, of_suppliers)
    for name in needed:
        if getattr(player, name) is None:
            who = "supplier" if sells else "consumer"
            raise Invalid(Problem(f"{key}.{name}", "missing", f"a value, because this player is a {who}"))
    for name in other:
        if getattr(player, name) is not None:
            raise Invalid(Problem(f"{key}.{name}", "given", "no such key for a player of this role"))
