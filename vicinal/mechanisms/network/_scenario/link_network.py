"""Resolve a network scenario into links, a communication graph and the agents' private inputs."""

import itertools
import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, cast

import networkx as nx

from vicinal.interface.errors import did_you_mean, format_for_error, format_got, format_name_list, invalid
from vicinal.mechanisms.network._protocol.agent.quote_flood import numbers_per_link
from vicinal.mechanisms.network._scenario.backbone import build_backbone
from vicinal.mechanisms.network._scenario.flows import flows_from_traffic_demands, list_groups, route_flows
from vicinal.mechanisms.network._scenario.link_names import choose_distinct_names, list_edges, name_edges
from vicinal.node._values.nodes import key_to_json

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.mechanisms.network._protocol.schema import (
        ConstraintParameters,
        FlowRoute,
        GroupParameters,
        LinkParameters,
        NetworkInput,
        RelayedLink,
        ResolvedLink,
        ValuationParameters,
    )
    from vicinal.mechanisms.network._scenario.sections import (
        FlowSection,
        LinkEnvironmentSection,
        LinkMechanismSection,
    )

# In the linear mechanism, each agent must demand at least a small amount. By default, all these
# minimum demands together use at most this fraction of any link's capacity.
MIN_DEMAND_FRACTION = 1e-3


@dataclass(frozen=True)
class LinkNetwork:
    """The resolved links, groups and agents of a network scenario.

    Attributes:
        links: each link's ``capacity``, ``coefficients`` (sorted by id) and ``relays``.
        groups: each group's members, sorted.
        agents: all users of links and members of groups, sorted.
        notes: remarks on items that were merged or dropped when the backbone file was read.
        demands: for agents created from that file's traffic demands, their volume relative to the mean.
        routes: each flow's way through the backbone.
        names: for agents created from traffic demands, their names in the file.
    """

    links: dict[str, ResolvedLink]
    groups: dict[str, tuple[str, ...]]
    agents: tuple[str, ...]
    notes: tuple[str, ...] = ()
    demands: dict[str, float] = field(default_factory=dict)
    routes: dict[str, FlowRoute] = field(default_factory=dict)
    names: dict[str, str] = field(default_factory=dict)


def resolve_link_network(
    environment: LinkEnvironmentSection, mechanism: LinkMechanismSection, folder: Path, corners: bool
) -> LinkNetwork:
    """Build the network from the scenario's explicit links and from its flows over a backbone.

    Edges that no flow uses are left out. So is a link with one agent, if its other links keep that agent
    below the capacity at every allocation; otherwise it is kept with ``corners``, and refused without.

    Raises:
        Invalid: naming link, agent or flow.
    """
    for name, listed in sorted(environment.groups.items()):
        _check_no_duplicates(f"environment.groups.{name}", listed)
    groups = {name: tuple(sorted(members)) for name, members in sorted(environment.groups.items())}
    has_demands = environment.backbone is not None and environment.backbone.demands > 0
    has_flows = bool(environment.flows) or has_demands
    if has_flows != (environment.backbone is not None):
        raise invalid(
            "environment",
            "has only one of backbone and flows",
            "both, or explicit links in environment.links",
        )
    notes: tuple[str, ...] = ()
    demands: dict[str, float] = {}
    routes: dict[str, FlowRoute] = {}
    names: dict[str, str] = {}
    if environment.backbone is not None:
        backbone = build_backbone(environment.backbone, folder)
        graph, notes = backbone.graph, backbone.notes
        flows, demands, names = flows_from_traffic_demands(environment.backbone, backbone.demands)
        flows = dict(sorted((flows | environment.flows).items()))
        paths = route_flows(graph, flows, by_length=environment.backbone.route_by is not None)
        routes = {i: _describe_route(graph, flow, paths[i]) for i, flow in flows.items()}
        for group, members in list_groups(flows).items():
            groups[group] = tuple(sorted({*groups.get(group, ()), *members}))
    links = _resolve_links(environment, routes, mechanism.variant)

    grouped = {i for members in groups.values() for i in members}
    links = _drop_redundant_links(links, mechanism.variant, grouped, corners)
    if not links and not groups:
        raise invalid("environment.links", "missing", "a table of links, or a backbone with flows")
    agents = {i for link in links.values() for i in link["coefficients"]} | set(routes)
    if mechanism.variant == "linear":
        agents |= grouped
    _check_groups(groups, agents)
    # In ``linear``, a group exchanges quotes under its name as a link does, and has constraints "name|0", ...
    reserved = {*links, *(name.rpartition("|")[0] for name in links)} if mechanism.variant == "linear" else ()
    groups = dict(zip(choose_distinct_names(groups, reserved), groups.values(), strict=True))
    return LinkNetwork(
        dict(sorted(links.items())), groups, tuple(sorted(agents)), notes, demands, routes, names
    )


