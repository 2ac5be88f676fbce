"""Build a scenario from Python objects: a graph, a table of agents, capacities and a mechanism."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.interface import plugins
from vicinal.interface.environment import Environment
from vicinal.interface.errors import Invalid, Problem, ScenarioError, format_for_error, format_name_list
from vicinal.interface.mechanism import PRIVATE_INPUTS
from vicinal.topologies._files.graph_data import format_count
from vicinal.topologies._files.naming import assign_agent_ids, replace_control_characters
from vicinal.topologies._files.reading import READERS_BY_SUFFIX
from vicinal.topologies._graph_building import build_graph
from vicinal.topologies._python_api.edge_sources import graph_from_edge_data
from vicinal.topologies._python_api.named_links import (
    assign_link_ids,
    keep_adjacent_links,
    replace_link_names_with_ids,
)
from vicinal.topologies._python_api.node_attributes import lacks_utilities, read_node_preferences
from vicinal.topologies._scenario_inputs import derive_graph_from_table, map_ids_to_node_names
from vicinal.topologies._sections.derived_settings import remove_derived_settings
from vicinal.topologies._sections.overrides import Overrides, apply_overrides, to_builtin_types
from vicinal.topologies._table_insertion import ParsedAgents, insert_agent_table
from vicinal.topologies._tables.agent_table import is_file_reference, to_builtins_keeping_labels
from vicinal.topologies._tables.agent_table import read_agent_table as read_table
from vicinal.topologies._tables.table_columns import drop_non_value_columns
from vicinal.topologies._user_code.user_objects import arguments_to_sections
from vicinal.topologies.catalog import find
from vicinal.topologies.model import FileTopology, Scenario
from vicinal.topologies.scenario import (
    LoadedScenario,
    as_scenario_errors,
    import_user_plugins,
    resolve_scenario,
)
from vicinal.topologies.scenario import read_scenario_file as read_file

if TYPE_CHECKING:
    from collections.abc import Hashable


# The placeholder path that error messages show for a scenario built in Python. It lies in the working
# directory, so the scenario's modules and files are looked up there.
PSEUDO_PATH = Path("run(...)")
DATA_ARGUMENTS = ("utilities", "capacities", "environment", "mechanism")
MAX_REPORTED_ERRORS = 5  # At most this many errors are reported for one table of per-agent data.
SECTIONS = {"topology", "environment"}  # a dict with one of these keys is a scenario and not a graph


def scenario_from_arguments(
    source: object, *, overrides: Overrides = (), seed: int | None = None, **brought: object
) -> LoadedScenario:
    """Build a scenario from the arguments of ``vicinal.run``, validate it, and fill in its defaults and
    random values.

    Args:
        source: a scenario or a graph, as for ``vicinal.run``. A directed edge i -> j means that i receives
            messages from j.
        overrides: as for ``load_scenario``. They are applied last.
        seed: replaces the scenario's seed.
        brought: the arguments of ``vicinal.run`` that describe the problem. ``utilities`` may also be a
            section.
    Raises:
        ScenarioError: as for ``load_scenario``. An error in a table names the row, column and agent.
    """
    attributes: list[str] = []
    try:
        return _build_scenario(source, overrides, seed, dict(brought), attributes)
    except ScenarioError as error:
        if not attributes:
            raise
        # Attributes such as `theta` may serve another purpose. If the scenario is valid without them, then
        # they are not utilities.
        try:
            loaded = _build_scenario(source, overrides, seed, dict(brought), None)
        except ScenarioError:
            raise error from None
        reason = str(error).partition("\n")[0].removeprefix(f"{PSEUDO_PATH}: ")
        note = f"the node attributes {format_name_list(attributes)} are not valid utilities: {reason}"
        loaded.graph.graph["notes"] = (*loaded.notes, f"{PSEUDO_PATH}: {note}")
        return loaded


def _build_scenario(
    source: object,
    overrides: Overrides,
    seed: int | None,
    brought: dict[str, object],
    attributes: list[str] | None,
) -> LoadedScenario:
    """Build the scenario for ``scenario_from_arguments``. The names of the node attributes that are read as
    utilities are appended to ``attributes``. If it is None, no attributes are read.
    """
    notes, drawn = list[str](), False
    with as_scenario_errors(PSEUDO_PATH, {}, {}):
        source = _convert_if_graph(source, notes)
        if brought.get("capacities") is not None:
            brought["capacities"] = _read_capacities(brought["capacities"], notes)
    path, text, data, nodes = _to_scenario_data(source)
    with as_scenario_errors(path, data, {}):
        brought, code_folders = arguments_to_sections(brought, nodes)
    utilities, capacities, environment, mechanism = map(brought.get, DATA_ARGUMENTS)
    told, replaced = "environment" in data, None if mechanism is None else data.get("mechanism")
    if mechanism is not None:
        data["mechanism"] = {"name": mechanism} if isinstance(mechanism, str) else to_builtin_types(mechanism)
    if environment is not None and isinstance(data.setdefault("environment", {}), dict):
        data["environment"] |= to_builtin_types(environment)
    origin, table = apply_overrides(data, overrides), ParsedAgents()
    with as_scenario_errors(path, data, origin):
        import_user_plugins(data, path.parent)
        kind = _selected_environment(data, told=told)
        section = data["environment"]
        unstated = utilities is None and kind is not None and lacks_utilities(data, kind)
        link_ids, shared = dict[str, str](), dict[str, Any]()
        if capacities is not None and isinstance(section, dict):
            shared = (kind or Environment()).shared_capacity_settings(
                _capacities_by_name(capacities), list(nodes or ())
            )
            # If the capacities are a pandas Series, use its labels as the names of goods. Do not use them
            # to name network links, because they may be invalid as link ids.
            if kind is not None and "capacities" in shared:
                shared = kind.shared_capacity_settings(
                    _capacities_by_name(to_builtins_keeping_labels(capacities)), list(nodes or ())
                )
            if kind is not None and "links" in shared:
                link_ids = assign_link_ids(_capacities_by_name(capacities), nodes or {}, notes)
                amounts = {link_ids[str(name)]: x for name, x in _capacities_by_name(capacities).items()}
                shared = kind.shared_capacity_settings(amounts, list(nodes or ()))
            if nodes is None and (own := sorted(shared.keys() & section.keys() - {"capacity", "capacities"})):
                # Some [environment] keys give both a resource's capacity and the agents that use it. Reject
                # the `capacities` argument if it would overwrite such a key.
                expected = f"overrides of single amounts in environment.{own[0]}"
                raise Invalid(
                    Problem("capacities", f"the scenario has {', '.join(own)} of its own", expected)
                )
            section |= shared
        if isinstance(source, nx.Graph) and unstated and kind is not None and attributes is not None:
            rows, used = read_node_preferences(source, kind)
            if rows:
                utilities = rows
                attributes += used
                notes.append(f"utilities were read from the node attributes {format_name_list(used)}")
        if kind is not None and utilities is not None:
            named = to_builtins_keeping_labels(capacities)
            if is_file_reference(data.get("utilities")):
                del data["utilities"]  # The `utilities` argument replaces the file that the scenario names.
            if "topology" not in data and not kind.takes_utilities:
                notes += derive_graph_from_table(data, utilities, path.parent)
            agents = nodes or map_ids_to_node_names(data, path.parent)
            table = insert_agent_table(
                data, kind, utilities, agents, list(named) if isinstance(named, dict) else None
            )
            replace_link_names_with_ids(section.get("needs"), link_ids)
        elif nodes is not None and "needs" in shared and not shared.get("hosted"):
            keep_adjacent_links(shared["needs"], data["topology"].get("edges", ()), notes)
        elif kind is not None and path == PSEUDO_PATH:
            drawn = lacks_utilities(data, kind)
    if capacities is not None or utilities is not None:
        apply_overrides(
            data, overrides
        )  # the `dotted.key=value` overrides take precedence over the other arguments
    # Nobody reads the text of a large scenario, and indenting makes the encoder ten times slower.
    text = text or json.dumps(data, indent=2 if len(nodes or ()) <= 1000 else None, default=str)
    try:
        loaded = resolve_scenario(path, text, data, {**origin, **table.places}, seed)
    except ScenarioError as error:
        unknown = f"{path}: mechanism.name: "
        if kind is None and not told and str(error).startswith(unknown):
            # Report only the error in the mechanism's name. The other errors concern the default environment,
            # which the user did not ask for.
            raise ScenarioError(str(error).partition("\n")[0]) from None
        first, rest = (
            str(error).split("\n")[:MAX_REPORTED_ERRORS],
            str(error).split("\n")[MAX_REPORTED_ERRORS:],
        )
        if not rest or not table.agents:
            raise
        # Show only the first few errors, because one wrong column causes an error for every agent.
        raise ScenarioError("\n".join([*first, f"and {len(rest)} more errors"])) from None
    missing = [agent for agent in loaded.agents if agent not in table.agents]
    if table.agents and missing and kind is not None and kind.all_want:
        raise ScenarioError(
            f"{path}: utilities: nothing for {format_name_list(missing)}; expected a row for every agent"
        )
    if nodes is not None:
        loaded.graph.graph["nodes"] = nodes
    if code_folders:
        loaded.graph.graph["code_folders"] = code_folders
    if drawn and loaded.spec.environment.kind != PRIVATE_INPUTS:  # which a user's class may have selected
        notes.append(_describe_default_sampling(source, loaded.spec.seed))
    added = (f"{path}: {note}" for note in (*notes, *table.notes))
    lost = describe_lost_settings(replaced, loaded)
    loaded.graph.graph["notes"] = (*loaded.notes, *_describe_removed_edges(source, loaded), *added, *lost)
    return loaded


def describe_lost_settings(replaced: object, loaded: LoadedScenario) -> list[str]:
    """Return a notice if the argument ``mechanism`` has reset keys of the section that it ``replaced`` to
    other values. Another bundled mechanism is expected to use its defaults, and gets no notice.
    """
    section = loaded.spec.mechanism
    if not isinstance(replaced, Mapping):
        return []
    if ":" not in section.name and section.name != replaced.get("name", loaded.environment.mechanism):
        return []
    stated = section.model_dump(mode="json", by_alias=True, exclude_unset=True, warnings=False)
    lost = [
        f"{key} = {format_for_error(replaced[key])}"
        for key, default in section.model_dump(mode="json", by_alias=True, warnings=False).items()
        if key not in stated and replaced.get(key, default) != default
    ]
    notice = (
        f"{loaded.path}: the mechanism that was passed replaces all of [mechanism], so it runs without "
        f"{', '.join(lost)}; repeat what you need in a dict with its name"
    )
    return [notice] if lost else []


def _convert_if_graph(source: object, notes: list[str]) -> object:
    """Convert ``source`` to a networkx graph if it is a graph file or a graph-like Python object. Return a
    scenario, or the name of one, unchanged.
    """
    if isinstance(source, str | Path):
        if not _is_graph_file(Path(source)):
            return source
        graph, directed = build_graph(FileTopology(file=str(source)), 0, Path())
        notes += graph.graph["notes"]
        labels = graph.graph["labels"]
        # Restore the node names from the graph file. Agent ids are later derived from the node names, so skip
        # this step if it would change any id.
        if list(assign_agent_ids(labels.get(i, i) for i in graph).values()) == list(graph):
            graph = nx.relabel_nodes(graph, labels)
        return graph if directed else nx.Graph(graph)
    if isinstance(source, LoadedScenario | Scenario) or (
        isinstance(source, Mapping) and SECTIONS & set(source)
    ):
        return source
    return _to_networkx(source, notes)


def _is_graph_file(path: Path) -> bool:
    """Return whether the path is a graph file and not a scenario file. The suffix decides, except for .json
    and .txt files, whose content is inspected.
    """
    if path.suffix.lower() not in READERS_BY_SUFFIX or not path.is_file():
        return False
    if path.suffix.lower() == ".json":
        return not SECTIONS & read_file(path)[1].keys()
    if path.suffix.lower() == ".txt":
        with path.open("rb") as file:
            return b"[topology]" not in file.read(2**20)
    return True


def _read_capacities(capacities: object, notes: list[str]) -> object:
    """If the capacities are given as a file or a data frame, read them into a dict from good to amount.
    Return any other value unchanged.
    """
    if not (
        isinstance(capacities, str | Path) or is_file_reference(capacities) or hasattr(capacities, "columns")
    ):
        return capacities
    rows = read_table(capacities, "capacities", notes=notes)
    drop_non_value_columns([row.said for row in rows], (), notes, scores=False)
    amounts: dict[str, Any] = {}
    for row in rows:
        name, cells = str(row.agent), list(row.said.values())
        got = (
            f"{row.place}: got {format_name_list([format_for_error(cell) for cell in cells]) or 'no amount'} "
            f"for {format_for_error(name)}"
        )
        if name in amounts or len(cells) != 1:
            raise Invalid(Problem("capacities", got, "one row for each good, with one amount"))
        if isinstance(cells[0], str):
            raise Invalid(Problem("capacities", got, "a finite number"))
        amounts[name] = cells[0]
    return amounts


def _describe_default_sampling(source: object, seed: int) -> str:
    """Return a notice that the utilities were sampled at random because the user gave none."""
    notice = (
        f"no utilities were given, so they were drawn at random (seed {seed}); pass utilities= to set them"
    )
    nodes = source.nodes.values() if isinstance(source, nx.Graph) else ()
    unused = sorted({str(name) for attributes in nodes for name in attributes})
    return f"{notice}. The node attributes {format_name_list(unused)} were not used" if unused else notice


def _to_scenario_data(source: Any) -> tuple[Path, str, dict[str, Any], dict[str, Hashable] | None]:
    """Convert a scenario or a graph to unvalidated scenario data.

    Return (path, text, scenario sections, nodes). For a graph, ``nodes`` maps each agent id to its original
    node. For a scenario it is None.
    """
    if isinstance(source, str | Path):
        path = find(source)
        return path, *read_file(path), None
    if isinstance(source, LoadedScenario):
        return source.path, source.text, explicit_settings(source.spec), None
    if isinstance(source, Scenario):
        return PSEUDO_PATH, "", explicit_settings(source), None
    if isinstance(source, Mapping) and SECTIONS & set(source):
        return (
            PSEUDO_PATH,
            "",
            {"name": "scenario", **remove_derived_settings(to_builtin_types(source))},
            None,
        )
    graph = to_simple_graph(source)
    names = {node: str(node) for node in graph}
    if len(set(names.values())) < len(names):
        twice = next(name for name, times in Counter(names.values()).items() if times > 1)
        raise ScenarioError(
            f"{PSEUDO_PATH}: two nodes of the graph read {twice!r}; expected names that differ"
        )
    ids = assign_agent_ids(names.values())
    labels = {ids[name]: replace_control_characters(name) for name in names.values() if ids[name] != name}
    topology = {
        "nodes": list(ids.values()),
        "edges": [[ids[names[a]], ids[names[b]]] for a, b in graph.edges],
        "directed": graph.is_directed(),
        **({"labels": labels} if labels else {}),
    }
    called = next(iter(assign_agent_ids([str(graph.name)]).values())) if graph.name else "graph"
    return PSEUDO_PATH, "", {"name": called, "topology": topology}, {ids[names[node]]: node for node in graph}


def _to_networkx(source: object, notes: list[str]) -> nx.Graph:
    """Convert the source to a networkx graph.

    Raises:
        ScenarioError: if it describes none.
    """
    try:
        return graph_from_edge_data(source, notes)
    except (nx.NetworkXError, TypeError, ValueError) as error:
        raise ScenarioError(
            f"{PSEUDO_PATH}: got {type(source).__name__} {format_for_error(source)} ({error}); "
            "expected a scenario (its path, "
            "its name or a dict of its sections) or a graph (of networkx, a dict of neighbours or a list of "
            "edges)"
        ) from None


def to_simple_graph(source: object) -> nx.Graph:
    """Convert the source to a networkx graph without parallel edges and self-loops."""
    graph = _to_networkx(source, [])
    simple = nx.DiGraph(graph) if graph.is_directed() else nx.Graph(graph)
    simple.remove_edges_from(list(nx.selfloop_edges(simple)))
    return simple


def _describe_removed_edges(source: object, loaded: LoadedScenario) -> tuple[str, ...]:
    """Return notices about the parallel edges and self-loops that were removed from a graph."""
    if not isinstance(source, nx.Graph):
        return ()
    loops = nx.number_of_selfloops(source)
    kept = loaded.graph.number_of_edges() // (1 if loaded.directed else 2)
    merged = source.number_of_edges() - loops - kept
    said = [f"{format_count(merged, 'parallel edge')} merged with the first one"] if merged else []
    said += [f"{format_count(loops, 'self-loop')} dropped"] if loops else []
    return tuple(f"{PSEUDO_PATH}: {note}" for note in said)


def explicit_settings(spec: Scenario) -> dict[str, object]:
    """Convert a validated scenario back to a dict that holds only the keys that were set explicitly."""
    return spec.model_dump(mode="json", by_alias=True, exclude_unset=True, warnings=False)


def _selected_environment(data: dict[str, object], *, told: bool) -> Environment | None:
    """Return the environment that the scenario's ``environment.kind`` selects. Return None if the name is
    unknown; validation reports that later.

    Args:
        data: the sections. If they name a mechanism and no environment, its default environment is added.
        told: whether the source had an ``[environment]`` section, in which case no default is added.
    """
    environment, mechanism = data.setdefault("environment", {}), data.get("mechanism", {})
    if not isinstance(environment, dict) or not isinstance(mechanism, dict):
        return None
    try:
        if not told and "kind" not in environment and "name" in mechanism:
            environment["kind"] = plugins.load_mechanism(str(mechanism["name"])).environments[0]
        return plugins.environment(str(environment.get("kind", plugins.DEFAULT_PLUGIN_NAME)))
    except KeyError:
        return None


def _capacities_by_name(capacities: Any) -> dict[str, Any]:
    """Return the capacities by name, numbering the goods if they have no names."""
    given = to_builtin_types(capacities)
    if isinstance(given, dict):
        return given
    return {f"good-{k}": amount for k, amount in enumerate(given if isinstance(given, list) else [given])}
