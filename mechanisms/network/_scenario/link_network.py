"""Resolve a network scenario into links, a communication graph and the agents' private inputs."""

from __future__ import annotations

import itertools
import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, cast

import networkx as nx

from vicinal.interface.errors import did_you_mean, format_for_error, format_name_list, invalid
from vicinal.mechanisms.network._protocol.agent.quote_flood import numbers_per_link
from vicinal.mechanisms.network._scenario.backbone import (
    build_backbone,
    find_flow_path,
    flows_from_traffic_demands,
    link_name,
)

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence
    from pathlib import Path

    from vicinal.mechanisms.network._protocol.schema import (
        ConstraintParameters,
        GroupParameters,
        LinkParameters,
        NetworkInput,
        RelayedLink,
        ResolvedLink,
        ValuationParameters,
    )
    from vicinal.mechanisms.network._scenario.sections import LinkEnvironmentSection, LinkMechanismSection

# With the mechanism's published default settings, each agent must demand at least a small amount. All these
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
        labels: a text naming each flow's source and destination.
    """

    links: dict[str, ResolvedLink]
    groups: dict[str, tuple[str, ...]]
    agents: tuple[str, ...]
    notes: tuple[str, ...] = ()
    demands: dict[str, float] = field(default_factory=dict)
    labels: dict[str, str] = field(default_factory=dict)


def resolve_link_network(
    environment: LinkEnvironmentSection, mechanism: LinkMechanismSection, folder: Path, corners: bool = False
) -> LinkNetwork:
    """Build the network from the scenario's explicit links and from its flows over a backbone.

    Edges that no flow uses are left out. So is a link with one agent, if its other links keep that agent
    below the capacity at every allocation; otherwise it is kept with ``corners``, and refused without.

    Raises:
        Invalid: naming link, agent or flow.
    """
    for name, given in sorted(environment.groups.items()):
        _check_no_duplicates(f"environment.groups.{name}", given)
    groups = {name: tuple(sorted(members)) for name, members in sorted(environment.groups.items())}
    wanted = environment.backbone is not None and environment.backbone.demands > 0
    if (environment.backbone is None) != (not environment.flows and not wanted):
        raise invalid(
            "environment",
            "has only one of backbone and flows",
            "both, or explicit links in environment.links",
        )
    links: dict[str, ResolvedLink] = {}
    for name, section in sorted(environment.links.items()):
        if twice := sorted(set(section.agents) & set(section.coefficients)):
            raise invalid(
                f"environment.links.{name}", f"agent {twice[0]} in agents and coefficients", "one of them"
            )
        _check_no_duplicates(f"environment.links.{name}.agents", section.agents)
        _check_no_duplicates(f"environment.links.{name}.relays", section.relays)
        coefficients = {**dict.fromkeys(section.agents, 1.0), **section.coefficients}
        if not section.capacity > 0.0:
            raise invalid(
                f"environment.links.{name}.capacity", f"got {section.capacity}", "a finite number > 0"
            )
        for i, a in coefficients.items():
            if a == 0.0 or (a < 0.0 and mechanism.name != "linear"):
                expected = "a finite number > 0" if mechanism.name != "linear" else "a finite number, not 0"
                raise invalid(f"environment.links.{name}.coefficients.{i}", f"got {a}", expected)
        if not coefficients:
            others = [other for other in environment.links if other != name]
            raise invalid(
                f"environment.links.{name}",
                "no agents use it",
                f"agents or coefficients{did_you_mean(name, others)}",
            )
        links[name] = {
            "capacity": section.capacity,
            "coefficients": {i: coefficients[i] for i in sorted(coefficients)},
            "relays": sorted(section.relays),
        }
    notes: tuple[str, ...] = ()
    demands: dict[str, float] = {}
    if environment.backbone is not None:
        graph = build_backbone(environment.backbone, folder)
        notes = graph.graph.get("notes", ())
        flows, demands = flows_from_traffic_demands(environment.backbone, graph)
        environment = environment.model_copy(update={"flows": {**flows, **environment.flows}})
        routed, grouped = _links_from_flows(graph, environment)
        if clash := sorted(set(routed) & set(links)):
            raise invalid(f"environment.links.{clash[0]}", "also an edge of the backbone", "another name")
        links.update(routed)
        for group, members in grouped.items():
            groups[group] = tuple(sorted({*groups.get(group, ()), *members}))
    links = _drop_redundant_links(
        links, mechanism.name, {i for shared in groups.values() for i in shared}, corners
    )
    if not links and not groups:
        raise invalid("environment.links", "missing", "a table of links, or a backbone with flows")
    users: set[str] = {i for link in links.values() for i in link["coefficients"]} | set(environment.flows)
    if mechanism.name == "linear":
        users |= {i for shared in groups.values() for i in shared}
    agents = tuple(sorted(users))
    for name, joined in groups.items():
        unknown = sorted(set(joined) - set(agents))
        if unknown:
            raise invalid(
                f"environment.groups.{name}",
                f"agent {unknown[0]} is on no link",
                "only agents that use a link",
            )
    for one, two in itertools.combinations(sorted(groups), 2):
        if both := sorted(set(groups[one]) & set(groups[two])):
            raise invalid(f"environment.groups.{two}", f"agent {both[0]} is also in {one}", "disjoint groups")
    labels = {i: f"{flow.source} to {flow.target}" for i, flow in sorted(environment.flows.items())}
    return LinkNetwork({name: links[name] for name in sorted(links)}, groups, agents, notes, demands, labels)


def _links_from_flows(
    graph: nx.Graph, environment: LinkEnvironmentSection
) -> tuple[dict[str, ResolvedLink], dict[str, set[str]]]:
    directed = graph.is_directed()
    links: dict[str, ResolvedLink] = {}
    edges: dict[str, tuple[str, str]] = {}
    groups: dict[str, set[str]] = {}
    sources: dict[str, str] = {}
    for name, flow in sorted(environment.flows.items()):
        if not flow.coefficient > 0.0:
            raise invalid(
                f"environment.flows.{name}.coefficient", f"got {flow.coefficient}", "a finite number > 0"
            )
        for a, b in find_flow_path(graph, name, flow):
            edge = (a, b) if directed else (min(a, b), max(a, b))
            called = stem = link_name(a, b, directed)
            # Add a numeric suffix if replacing invalid characters has given two edges the same name.
            while edges.setdefault(called, edge) != edge:
                called = f"{stem[:60]}-{len(edges)}"
            link = links.setdefault(
                called,
                {"capacity": graph[a][b]["capacity"], "coefficients": {}, "relays": []},
            )
            link["coefficients"][name] = flow.coefficient
        if flow.group is not None:
            groups.setdefault(flow.group, set()).add(name)
            if sources.setdefault(flow.group, flow.source) != flow.source:
                raise invalid(
                    f"environment.flows.{name}.from",
                    f"got {format_for_error(flow.source)}, "
                    f"but group {flow.group} comes from {sources[flow.group]}",
                    "one source for all receivers of a group",
                )
    return links, groups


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
        most = min(
            (
                other["capacity"] / other["coefficients"][agent]
                for other in kept.values()
                if agent in other["coefficients"] and _has_only_ordinary_users(other, grouped)
            ),
            default=math.inf,
        )
        if a * most <= link["capacity"]:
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
    pieces = sorted(min(piece) for piece in nx.connected_components(graph))
    graph.add_edges_from(itertools.pairwise(pieces))
    directed = nx.DiGraph()
    directed.add_nodes_from(sorted(graph))
    directed.add_edges_from(sorted({pair for a, b in graph.edges for pair in ((a, b), (b, a))}))
    return directed


def _link_members(network: LinkNetwork, mechanism: str, name: str) -> tuple[str, ...]:
    """Return the agents that exchange messages about a link. These are its users and, in the linear
    mechanism, all agents that are in a group with a user.
    """
    found = set(network.links[name]["coefficients"])
    for members in network.groups.values() if mechanism == "linear" else ():
        if found & set(members):
            found |= set(members)
    return tuple(sorted(found))


def check_link_users_connected(network: LinkNetwork, mechanism: str, graph: nx.DiGraph) -> None:
    """Check that the agents sharing each link are connected in the communication graph. The paths between
    them may pass only through those agents and the link's relay agents.

    Raises:
        Invalid: naming the link and the disconnected agents.
    """
    strangers = sorted(set(network.agents) - set(graph))
    if strangers:
        raise invalid(
            "topology",
            f"agent {strangers[0]} of a link is not in the graph",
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
                f"got {format_for_error(unknown[0])}",
                "agents of the graph",
            )
        part = undirected.subgraph({*members, *relays})
        reached = nx.node_connected_component(part, members[0])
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
    linear = mechanism.name == "linear"
    members_of = {name: _link_members(network, mechanism.name, name) for name in network.links}
    group_of = {i: name for name, members in network.groups.items() for i in members}
    facts: dict[str, dict[str, Any]] = {}
    routes: dict[str, dict[str, float]] = {}
    for name, link in network.links.items():
        for i, a in link["coefficients"].items():
            routes.setdefault(i, {})[name] = a
    for name, link in network.links.items():
        public: dict[str, Any] = {"capacity": link["capacity"], "coefficients": link["coefficients"]}
        if mechanism.name == "multicast":
            # An agent that is in no multicast group counts as a group of one.
            public["groups"] = {i: group_of.get(i, i) for i in link["coefficients"]}
        if mechanism.prices == "newton" and mechanism.name != "multicast":
            public["routes"] = {i: routes.get(i, {}) for i in members_of[name]}
        facts[name] = public
    if linear:
        floor = environment.floor if environment.floor is not None else default_minimum_demand(network)
        for name, public in facts.items():
            public["floors"] = dict.fromkeys(members_of[name], floor)
            public["groups"] = {
                k: list(members)
                for k, members in network.groups.items()
                if set(members) & set(members_of[name])
            }
    found: dict[str, NetworkInput] = {}
    for agent in network.agents:
        own = {name: public for name, public in facts.items() if agent in members_of[name]}
        relays = {name: network.links[name]["relays"] for name in own}
        forwards: dict[str, RelayedLink] = {}
        for name, link in network.links.items():
            if agent not in link["relays"] or name in own:
                continue
            forwards[name] = {
                "members": list(members_of[name]),
                "relays": link["relays"],
                "width": numbers_per_link(mechanism.name, mechanism.prices),
            }
            # An agent that only forwards a link's messages still needs to know the link's users and groups.
            # It uses them to work out who remains when agents leave.
            if linear:
                forwards[name]["users"] = list(link["coefficients"])
                forwards[name]["groups"] = facts[name]["groups"]
        mine: NetworkInput = {
            "family": "network",
            "valuation": valuations[agent].copy(),
            "relays": relays,
            "forwards": forwards,
        }
        if linear:
            group = group_of.get(agent)
            mine["rows"] = cast("dict[str, ConstraintParameters]", own)
            mine["group"] = None
            if group is not None:
                members = list(network.groups[group])
                shared: GroupParameters = {"name": group, "members": members}
                mine["group"] = shared
                if mechanism.prices == "newton":
                    shared["routes"] = {i: routes.get(i, {}) for i in members}
            mine["floor"], mine["ceiling"] = floor, environment.ceilings.get(agent)
        else:
            mine["links"] = cast("dict[str, LinkParameters]", own)
        found[agent] = mine
    return found


def default_minimum_demand(network: LinkNetwork) -> float:
    """Return the default minimum demand per agent. All minimum demands together take at most 0.1 % of any
    link's capacity.
    """
    least = min(
        (
            link["capacity"] / math.fsum(map(abs, link["coefficients"].values()))
            for link in network.links.values()
        ),
        default=1.0,
    )
    return MIN_DEMAND_FRACTION * least