def _describe_route(graph: nx.Graph, flow: FlowSection, path: Sequence[str]) -> FlowRoute:
    route: FlowRoute = {
        "nodes": [key_to_json(graph.nodes[name]["node"]) for name in path],
        "capacities": [graph.get_edge_data(a, b)["capacity"] for a, b in itertools.pairwise(path)],
        "coefficient": flow.coefficient,
        "directed": graph.is_directed(),
    }
    if points := {name: graph.nodes[name]["pos"] for name in path if "pos" in graph.nodes[name]}:
        route["pos"] = points
    return route


def _resolve_links(
    environment: LinkEnvironmentSection, routes: Mapping[str, FlowRoute], mechanism: str
) -> dict[str, ResolvedLink]:
    """Return the listed links, and a link for each edge of the routes.

    An entry of ``environment.links`` that has an edge's name gives it its capacity, in ``routes`` too.
    """
    names = name_edges(routes.values())
    routed: dict[str, ResolvedLink] = {}
    for agent, route in routes.items():
        for k, ends in enumerate(list_edges(route)):
            name = names[ends]
            relays: Sequence[str] = ()
            if (section := environment.links.get(name)) is not None:
                route["capacities"][k] = section.capacity
                relays = section.relays
            if name not in routed:
                routed[name] = {
                    "capacity": route["capacities"][k],
                    "coefficients": {},
                    "relays": sorted(relays),
                }
            routed[name]["coefficients"][agent] = route["coefficient"]
    listed = {}
    for name, section in sorted(environment.links.items()):
        key = f"environment.links.{name}"
        _check_no_duplicates(f"{key}.relays", section.relays)
        if not section.capacity > 0.0:
            raise invalid(f"{key}.capacity", f"got {section.capacity}", "a finite number > 0")
        has_users = section.agents or section.coefficients
        if name in routed and has_users:
            raise invalid(
                key, "also an edge of the backbone", "another name, or no users to change that edge"
            )
        if name not in routed and not has_users:
            others = [other for other in (*environment.links, *routed) if other != name]
            raise invalid(key, "no agents use it", f"agents or coefficients{did_you_mean(name, others)}")
        if has_users:
            listed[name] = _resolve_explicit_link(environment, name, mechanism)
    return dict(zip(choose_distinct_names(listed, routed), listed.values(), strict=True)) | routed


def _resolve_explicit_link(environment: LinkEnvironmentSection, name: str, mechanism: str) -> ResolvedLink:
    """Validate an entry of ``environment.links``, and merge its agents and coefficients."""
    section = environment.links[name]
    key = f"environment.links.{name}"
    if twice := sorted(set(section.agents) & set(section.coefficients)):
        raise invalid(key, f"agent {twice[0]} in agents and coefficients", "one of them")
    _check_no_duplicates(f"{key}.agents", section.agents)
    coefficients = {**dict.fromkeys(section.agents, 1.0), **section.coefficients}
    allows_negative = mechanism == "linear"
    for i, a in coefficients.items():
        if a == 0.0 or (a < 0.0 and not allows_negative):
            expected = "a finite number, not 0" if allows_negative else "a finite number > 0"
            raise invalid(f"{key}.coefficients.{i}", f"got {a}", expected)
    return {
        "capacity": section.capacity,
        "coefficients": dict(sorted(coefficients.items())),
        "relays": sorted(section.relays),
    }


