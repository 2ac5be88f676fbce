"""The frame and the page of async agents that have run without a run directory."""

import contextlib
import importlib
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal._results.record.journal.run_trace import SOCKETS_NOT_SHOWN, RunTrace
from vicinal._show.data_frame import choose_frame_library
from vicinal._show.graph_layout import lay_out_graph
from vicinal._show.message_table import announce_saved_messages, build_message_frame, list_messages
from vicinal.errors import UserError
from vicinal.node._driver.tracer import DEFAULT_ENTRIES, share_trace
from vicinal.topologies.faults import FaultsSection

if TYPE_CHECKING:
    import os

    from vicinal._caller.request.keywords import FrameLibrary
    from vicinal._explore.errors import Failure
    from vicinal._explore.traced_run import TracedRun

# A failure is late in its run. So a replay traces more than a page holds, and the page gets that part.
_REPLAY_ENTRIES = 10 * DEFAULT_ENTRIES


def trace_to_frame(run: TracedRun, library: FrameLibrary | None, of: str) -> Any:
    """Implement ``to_frame`` of a ``Snapshot`` or a ``Simulation``."""
    if of != "messages":
        raise UserError(f"to_frame: got of={of!r:.100}; expected 'messages'")
    module = importlib.import_module(choose_frame_library(library))
    return build_message_frame(module, list_messages(_read_trace(run)))


def save_trace_page(run: TracedRun, file: str | os.PathLike[str]) -> None:
    """Implement ``save_page`` of a ``Snapshot`` or a ``Simulation``."""
    _write_page(run, _read_trace(run), Path(file))
    announce_saved_messages(Path(file))


def save_failure_page(failure: Failure, file: str | os.PathLike[str]) -> None:
    """Implement ``Failure.save_page``."""
    write_failure_page(failure, Path(file))
    announce_saved_messages(Path(file))


def write_failure_page(failure: Failure, file: Path, test: str = "") -> None:
    """Write the page of a failure from its own trace, or from a replay if it has no whole one.

    Its title begins with the name of the ``test`` that has failed, if there is one.
    """
    run = failure._traced
    trace = None if run is None else _read_trace(run)
    if (trace is None or trace.cut is not None) and (repeated := _repeat_with_trace(failure)) is not None:
        run = repeated
        trace = _read_trace(repeated)
        _keep_part_with_cause(trace, failure)
    if run is None or trace is None:
        raise UserError(f"save_page: {_explain_missing_trace(failure)}")
    _write_page(replace(run, title=f"{test}: {run.title}") if test else run, trace, file, failure)


def _keep_part_with_cause(trace: RunTrace, failure: Failure) -> None:
    """Keep as many events as a page holds: the last ones, or else those around the failure's cause."""
    if failure._cause is not None:
        time, _ = failure._cause
        until_cause = sum(event[2] <= time for event in trace.events)
        end = max(until_cause + DEFAULT_ENTRIES // 2, DEFAULT_ENTRIES)
        if end < len(trace.events):
            trace.remarks.append(f"the events after {trace.events[end][2]:.3f} s are left out")
            del trace.events[end:]
    trace.keep_last(DEFAULT_ENTRIES)


def _explain_missing_trace(failure: Failure) -> str:
    if not failure._verdict:
        return f"{failure.check} is not the failure of one run, so there is no run to show"
    if failure.digest is None:
        return "this failure has no trace, and cannot be replayed; run it again with trace=True"
    if failure._setup is None:
        return "this failure was copied without its agent; run the Simulation in its text with trace=True"
    return "the seed and the table of faults alone do not repeat this failure; pass trace=True to Simulation"


def _repeat_with_trace(failure: Failure) -> TracedRun | None:
    """Run the seed and the faults of a failure again. Return None unless that gives the same run."""
    if (setup := failure._setup) is None:
        return None
    traced = replace(setup, configs=share_trace(setup.configs, _REPLAY_ENTRIES), warn=lambda text: None)
    faults = FaultsSection.model_validate(failure.faults)
    world = SeededRun(traced, failure.seed, faults, audit=bool(setup.intercept))
    with contextlib.suppress(type(failure)):
        world.run()
    if world.failure is None or (world.failure.check, world.failure.time) != (failure.check, failure.time):
        return None
    # The bytes in sockets may differ between equal runs, as they do with TLS.
    return world.failure._traced if setup.intercept or world.failure.digest == failure.digest else None


def _read_trace(run: TracedRun) -> RunTrace:
    if isinstance(run.trace, RunTrace):
        return run.trace
    trace = RunTrace(run.trace, run.nodes, is_timed=True)
    if run.has_sockets:
        trace.remarks.append(SOCKETS_NOT_SHOWN)
    return trace


def _write_page(run: TracedRun, trace: RunTrace, file: Path, failure: Failure | None = None) -> None:
    from vicinal._show.page.html_export import render_html, write_page
    from vicinal._show.page.machine_paths import hide_folders
    from vicinal._show.page.watch import describe_drawing, to_page_data

    agents = list(run.nodes)
    index = {agent: k for k, agent in enumerate(agents)}
    graph = nx.DiGraph({i: list(senders) for i, senders in run.senders.items()})
    links = [[index[i], index[j]] for i, j in graph.edges]
    description = {
        "title": hide_folders(run.title),
        "ids": agents,
        "nodes": [str(node) for node in run.nodes.values()],
        "labels": {},
        "roles": {},
        "links": links,
        "directed": True,
        "places": lay_out_graph(graph, agents).tolist(),
        **describe_drawing(run.attributes, agents, links),
    }
    data = to_page_data(trace)
    if failure is not None:
        time, failed_agent = failure._cause or (failure.time, None)
        verdict = hide_folders(failure._verdict, run.nodes.values())
        data |= {"failure": verdict, "failed_at": time, "failed_agent": failed_agent}
    write_page(render_html({"run": description, "trace": data}), file)
