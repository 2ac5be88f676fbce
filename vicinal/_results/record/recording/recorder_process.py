"""The runner's handle on the recorder process. A recorder failure never stops the run."""

import asyncio
import contextlib
import json
import os
import sys
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._base.spelling import format_name_list
from vicinal._base.system import children
from vicinal._base.system.blas_threads import ONE_THREAD_ENVIRONMENT
from vicinal._base.system.thread_limit import OUT_OF_THREADS, is_out_of_threads
from vicinal._results.record.recording.failed_record import describe_failed_record

if TYPE_CHECKING:
    from vicinal._results.record.recording.acknowledgements import TelemetryAcknowledgement

# Seconds to wait for the recorder to subscribe. Its start-up normally takes 0.5 s, mostly for imports, and
# twenty times as long on an overloaded machine.
READY_TIMEOUT = 60.0
STOP_TIMEOUT = 15.0
# Give up on the recorder after this many restarts, since more are unlikely to help.
MAX_RESTARTS = 20
_LINE_LIMIT = 1 << 20

# Each loop -> its recorder, and the working folder and environment variables that this has inherited.
_prestarted: dict[asyncio.AbstractEventLoop, tuple[asyncio.subprocess.Process, object]] = {}


@contextlib.asynccontextmanager
async def prestart_recorder() -> AsyncIterator[None]:
    """Let a recorder do its imports for the next run of this event loop. Stop it if none takes it."""
    loop = asyncio.get_running_loop()
    inherited = _read_inheritance()
    process = await _create_process("--prestarted")
    _prestarted[loop] = process, inherited
    try:
        yield
    finally:
        if _prestarted.pop(loop, None) is not None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.communicate()


def _read_inheritance() -> object:
    return os.getcwd(), dict(os.environ)


async def _acquire_process() -> asyncio.subprocess.Process:
    """Return the prestarted recorder, unless the user's code has since changed what it would inherit."""
    loop = asyncio.get_running_loop()
    if loop in _prestarted and _prestarted[loop][1] == _read_inheritance():
        return _prestarted.pop(loop)[0]
    return await _create_process()


async def _create_process(*options: str) -> asyncio.subprocess.Process:
    return await asyncio.create_subprocess_exec(
        sys.executable,
        "-P",
        "-m",
        "vicinal._results.record.recording.recorder",
        *options,
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        limit=_LINE_LIMIT,
        env=os.environ | ONE_THREAD_ENVIRONMENT,  # a thread for each processor may exceed a limit
        **children.SHIELD_FROM_CTRL_C,
    )


