"""The recorder process, which writes a run's telemetry to the run directory.

It runs as ``python -m vicinal._results.record.recording.recorder``. It may read all topics but cannot
publish, and the protocol never waits for it. It is configured by one JSON line on stdin:

    {"run", "directory", "client", "client_id", "user", "password", "place", "agents"}

Further keys are optional (see ``RecorderConfig``). It reports events as JSON lines on stdout:

    {"event": "ready"}                           subscribed, initially or after reconnecting
    {"event": "away", "reason"}                  connection lost; reconnecting
    {"event": "recorded", "marks"}               acknowledgements of stored rows
    {"event": "progress", "rows", "rejected"}    new data arrived; at most twice per second
    {"event": "notice", "text"}                  a long estimate was left out; just before "closed"
    {"event": "closed", "rows", "parts", "rejected", "complete", "missing", "lost"}
                                                 last line, exit code 0
    {"event": "failed", "error"}                 last line, exit code 1

An acknowledgement [agent, epoch, origin, rows] gives the number of stored rows of a stream
(``vicinal.node._driver.telemetry``). Agents retransmit unacknowledged rows, so a broken connection loses
none.

The recorder exits after every agent's final batch, on {"event": "stop"} or end of file on stdin, and on
SIGTERM. It ignores Ctrl-C, because the runner stops it during shutdown.
"""

import asyncio
import contextlib
import gc
import importlib
import json
import os
import signal
import stat
import sys
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import MISSING, dataclass, fields
from itertools import batched
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._base.system import children
from vicinal._base.system.atomic_files import write_file_durably
from vicinal._base.system.portability import hide_reset_tracebacks
from vicinal._base.system.thread_limit import OUT_OF_THREADS, is_out_of_threads
from vicinal._results.record.measurements.batch import TelemetryBatch, decode_batch
from vicinal._results.record.measurements.estimate_targets import read_estimate_targets
from vicinal._results.record.measurements.parquet import CHUNK_ROWS, ChunkWriter, RecordError
from vicinal._results.record.recording.acknowledgements import AcknowledgedRows, TelemetryAcknowledgement
from vicinal._results.record.run_files.files import sync_files
from vicinal.broker import topics
from vicinal.broker.codec import MAX_MESSAGE_MIB, Malformed
from vicinal.broker.transport import Address, BrokerError
from vicinal.broker.workload import Workload
from vicinal.node._process.connection import ReconnectingConnection

if TYPE_CHECKING:
    from vicinal.node._process.connection import MakeTransport

REPORT_EVERY = 0.5  # Minimum seconds between two progress reports.
# Seconds between two writes to disk. A killed recorder loses at most this many seconds of data.
FLUSH_EVERY = 1.0
# The maximum number of measured values to buffer (80 MB) when the disk is slower than the network. When the
# buffer is full, the recorder counts and drops new batches. It does not acknowledge them, so the agents
# retransmit them.
MAX_BUFFERED_ROWS = 2_000_000
# The recorder also writes and acknowledges once an agent has sent this many bytes, so that long estimates
# do not fill the agent's buffer of 64 MiB.
ACKNOWLEDGE_BYTES = 8 << 20
# Seconds to wait, after the stop command, for messages that the broker still has queued.
DRAIN_SECONDS = 2.0
# When the recorder exits, it reports which agents' telemetry is incomplete. It lists at most this many, so
# that its JSON line stays within the runner's limit on line length.
MAX_MISSING_SHOWN = 100
# Maximum number of acknowledgements per output line.
ACKNOWLEDGEMENTS_PER_LINE = 500
STOP_COMMAND = {"event": "stop"}
# The longest line accepted on stdin, in bytes. It fits a configuration with 100,000 agent ids.
_LINE_LIMIT = 8 * 1024 * 1024

Report = Callable[[Mapping[str, Any]], None]


