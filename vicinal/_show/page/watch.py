"""The page's view of a trace, and of the graph's weights and places."""

import itertools
import operator
import re
import uuid
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._results.record.journal.run_trace import RunTrace
from vicinal._results.record.run_files.final_reports import read_final_reports
from vicinal._show.absent_agents import read_churn
from vicinal._show.graph_layout import read_given_positions
from vicinal._show.page.machine_paths import hide_folders
from vicinal._show.page.names_of_ids import NamesOfIds
from vicinal.errors import UserError
from vicinal.node._driver.trace_text import describe
from vicinal.node._values.attribute_values import unpack_attribute
from vicinal.topologies._graphs.agent_names import name_agents_in
from vicinal.topologies._graphs.layout import circular_layout

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.judge.result import Result
    from vicinal.interface.legend import Link
    from vicinal.topologies import LoadedScenario

# A graph with up to this many nodes and over two thirds of all possible edges is drawn as a circle, so that
# no edge passes through a node.
_MAX_CIRCLE_NODES = 30
STALE_RECORDS = (
    "version 0.13.0 did not trace a record without numbers, so an old value may stand where it became None "
    "or empty; run again to be sure"
)


def describe_drawing(
    attributes: Mapping[str, Any],
    agents: Sequence[str],
    links: Sequence[Sequence[int]],
    order: Iterable[str] = (),
) -> dict[str, object]:
    """Return each link's ``weight`` or only number, and places from ``pos`` or for a small dense graph.

    The agents of such a graph stand round a circle: first those in ``order``, and then any others.
    """
    edges = attributes.get("edges", {})
    weights = [_choose_weight(edges.get(agents[j], {}).get(agents[i], {})) for i, j in links]
    drawing: dict[str, object] = {"weights": weights} if any(weights) else {}
    count = len(agents)
    if (positions := read_given_positions(attributes, agents)) is not None:
        drawing["places"] = (positions * (1, -1)).round(4).tolist()  # the page's y axis points down
    elif 3 < count <= _MAX_CIRCLE_NODES and len(set(map(frozenset, links))) > count * (count - 1) / 3:
        clockwise = [agent for agent in dict.fromkeys((*order, *agents)) if agent in agents]
        drawing["places"] = circular_layout(count)[[clockwise.index(agent) for agent in agents]].tolist()
    return drawing | {"pinned": "places" in drawing}  # the page may shift other nodes a little


def _choose_weight(edge_attributes: Mapping[str, Any]) -> str | None:
    numbers = {name: x for name, x in unpack_attribute(edge_attributes).items() if type(x) in (int, float)}
    if len(numbers) == 1:
        return describe(next(iter(numbers.values())))
    return describe(numbers["weight"]) if "weight" in numbers else None


class TraceFeed:
    """The trace of a run, from which each browser fetches only what it lacks.

    Agents report at different times, so new events may belong before some that a browser has. It then gets
    all events from the first that differs.
    """

    def __init__(self, run_dir: Path, loaded: LoadedScenario, links: Iterable[Link]) -> None:
        self._names = NamesOfIds(loaded, links)
        self._has_churn = read_churn(loaded) is not None
        self._trace = RunTrace.read(run_dir, loaded, with_absent_edges=True)
        self._name = uuid.uuid4().hex  # a browser may know a version from before the server's restart
        self._kept: list[int] = []  # for each change, the number of leading events that it left in place

    def read_since(self, known: str) -> dict[str, object]:
        """Return the page's data with a new ``version``, for a browser that has the version ``known``."""
        before = self._trace.events
        if self._trace.refresh():
            self._kept.append(sum(itertools.takewhile(bool, map(operator.eq, before, self._trace.events))))
        kept = 0
        if match := re.fullmatch(rf"{self._name}-([0-9]{{1,9}})", known):
            kept = min(self._kept[int(match[1]) :], default=len(self._trace.events))
        data = to_page_data(self._trace, kept)
        data["events"] = list(map(self._names.restore_in_event, data["events"]))
        return data | {"has_churn": self._has_churn, "version": f"{self._name}-{len(self._kept)}"}

    def list_reported_rounds(self) -> dict[str, tuple[int, int]]:
        """Return the latest epoch and round that each agent has reported; at first, that is round -1."""
        if self._trace.is_timed:
            return {}
        return {agent: self._trace.reported.get(agent, (0, -1)) for agent in self._trace.nodes}


def has_stale_records(meta: Mapping[str, Any], loaded: LoadedScenario) -> bool:
    """Return whether 0.13.0 traced a user's function in rounds. No stored file has what it left out."""
    is_old = meta.get("versions", {}).get("vicinal") == "0.13.0"
    return is_old and "function" in loaded.rules and not loaded._has_async_agents


def list_return_values(result: Result, loaded: LoadedScenario, agents: Sequence[str]) -> list[str | None]:
    """Return the text of what each agent's protocol function returned, or None where it did not return."""
    values = result.values
    nodes = [loaded.nodes.get(agent, agent) for agent in agents]
    return [describe(values[node]) if node in values else None for node in nodes]


def list_early_returns(run_dir: Path, loaded: LoadedScenario) -> list[tuple[int, int, str]]:
    """Return the epoch, the first round without it, and the id of each agent that returned before others."""
    if loaded._has_async_agents or loaded.spec.synchrony.mode != "rounds":
        return []
    try:
        reports = read_final_reports(run_dir, list(loaded.agents), some=True)
    except UserError:  # the result's step still shows all returns
        return []
    returns = sorted((report["epoch"], report["rounds"], agent) for agent, report in reports.items())
    return [entry for entry in returns if entry[:2] < returns[-1][:2]]


def to_page_data(trace: RunTrace, kept: int = 0) -> dict[str, Any]:
    """Return a trace without its first ``kept`` events, and with the user's nodes in the texts of faults."""
    events = [
        [*event[:5], hide_folders(name_agents_in(event[5], trace.nodes), trace.nodes.values()), *event[6:]]
        if event[3] == "fault"
        else event
        for event in trace.events[kept:]
    ]
    return trace.as_dict() | {"events": events, "kept": kept, "cut": trace.cut is not None}