def _check_groups(groups: Mapping[str, Sequence[str]], agents: set[str]) -> None:
    """Raise ``Invalid`` unless the groups are disjoint sets of ``agents``."""
    for name, members in groups.items():
        if unknown := sorted(set(members) - agents):
            raise invalid(
                f"environment.groups.{name}",
                f"agent {unknown[0]} is on no link",
                "only agents that use a link",
            )
    for first, second in itertools.combinations(sorted(groups), 2):
        if both := sorted(set(groups[first]) & set(groups[second])):
            raise invalid(
                f"environment.groups.{second}", f"agent {both[0]} is also in {first}", "disjoint groups"
            )


def _check_no_duplicates(key: str, agents: Sequence[str]) -> None:
    for k, agent in enumerate(agents):
        if agent in agents[:k]:
            raise invalid(f"{key}[{k}]", f"got {format_for_error(agent)} a second time", "every agent once")


def _drop_redundant_links(
    links: dict[str, ResolvedLink], mechanism: str, grouped: Collection[str], corners: bool
) -> dict[str, ResolvedLink]:
    """Drop redundant links. A link is redundant if it has one user and that user's other links already
    prevent an overload.

    Args:
        links: each link's ``capacity`` and ``coefficients``.
        mechanism: the mechanism's name.
        grouped: the agents that are in a group.
        corners: whether a single-user link that can bind is kept instead of rejected.
    """
    if mechanism == "multicast":
        # Drop no links in multicast. There the mechanism requires a minimum number of multicast groups per
        # link, not of users, and ``LinkConstraint`` checks that later.
        return links
    kept: dict[str, ResolvedLink] = {}
    single: dict[str, ResolvedLink] = {}
    for name, link in links.items():
        # Only a link with a single user may be dropped, and not if that user shares a public good or has a
        # negative coefficient. Such a link is validated later, when the agent's tax rule is built.
        lone = len(link["coefficients"]) == 1
        (single if lone and _has_only_ordinary_users(link, grouped) else kept)[name] = link
    binding: dict[str, ResolvedLink] = {}
    for name, link in single.items():
        ((agent, a),) = link["coefficients"].items()
        max_amount = min(
            (
                other["capacity"] / other["coefficients"][agent]
                for other in kept.values()
                if agent in other["coefficients"] and _has_only_ordinary_users(other, grouped)
            ),
            default=math.inf,
        )
        if a * max_amount <= link["capacity"]:
            continue
        binding[name] = link
        if not corners:
            raise invalid(
                f"environment.links.{name}",
                f"link {name} (capacity {link['capacity']}) is used by {agent} alone",
                "at least 2 agents on a link that can bind, so that no agent sets its own price",
            )
    return kept | binding


def _has_only_ordinary_users(link: ResolvedLink, grouped: Collection[str]) -> bool:
    """Return whether every user of the link has a positive coefficient and shares no public good with a
    group.
    """
    return all(a > 0.0 and i not in grouped for i, a in link["coefficients"].items())


