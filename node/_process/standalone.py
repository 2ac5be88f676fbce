"""Run a process of agents without a supervising runner, for example in a container. The command is ``python
-m vicinal.node --part FILE``.

FILE holds the start message (see ``vicinal.node._process.host.Host``) and is the only configuration. Progress
and results are published on ``<run>/<agent>/report``, which only the judge may read. Results are also printed
as JSON lines. They are retained unless the start message sets ``watched`` (the judge is already subscribed),
because a broker cluster takes minutes to retain 10,000 messages.

The process exits when its agents have finished. With ``--stay`` it waits for SIGTERM instead, so that a
neighbour that lost its state can still restart the computation. ``--part -`` reads the start message from
standard input and exits when that closes: the parent has then died, and the agents will run elsewhere.

The exit code is 0 if every agent has a result, 1 after a failure or an early SIGTERM, and 2 if FILE or a
certificate is invalid or the broker refuses the user. Errors are one line on standard error, after the
traceback through the user's code if there is one.
"""

import argparse
import asyncio
import contextlib
import json
import os
import signal
import sys
import threading
import time
from collections.abc import Coroutine, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from vicinal._base.build import describe_build_mismatch
from vicinal._base.spelling import format_name_list
from vicinal._base.system.atomic_files import write_file_durably
from vicinal._base.tasks import cancel_and_wait
from vicinal.broker import codec, topics
from vicinal.broker.mqtt import make_transport, read_stored_client
from vicinal.broker.transport import Address, BadCertificate, BrokerError, BrokerRefused
from vicinal.node._driver.retransmission_timer import timeout_stretch_factor
from vicinal.node._process import control_socket, report_format
from vicinal.node._process.async_agents.errors import AsyncAgentError
from vicinal.node._process.host import Host
from vicinal.node._process.outages import describe_outages
from vicinal.node._process.replay_publisher import ReplayPublisher
from vicinal.node._process.wait_notices import WaitNotices
from vicinal.node.protocol._exceptions.user_text import USER_TEXTS, list_user_texts
from vicinal.node.protocol._exceptions.user_traceback import advise_on_breakpoint, format_user_traceback
from vicinal.node.protocol.agent_config import STORED_KEYS
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.node._process.report_types import ReplayReport
    from vicinal.node._process.start_message import StartMessage

# Published progress and results can be lost, so they are published again after this many seconds.
REPORT_INTERVAL = 3.0
# The longest such interval, for a process with many agents or a large result. It is well below the default
# stall timeout.
SLOW_REPORT_INTERVAL = 15.0
LIVENESS_TOUCH_INTERVAL = 2.0
# After a lost connection, the recorder may be later to reconnect than the agents. A process that would exit
# gives it this many seconds, which is three times the longest pause between two attempts.
RECONNECTION_SECONDS = 3.0
_TERMINATION_SIGNALS = (signal.SIGTERM, signal.SIGINT)
_STDIN = Path("-")
_START_MESSAGE_KEYS = {"run", "client", "protocol", "broker", "shared", "agents"}


class InvalidStartFile(ValueError):
    """A file given on the command line is invalid. The error message names the file."""


class _ReplayStopped(Exception):
    """A signal has ended the process during a replay."""


def main(arguments: Sequence[str]) -> int:
    """Run the agents configured in one file, and return the exit code."""
    options = _build_parser().parse_args(arguments)
    handlers = {number: signal.getsignal(number) for number in _TERMINATION_SIGNALS}
    try:
        start = read_start_message(options.part)
        if options.part == _STDIN:
            threading.Thread(target=exit_with_parent, daemon=True).start()
        if options.lives is not None:
            start["life"] = increment_start_count(options.lives)
            start["began_file"] = f"{options.lives}-began"
        if options.replaced_at is not None:
            start["replaced_at"] = options.replaced_at
        return control_socket.run_event_loop(
            StandaloneHost(
                start, options.alive, options.cuts, stay=options.stay, quiet=options.quiet
            ).run_agents()
        )
    except (InvalidStartFile, BadCertificate, BrokerRefused) as error:
        return _print_error(error, 2)
    except (AgentError, BrokerError) as error:
        # A parent takes the end of standard error for the reason, and gets the traceback through the broker.
        if options.part != _STDIN and (traceback := format_user_traceback(error)):
            sys.stderr.write(f"{traceback}\n")
        return _print_error(error, 1)
    finally:
        # Restore the signal handlers, because a closed uvloop leaves inert ones installed.
        for number, handler in handlers.items():
            if signal.getsignal(number) is not handler:
                signal.signal(number, handler)