@dataclass(frozen=True, slots=True)
class RecorderConfig:
    """The recorder's configuration.

    Attributes:
        run: the run id.
        directory: the run directory, which must exist.
        client: name of the MQTT client library, for ``vicinal.broker.mqtt.make_transport``.
        client_id: MQTT client id.
        user, password: broker credentials.
        place: the broker's address, from ``Address.place``.
        agents: ids of the agents to record.
        marks: acknowledgements issued by an earlier recorder of this run.
        patient: whether to keep retrying if the broker is unreachable at the start.
        ledger: a file that counts the stored rows and chunks across power cuts. With it, rows are
            acknowledged only once they are on the disk, and the recorder stays until it is stopped.
    """

    run: str
    directory: str
    client: str
    client_id: str
    user: str | None
    password: str | None
    place: Mapping[str, Any]
    agents: tuple[str, ...]
    marks: tuple[TelemetryAcknowledgement, ...] = ()
    patient: bool = False
    ledger: str | None = None

    @classmethod
    def from_json(cls, line: bytes | str) -> RecorderConfig:
        """Parse the line of JSON with which the runner configures the recorder.

        Raises:
            ValueError: if keys are missing or unknown.
        """
        data = json.loads(line)
        names = {f.name for f in fields(cls)}
        needed = {f.name for f in fields(cls) if f.default is MISSING}
        if type(data) is not dict or not needed <= set(data) <= names:
            actual = sorted(data) if type(data) is dict else type(data).__name__
            raise ValueError(f"recorder: expected the keys {sorted(needed)}, got {actual}")
        marks = tuple((str(agent), *map(int, numbers)) for agent, *numbers in data.get("marks", ()))
        return cls(**{**data, "agents": tuple(data["agents"]), "marks": marks})


class TelemetryRecorder:
    """A handler that validates the agents' telemetry messages and buffers them for writing to disk. Apart
    from reading the targets of long estimates at its start, it does no I/O.

    Args:
        config: the recorder's configuration.
        writer: receives the accepted batches. It must not flush automatically.
        changed: called when a flush is due or all agents have sent their final batch.
    """

    def __init__(self, config: RecorderConfig, writer: ChunkWriter, changed: Callable[[], None]) -> None:
        self.run = config.run
        self.agents = frozenset(config.agents)
        self.ledger = AcknowledgedRows(config.agents, config.marks)
        self.rows = 0
        self.rejected: Counter[str] = Counter()
        self._writer = writer
        self._changed = changed
        self._targets = read_estimate_targets(config.directory)
        self.takes_long_estimates = bool(self._targets)
        self.notices: dict[str, None] = {}
        self._unwritten_bytes: Counter[str] = Counter()
        self.is_write_due = False

    def take_unwritten(self) -> tuple[list[TelemetryBatch], list[TelemetryAcknowledgement]]:
        """Return the batches to write, and the acknowledgements to send afterwards."""
        self._unwritten_bytes.clear()
        self.is_write_due = False
        return self._writer.take(), self.ledger.take_acknowledgements()

    def receive(self, topic: str, payload: bytes) -> None:
        """Handle one message. Invalid messages are counted by kind in ``rejected`` and never raise."""
        try:
            source = topics.Topic.parse(topic)
            if source.run != self.run or source.channel != topics.TELEMETRY:
                raise topics.BadTopic(topic)
            if source.src not in self.agents:
                raise Malformed("foreign", f"{source.src!r} is not an agent of this run")
            batch = decode_batch(payload, source.src, self._targets)
        except topics.BadTopic:
            self.rejected["topic"] += 1
            return
        except Malformed as error:
            self.rejected[error.kind] += 1
            return
        if self._writer.rows + batch.value_count > MAX_BUFFERED_ROWS:
            self.rejected["overflow"] += 1
            return
        new = self.ledger.accept(batch)
        if new is not None:
            self._writer.append(new)
            self.rows += new.value_count
            if new._notice is not None:
                self.notices[new._notice] = None
        self._unwritten_bytes[source.src] += len(payload)
        if self._writer.rows >= CHUNK_ROWS or self._unwritten_bytes[source.src] >= ACKNOWLEDGE_BYTES:
            self.is_write_due = True
        if not self.ledger.missing or self.is_write_due:
            self._changed()


