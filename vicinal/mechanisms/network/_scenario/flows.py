"""Route the flows of a scenario over its backbone."""

import itertools
import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.interface.errors import did_you_mean, format_for_error, format_got, format_name_list, invalid
from vicinal.mechanisms.network._scenario.routing import RouteFinder
from vicinal.mechanisms.network._scenario.sections import FlowSection
from vicinal.topologies._files.naming import assign_agent_ids

if TYPE_CHECKING:
    import networkx as nx

    from vicinal.mechanisms.network._scenario.sections import BackboneSection
    from vicinal.topologies._files.graph_data import TrafficDemand


def flows_from_traffic_demands(
    section: BackboneSection, demands: Mapping[str, TrafficDemand]
) -> tuple[dict[str, FlowSection], dict[str, float], dict[str, str]]:
    """Create a flow for each of the largest traffic demands in the backbone file. Return the flows, each
    flow's traffic volume divided by the mean volume of these flows, and each flow's name in the file.

    Raises:
        Invalid: if the file has fewer demands than requested.
    """
    if len(demands) < section.demands:
        expected = f"{len(demands)} at most, as the file has" if demands else "no such key: the file has none"
        raise invalid("environment.backbone.demands", f"got {section.demands}", expected)
    # Equal demands keep the file's order.
    largest = sorted(demands, key=lambda name: -demands[name].value * demands[name].unit)[: section.demands]
    ids = assign_agent_ids(largest)
    flows = {
        ids[name]: FlowSection.model_validate(
            {"from": demands[name].source, "to": demands[name].target, "coefficient": demands[name].unit}
        )
        for name in largest
    }
    mean = math.fsum(demands[name].value for name in largest) / max(1, len(largest))
    volumes = {ids[name]: demands[name].value / mean for name in largest}
    return flows, volumes, {agent: name for name, agent in ids.items()}


def route_flows(
    graph: nx.Graph, flows: Mapping[str, FlowSection], *, by_length: bool
) -> dict[str, list[str]]:
    """Return the nodes on each flow's route.

    Raises:
        Invalid: for unknown nodes, ends that are not connected, or a path that does not exist.
    """
    for name, flow in flows.items():
        _check_flow(graph, f"environment.flows.{name}", flow)
    finder = RouteFinder(graph, "length" if by_length else None)
    first = finder.find_first_routes((x.source, x.target) for x in flows.values() if isinstance(x.path, int))
    routes = {}
    for name, flow in flows.items():
        key = f"environment.flows.{name}"
        if not isinstance(flow.path, int):
            _check_stated_path(graph, f"{key}.path", flow, flow.path)
            routes[name] = list(flow.path)
        elif (flow.source, flow.target) not in first:
            description = f"agent {name}: no path from {flow.source} to {flow.target}"
            expected = "end points that the backbone connects"
            if graph.is_directed():
                expected += ", or environment.backbone.directed = false if its edges go both ways"
            raise invalid(key, description, expected)
        elif flow.path == 1:
            routes[name] = first[flow.source, flow.target]
        else:
            listed = finder.list_routes(flow.source, flow.target, flow.path)
            if len(listed) < flow.path:
                description = f"got {flow.path}, but there are {len(listed)} paths"
                raise invalid(f"{key}.path", description, f"at most {len(listed)}")
            routes[name] = listed[-1]
    return routes


def _check_flow(graph: nx.Graph, key: str, flow: FlowSection) -> None:
    if not flow.coefficient > 0.0:
        raise invalid(f"{key}.coefficient", f"got {flow.coefficient}", "a finite number > 0")
    for end, node in (("from", flow.source), ("to", flow.target)):
        if node not in graph:
            expected = f"a node of the backbone: {format_name_list(sorted(graph))}{did_you_mean(node, graph)}"
            raise invalid(f"{key}.{end}", format_got(node), expected)
    if flow.source == flow.target:
        raise invalid(f"{key}.to", format_got(flow.target), "a node other than the source")


def _check_stated_path(graph: nx.Graph, key: str, flow: FlowSection, path: Sequence[str]) -> None:
    if (path[0], path[-1]) != (flow.source, flow.target) or len(set(path)) < len(path):
        expected = f"the nodes from {flow.source} to {flow.target}, each of them once"
        raise invalid(key, format_got(list(path)), expected)
    for a, b in itertools.pairwise(path):
        if not graph.has_edge(a, b):
            raise invalid(
                key, f"the backbone has no edge {format_for_error([a, b])}", "a path along its edges"
            )


def list_groups(flows: Mapping[str, FlowSection]) -> dict[str, list[str]]:
    """Return the flows of each group that they name. Raise ``Invalid`` if a group has two sources."""
    groups: dict[str, list[str]] = {}
    for name, flow in flows.items():
        if flow.group is None:
            continue
        members = groups.setdefault(flow.group, [])
        members.append(name)
        if (source := flows[members[0]].source) != flow.source:
            raise invalid(
                f"environment.flows.{name}.from",
                f"got {format_for_error(flow.source)}, but group {flow.group} comes from {source}",
                "one source for all receivers of a group",
            )
    return groups