def _build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m vicinal.node",
        description="Run the agents of one part file (their configuration), without a runner.",
    )
    parser.add_argument(
        "--part",
        metavar="FILE",
        type=Path,
        required=True,
        help="JSON start message; with -, read it from standard input and exit when that closes",
    )
    parser.add_argument("--stay", action="store_true", help="keep running until SIGTERM")
    parser.add_argument("--quiet", action="store_true", help="print errors only")
    parser.add_argument("--alive", metavar="FILE", type=Path, help="touched every 2 s, for a health check")
    parser.add_argument(
        "--cuts",
        metavar="FILE",
        type=Path,
        help="JSON list of links to cut, read every 2 s",
    )
    parser.add_argument(
        "--lives",
        metavar="FILE",
        type=Path,
        help="file that counts starts, so that a restarted agent can notify its neighbours",
    )
    parser.add_argument(
        "--replaced-at",
        metavar="SECONDS",
        type=float,
        help="Unix time at which this container, with empty stores, replaced a lost one",
    )
    parser.add_argument(
        "--faults",
        metavar="HOST:PORT",
        help="let the fault injector at this address start, pause and kill the agents",
    )
    return parser


def read_start_message(path: Path) -> StartMessage:
    """Read the start message, the JSON object that configures this process's agents and broker connection.

    Raises:
        InvalidStartFile: naming the file and the problem.
    """
    try:
        start = json.loads(sys.stdin.buffer.readline() if path == _STDIN else path.read_bytes())
    except OSError as error:
        raise InvalidStartFile(f"part file {path}: {error.strerror}") from None
    except ValueError as error:
        raise InvalidStartFile(f"part file {path}: not JSON: {error}") from None
    if not isinstance(start, dict) or (missing := _START_MESSAGE_KEYS - set(start)):
        problem = f"missing keys {sorted(missing)}" if isinstance(start, dict) else "not an object"
        raise InvalidStartFile(
            f"part file {path}: {problem}; expected a start message, as `vicinal compose` writes it"
        )
    start["client"] = read_stored_client(start["client"])
    return cast("StartMessage", start)


