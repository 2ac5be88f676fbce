"""The spawn server, which does the fork server's job without ``fork`` or Unix sockets, and the hosts that it
starts. Both are run as ``python -m vicinal.node spawn``, and read a JSON object from standard input:

- the server reads its ``ticket``, and the ``temporary`` folders;
- a host reads its ``ticket``, its number as ``host``, and the ``modules`` to import.

The runner sends the server one such object for each host, and the server reports each exit as
``{"host": NUMBER, "code": CODE}``. When the runner closes the connection or is killed, the server kills the
remaining hosts and removes the folders. It never sees an agent's configuration.
"""

import contextlib
import gc
import json
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NoReturn

from vicinal._base.system import children
from vicinal.node._process.ending import run_and_exit
from vicinal.node._process.ticket import connect_to_runner

# A host sends this message when it has done its imports.
READY_MESSAGE = {"type": "imported"}


def spawn_process(order: Mapping[str, object], **options: Any) -> subprocess.Popen[bytes]:
    """Start the server or a host, and hand it its order. The options are those of ``Popen``."""
    # Python's -P flag keeps the working directory from shadowing vicinal's package.
    command = [sys.executable, "-P", "-m", "vicinal.node", "spawn"]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, **options)
    assert process.stdin is not None
    with contextlib.suppress(OSError), process.stdin:  # an early exit is reported like any other
        process.stdin.write(json.dumps(order).encode())
    return process


class _SpawnServer:
    """The parent of the hosts. A thread waits for each, because Windows has no signal for an exit."""

    def __init__(self, control: socket.socket) -> None:
        self._control = control
        self._sending = threading.Lock()
        self._hosts: list[tuple[subprocess.Popen[bytes], threading.Thread]] = []

    def start_hosts_on_request(self) -> None:
        """Start a host for each order, until the runner has gone."""
        with contextlib.suppress(ConnectionError), self._control.makefile("rb") as lines:
            for line in lines:
                if line.endswith(b"\n"):  # a runner that was killed may leave half a line
                    self._start_host(json.loads(line))

    def wait_or_kill_hosts(self, grace_seconds: float) -> None:
        """Wait for the hosts to exit, and kill those that take too long."""
        deadline = time.monotonic() + grace_seconds
        for _, watcher in self._hosts:
            watcher.join(max(0.0, deadline - time.monotonic()))
        for process, _ in self._hosts:
            process.kill()
        for _, watcher in self._hosts:
            watcher.join()

    def _start_host(self, order: dict[str, Any]) -> None:
        process = spawn_process(order)
        watcher = threading.Thread(target=self._report_exit, args=(order["host"], process), daemon=True)
        watcher.start()
        self._hosts.append((process, watcher))

    def _report_exit(self, host: int, process: subprocess.Popen[bytes]) -> None:
        message = {"host": host, "code": children.normalise_exit_code(process.wait())}
        with self._sending, contextlib.suppress(OSError):  # the runner has already exited
            self._control.sendall(json.dumps(message).encode() + b"\n")


def _run_server(order: dict[str, Any], grace_seconds: float) -> int:
    try:
        control = connect_to_runner(order["ticket"])
        signal.signal(signal.SIGTERM, lambda number, frame: control.shutdown(socket.SHUT_RD))
        server = _SpawnServer(control)
        try:
            server.start_hosts_on_request()
        finally:
            server.wait_or_kill_hosts(grace_seconds)
    finally:
        for folder in order["temporary"]:
            shutil.rmtree(folder, ignore_errors=True)
    return 0


def _run_host(order: dict[str, Any], import_modules: Callable[[Sequence[str]], None]) -> int:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    # Connect before the slow imports, so that a fault can already be injected into this process.
    control = connect_to_runner(order["ticket"])
    gc.disable()  # imports leave hardly any garbage
    from vicinal.node._process import control_socket

    import_modules(order["modules"])
    gc.enable()
    control.sendall(json.dumps(READY_MESSAGE).encode() + b"\n")
    return control_socket.main(control)


def main(import_modules: Callable[[Sequence[str]], None], grace_seconds: float) -> NoReturn:
    """Run the server or a host, as standard input says, and exit as a forked host does.

    Args:
        import_modules: imports the modules that an order names.
        grace_seconds: the time that hosts get to exit after the runner has gone.
    """

    def obey_order() -> int:
        with contextlib.suppress(ConnectionError):  # the runner has gone, so nobody is left to tell
            if text := sys.stdin.buffer.read():  # it is empty if the parent was killed at once
                order = json.loads(text)
                if "host" in order:
                    return _run_host(order, import_modules)
                return _run_server(order, grace_seconds)
        return 1

    run_and_exit(obey_order)
