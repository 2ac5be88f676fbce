"""What runs on a worker's machine: a process that carries agents, or one server of the broker.

Dask cannot interrupt a task that has begun. These look now and then whether they are still wanted: until the
command says that the run is over, or the scheduler withdraws the task because the command has gone, or the
worker leaves. They take no slot from other tasks. A worker that dies takes its processes with it.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import zlib
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.broker.cluster import Identity, Member
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.transport import BrokerError
from vicinal.runner.launch import open_files

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from vicinal.broker.access import Grant

LOOK_EVERY = 0.25
# How long a broker may take to accept a connection, and agents to say goodbye.
REACH, GOODBYE = 10.0, 5.0
CA = "ca.pem"
_QUOTED = 500  # characters of what a process has said last

# Of this worker: run -> how many of its errands are under way, and the runs that are over.
_under_way: Counter[str] = Counter()
_over: set[str] = set()


@dataclass(frozen=True, slots=True)
class TaskExit:
    """How an errand ended that was still wanted.

    Attributes:
        code: of a process; negative for a signal, by which it can be started again.
        said: why, in words.
    """

    code: int
    said: str


def pack(message: Mapping[str, Any]) -> bytes:
    """A start message on its way: of 1,000 agents it is a tenth as large."""
    return zlib.compress(json.dumps(message).encode(), 1)


def play(run: str, message: bytes, files: Mapping[str, bytes], durable: bool) -> TaskExit | None:
    """Carry agents in a process, until they are wanted no more.

    Args:
        run: its id.
        message: the start message, packed. Its paths of certificates are names in ``files``.
        files: certificates and modules of the user's.
        durable: whether each agent gets a store, which a later process on this machine finds.
    """
    from distributed import get_worker

    start = json.loads(zlib.decompress(message))
    if not start["life"] and (closed := _unreachable(start["broker"])):
        return TaskExit(2, closed)
    with _errand(run) as wanted, tempfile.TemporaryDirectory(prefix="vicinal-") as name:
        stores = _stores(run, get_worker())
        if not _first(stores):
            return TaskExit(-signal.SIGKILL, "its worker was killed")
        open_files.allow(len(start["agents"]), 1)
        folder = Path(name)
        _lay(folder, files)
        for key in ("ca", "cert", "key"):
            if start["broker"][key] is not None:
                start["broker"][key] = str(folder / start["broker"][key])
        start["import_path"] = [name]
        if durable:
            start["stores"] = {agent: str(_made(stores / "of" / agent)) for agent in _agents(start)}
        with (folder / "said").open("w+") as said:
            process = subprocess.Popen(
                [sys.executable, "-P", "-m", "vicinal.node", "--part", "-", "--stay", "--quiet"],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=said,
                cwd=folder,
                start_new_session=True,  # Ctrl-C in the terminal of a worker is for the worker
            )
            assert process.stdin is not None
            # Without an end of its standard input that is open the process ends at once.
            with contextlib.suppress(BrokenPipeError), process.stdin:
                process.stdin.write(json.dumps(start).encode() + b"\n")
                process.stdin.flush()
                while process.poll() is None and wanted():
                    time.sleep(LOOK_EVERY)
                if run in _over:
                    process.terminate()
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        process.wait(GOODBYE)
            code = process.wait()
            if not wanted():
                return None
            said.seek(0)
            return TaskExit(code, said.read()[-_QUOTED:].strip() or f"it ended with code {code}")


def serve(
    run: str,
    grants: Sequence[Grant],
    host: str,
    port: int,
    member: Member,
    papers: tuple[bytes, ...] | None,
    restart: bool,
) -> TaskExit | None:
    """Be one server of the broker, until it is wanted no more.

    Args:
        run: its id.
        grants: the users.
        host, port: where clients reach it.
        member: which server it is.
        papers: its certificate, its key and the certificate that signed them; None: it speaks no TLS.
        restart: whether it is started again when it was killed.
    """
    with _errand(run) as wanted, tempfile.TemporaryDirectory(prefix="vicinal-") as name:
        open_files.allow(len(grants), 1)
        identity = None
        if papers is not None:
            _lay(Path(name), {CA: papers[2]})
            identity = Identity(papers[0], papers[1], str(Path(name) / CA))
        broker = EmbeddedBroker(grants, port=port, host=host, identity=identity, member=member)
        return asyncio.run(_serve(broker, wanted, restart))


async def _serve(broker: EmbeddedBroker, wanted: Callable[[], bool], restart: bool) -> TaskExit | None:
    try:
        async with broker:
            while wanted():
                if not broker.running:
                    if not restart:
                        return TaskExit(1, await broker.wait_ended())
                    await broker.restart(keep_store=True)
                await asyncio.sleep(LOOK_EVERY)
    except BrokerError as error:
        return TaskExit(2, str(error))
    return None


def free_ports(host: str, count: int) -> list[int]:
    """Ports that nobody listens on here.

    Raises:
        OSError: if the address is none of this machine's.
    """
    with contextlib.ExitStack() as stack:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        held = [stack.enter_context(socket.socket(family)) for _ in range(count)]
        for sock in held:
            sock.bind((host, 0))
        return [sock.getsockname()[1] for sock in held]


async def end(run: str, dask_worker: Any) -> None:
    """End what runs here of a run, and wait for it; its stores go, too. Dask gives the worker."""
    _over.add(run)
    while _under_way[run]:  # noqa: ASYNC110  # of other threads, which look as often
        await asyncio.sleep(LOOK_EVERY / 5)
    del _under_way[run]
    await asyncio.to_thread(shutil.rmtree, _stores(run, dask_worker), ignore_errors=True)


@contextlib.contextmanager
def _errand(run: str) -> Iterator[Callable[[], bool]]:
    """Leave the slot to other tasks; whether this one is still wanted."""
    from distributed import Status, get_worker, secede

    worker = get_worker()
    task = worker.state.tasks[worker.get_current_task()]
    secede()  # type: ignore[no-untyped-call]
    _under_way[run] += 1
    try:
        yield (
            lambda: (
                run not in _over
                and task.state != "cancelled"
                and worker.status in (Status.running, Status.paused)
            )
        )
    finally:
        _under_way[run] -= 1


def _first(stores: Path) -> bool:
    """Whether this errand was not begun before: Dask begins it again where a worker comes back under the
    address of one that died, and does not say so; its agents are in a later life then."""
    from distributed import get_worker

    try:
        _made(stores / "begun" / str(get_worker().get_current_task()), new=True)
    except FileExistsError:
        return False
    return True


def _stores(run: str, worker: Any) -> Path:
    """Beside the folders of all workers of this machine: one that takes the place of another finds them."""
    return Path(worker.local_directory).parent / f"vicinal-{run}"


def _made(folder: Path, *, new: bool = False) -> Path:
    folder.parent.parent.mkdir(mode=0o700, exist_ok=True)  # the only mode that counts
    folder.mkdir(parents=True, exist_ok=not new)
    return folder


def _agents(start: Mapping[str, Any]) -> list[str]:
    return [entry["part"]["agent"] for entry in start["agents"]]


def _lay(folder: Path, files: Mapping[str, bytes]) -> None:
    for name, content in files.items():
        (folder / name).write_bytes(content)  # the folder is its owner's alone


def _unreachable(place: Mapping[str, Any]) -> str:
    """Why no server of the broker can be reached from here; "" if one can."""
    said = ""
    for host, port in [(place["host"], place["port"]), *place.get("others", ())]:
        try:
            socket.create_connection((host, port), REACH).close()
        except OSError as error:
            why = error.strerror or error
            said = said or f"it cannot reach the broker at {host}:{port} ({why}); see --listen and --broker"
        else:
            return ""
    return said