class StandaloneHost:
    """A process of agents that has no supervising runner, and publishes its progress and results on the
    broker.

    Args:
        start: the start message.
        alive: a file to touch periodically while the event loop runs, or None.
        cuts: a file that lists the links (pairs of agents) to block, or None.
        stay: whether to wait for SIGTERM after the agents have finished.
        quiet: whether to print only errors.
        prints_results: whether to print the results as JSON lines, unless ``quiet``.
    """

    def __init__(
        self,
        start: StartMessage,
        alive: Path | None,
        cuts: Path | None = None,
        *,
        stay: bool,
        quiet: bool,
        prints_results: bool = True,
    ) -> None:
        self._start = start
        self._alive = alive
        self._cuts = cuts
        self._stay = stay
        self._quiet = quiet
        self._prints_results = prints_results and not quiet
        self._known_losses = 0
        self._may_exit_at = 0.0
        self._reports_due_at = 0.0
        self._wait_advice = ""
        self._results: dict[str, bytes] = {}
        self._new_result = asyncio.Event()
        self._stopped = asyncio.Event()

    async def run_agents(self) -> int:
        """Run until the agents have finished or SIGTERM arrives, and return the exit code.

        Raises:
            AgentError, BrokerError: the first thing that stopped an agent.
            InvalidStartFile: if the start message cannot be used.
        """
        if mismatch := describe_build_mismatch(self._start.get("build")):
            await self._publish_failure(InvalidStartFile(mismatch))
            raise InvalidStartFile(mismatch)
        try:
            self._host = self._create_host()
        except _ReplayStopped:
            return _print_error("ended by a signal during the replay after a restart", 1)
        except AgentError as error:
            await self._publish_failure(error)
            raise
        except (KeyError, TypeError, ValueError, AttributeError) as error:
            raise InvalidStartFile(f"start message: {type(error).__name__}: {error}") from None
        loop = asyncio.get_running_loop()
        for number in _TERMINATION_SIGNALS:
            loop.add_signal_handler(number, self._stopped.set)
        if self._alive is not None:
            _touch(self._alive)
        running = asyncio.create_task(self._host.run_agents(), name="play")
        stopped = asyncio.create_task(self._stopped.wait(), name="stopped")
        others = [stopped, asyncio.create_task(self._publish_reports(), name="report")]
        if self._alive is not None:
            others.append(asyncio.create_task(_touch_periodically(self._alive), name="alive"))
        if not self._quiet:
            broker = Address.at(self._start["broker"], None, None)
            notices = WaitNotices(
                self._host.outlets, self._start["run"], broker, self._print_notice, self._wait_advice
            )
            others.append(asyncio.create_task(notices.watch(), name="notices"))
        others += map(asyncio.create_task, self._list_watchers())
        if self._cuts is not None:
            others.append(asyncio.create_task(self._poll_blocked_links(self._cuts), name="cuts"))
        try:
            await asyncio.wait({running, *others}, return_when=asyncio.FIRST_COMPLETED)
            for task in (running, *others):
                if task.done():
                    task.result()
            if stopped.done():
                self._report_stop()
        except BrokerError:
            raise  # the failure cannot be published without a broker
        except Exception as error:
            # Publish any other failure before re-raising it, so that the client that checks the run sees the
            # cause.
            await self._publish_failure(error)
            raise
        finally:
            await cancel_and_wait((running, *others))
            self._host.close_protocols()
        missing = [agent for agent in self._host.outlets if agent not in self._results]
        if missing:
            return _print_error(f"ended by a signal before {', '.join(missing[:5])} had a result", 1)
        return 0

    def _report_stop(self) -> None:
        """Tell the recorder which agents end without a result. Their neighbours are told nothing."""
        self._host.may_return = True
        for agent in self._host.outlets:
            if agent not in self._results:
                self._publish_empty_report(agent, report_format.STOPPED)

    def _publish_empty_report(self, agent: str, kind: str) -> None:
        _, connection = self._host.outlets[agent]
        report = report_format.encode_report(kind, {})
        # A batch is written at once. All else waits for the event loop, which the next step may block.
        connection.publish_batch([(topics.report(self._start["run"], agent), report)])

    def _list_watchers(self) -> list[Coroutine[Any, Any, None]]:
        """Return what a subclass runs beside the agents. The agents stop if one of these ends."""
        return []

    def _extend_report(self, *, is_final: bool) -> dict[str, object]:
        """Return what the process adds to each agent's reports."""
        return {"replaced_at": self._start["replaced_at"]} if "replaced_at" in self._start else {}

    def _may_exit(self) -> bool:
        """Return whether the process may exit once its results are published."""
        return not self._stay

    def _report_now(self) -> None:
        self._reports_due_at = 0.0
        self._new_result.set()

    def _print_notice(self, text: str) -> None:
        sys.stderr.write(f"agent {format_name_list([*self._host.outlets], 1)}: {text}\n")

    def _create_host(self) -> Host:
        """Create the host. Its agents replay their logs meanwhile, which blocks the event loop."""
        for number in _TERMINATION_SIGNALS:
            signal.signal(number, lambda number, frame: self._stopped.set())
        printed = set[str]()

        def print_once(line: str) -> None:
            if line not in printed:
                printed.add(line)
                sys.stderr.write(f"{line}\n")

        def report_replay(report: ReplayReport) -> None:
            if self._stopped.is_set():
                raise _ReplayStopped
            if self._alive is not None:
                _touch(self._alive)
            if report["replayed"] and not self._quiet:
                rounds = "1 round" if report["logged"] == 1 else f"{report['logged']:,} rounds"
                print_once(f"agent {report['agent']}: replaying {rounds} from its store")
            if report["notice"] is not None:
                print_once(f"warning: {report['notice']}")
            publisher.submit(report)

        with contextlib.closing(ReplayPublisher(self._start)) as publisher:
            return Host(self._start, self._handle_host_message, report_replay)

    def _handle_host_message(self, message: dict[str, Any]) -> None:
        """Handle a message that would otherwise go to a runner. Progress is published on its own schedule."""
        if report_format.ALIVE in message and not self._stopped.is_set():
            self._publish_empty_report(next(iter(self._host.outlets)), report_format.ALIVE)
        match message["type"]:
            case "warning":
                sys.stderr.write(f"warning: {message['text']}\n")
            case "result":
                self._queue_result(message)

    def _queue_result(self, message: dict[str, Any]) -> None:
        """Queue a finished agent's result for publishing on the broker."""
        agent = message["agent"]
        # Containers and workers are quiet. Their recorder gives this notice, and knows the injected faults.
        if "outages" in message and not self._quiet:
            broker = Address.at(self._start["broker"], None, None)
            sys.stderr.write(f"warning: {describe_outages({agent: message['outages']}, str(broker))}\n")
        hosted, connection = self._host.outlets[agent]
        # End the telemetry stream now, so that the recorder need not wait for this process to exit.
        if (telemetry := hosted.telemetry.get(agent)) is not None:
            for batch in telemetry.take_due_payloads(time.monotonic(), last=True):
                connection.publish(telemetry.topic, batch)
        rules = self._start["agents"][0]["part"][STORED_KEYS["rules"]]
        self._results[agent] = report_format.encode_final_report(
            message | self._extend_report(is_final=True), rules
        )
        self._new_result.set()
        if self._prints_results:
            sys.stdout.write(json.dumps(message) + "\n")
            sys.stdout.flush()

    async def _poll_blocked_links(self, path: Path) -> None:
        """Poll a file and block exactly the links that it lists."""
        last: object = []
        while True:
            await asyncio.sleep(LIVENESS_TOUCH_INTERVAL)
            # The file may be partly written. The next poll reads it again.
            with contextlib.suppress(OSError, ValueError):
                if (links := json.loads(_read_file_content(path))) != last:
                    self._host.set_blocked_links(links)
                    last = links

    async def _publish_reports(self) -> None:
        """Publish the agents' progress periodically and their results immediately. Once all results are
        published, allow the process to exit, unless ``--stay`` was given.
        """
        run = self._start["run"]
        published: dict[str, bytes] = {}
        interval = min(
            SLOW_REPORT_INTERVAL, REPORT_INTERVAL * timeout_stretch_factor(len(self._host.outlets))
        )
        while True:
            self._new_result.clear()
            if is_due := time.monotonic() >= self._reports_due_at:
                has_large_result = any(len(result) > codec.SIZE_LIMIT for result in self._results.values())
                self._reports_due_at = time.monotonic() + (
                    SLOW_REPORT_INTERVAL if has_large_result else interval
                )
            for agent, (hosted, connection) in self._host.outlets.items():
                result, topic = self._results.get(agent), topics.report(run, agent)
                if not connection.is_open:
                    continue
                if result is not None and (is_due or published.get(agent) is not result):
                    connection.publish(topic, result, retain=not self._start.get("watched"))
                    published[agent] = result
                elif result is None and is_due:
                    progress = {**hosted.progress_report(agent), **self._extend_report(is_final=False)}
                    connection.publish(topic, report_format.encode_report(report_format.PROGRESS, progress))
            has_settled = self._have_connections_settled()
            if self._may_exit() and len(published) == len(self._host.outlets) and has_settled:
                self._repeat_all_reports()
                # A recorder of containers sends no acknowledgements, and a subclass has awaited its own.
                self._host.recorded = False
                self._host.allow_exit()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._reports_due_at - time.monotonic()):
                    await self._new_result.wait()

    def _have_connections_settled(self) -> bool:
        """Return whether all connections are open, and the recorder has had time to reconnect too."""
        connections = {connection for _, connection in self._host.outlets.values()}
        losses = sum(connection.losses for connection in connections)
        if not all(connection.is_open for connection in connections):
            return False
        if losses != self._known_losses:
            self._known_losses = losses
            self._may_exit_at = time.monotonic() + RECONNECTION_SECONDS
        return time.monotonic() >= self._may_exit_at

    def _repeat_all_reports(self) -> None:
        """Before the process exits, publish again what a late or disconnected recorder may have missed."""
        for agent, (hosted, connection) in self._host.outlets.items():
            if connection.losses:
                topic = topics.report(self._start["run"], agent)
                connection.publish(topic, self._results[agent], retain=not self._start.get("watched"))
            if (telemetry := hosted.telemetry.get(agent)) is not None:
                telemetry.mark_for_retransmission()
                for batch in telemetry.take_due_payloads(time.monotonic()):
                    connection.publish(telemetry.topic, batch)

    async def _publish_failure(self, error: Exception) -> None:
        """Publish a failure report over a new connection, since the agents' connections are closed."""
        first = self._start["agents"][0]
        login, name = self._start["shared"] or first["access"], first["part"]["agent"]
        address = Address.at(self._start["broker"], login["user"], login["password"])
        transport = make_transport(
            self._start["client"], address, login["client_id"], lambda topic, payload: None
        )
        try:
            await transport.open()
        except BrokerError:
            return  # the broker is unreachable; the error is still printed on standard error
        text = str(error) or type(error).__name__
        recent = {"recent": error.deliveries} if isinstance(error, AsyncAgentError) else {}
        content = {"error": text[:2000] + advise_on_breakpoint(error), **recent}
        if traceback := format_user_traceback(error):
            content["traceback"] = traceback
        if user_texts := list_user_texts(error):
            content[USER_TEXTS] = [part for part in user_texts if part in content["error"]]
        failure = report_format.encode_report(report_format.FAILED, content)
        transport.publish(topics.report(self._start["run"], name), failure, retain=True)
        await transport.close()


