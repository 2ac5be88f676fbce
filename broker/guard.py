"""A guard process that stops a broker server when its owner dies. The owner is the process that launched
the guard.

The guard uses only the standard library, so that it starts quickly.

    python -I -S guard.py DIRECTORY COMMAND...

The guard starts COMMAND and keeps the last few MB of its output in DIRECTORY/log. It reports on standard
output: ``pid N`` or ``error TEXT`` after the start, ``unstored TEXT`` if the server cannot write its store,
and ``exit CODE`` when the server exits (negative for a signal). When standard input closes, because the owner
closed it or died, the guard stops the server and removes DIRECTORY.

The server's output goes through a pipe, so a full disk is detected even if the log cannot be written.

A ``finally`` block in the owner is not enough, because it does not run after SIGKILL.
"""

import contextlib
import os
import queue
import signal
import subprocess
import sys
import threading

# Seconds between SIGTERM and SIGKILL when stopping the server.
KILL_GRACE_SECONDS = 3.0
# The size in bytes at which the server's log is rotated, keeping one old file. The limit is needed because
# the log may be stored in memory and grows with every denied publish.
LOG_LIMIT = 4_000_000
# The prefixes of the log messages in which nats-server reports that it cannot write to disk. In a log line,
# the message follows the process id and time. Clients cannot forge these prefixes, because any message that
# quotes a client starts with the client's address.
_STORE_FAILURE_MARKERS = (
    b"[ERR] JetStream failed to store ",
    b"[WRN] Stream create failed for ",
    b"[WRN] Filesystem permission denied while writing ",
)
# nats-server logs a line with both of these fragments when its storage layer (JetStream) cannot create a
# consumer's files. The first fragment alone would also match unrelated failures.
_CONSUMER_FAILURE_MARKERS = b"[WRN] Consumer create failed for ", b": error creating store for consumer: "
_MAX_LINE_BYTES = 100_000  # the maximum number of bytes buffered per log line
_O_BINARY: int = getattr(os, "O_BINARY", 0)  # without it, Windows translates line ends
# Seconds to wait for the end of the log after the server has exited. A child of it may hold the pipe open.
_LAST_OUTPUT_SECONDS = 1.0


class ServerLog:
    """A reader that copies the server's output to a log file and scans it for failures to store messages.

    Attributes:
        source, sink: the pipe's descriptors. The server writes to the sink.
        over: whether the pipe has reached EOF.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._size = 0
        self._rest = b""
        self.source, self.sink = os.pipe()
        self.over = False
        os.set_blocking(self.source, False)

    def read_to_end(self) -> None:
        """Process the server's output until the pipe is closed."""
        os.set_blocking(self.source, True)
        while self.read_chunk():
            pass

    def read_chunk(self) -> bool:
        """Process one chunk of the server's output, and return whether any output was available."""
        try:
            text = os.read(self.source, 65536)
        except BlockingIOError:
            return False
        self.over = not text
        self._append_to_log(text)
        *lines, self._rest = (self._rest + text).split(b"\n")
        self._rest = self._rest[:_MAX_LINE_BYTES]
        for line in lines:
            message = line.split(b" ", 3)[-1]
            if message.startswith(_STORE_FAILURE_MARKERS) or (
                message.startswith(_CONSUMER_FAILURE_MARKERS[0]) and _CONSUMER_FAILURE_MARKERS[1] in message
            ):
                _report_to_owner("unstored " + message.decode(errors="replace")[:1000])
        return bool(text)

    def _append_to_log(self, text: bytes) -> None:
        with contextlib.suppress(OSError):  # drop the output if the disk is full
            if self._size > LOG_LIMIT:
                os.replace(self._path, f"{self._path}.before")
                self._size = 0
            file = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | _O_BINARY, 0o600)
            try:
                self._size += os.write(file, text)
            finally:
                os.close(file)


def main(directory: str, command: list[str]) -> None:
    """Start the server, monitor it and the owning process, and clean up afterwards."""
    # Threads do the waiting, because Windows can select neither pipes nor signals. Unlike an event, this
    # queue may be used in a signal handler.
    reasons_to_stop: queue.SimpleQueue[str] = queue.SimpleQueue()
    for name in ("SIGTERM", "SIGINT", "SIGHUP"):
        if hasattr(signal, name):
            signal.signal(getattr(signal, name), lambda number, frame: reasons_to_stop.put("signal"))
    try:
        log = ServerLog(os.path.join(directory, "log"))
        if os.environ.get("VICINAL_BROKER_PREEMPTS") != "1":
            _disable_wakeup_preemption()
        server = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log.sink, stderr=log.sink)
        try:
            os.close(log.sink)
            _report_to_owner(f"pid {server.pid}")
            _supervise(server, log, reasons_to_stop)
        finally:
            server.kill()
            server.wait()
    except OSError as error:
        _report_to_owner(f"error {command[0]}: {error.strerror}")
    finally:
        _remove_directory(directory)


def _supervise(
    server: subprocess.Popen[bytes], log: ServerLog, reasons_to_stop: queue.SimpleQueue[str]
) -> None:
    """Stop the server at the first reason, and return when the owner no longer needs the log."""

    def wait_for_owner() -> None:
        with contextlib.suppress(OSError):  # a broken pipe also means that the owner has gone
            while os.read(0, 64):
                pass
        reasons_to_stop.put("owner")

    def wait_for_server() -> None:
        code = server.wait()
        log_thread.join(_LAST_OUTPUT_SECONDS)
        _report_to_owner(f"exit {code}")
        reasons_to_stop.put("exit")

    log_thread = threading.Thread(target=log.read_to_end, daemon=True)
    owner_thread = threading.Thread(target=wait_for_owner, daemon=True)
    server_thread = threading.Thread(target=wait_for_server, daemon=True)
    for thread in (log_thread, owner_thread, server_thread):
        thread.start()
    reasons_to_stop.get()
    server.terminate()
    server_thread.join(KILL_GRACE_SECONDS)
    server.kill()
    server_thread.join()
    owner_thread.join()


def _disable_wakeup_preemption() -> None:
    """Keep the broker server from preempting the agents' processes when it wakes up.

    This selects Linux's SCHED_BATCH scheduling policy, which the server inherits.

    The server keeps its CPU share and handles more messages per time slice. 31 processes on 2 cores then run
    a sixth more rounds, or an eighth more beside four busy loops. The policy does not help the agents' own
    processes. It harms few processes that wait for each other, which is why the owner can do without it.
    """
    if sys.platform == "linux":
        with contextlib.suppress(OSError):  # a sandbox may refuse this, which affects only speed
            if os.sched_getscheduler(0) == os.SCHED_OTHER:
                os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def _report_to_owner(line: str) -> None:
    with contextlib.suppress(OSError):  # the owning process has already died
        os.write(1, f"{line}\n".encode())


def _remove_directory(directory: str) -> None:
    # Ignore errors, since the owning process may be removing the same files.
    for path, _, files in os.walk(directory, topdown=False):
        for name in files:
            with contextlib.suppress(OSError):
                os.unlink(os.path.join(path, name))
        with contextlib.suppress(OSError):
            os.rmdir(path)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