def build_communication_graph(network: LinkNetwork, mechanism: str, pattern: str) -> nx.DiGraph:
    """Build a communication graph that connects each link's members as a hub, a ring or a clique.

    The hub is the member with the smallest id. Separate components are chained through their smallest ids.
    """
    graph = nx.Graph()
    graph.add_nodes_from(network.agents)
    channels = [_link_members(network, mechanism, name) for name in network.links]
    if mechanism == "linear":
        channels += list(network.groups.values())
    for members in channels:
        match pattern:
            case "hub":
                graph.add_edges_from((members[0], j) for j in members[1:])
            case "ring":
                graph.add_edges_from(itertools.pairwise((*members, members[0])))
            case _:
                graph.add_edges_from(itertools.combinations(members, 2))
    graph.remove_edges_from(nx.selfloop_edges(graph))
    # Agents that share no link must still agree on the factor that scales all demands. Connect the graph's
    # components through the smallest agent id in each.
    roots = sorted(min(component) for component in nx.connected_components(graph))
    graph.add_edges_from(itertools.pairwise(roots))
    directed = nx.DiGraph()
    directed.add_nodes_from(sorted(graph))
    directed.add_edges_from(sorted({pair for a, b in graph.edges for pair in ((a, b), (b, a))}))
    return directed


def _link_members(network: LinkNetwork, mechanism: str, name: str) -> tuple[str, ...]:
    """Return the agents that exchange messages about a link. These are its users and, in the linear
    mechanism, all agents that are in a group with a user.
    """
    participants = set(network.links[name]["coefficients"])
    for members in network.groups.values() if mechanism == "linear" else ():
        if participants & set(members):
            participants |= set(members)
    return tuple(sorted(participants))


def check_link_users_connected(network: LinkNetwork, mechanism: str, graph: nx.DiGraph) -> None:
    """Check that the agents sharing each link are connected in the communication graph. The paths between
    them may pass only through those agents and the link's relay agents.

    Raises:
        Invalid: naming the link and the disconnected agents.
    """
    missing = sorted(set(network.agents) - set(graph))
    if missing:
        raise invalid(
            "topology",
            f"agent {missing[0]} of a link is not in the graph",
            "a node for every agent that uses a link",
        )
    if idle := sorted(set(graph) - set(network.agents)):
        raise invalid(
            "environment.links", f"agent {idle[0]} is on no link", "at least one link for every agent"
        )
    undirected = graph.to_undirected(as_view=True)
    channels = {
        name: (_link_members(network, mechanism, name), link["relays"])
        for name, link in network.links.items()
    }
    if mechanism == "linear":
        channels.update({name: (members, []) for name, members in network.groups.items()})
    for name, (members, relays) in channels.items():
        if unknown := sorted(set(relays) - set(graph)):
            raise invalid(
                f"environment.links.{name}.relays",
                format_got(unknown[0]),
                "agents of the graph",
            )
        subgraph = undirected.subgraph({*members, *relays})
        reached = nx.node_connected_component(subgraph, members[0])
        if cut := [j for j in members if j not in reached]:
            raise invalid(
                f"environment.links.{name}.relays" if name in network.links else f"environment.groups.{name}",
                f"agents {members[0]} and {format_name_list(cut)} of link {name} cannot reach one "
                "another over it",
                "members that are connected in the topology, directly or through relays",
            )


def private_inputs_from_network(
    network: LinkNetwork,
    environment: LinkEnvironmentSection,
    mechanism: LinkMechanismSection,
    valuations: Mapping[str, ValuationParameters],
) -> dict[str, NetworkInput]:
    """Return each agent's private input, in the format described in ``local_problem.build_contract``."""
    builder = _InputBuilder(network, environment, mechanism)
    return {agent: builder.build_input(agent, valuations[agent]) for agent in network.agents}


