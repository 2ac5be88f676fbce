"""Track a run for the web page by reading its directory and, while it is live, its MQTT messages.

Telemetry from the broker arrives within a quarter of a second but may have gaps. The files are complete but a
second old. Both feed the same frames, which ignore duplicate rows. When the run ends, the whole record is
read again.
"""

import asyncio
import math
import time
from collections import Counter
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._functions.estimate_errors import FINAL_ERRORS, NEVER_FINITE, EstimateComparison
from vicinal._functions.function_mechanism import records_initial_values
from vicinal._results.record.damage import describe_missing_costs, describe_missing_record
from vicinal._results.record.journal import events as journal
from vicinal._results.record.measurements import parquet as record
from vicinal._results.record.measurements.batch import decode_batch
from vicinal._results.record.measurements.chunks import list_chunks
from vicinal._results.record.measurements.costs import count_sent_messages
from vicinal._results.record.measurements.estimate_targets import EstimateTargets, read_estimate_targets
from vicinal._results.record.measurements.start_rows import prepend_start, read_start_rows, shows_start
from vicinal._results.record.run_files.message_diagram import DiagramEvent, locate_cause, read_diagram
from vicinal._results.record.run_files.series import read_series
from vicinal._results.record.run_files.timeline import read_virtual_start
from vicinal._show.absent_agents import AbsentAgents, find_absent_agents
from vicinal._show.figures.convergence import find_curve_tolerance
from vicinal._show.figures.plotted_run import lacks_return_rounds
from vicinal._show.page import result_summary
from vicinal._show.page import scene as scenes
from vicinal._show.page.final_texts import list_final_texts
from vicinal._show.page.frames import FrameBuffer
from vicinal._show.page.machine_paths import hide_folders
from vicinal._show.page.watch import (
    STALE_RECORDS,
    TraceFeed,
    has_stale_records,
    list_early_returns,
    list_return_values,
)
from vicinal._show.returned_agents import include_return_values
from vicinal.broker import topics
from vicinal.broker.codec import Malformed
from vicinal.broker.mqtt import read_stored_client
from vicinal.broker.transport import Address, BrokerError
from vicinal.errors import UserError
from vicinal.interface._run_data.record import align_final_epochs, select_rows
from vicinal.node._driver import status
from vicinal.node._driver.telemetry import TRACE_ORIGIN
from vicinal.node._process.connection import ReconnectingConnection
from vicinal.node.protocol._rules.world import WORLD_PREFIX
from vicinal.topologies._graphs.agent_names import name_agent, name_agents_in, name_agents_in_event

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal._show.page.scene import RunScene

# Seconds between polls of the directory. The recorder writes once per second.
POLL_SECONDS = 0.5
# Seconds between reads of a run's measurement files while the page is connected to the broker. The broker
# delivers the same data, so reads can be rare, which leaves more CPU time for the run.
READ_EVERY = 5.0
# For this long after connecting, read every new file. The rounds that were published just before are in files
# that the recorder, which writes once per second, has yet to write. Without them the curves have a step.
_CATCH_UP_SECONDS = 3.0
# Two page servers for one run can disconnect each other forever, because the embedded Mosquitto uses their
# shared user name as the client id. So stop reconnecting after this many unstable connections in a row.
MAX_CONNECTION_LOSSES = 5
# A connection that lasts fewer seconds than this is unstable.
STABLE_CONNECTION_SECONDS = 5.0
# The parts of a result's summary that may quote an error, or name a file.
_REPORTS_OF_RESULT = ("details", "notices", "text", "checks", "groups")
# One-character codes for the agent states sent to the browser.
UNKNOWN = "-"
JOINING = "j"
UP = "u"
DONE = "d"
GONE = "g"
DOWN = "x"
_STATES = {"join": JOINING, "up": UP, "done": DONE, "gone": GONE, "down": DOWN}