class _RecorderSession:
    """The state shared by the concurrent tasks of ``record_telemetry``."""

    def __init__(self, config: RecorderConfig, report: Report, make_transport: MakeTransport) -> None:
        self.writer = ChunkWriter(config.directory, config.run, limit=None, joins_in_background=True)
        self.wake = asyncio.Event()
        self.recorder = TelemetryRecorder(config, self.writer, self.wake.set)
        self.report = report
        self._chunk_folder = Path(config.directory) / "telemetry"
        self._ledger_file = None if config.ledger is None else Path(config.ledger)
        if self._ledger_file is not None and self._ledger_file.exists():
            self.recorder.ledger.restore(json.loads(self._ledger_file.read_bytes()))
        self.ending: str | None = None  # exit reason: complete, stop, terminated or failed
        self.error: str | None = None
        self.filter, self.patient = topics.all_telemetry(config.run), config.patient
        address = Address.at(config.place, config.user, config.password)
        self.connection = ReconnectingConnection(
            config.client, address, config.client_id, self.recorder.receive, make_transport
        )
        if self.recorder.takes_long_estimates:
            self.connection.workload = Workload(MAX_MESSAGE_MIB)

    def request_shutdown(self, reason: str, error: str | None = None) -> None:
        """Request that the recorder shut down. If this is called repeatedly, only the first reason is
        kept.
        """
        if self.ending is None:
            self.ending, self.error = reason, error
            self.wake.set()

    async def stay_subscribed(self) -> None:
        """Stay subscribed, reconnecting as needed. End the session if the broker refuses the connection."""
        try:
            await self.connection.keep(
                [self.filter],
                lambda: self.report({"event": "ready"}),
                patient=self.patient,
                on_loss=lambda reason: self.report({"event": "away", "reason": reason}),
            )
        except BrokerError as error:
            self.request_shutdown("failed", str(error))

    async def wait_for_stop_command(self, stdin: asyncio.StreamReader) -> None:
        """Wait for the stop command or end of file on ``stdin``, ignoring other lines."""
        command: Any = None
        while command != STOP_COMMAND:
            try:
                line = await stdin.readline()
                command = json.loads(line) if line else STOP_COMMAND
            except ValueError:
                command = None
        # Before stopping, receive the messages that the broker still has queued. To do so, subscribe again
        # and wait for the acknowledgement, which arrives after those messages. If the broker does not answer,
        # stop with the data received so far.
        with contextlib.suppress(BrokerError):
            await self.connection.subscribe([self.filter], DRAIN_SECONDS)
        self.request_shutdown("stop")

    async def flush_periodically(self) -> None:
        """Periodically write buffered telemetry to Parquet files and report progress, until the recorder
        shuts down.

        Raises:
            RecordError: if a chunk cannot be written.
        """
        # Import pyarrow in a thread. The import takes 0.1 s and is not needed until the first file is
        # written.
        await asyncio.to_thread(importlib.import_module, "pyarrow.parquet")
        clock = asyncio.get_running_loop().time
        flushed = reported = clock()
        reported_counts: tuple[int, int] = (0, 0)
        while self.ending is None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REPORT_EVERY):
                    await self.wake.wait()
            self.wake.clear()
            is_complete = not self.recorder.ledger.missing
            if is_complete and self._ledger_file is None:
                self.request_shutdown("complete")
            if is_complete or self.recorder.is_write_due or clock() - flushed >= FLUSH_EVERY:
                flushed = clock()
                await self._write()
                if self._ledger_file is not None:
                    # A client that only listens would notice a rebooted broker no sooner than its keep-alive.
                    self.connection.request_retained_messages([self.filter])
            counts = (self.recorder.rows, self.recorder.rejected.total())
            if counts != reported_counts and clock() - reported >= REPORT_EVERY:
                reported_counts, reported = counts, clock()
                self.report(
                    {"event": "progress", "rows": counts[0], "rejected": dict(self.recorder.rejected)}
                )
        await self._write()

    async def _write(self) -> None:
        batches, acknowledgements = self.recorder.take_unwritten()
        counts = self.recorder.ledger.as_dict() if self._ledger_file and acknowledgements else None
        # Compress and write in a thread, so that messages are still received meanwhile.
        await asyncio.to_thread(self.writer.write, batches)
        if counts is not None:
            await asyncio.to_thread(self._save_ledger, counts | {"chunks": self.writer.next_number})
        for marks in batched(acknowledgements, ACKNOWLEDGEMENTS_PER_LINE, strict=False):
            self.report({"event": "recorded", "marks": list(marks)})

    def _save_ledger(self, counts: Mapping[str, Any]) -> None:
        assert self._ledger_file is not None
        try:
            sync_files(self._chunk_folder)
            write_file_durably(self._ledger_file, json.dumps(counts).encode())
        except OSError as error:
            raise RecordError(f"cannot write {self._ledger_file}: {error.strerror}") from error


