"""The static data of a run, read from its directory: agents, graph and private inputs."""

import itertools
import json
import platform
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np

from vicinal._base.amounts import format_amount
from vicinal._base.system.portability import is_running
from vicinal._results.judge import result as results
from vicinal._results.record.run_files import directory
from vicinal._results.record.run_files.stored_code import load_for_display
from vicinal._show.graph_layout import lay_out_graph, read_given_positions
from vicinal._show.page import result_summary
from vicinal._show.page.frames import ConvergenceTarget
from vicinal._show.page.names_of_ids import NamesOfIds
from vicinal._show.page.watch import describe_drawing
from vicinal.errors import UserError
from vicinal.node._user_code.importable import name_for_display
from vicinal.topologies._graphs.agent_names import name_agent
from vicinal.topologies._loading.link_ids import name_links
from vicinal.topologies._sections.fault_effects import Effect, has_effect

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.judge.result import Result
    from vicinal.interface.legend import Legend, Quantity
    from vicinal.node.protocol.numbers import Matrix
    from vicinal.topologies import LoadedScenario

# If a run has more agents than this, the web page draws only the agents whose measurements are recorded.
MAX_DRAWN_AGENTS = 2000
# The page shows a live run's distance from the optimum only up to this many agents, because computing the
# optimum may require solving a convex program.
MAX_TARGET_AGENTS = 2000


@dataclass(frozen=True)
class RunScene:
    """The static data of a run, loaded once.

    Attributes:
        run_dir: the run directory.
        meta: the contents of ``meta.json``.
        facts: description for the browser: title, numbers of agents and edges, mechanism and so on.
        agents: ids of the displayed agents, ascending.
        total: number of agents in the run.
        edges: index pairs (i, j) into ``agents``, where i receives from j. Undirected edges appear once.
        places: node positions in [-1, 1], shape (agents, 2).
        loaded: the scenario.
        aim: the values that the run should converge to, or None if unknown.
        private: agent -> its private input and its optimal share.
        legend: names of goods, roles and links.
        series: labels of the series that are known before the run ends
            (``result_summary.series_display_settings``).
    """

    run_dir: Path
    meta: dict[str, Any]
    facts: dict[str, Any]
    agents: tuple[str, ...]
    total: int
    edges: list[list[int]]
    places: Matrix
    loaded: LoadedScenario = field(repr=False)
    aim: ConvergenceTarget | None
    private: dict[str, dict[str, Any]] | None = field(repr=False)
    legend: Legend = field(repr=False)
    series: dict[str, dict[str, Any]] = field(repr=False)


def read_scene(run_dir: Path) -> RunScene:
    """Load the static data for the web page, such as agents and graph, from the directory of a finished or
    unfinished run.

    Raises:
        UserError: if it is not a run directory, is incomplete or has an unsupported format.
    """
    meta = directory.read_meta(run_dir)
    directory.read_json_object(run_dir / "resolved.json")
    try:
        loaded = load_for_display(run_dir)
    except UserError as error:
        cause = str(error).splitlines()[0].removeprefix(f"{run_dir}: ")
        raise UserError(f"{run_dir}: {cause}") from None
    if "run" not in meta or not loaded._was_stored_with(meta.get("hash")):
        raise UserError(
            f"{run_dir}: meta.json and resolved.json belong to different runs "
            f"(hash {str(meta.get('hash'))[:12]} and {loaded.hash[:12]})"
        )
    return scene_from_scenario(loaded, run_dir, meta)


