"""Simulated machines for tests and benchmarks: network namespaces with their own addresses.

A thread of the calling process forwards packets between them, and can delay or drop packets. The machines can
reach only each other. Their programs are killed after ten minutes. Needs root, Linux and iproute2.
"""

import contextlib
import heapq
import os
import selectors
import shutil
import signal
import struct
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any, Self

NETWORK = "10.77.0"
# The TUN device, the ioctl that configures it (TUNSETIFF), and its flags (IFF_TUN and IFF_NO_PI).
_TUN, _SET, _PACKETS = "/dev/net/tun", 0x400454CA, 0x0001 | 0x1000
_MTU = 60_000  # the maximum packet size; large, because forwarding each packet in Python is slow
_AT_MOST = "600"  # seconds that a program may run
BIN = Path(sys.executable).parent


def missing() -> str:
    """Return why machines cannot be simulated on this system, or "" if they can."""
    if not sys.platform.startswith("linux") or os.geteuid() != 0:
        return "network namespaces need Linux and root"
    if shutil.which("ip") is None:
        return "no ip on PATH: install iproute2"
    made = subprocess.run(["ip", "netns", "add", f"vicinal-{os.getpid()}"], capture_output=True, text=True)
    if made.returncode:
        return f"no network namespace can be made: {made.stderr.strip()}"
    _ip("netns", "del", f"vicinal-{os.getpid()}")
    return "" if os.path.exists(_TUN) else f"no {_TUN}"


class Machines:
    """A context manager for simulated machines. It kills all their processes on exit.

    Attributes:
        delay: the delay of each packet in seconds.
        away: the indices of disconnected machines.
        crossed: the number of bytes forwarded between machines.
    """

    def __init__(self, count: int, delay: float = 0.0) -> None:
        self.delay, self.away, self.crossed = delay, set[int](), 0
        self._names = [f"vicinal-{os.getpid()}-{k}" for k in range(count)]
        self._ends: list[int] = []
        self._started: list[subprocess.Popen[Any]] = []
        self._over, self._wire = threading.Event(), threading.Thread(target=self._carry, daemon=True)

    def __enter__(self) -> Self:
        try:
            for k, name in enumerate(self._names):
                _ip("netns", "add", name)
                end, device = os.open(_TUN, os.O_RDWR | os.O_NONBLOCK), f"v{os.getpid()}n{k}"
                self._ends.append(end)
                _attach(end, device)
                _ip("link", "set", device, "netns", name)
                _ip("-n", name, "link", "set", "lo", "up")
                _ip("-n", name, "address", "add", f"{address(k)}/24", "dev", device)
                _ip("-n", name, "link", "set", device, "mtu", str(_MTU), "txqueuelen", "10000", "up")
            self._wire.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for k in range(len(self._names)):
            self.kill(k)
        for process in self._started:
            process.wait()
        self._over.set()
        if self._wire.is_alive():
            self._wire.join()
        for end in self._ends:
            os.close(end)
        for name in self._names:
            subprocess.run(["ip", "netns", "del", name], capture_output=True, check=False)

    def start(self, k: int, *command: str, **options: Any) -> subprocess.Popen[Any]:
        """Start a program on a machine."""
        inside = ["timeout", "--signal=KILL", _AT_MOST, "ip", "netns", "exec", self._names[k], *command]
        self._started.append(subprocess.Popen(inside, stdin=subprocess.DEVNULL, **options))
        return self._started[-1]

    def running(self, k: int, word: str = "") -> list[int]:
        """Return the ids of the processes on machine k whose command line contains ``word``."""
        listed = subprocess.run(["ip", "netns", "pids", self._names[k]], capture_output=True, text=True)
        found = []
        for pid in map(int, listed.stdout.split()):
            with contextlib.suppress(OSError):
                if word.encode() in Path(f"/proc/{pid}/cmdline").read_bytes():
                    found.append(pid)
        return found

    def kill(self, k: int, word: str = "") -> None:
        """Kill the processes on machine k whose command line contains ``word`` (by default all)."""
        while pids := self.running(k, word):
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            # Wait and look for processes again. A watchdog process that has not been killed yet may start new
            # ones to clean up.
            time.sleep(0.01)

    def _carry(self) -> None:
        """Forward packets between the machines until shutdown."""
        waiting: list[tuple[float, int, int, bytes]] = []
        number = 0
        with selectors.DefaultSelector() as selector:
            for k, end in enumerate(self._ends):
                selector.register(end, selectors.EVENT_READ, k)
            while not self._over.is_set():
                pause = min(0.1, max(0.0, waiting[0][0] - time.monotonic())) if waiting else 0.1
                for key, _ in selector.select(pause):
                    with contextlib.suppress(BlockingIOError):
                        while packet := os.read(key.fd, _MTU):
                            if (to := self._destination(key.data, packet)) is None:
                                continue
                            number += 1
                            heapq.heappush(waiting, (time.monotonic() + self.delay, number, to, packet))
                while waiting and waiting[0][0] <= time.monotonic():
                    _, _, to, packet = heapq.heappop(waiting)
                    with contextlib.suppress(OSError):  # drop the packet if the receiver's queue is full
                        os.write(self._ends[to], packet)
                        self.crossed += len(packet)

    def _destination(self, source: int, packet: bytes) -> int | None:
        """Return the index of a packet's destination, or None if the packet is dropped."""
        if packet[0] >> 4 != 4 or packet[16:19] != bytes(map(int, NETWORK.split("."))):
            return None
        to = packet[19] - 1
        return to if 0 <= to < len(self._ends) and not self.away & {source, to} else None


class Pool:
    """A Dask scheduler on the first machine and a worker on each of the others.

    Args:
        machines: the simulated machines.
        count: the number of machines to use.
        folder: the directory for logs and stores.
        threads: the number of threads per worker.
    """

    def __init__(self, machines: Machines, count: int, folder: Path, threads: int = 1) -> None:
        self.url = f"dask://{address(0)}:8786"
        self._logs = [folder / f"dask-{k}.log" for k in range(1, count)]
        here = ["--host", address(0), "--port", "8786", "--dashboard-address", "127.0.0.1:0", "--no-show"]
        self._dask(machines, 0, folder, "scheduler", *here)
        for k in range(1, count):
            own = ["--host", address(k), "--nthreads", str(threads), "--no-nanny"]
            own += ["--dashboard-address", "127.0.0.1:0", "--local-directory", str(folder / f"machine-{k}")]
            self._dask(machines, k, folder, "worker", f"tcp://{address(0)}:8786", *own)

    def wait(self) -> None:
        """Wait until every worker has joined."""
        deadline = time.monotonic() + 60.0
        while not all("Registered to" in log.read_text() for log in self._logs):
            if time.monotonic() > deadline:
                raise TimeoutError("\n".join(log.read_text()[-500:] for log in self._logs))
            time.sleep(0.05)

    @staticmethod
    def _dask(machines: Machines, k: int, folder: Path, *words: str) -> None:
        with (folder / f"dask-{k}.log").open("w") as log:
            machines.start(k, str(BIN / "python"), "-m", "dask", *words, stdout=log, stderr=log, cwd=folder)


def address(k: int) -> str:
    """Return the IP address of machine k."""
    return f"{NETWORK}.{k + 1}"


def _attach(end: int, device: str) -> None:
    import fcntl

    fcntl.ioctl(end, _SET, struct.pack("16sH", device.encode(), _PACKETS))


def _ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True, capture_output=True)