def exit_with_parent() -> None:
    """End this process once standard input closes, which means that the parent has died."""
    # Read unbuffered, because a daemon thread must not hold a buffer's lock at interpreter shutdown.
    while os.read(sys.stdin.fileno(), 1024):
        pass
    os._exit(1)


async def _touch_periodically(path: Path) -> None:
    while True:
        await asyncio.sleep(LIVENESS_TOUCH_INTERVAL)
        _touch(path)


def _read_file_content(path: Path) -> bytes:
    return path.read_bytes()  # the file is small and in memory, so blocking is harmless


def _touch(path: Path) -> None:
    try:
        path.touch()
    except OSError as error:
        raise InvalidStartFile(
            f"alive file {path}: {error.strerror}; expected one that can be written"
        ) from None


def increment_start_count(path: Path) -> int:
    """Return how often this process was started before, and increment that count in the file ``path``."""
    try:
        before = int(path.read_text("ascii")) if path.exists() else 0
        # Replace the file at once, so that a power cut cannot leave it empty. A link to it stays a link.
        write_file_durably(path.resolve(), str(before + 1).encode())
    except (OSError, ValueError) as error:
        raise InvalidStartFile(
            f"lives file {path}: {error}; expected one that can be written and holds a number"
        ) from None
    return before


def _print_error(error: object, code: int) -> int:
    sys.stderr.write(f"vicinal agent: {error}\n")
    return code