def scene_from_scenario(loaded: LoadedScenario, run_dir: Path, meta: dict[str, object]) -> RunScene:
    """Build the static data for the web page, such as agents and graph layout, from a loaded scenario."""
    agents = _select_drawn_agents(loaded)
    index_of = {agent: k for k, agent in enumerate(agents)}
    quantity = _targets_before_run(loaded)
    target = _to_convergence_target(quantity)
    legend = loaded.environment.legend(loaded.game())
    edges = _list_drawn_edges(loaded, index_of)
    facts = {
        "run": str(meta["run"]),
        "started": meta.get("started"),
        **_describe_scenario(loaded),
        **_describe_target(quantity),
        **_describe_drawn_agents(loaded, legend, index_of),
        "names": {entry_noun: list(names) for entry_noun, names in legend.names.items()},
        "network": _describe_shared_links(loaded, legend, index_of),
        **describe_drawing(loaded._stored_attributes, agents, edges, loaded.nodes),
        **({"traced": True} if loaded.spec.record.trace else {}),
    }
    if quantity is not None and quantity.share and not quantity.relative:
        facts["tolerance"] = None  # it is relative, and only the result says to which amount
    if loaded._runs_function:
        facts["mechanism"] = name_for_display(loaded.spec.mechanism.function)
        if quantity is not None and quantity.scale != 1:
            facts["sought"] = f"{quantity.target}, relative to {format_amount(quantity.scale, 4)}"
    names = NamesOfIds(loaded, legend.links)
    private = {agent: names.restore_in_input(loaded.private[agent]) for agent in agents}
    if target is not None:
        for agent in private.keys() & target.values.keys():
            private[agent]["optimum"] = [float(x) for x in target.values[agent]]
    return RunScene(
        run_dir,
        meta,
        facts,
        agents,
        len(loaded.agents),
        edges,
        np.array(facts.pop("places")) if "places" in facts else lay_out_graph(loaded.graph, agents),
        loaded,
        target,
        private,
        legend,
        result_summary.series_display_settings([quantity] if quantity is not None else []),
    )


def _select_drawn_agents(loaded: LoadedScenario) -> tuple[str, ...]:
    if len(loaded.agents) <= MAX_DRAWN_AGENTS:
        return loaded.agents
    return tuple(sorted(loaded.recorded)) or loaded.agents[:1000]


def _list_drawn_edges(loaded: LoadedScenario, index_of: Mapping[str, int]) -> list[list[int]]:
    return [
        [index_of[i], index_of[j]]
        for i, j in loaded.graph.edges
        if i in index_of and j in index_of and (loaded.directed or i < j)
    ]


def _describe_scenario(loaded: LoadedScenario) -> dict[str, object]:
    rules, scenario = loaded.rules, loaded.spec
    stopping = rules.get("stopping", {})
    return {
        "scenario": str(scenario.name),
        "title": scenario.title or _name_unnamed_run(loaded),
        "agents": len(loaded.agents),
        "edges": len(loaded.graph.edges) // (1 if loaded.directed else 2),
        "directed": loaded.directed,
        "mechanism": " ".join(filter(None, (rules["mechanism"], rules.get("primitive")))),
        "synchrony": str(scenario.synchrony.mode),
        # For async agents, the page multiplies the record's rounds by this number and shows seconds.
        **({"tick": loaded._tick_seconds} if loaded._has_async_agents else {}),
        # Omit the stopping tolerance if it is relative to the size of the agents' inputs. It can be converted
        # to an absolute tolerance only once the run has a result.
        "tolerance": None if stopping.get("relative") else stopping.get("tolerance"),
        "seed": scenario.seed,
        "recorded": len(loaded.recorded),
        "faults": scenario.faults is not None,
        "says": loaded.family.says,
    }


def _name_unnamed_run(loaded: LoadedScenario) -> str | None:
    """Return the name of the user's function, if the scenario only has the name that any graph gets."""
    function = loaded.rules.get("function") if loaded.spec.name == "graph" else None
    name = name_for_display(str(function)) if function else ""
    return name if name.isidentifier() else None