class RecorderProcess:
    """Supervisor that starts, restarts and stops the recorder process.

    Args:
        config: the recorder's configuration; see ``vicinal._results.record.recording.recorder``.
        warn: called with a message if the record will be incomplete.
        restart: whether to restart a recorder killed by a signal. It resumes after the acknowledged rows.
        recorded: called with acknowledgements of stored rows.
        again: called each time the recorder subscribes. It has missed anything published before then.
        over: called when recording ends, because it is complete or the recorder has failed.

    Attributes:
        recording: whether more acknowledgements may arrive.
    """

    def __init__(
        self,
        config: Mapping[str, object],
        warn: Callable[[str], None],
        *,
        restart: bool = False,
        recorded: Callable[[Sequence[TelemetryAcknowledgement]], None] = lambda marks: None,
        again: Callable[[], None] = lambda: None,
        over: Callable[[], None] = lambda: None,
    ) -> None:
        self.recording = True
        self._late = False
        self._config = config
        self._warn = warn
        self._restarts = MAX_RESTARTS if restart else 0
        self._recorded = recorded
        self._again = again
        self._over = over
        self._process: asyncio.subprocess.Process | None = None
        self._task: asyncio.Task[None] | None = None
        self._ready, self._stopping = asyncio.Event(), False
        self._closed: dict[str, Any] | None = None
        self._failed = False
        self._marks: dict[tuple[str, int, int], int] = {}

    @property
    def starting(self) -> bool:
        """Whether the recorder has neither subscribed nor failed yet."""
        return not self._ready.is_set()

    async def start(self) -> None:
        """Start the recorder and wait until it subscribes, fails or exceeds ``READY_TIMEOUT``.

        After a timeout the run continues. If the recorder subscribes later, agents retransmit the missed
        rows.
        """
        try:
            await self._spawn()
        except (OSError, RuntimeError) as error:
            if not is_out_of_threads(error):
                raise
            self._warn_of_failure(f"the recorder failed: {OUT_OF_THREADS}; the run continues unrecorded")
            return self._end_recording()
        self._task = asyncio.create_task(self._supervise(), name="recorder")
        try:
            async with asyncio.timeout(READY_TIMEOUT):
                await self._ready.wait()
        except TimeoutError:
            self._late = True
            self._warn(
                f"the recorder is not ready after {READY_TIMEOUT:g} s; the run continues without it for now"
            )

    async def stop(self, *, agents_have_begun: bool = True, killed: Collection[str] = ()) -> None:
        """Flush and stop the recorder. This is safe to call twice and safe to cancel.

        If the run ends before its agents have begun, their batches do not count as missing. Nor do those of
        the agents that were ``killed`` on request: the result lists them as dead, with the time.
        """
        if self._process is None or self._task is None:
            return
        self._stopping = True
        if self._late and not self._ready.is_set():
            self._warn_of_failure("the recorder never became ready; the run is not recorded")
            self._stop_immediately()
        elif not self._ready.is_set():
            # Kill the recorder at once. The run was cancelled during start-up, so there is no data to flush.
            self._stop_immediately()
        else:
            self._send_stop_command()
        try:
            async with asyncio.timeout(STOP_TIMEOUT):
                await asyncio.shield(self._task)
        except TimeoutError:
            self._stop_immediately()
            await self._task
            self._warn_of_failure("the recorder did not end; the record may be incomplete")
        except asyncio.CancelledError:
            self._stop_immediately()  # leave no process behind if the shutdown is cancelled
            raise
        self._process = None
        if self._closed is None:
            return
        missing = [agent for agent in self._closed.get("missing", ()) if agent not in killed]
        if agents_have_begun and missing:
            names = format_name_list(missing)
            text = f"the record is incomplete: the last batch of {names} did not arrive"
            self._warn(Notice("incomplete-record", text, case="lost-rows"))
        if lost := self._closed.get("lost"):
            names = format_name_list(list(lost))
            text = (
                f"the record is incomplete: {sum(lost.values())} rows of {names} are missing; buffers "
                "overflowed while the recorder could not be reached"
            )
            self._warn(describe_failed_record(text))

    def _warn_of_failure(self, text: str) -> None:
        # It has no name, so a scenario that ignores the missing last batch of a dead agent still gets it.
        self._warn(describe_failed_record(text, name=None))

    async def _spawn(self) -> None:
        self._process = await _acquire_process()
        self._send(self._config)

    def _send(self, message: object, *, is_last: bool = False) -> None:
        assert self._process is not None
        assert self._process.stdin is not None
        # A closed or broken pipe means that the recorder has exited, which `_supervise` reports.
        if self._process.stdin.is_closing():  # asyncio would ignore the write, but uvloop raises
            return
        with contextlib.suppress(ConnectionError):
            self._process.stdin.write(json.dumps(message).encode() + b"\n")
            if is_last:
                self._process.stdin.close()

    def _stop_immediately(self) -> None:
        assert self._process is not None
        self._failed = True  # The kill is deliberate, so set the flag that prevents a warning and a restart.
        with contextlib.suppress(ProcessLookupError):
            self._process.kill()

    def _send_stop_command(self) -> None:
        self._send({"event": "stop"}, is_last=True)

    async def _supervise(self) -> None:
        """Handle the recorder's events, restarting it after a kill, until recording ends."""
        while True:
            code = await self._handle_events()
            if self._closed is not None or self._failed:
                break
            if code >= 0 or not self._restarts:
                self._warn_of_failure(
                    f"the recorder ended with code {code}; the run continues, its record is incomplete"
                )
                break
            self._restarts -= 1
            self._warn(f"the recorder was killed by signal {-code} and is restarting")
            marks = [(*stream, rows) for stream, rows in self._marks.items()]
            self._config = {**self._config, "marks": marks, "patient": True}
            await self._spawn()
            if self._stopping:
                self._send_stop_command()
        self._end_recording()

    def _end_recording(self) -> None:
        self.recording = False
        self._over()
        self._ready.set()

    async def _handle_events(self) -> int:
        """Handle the events of one recorder process and return its exit code."""
        assert self._process is not None
        assert self._process.stdout is not None
        while line := await self._process.stdout.readline():
            if not line.endswith(b"\n"):
                break  # the recorder was killed in the middle of a line
            event = json.loads(line)
            match event.get("event"):
                case "ready":
                    self._ready.set()
                    self._again()
                case "recorded":
                    self._marks |= {(agent, epoch, origin): n for agent, epoch, origin, n in event["marks"]}
                    self._recorded(event["marks"])
                case "failed":
                    self._failed = True
                    self._warn_of_failure(
                        f"the recorder failed: {event['error']}; the run continues unrecorded"
                    )
                case "notice":
                    self._warn(Notice("doubtful-record", event["text"]))
                case "closed":
                    self._closed = event
        return children.normalise_exit_code(await self._process.wait())