class _InputBuilder:
    """Selects each agent's private input from the network: only the links that it uses or relays."""

    def __init__(
        self, network: LinkNetwork, environment: LinkEnvironmentSection, mechanism: LinkMechanismSection
    ) -> None:
        self._network = network
        self._environment = environment
        self._mechanism = mechanism
        self._is_linear = mechanism.variant == "linear"
        self._members_of = {name: _link_members(network, mechanism.variant, name) for name in network.links}
        self._group_of = {i: name for name, members in network.groups.items() for i in members}
        if mechanism.variant == "multicast":
            # An agent that is in no multicast group counts as a group of one.
            alone = [i for i in network.agents if i not in self._group_of]
            self._group_of |= zip(alone, choose_distinct_names(alone, network.groups), strict=True)
        self._routes: dict[str, dict[str, float]] = {}  # agent -> link -> coefficient
        for name, link in network.links.items():
            for i, coefficient in link["coefficients"].items():
                self._routes.setdefault(i, {})[name] = coefficient
        self._parameters = {name: self._describe_link(name) for name in network.links}

    @cached_property
    def _floor(self) -> float:
        """The minimum demand in the linear mechanism."""
        stated = self._environment.floor
        return default_minimum_demand(self._network) if stated is None else stated

    def build_input(self, agent: str, valuation: ValuationParameters) -> NetworkInput:
        """Return one agent's private input."""
        links = self._network.links
        used = {name: self._parameters[name] for name in links if agent in self._members_of[name]}
        relayed = [name for name in links if agent in links[name]["relays"] and name not in used]
        private: NetworkInput = {
            "family": "network",
            "valuation": valuation.copy(),
            "relays": {name: links[name]["relays"] for name in used},
            "forwards": {name: self._describe_relayed_link(name) for name in relayed},
        }
        if agent in self._network.routes:
            private["route"] = self._network.routes[agent].copy()
            if self._mechanism.variant == "multicast":
                private["route"]["stream"] = self._group_of[agent]
        if self._is_linear:
            private["rows"] = cast("dict[str, ConstraintParameters]", used)
            private["group"] = self._describe_group_of(agent)
            private["floor"] = self._floor
            private["ceiling"] = self._environment.ceilings.get(agent)
        else:
            private["links"] = cast("dict[str, LinkParameters]", used)
        return private

    def _describe_link(self, name: str) -> dict[str, Any]:
        """Return the parameters of a link that all its members know."""
        link = self._network.links[name]
        members = self._members_of[name]
        parameters: dict[str, Any] = {"capacity": link["capacity"], "coefficients": link["coefficients"]}
        if self._mechanism.variant == "multicast":
            parameters["groups"] = {i: self._group_of[i] for i in link["coefficients"]}
        elif self._mechanism.prices == "newton":
            parameters["routes"] = self._list_routes(members)
        if self._is_linear:
            parameters["floors"] = dict.fromkeys(members, self._floor)
            parameters["groups"] = {
                group: list(agents)
                for group, agents in self._network.groups.items()
                if set(agents) & set(members)
            }
        return parameters

    def _describe_relayed_link(self, name: str) -> RelayedLink:
        """Return what an agent knows about a link whose messages it only forwards."""
        link = self._network.links[name]
        relayed: RelayedLink = {
            "members": list(self._members_of[name]),
            "relays": link["relays"],
            "width": numbers_per_link(self._mechanism.variant, self._mechanism.prices),
        }
        if self._is_linear:
            # The relay needs the users and groups to work out who remains when agents leave.
            relayed["users"] = list(link["coefficients"])
            relayed["groups"] = self._parameters[name]["groups"]
        return relayed

    def _describe_group_of(self, agent: str) -> GroupParameters | None:
        """Return the group with which an agent shares a public good, or None."""
        name = self._group_of.get(agent)
        if name is None:
            return None
        group: GroupParameters = {"name": name, "members": list(self._network.groups[name])}
        if self._mechanism.prices == "newton":
            group["routes"] = self._list_routes(group["members"])
        return group

    def _list_routes(self, agents: Sequence[str]) -> dict[str, dict[str, float]]:
        return {i: self._routes.get(i, {}) for i in agents}


def default_minimum_demand(network: LinkNetwork) -> float:
    """Return the default minimum demand per agent. All minimum demands together take at most 0.1 % of any
    link's capacity.
    """
    min_share = min(
        (
            link["capacity"] / math.fsum(map(abs, link["coefficients"].values()))
            for link in network.links.values()
        ),
        default=1.0,
    )
    return MIN_DEMAND_FRACTION * min_share