def _describe_target(quantity: Quantity | None) -> dict[str, object]:
    """Describe the values that the run should converge to. They are None if they are not known in advance."""
    if quantity is None:
        return {"sought": "the outcome", "linear": False}
    # Plot errors of counts and probabilities on a linear axis. They reach exactly 0, which a logarithmic axis
    # cannot show.
    return {"sought": quantity.target, "linear": quantity.unit in ("agents", "probability")}


def _describe_drawn_agents(
    loaded: LoadedScenario, legend: Legend, index_of: Mapping[str, int]
) -> dict[str, object]:
    """Describe the agents that the page draws. ``index_of`` gives each one's index."""
    recorded = loaded.recorded
    names = {i: name_agent(i, loaded.nodes) for i in index_of}
    link_names = name_links(loaded, legend.links)
    labels = {i: f"{route[0]} to {route[-1]}" for i, route in legend.routes.items()}
    labels |= {i: label for i, label in loaded.labels.items() if label != names.get(i)}
    return {
        **({"nodes": list(names.values())} if loaded.nodes else {}),
        "shown": len(index_of),
        "unrecorded": [k for i, k in index_of.items() if i not in recorded],
        "labels": {i: labels[i] for i in index_of if i in labels},
        "roles": {i: _name_links_in(legend.roles[i], link_names) for i in index_of if i in legend.roles},
        "givers": [k for i, k in index_of.items() if i in legend.givers],
    }


def _name_links_in(role: str, names: Mapping[str, str]) -> str:
    """Return the description of a role, such as "holds LINK", with names for the ids of links."""
    return re.sub(r"\d*[A-Za-z_][\w-]*", lambda word: names.get(word[0], word[0]), role)  # a number stays


def _describe_shared_links(
    loaded: LoadedScenario, legend: Legend, index_of: Mapping[str, int]
) -> dict[str, object]:
    """Describe, for the browser, each shared link's capacity and the agents that use it. If the links connect
    named locations, also lay those out on a map, with the routes through them.
    """
    edges = [link.ends for link in legend.links if link.ends is not None]
    edges += (edge for route in legend.routes.values() for edge in itertools.pairwise(route))
    link_graph = nx.DiGraph(edges)
    ends = sorted(link_graph)
    location_index: dict[str, int] = {location: k for k, location in enumerate(ends)}
    routes = {index_of[i]: route for i, route in legend.routes.items() if i in index_of}
    backbone = getattr(loaded.spec.environment, "backbone", None)
    is_directed = bool(getattr(backbone, "directed", False))
    labels = name_links(loaded, legend.links)
    if is_directed:
        labels |= {link.name: " → ".join(link.ends) for link in legend.links if link.ends is not None}
    pairs = {link.ends for link in legend.links if link.ends is not None}
    return {
        "directed": is_directed or any((b, a) in pairs for a, b in pairs),  # as a market's edges may be
        "links": [
            {
                "name": link.name,
                "label": labels.get(link.name, link.name),
                "capacity": link.capacity,
                "users": [[index_of[i], a] for i, a in sorted(link.users.items()) if i in index_of],
                "ends": [location_index[location] for location in link.ends]
                if link.ends is not None
                else None,
            }
            for link in legend.links
        ],
        "names": ends,
        "routes": {str(k): [location_index[location] for location in route] for k, route in routes.items()},
        **_place_locations(link_graph, ends, getattr(backbone, "pos", None) or {}),
    }


def _place_locations(graph: nx.DiGraph, names: list[str], points: Mapping[str, Any]) -> dict[str, object]:
    """Return the ``places`` on the map, and whether they are ``pinned`` to the user's points."""
    if not names:
        return {"places": []}
    given = read_given_positions({"nodes": {name: {"pos": list(x)} for name, x in points.items()}}, names)
    if given is None:
        return {"places": lay_out_graph(graph, names).round(4).tolist()}
    return {"places": (given * (1, -1)).round(4).tolist(), "pinned": True}  # the page's y axis points down