async def record_telemetry(
    config: RecorderConfig, stdin: asyncio.StreamReader, report: Report, make: MakeTransport
) -> bool:
    """Subscribe to a run's telemetry and write it to the run directory. Call ``report`` with status events
    such as "ready" and "closed", which the module docstring lists.

    Args:
        config: the recorder's configuration.
        stdin: the stream that carries the stop command, positioned after the configuration line.
        report: called with each event; must not raise.
        make: transport factory, normally ``vicinal.broker.mqtt.make_transport``.

    Returns:
        True after a normal shutdown, False after a ``failed`` event.
    """
    try:
        session = _RecorderSession(config, report, make)
    except RecordError as error:
        report({"event": "failed", "error": str(error)})
        return False
    loop = asyncio.get_running_loop()
    with contextlib.suppress(NotImplementedError):  # Windows has no such signal
        loop.add_signal_handler(signal.SIGTERM, session.request_shutdown, "terminated")
    try:
        async with asyncio.TaskGroup() as group:
            others = [
                group.create_task(session.stay_subscribed(), name="recorder-connection"),
                group.create_task(session.wait_for_stop_command(stdin), name="recorder-stdin"),
            ]
            await session.flush_periodically()
            for other in others:
                other.cancel()
    except* RecordError as errors:
        session.error = str(errors.exceptions[0])
    except* RuntimeError as errors:
        if not is_out_of_threads(errors):
            raise
        session.error = OUT_OF_THREADS
    finally:
        with contextlib.suppress(NotImplementedError):
            loop.remove_signal_handler(signal.SIGTERM)
        session.writer.close()
        await session.connection.close()
    if session.error is not None:
        report({"event": "failed", "error": session.error})
        return False
    recorder, acknowledged = session.recorder, session.recorder.ledger
    for notice in recorder.notices:
        report({"event": "notice", "text": notice})
    report(
        {
            "event": "closed",
            "rows": recorder.rows,
            "parts": session.writer.parts,
            "rejected": dict(recorder.rejected),
            "complete": not acknowledged.missing and not acknowledged.lost.total(),
            "missing": sorted(acknowledged.missing)[:MAX_MISSING_SHOWN],
            "lost": dict(sorted((+acknowledged.lost).items())[:MAX_MISSING_SHOWN]),
        }
    )
    return True


def _to_stdout(event: Mapping[str, object]) -> None:
    # Write unbuffered, because flushing Python's buffer at exit would fail on a closed pipe. Ignore write
    # errors: if the runner is gone, stdin closes too, and the recorder then saves its data and exits.
    with contextlib.suppress(OSError):
        os.write(1, json.dumps(event).encode() + b"\n")


async def _main() -> bool:
    kind = os.fstat(0).st_mode
    # Stdin must be a pipe or a socket, because only these signal end of file when the runner exits.
    if not (stat.S_ISFIFO(kind) or stat.S_ISSOCK(kind)):
        _to_stdout({"event": "failed", "error": "no pipe on stdin; expected one, with a configuration"})
        return False
    stdin = await children.open_standard_input(_LINE_LIMIT)
    try:
        config = RecorderConfig.from_json(await stdin.readline())
    except ValueError as error:
        _to_stdout({"event": "failed", "error": f"no valid configuration on stdin: {error}"})
        return False
    from vicinal.broker.mqtt import make_transport

    return await record_telemetry(config, stdin, _to_stdout, make_transport)


def main() -> int:
    """Run the recorder process and return its exit code."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    hide_reset_tracebacks()
    if "--prestarted" in sys.argv:  # the configuration is still some way off
        for module in ("pyarrow.parquet", "vicinal.broker.builtin_client"):
            importlib.import_module(module)
    try:
        return 0 if asyncio.run(_main()) else children.FAILURE_EXIT_CODE
    except RuntimeError as error:  # even to shut down, asyncio starts a thread
        if not is_out_of_threads(error):
            raise
        return children.FAILURE_EXIT_CODE


if __name__ == "__main__":
    code = main()
    gc.freeze()  # skip garbage collection at exit, because the runner is waiting for this process
    sys.exit(code)