class RunFollower:
    """The current state of a run, as shown on the page.

    Args:
        scene: the run's static data.

    Attributes:
        frames: the downsampled measurements.
        states: the latest state of each agent, by index.
        events: faults and restarts in chronological order.
        live: whether the run is in progress.
        outcome: the result as JSON data, or ``{"failed": text}``. None if the run has written neither.
        result: the result as an object, if there is one.
        links: link loads and prices (``result_summary.link_loads_and_prices``), available once the run has
            ended.
        absences: who is absent under churn, if that is known.
        version: incremented on every change except changes to the frames.
        rejected: counts of dropped messages by kind.
        connected: whether the broker connection is up.
    """

    def __init__(self, scene: RunScene) -> None:
        self.scene = scene
        self.outcome: dict[str, Any] | None = None
        self.result: Result | None = None
        self.links: list[dict[str, Any]] = []
        self.absences: AbsentAgents | None = None
        self._result_summary: dict[str, Any] = {}
        self._diagram: list[DiagramEvent] = []
        self._series_note = ""
        self._thinned_from: int | None = None
        self._virtual_start: float | None = None  # the record's Unix time of virtual second 0
        self.frames = self._create_frame_buffer()
        worlds = scene.loaded._worlds
        self._world_frames = FrameBuffer(worlds, prefix=WORLD_PREFIX) if worlds else None
        self.states = [UNKNOWN] * len(scene.agents)
        self.events: list[dict[str, Any]] = []
        self.live = False
        self.version = 0
        self.connected = False
        self.rejected: Counter[str] = Counter()
        self._index_of = {agent: k for k, agent in enumerate(scene.agents)}
        self._trace_feed: TraceFeed | None = None
        self._last_chunk_read = -1
        self._read_at = -math.inf
        self._estimate_targets: EstimateTargets | None = None
        self._run_id = str(scene.meta["run"])
        self._listening: asyncio.Task[None] | None = None
        self._connected_at, self._losses = 0.0, 0

    # -- finished runs ---------------------------------------------------------------------------------

    def open(self) -> None:
        """Load the current contents of the run directory.

        Raises:
            UserError: if the record is of another version, or a run that has a result lacks its record.
        """
        # Check whether the run is alive before reading its result. In the other order, a run that ends in
        # between would seem to have crashed.
        live = scenes.read_live_info(self.scene.run_dir)
        self._store_outcome(scenes.read_stored_outcome(self.scene.run_dir))
        self.live = self.outcome is None and live is not None
        self.frames = self._create_frame_buffer()
        self._read_all()
        if not self.live:
            self._mark_ended()

    def _store_outcome(self, outcome: dict[str, Any] | None) -> None:
        """Store ``outcome``, the JSON data of the run's result or failure. Derive from it the pass/fail
        summary that the web page shows.
        """
        self.outcome, self.result = outcome, scenes.result_from_outcome(self.scene, outcome)
        self._result_summary = self._summarise(self.result) if self.result is not None else {}
        self.absences = find_absent_agents(
            self.scene.loaded, self.scene.run_dir if self.result is not None else None
        )
        if "series" in self.scene.meta and (series := read_series(self.scene.run_dir)):
            setbacks = series.describe_setbacks() or "all seeds have passed"
            self._series_note = (
                f"This is seed {self.scene.meta['seed']} of a series; {self._hide_folders(setbacks)}"
            )
        if outcome is not None and self.scene.loaded._has_async_agents:
            nodes = self.scene.loaded.nodes
            self._diagram = [
                (
                    at,
                    kind,
                    i and name_agent(i, nodes),
                    j and name_agent(j, nodes),
                    name_agents_in_event(kind, i, text if j else self._hide_folders(text), nodes),
                )
                for at, kind, i, j, text in read_diagram(self.scene.run_dir)
            ]

    def _summarise(self, result: Result) -> dict[str, Any]:
        """Return what the page shows of a result, with notices of the files that the run lacks."""
        run_dir, loaded = self.scene.run_dir, self.scene.loaded
        summary: dict[str, Any] = result_summary.summarise_result(result, self.scene.legend)
        if result.mechanism == "protocol":
            summary["sent_messages"] = count_sent_messages(run_dir)
        if loaded._runs_function:
            summary["final_texts"] = list_final_texts(result, run_dir, loaded, self.scene.agents)
        missing = (describe_missing_record(run_dir, loaded), describe_missing_costs(run_dir))
        summary["notices"] += filter(None, missing)
        if charts := result.family.list_period_charts(loaded.game(), result):
            summary["charts"] = [asdict(chart) for chart in charts]
        return summary | {key: self._hide_folders(summary[key]) for key in _REPORTS_OF_RESULT}

    def _hide_folders(self, report: Any) -> Any:
        return hide_folders(report, self.scene.loaded.nodes.values())

    def _create_frame_buffer(self) -> FrameBuffer:
        """Create an empty buffer for this run's downsampled measurements."""
        target = self.scene.aim if self.scene.aim is not None else scenes.convergence_target_of(self.result)
        if target is not None and self.scene.loaded._runs_function:
            target = replace(target, waits=True)
        self._virtual_start = read_virtual_start(self.scene.run_dir)
        return FrameBuffer(
            self.scene.agents,
            target,
            self._virtual_start or scenes.run_start_time(self.scene.meta),
            self.scene.loaded._tick_seconds,
            hides_initial=records_initial_values(self.scene.loaded.spec),
            has_own_clocks="machines" in self.scene.meta,
            has_start=shows_start(self.scene.loaded),
            hides_constants=self.scene.loaded.family._extends_bundled,
        )

    def _read_all(self) -> None:
        run_dir = self.scene.run_dir
        self._last_chunk_read = max((chunk.last for chunk in list_chunks(run_dir / "telemetry")), default=-1)
        run_record = record.read_downsampled_record(run_dir)
        if run_record.unreadable and not self.live:
            raise UserError(
                f"{run_record.unreadable[0]}: damaged, or not a record of this version; expected Parquet "
                f"with the columns {', '.join(record.SCHEMA)}"
            )
        if not len(run_record) and self.result is not None and not self._expects_no_measurements:
            raise UserError(
                describe_missing_record(run_dir, self.scene.loaded)
                or f"{run_dir}: no rounds were recorded; run the scenario with record.every > 0"
            )
        if run_record.run not in (None, self._run_id):
            raise UserError(f"{run_dir}: the record belongs to run {run_record.run}; expected {self._run_id}")
        self._load_record(self.frames, run_record)
        self.events = self._indexed_events()

    def fail(self, why: str) -> None:
        """Stop following the run and show it as failed."""
        self.outcome = {"failed": why}
        self._mark_ended()

    def _mark_ended(self) -> None:
        """Mark the run as no longer live. If it produced a result, also mark all agents as having exited."""
        self.live, self.connected = False, False
        self._add_blank_time()
        finished = self.outcome is not None and "failed" not in self.outcome
        if finished:
            self.states = [GONE] * len(self.states)
        self.version += 1

    # -- live runs -------------------------------------------------------------------------------------

    async def follow(self) -> None:
        """Poll the run until it ends. Call ``open`` first."""
        try:
            while self.live:
                await asyncio.sleep(POLL_SECONDS)
                await self._poll_directory()
        finally:
            await self._stop_listening()

    async def _poll_directory(self) -> None:
        """Load new data from the run directory. Connect to the broker once ``live.json`` gives its
        address.
        """
        run_dir = self.scene.run_dir
        # Check liveness first. In the other order, a run that ends between the two calls would appear to have
        # died without a result.
        live = scenes.read_live_info(run_dir)
        outcome = scenes.read_stored_outcome(run_dir)
        if outcome is not None or live is None:
            await self._stop_listening()
            await asyncio.to_thread(self._end, outcome)
            return
        if self._virtual_start is None and not self.frames.used and (start := read_virtual_start(run_dir)):
            self.frames.began = self._virtual_start = start
            self.version += 1
        if self._listening is None and "observer" in live:
            self._estimate_targets = read_estimate_targets(run_dir)
            self._listening = asyncio.create_task(self._receive_from_broker(live), name="page-broker")
        new = [chunk for chunk in list_chunks(run_dir / "telemetry") if chunk.last > self._last_chunk_read]
        if new and self._is_file_read_due():
            self._read_at = time.monotonic()
            rows = await asyncio.to_thread(record.read_record_files, [chunk.path for chunk in new])
            # If a file has just been joined with others, the next poll finds its rows there.
            if all(chunk.path.exists() for chunk in new):
                self._last_chunk_read = new[-1].last
                if self.frames.lead and (rows.round == 0).any():
                    self.frames.load(await asyncio.to_thread(read_start_rows, run_dir))
                self.frames.load(rows)
                self._load_world(rows)
        events = self._indexed_events()
        if len(events) != len(self.events):
            self.events = events
            self.version += 1
        self._add_blank_time()

    def _add_blank_time(self) -> None:
        # Without measurements, only a planned fault tells the agents' time zero. Else count from the launch.
        zeros = (event["time"] - event["second"] for event in self.events if "second" in event)
        began = min(zeros, default=self.frames.began)
        if began is None or not self.scene.loaded._has_async_agents:
            return
        seconds = time.time() - began if self.live else (self.outcome or {}).get("seconds") or 0.0
        seconds = max([seconds, *(event["time"] - began for event in self.events)])
        if seconds or self.result is not None:  # or else the agents' time is unknown
            self.frames.add_blank_time(began, seconds)

    def _load_world(self, rows: record.Record) -> None:
        if self._world_frames is not None:
            self._world_frames.load(select_rows(rows, rows.round >= 0))
            self.version += 1

    def _is_file_read_due(self) -> bool:
        now = time.monotonic()
        has_just_connected = now - self._connected_at < _CATCH_UP_SECONDS
        return not self.connected or has_just_connected or now - self._read_at >= READ_EVERY

    def _end(self, outcome: dict[str, object] | None) -> None:
        self._store_outcome(outcome)
        full_record = record.read_downsampled_record(self.scene.run_dir)
        if len(full_record):
            frames = self._create_frame_buffer()
            self._load_record(frames, full_record)
            # Increase the data's version number (generation), so that browsers reload all measurements.
            frames.generation += self.frames.generation
            self.frames = frames
        self.events = self._indexed_events()
        self._mark_ended()

    def _load_record(self, frames: FrameBuffer, run_record: record.Record) -> None:
        """Load a run's recorded measurements into ``frames``, the downsampled data that the web page plots.

        For a finished run, omit the rounds after the one that produced the outcome.
        """
        run_record = prepend_start(run_record, self.scene.run_dir, self.scene.loaded)
        if self.result is not None:
            run_record = align_final_epochs(run_record, self.result.components)
        self._thinned_from = None
        chunks = run_record._scan()
        if self.result is not None and self.outcome is not None:
            mechanism = self.scene.loaded.family
            outcome = mechanism.upgrade_stored_result(self.outcome)
            chunks = (mechanism.trim_record_to_outcome(chunk, outcome) for chunk in chunks)
            run_record = mechanism.trim_record_to_outcome(run_record, outcome)
            self.links = result_summary.link_loads_and_prices(
                self.result, run_record, self.scene.loaded.game()
            )
            if not len(run_record) or run_record.agents == self.scene.loaded._worlds:
                self._load_final_values(frames, self.result)
        # Read the full measurements from disk only if the run has finished. During a run, use those already
        # loaded, because the Parquet files may be merged at any moment.
        for chunk in [run_record] if self.outcome is None else chunks:
            frames.load(chunk)
            self._load_world(chunk)
            self._thinned_from = chunk.thinned_from or self._thinned_from
        if self.result is not None:
            numbers = self.result.numbers
            frames.is_never_finite = NEVER_FINITE in numbers
            frames.append_final_values(self.result.rounds - 1, _final_values(self.result))
            is_old = lacks_return_rounds(self.scene.run_dir, self.result)
            if self.scene.loaded._runs_function and (
                comparison := EstimateComparison.of_result(numbers, ends_with_rows=is_old)
            ):
                errors = include_return_values(comparison.measure(run_record), numbers)
                frames.replace_errors(errors, numbers.get(FINAL_ERRORS, {}))

    @property
    def _expects_no_measurements(self) -> bool:
        """Whether recording is off, or the agents need not record anything."""
        loaded = self.scene.loaded
        if loaded._has_async_agents or loaded.spec.record.trace:
            return True
        return not loaded.spec.record.every or loaded.family.may_skip_measurements(loaded.rules)

    def _load_final_values(self, frames: FrameBuffer, result: Result) -> None:
        """Store the agents' final values as the only data point to plot. This is used for runs that
        recorded no measurements.
        """
        rounds = np.array([max(result.rounds - 1, 0)], np.int64)
        times = np.array([(frames.began or 0.0) + (result.seconds or 0.0)])
        for agent, row in _final_values(result).items():
            frames.add(agent, 0, rounds, times, tuple(row), np.array([list(row.values())]))

    def _indexed_events(self) -> list[dict[str, object]]:
        """Return the run's logged faults and restarts, with each agent id replaced by its index in the list
        of displayed agents.
        """
        events = []
        for event in sorted(journal.read_events(self.scene.run_dir), key=lambda event: event["time"]):
            indices = [self._index_of[agent] for agent in event["agents"] if agent in self._index_of]
            events.append({**event, "agents": indices, "text": self._hide_folders(event["text"])})
            if "links" in event or "groups" in event:
                events[-1]["links"] = self._index_links(event)
            if nodes := self.scene.loaded.nodes:
                events[-1]["text"] = name_agents_in(events[-1]["text"], nodes)
        return events

    def _index_links(self, event: dict[str, Any]) -> list[list[int]]:
        """Return the [sender, receiver] of the drawn links that a fault affects."""
        index_of = self._index_of
        links = journal.list_links(event, self.scene.loaded.graph.edges)
        return [[index_of[i], index_of[j]] for i, j in links if i in index_of and j in index_of]

    def read_trace(self, known: str = "") -> dict[str, object] | None:
        """Return what is new since the version ``known`` of the trace, or None without a trace."""
        if not self.scene.loaded.spec.record.trace:
            return None
        if self._trace_feed is None:
            self._trace_feed = TraceFeed(self.scene.run_dir, self.scene.loaded, self.scene.legend.links)
        data = self._trace_feed.read_since(known)
        if self.live:
            data["reported"] = self._trace_feed.list_reported_rounds()
        if has_stale_records(self.scene.meta, self.scene.loaded):
            data["notice"] = ". ".join(filter(None, (str(data["notice"]), STALE_RECORDS)))
        if self.result is not None and self.result.mechanism == "protocol" and not data["cut"]:
            data["returned"] = list_return_values(self.result, self.scene.loaded, self.scene.agents)
            data["has_all_fates"] = self.result.mode in ("lockstep", "virtual") and not data["notice"]
            data["early_returns"] = list_early_returns(self.scene.run_dir, self.scene.loaded)
        if self._diagram and (cause := locate_cause(read_diagram(self.scene.run_dir))):
            data["failed_at"], data["failed_agent"] = cause
        return data

    async def _receive_from_broker(self, live: dict[str, Any]) -> None:
        """Receive telemetry and statuses from the broker. Polling of the directory continues regardless."""
        observer = live["observer"]
        address = Address.at(live["broker"], observer["user"], observer["password"])
        client_id = f"{observer['client_id']}-{time.time_ns():x}"  # unique for each page
        client = read_stored_client(live["client"])
        connection = ReconnectingConnection(client, address, client_id, self.receive)
        try:
            await connection.keep(
                [topics.all_telemetry(self._run_id), topics.all_status(self._run_id)],
                lambda: self._heard(True),
                patient=True,
                on_loss=lambda reason: self._heard(False),
            )
        except BrokerError:
            self._heard(False)  # the page shows the lost connection and uses the run's files instead
        finally:
            await connection.close()

    def _heard(self, connected: bool) -> None:
        now = time.monotonic()
        if connected:
            self._connected_at = now
        else:
            self._losses = self._losses + 1 if now - self._connected_at < STABLE_CONNECTION_SECONDS else 1
        if self._losses >= MAX_CONNECTION_LOSSES and self._listening is not None:
            self._listening.cancel()  # rely on the run's files from now on
        self.connected = connected
        self.version += 1

    async def _stop_listening(self) -> None:
        if self._listening is not None:
            self._listening.cancel()
            await asyncio.wait({self._listening})
            listening, self._listening = self._listening, None
            if not listening.cancelled():
                listening.result()  # re-raise the exception if the task failed

    def receive(self, topic: str, payload: bytes) -> None:
        """Handle one broker message. Malformed messages are counted by kind and never raise."""
        try:
            source = topics.Topic.parse(topic)
            agent_index = self._index_of.get(source.src)
            if source.run != self._run_id:
                raise topics.BadTopic(topic)
            if agent_index is None or not payload:
                # Ignore agents that the page does not show, and empty messages, which only clear a retained
                # MQTT status.
                return
            if source.channel == topics.TELEMETRY:
                batch = decode_batch(payload, source.src, self._estimate_targets)
                if batch.origin >= TRACE_ORIGIN:
                    return  # the page reads the trace from its file
                if self.states[agent_index] == _STATES[status.JOIN]:
                    # Agents that run as a group in one process do not publish their individual state changes.
                    # So treat an agent as running once its telemetry arrives.
                    self.states[agent_index] = _STATES[status.UP]
                    self.version += 1
                self.frames.add(
                    batch.agent, batch.epoch, batch.rounds, batch.times, batch.columns, batch.values
                )
            elif source.channel == topics.STATUS:
                state = _STATES[status.decode_status(payload).state]
                if state != self.states[agent_index]:
                    self.states[agent_index] = state
                    self.version += 1
        except topics.BadTopic:
            self.rejected["topic"] += 1
        except Malformed as error:
            self.rejected[error.kind] += 1

    def status_to_json(self) -> dict[str, object]:
        """Return the run's status, events and pass/fail summary as JSON data, without the per-round
        measurements. Browsers receive this when they connect and on every change.
        """
        world = self._world_frames
        return {
            "version": self.version,
            "live": self.live,
            "connected": self.connected,
            "states": "".join(self.states),
            "events": self.events,
            "outcome": self._hide_folders(_shown_outcome(self.outcome)),
            **({"tolerance": find_curve_tolerance(self.result)} if self.result is not None else {}),
            "verdict": self._result_summary or None,
            **({"seeds": self._series_note} if self._series_note else {}),
            **({"diagram": self._diagram} if self._diagram else {}),
            **({"world": result_summary.list_world_curves(world, self._thinned_from)} if world else {}),
            **({"world_omitted": world.describe_omitted()} if world and world.omitted else {}),
            **({"virtual": True} if self._virtual_start is not None else {}),
            **({"sampled": True} if self._thinned_from is not None else {}),
            "series": result_summary.series_display_settings(self.result.quantities)
            if self.result is not None
            else self.scene.series,
        }