def run_start_time(meta: Mapping[str, object]) -> float | None:
    """Return the run's start time in whole Unix seconds, or None if the metadata lacks it."""
    try:
        return datetime.strptime(str(meta.get("started")), "%Y-%m-%dT%H:%M:%S%z").timestamp()
    except ValueError:
        return None


def has_started(run_dir: Path) -> bool:
    """Return whether a run has written enough to be shown."""
    return any((run_dir / name).exists() for name in (directory.LIVE_FILE, "result.json", "failed.json"))


def read_live_info(run_dir: Path) -> dict[str, Any] | None:
    """Return the contents of ``live.json`` (see ``mark_run_live``), or None if the run is not live."""
    try:
        live: dict[str, Any] = json.loads((run_dir / directory.LIVE_FILE).read_bytes())
    except FileNotFoundError, ValueError:
        return None
    if live.get("host") == platform.node() and not is_running(int(live["pid"])):
        return None
    return live


def read_stored_outcome(run_dir: Path) -> dict[str, Any] | None:
    """Return the stored result, ``{"failed": text}`` for a failed run, or None if neither file exists.

    A run that has failed because it was stopped also has ``interrupted``, and one that has failed while its
    agents ran has ``wall_seconds``.

    Raises:
        UserError: if the file is damaged. It is written at once, so no run is still writing it.
    """
    for name in ("result.json", "failed.json"):
        try:
            stored: dict[str, Any] = json.loads((run_dir / name).read_bytes())
        except FileNotFoundError:
            continue
        except ValueError as error:
            raise UserError(f"{run_dir / name}: damaged ({error}); restore it, or repeat the run") from None
        if name == "result.json":
            return stored
        details = {key: stored[key] for key in ("interrupted", "wall_seconds") if stored.get(key)}
        return {"failed": str(stored.get("error")), **details}
    return None


def _targets_before_run(loaded: LoadedScenario) -> Quantity | None:
    """Return the values that the run should converge to, or None if they are unavailable before it ends."""
    if len(loaded.agents) > MAX_TARGET_AGENTS or _membership_can_change(loaded):
        return None
    return loaded.family.target(loaded.game())


def _to_convergence_target(quantity: Quantity | None) -> ConvergenceTarget | None:
    if quantity is None or not quantity.targets:
        return None
    values = {i: [float(x) for x in targets] for i, targets in quantity.targets.items()}
    largest = max((abs(x) for targets in values.values() for x in targets), default=0.0)
    scale = (largest if quantity.relative else quantity.scale) or 1.0
    return ConvergenceTarget(quantity.name, values, scale, quantity.relative)


def _membership_can_change(loaded: LoadedScenario) -> bool:
    """Return whether agents may join or permanently leave during the run."""
    scenario = loaded.spec
    events = scenario.faults.event if scenario.faults is not None else ()
    has_permanent_change = has_effect(events, Effect.ADDS_AGENTS | Effect.REMOVES_AGENTS)
    return has_permanent_change or scenario.recovery.on_down == "continue"


def result_from_outcome(scene: RunScene, outcome: Mapping[str, Any] | None) -> Result | None:
    """Convert the contents of ``result.json`` to a ``Result``. Return None for a failed or unfinished run."""
    if outcome is None or "failed" in outcome:
        return None
    # If the mechanism's code was not imported, the page cannot compute the run's checks and plotted
    # quantities. It reads them from the run directory instead. They are saved there only when the run ends,
    # so load the directory again now.
    loaded = scene.loaded if scene.loaded._placeholder_mechanism is None else load_for_display(scene.run_dir)
    return results.result_from_json(scene.run_dir / "result.json", dict(outcome), loaded)


def convergence_target_of(result: Result | None) -> ConvergenceTarget | None:
    """Return the values that the agents should have converged to, or None if the result has none.

    They are computed separately for each connected component at the end of the run.
    """
    if result is not None:
        return _to_convergence_target(next((q for q in result.quantities if q.of == "agent"), None))
    return None