def _final_values(result: Result) -> dict[str, dict[str, float]]:
    """Return the final values in a run's result, as agent -> measurement name -> value."""
    columns: dict[str, dict[str, float]] = {}
    for quantity in result.quantities:
        for agent, values in quantity.values.items() if quantity.of == "agent" else ():
            # In a multi-stage game the page shows one stage at a time, so report only the value from the last
            # stage.
            if quantity.each == "stage" and values:
                columns.setdefault(agent, {})[quantity.name] = values[-1]
                continue
            entry_names = [f"{quantity.name}.{k}" for k in range(len(values))]
            names = [quantity.name] if len(values) == 1 else entry_names
            columns.setdefault(agent, {}).update(zip(names, values, strict=True))
    return columns


# The fields of the result that are sent to the browser. They describe the whole run; per-agent values are
# sent with the measurements.
_SHOWN_RESULT_FIELDS = (
    "rounds",
    "play_rounds",
    "stopped_in_round",
    "messages",
    "bytes",
    "retransmissions",
    "restarts",
    "seconds",
    "allocation_error",
    "price_error",
    "tolerance",
    "error",
    "failed",
    "interrupted",
    "wall_seconds",
    "contraction_bound",
    "observed_rate",
    "diameter",
    "used",
    "mode",
    "synchrony",
)


def _shown_outcome(outcome: dict[str, object] | None) -> dict[str, object] | None:
    return (
        {key: outcome[key] for key in _SHOWN_RESULT_FIELDS if key in outcome} if outcome is not None else None
    )
