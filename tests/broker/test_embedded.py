"""Test that the embedded broker starts, explains start-up failures, and never outlives the process that
started it.
"""

import asyncio
import ctypes
import errno
import os
import secrets
import shlex
import signal
import socket
import stat
import sys
import textwrap
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from tests.broker.conftest import WAIT, nobody
from tests.broker.failing import REASON, limit_server_file_size
from vicinal.broker import _guarded_server as guarded
from vicinal.broker import _temp_directory as place
from vicinal.broker import access, embedded
from vicinal.broker.embedded import EmbeddedBroker, PortInUse
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import Address, BrokerError

pytestmark = [pytest.mark.broker, pytest.mark.processes]

SYS_PIDFD_OPEN = 434  # the number of Linux's system call

# Begins a Python script. Unlike "#!PATH", it allows a space in the path. Python reads line 2 as text.
SHEBANG = f"#!/bin/sh\n'''exec' {shlex.quote(sys.executable)} \"$0\" \"$@\" #'''\n"


@pytest.fixture
def scratch(tmp_path, monkeypatch):
    """Put the directories of this test's brokers under a temporary folder, and return the folder."""
    monkeypatch.setattr(place, "RAM_DIRECTORY", tmp_path)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    return tmp_path


@pytest.fixture
def heard_first(monkeypatch):
    """Start the broker's start-up timeout only after the server's first output, because the fake servers
    are Python programs that start slowly.
    """
    start = guarded.GuardedServer.start

    async def started(run, *command, **environment):
        await start(run, *command, **environment)
        async with asyncio.timeout(WAIT):
            while not run.log:  # noqa: ASYNC110  # no event to await
                await asyncio.sleep(0.01)

    monkeypatch.setattr(guarded.GuardedServer, "start", started)


def open_pidfd(pid: int) -> int:
    """Do what ``os.pidfd_open`` does. A Python that was built for old kernels, like conda's, lacks it."""
    descriptor = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor


async def wait_for_exit(pid: int) -> None:
    """Wait until a process, not necessarily a child, has ended."""
    if sys.platform != "linux":
        pytest.skip("waiting for a process that is not a child needs Linux")
    try:
        descriptor = open_pidfd(pid)
    except ProcessLookupError:
        return
    ended = asyncio.Event()
    loop = asyncio.get_running_loop()
    loop.add_reader(descriptor, ended.set)
    try:
        async with asyncio.timeout(WAIT):
            await ended.wait()
    finally:
        loop.remove_reader(descriptor)
        os.close(descriptor)


def runs(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def exists(path: str) -> bool:
    return os.path.exists(path)


async def test_start_and_stop_leave_nothing_behind(server, scratch):
    broker = EmbeddedBroker([access.recorder_grant("r")], server)
    address = await broker.start()
    assert address == broker.address
    assert address.user is None
    assert runs(broker.pid)
    pid = broker.pid
    await broker.stop()
    await broker.stop()
    assert not runs(pid)
    assert list(scratch.iterdir()) == []
    assert await broker.wait_ended() == "it was stopped"


async def test_files_are_private_and_passwords_are_gone_once_it_runs(server, scratch, grants):
    async with EmbeddedBroker(list(grants.values()), server):
        (directory,) = scratch.iterdir()
        assert stat.S_IMODE(directory.stat().st_mode) == 0o700
        everything = [path for path in directory.rglob("*") if path.is_file()]
        for path in everything:
            try:
                content = path.read_bytes()
            except FileNotFoundError:  # the server has deleted the file in the meantime
                continue
            assert not any(grant.password.encode() in content for grant in grants.values())
        assert not [path for path in everything if path.name.startswith("secret")]


async def test_configuration_is_private_from_the_beginning(server, scratch, grants, monkeypatch):
    seen: list[int] = []
    write = embedded._write_private_file

    def write_and_look(path: Path, text: str) -> None:
        write(path, text)
        seen.append(stat.S_IMODE(path.stat().st_mode))

    monkeypatch.setattr(embedded, "_write_private_file", write_and_look)
    async with EmbeddedBroker(list(grants.values()), server):
        pass
    assert set(seen) == {0o600}


async def test_keyboard_signals_do_not_reach_it(server):
    async with EmbeddedBroker([], server) as broker:
        assert os.getsid(broker.pid) != os.getsid(0)
        assert os.getpgid(broker.pid) != os.getpgid(0)


@pytest.mark.extended("starts real processes")
async def test_two_run_side_by_side(server):
    async with EmbeddedBroker([], server) as one, EmbeddedBroker([], server) as two:
        assert one.address != two.address


async def test_requested_port_is_used(server):
    while True:
        with nobody() as free:
            pass
        try:
            async with EmbeddedBroker([], server, port=free.port) as broker:
                assert broker.address.port == free.port
                return
        except PortInUse:
            pass  # another program took the port first


async def test_requested_port_in_use_is_named(server, scratch):
    with socket.create_server(("127.0.0.1", 0)) as sock:
        port = sock.getsockname()[1]
        with pytest.raises(PortInUse, match=str(port)):
            await EmbeddedBroker([], server, port=port).start()
    assert list(scratch.iterdir()) == []


async def test_requested_port_taken_at_the_last_moment_is_named(server, monkeypatch, scratch):
    with socket.create_server(("127.0.0.1", 0)) as sock:
        port = sock.getsockname()[1]
        monkeypatch.setattr(embedded, "find_free_port", lambda host, port: port)
        with pytest.raises(PortInUse, match=str(port)):
            await EmbeddedBroker([], server, port=port).start()
    assert list(scratch.iterdir()) == []


@pytest.mark.extended("starts real processes")
async def test_free_port_taken_at_the_last_moment_is_replaced(server, monkeypatch, scratch):
    with socket.create_server(("127.0.0.1", 0)) as sock:
        find, found = embedded.find_free_port, [sock.getsockname()[1]]
        monkeypatch.setattr(embedded, "find_free_port", lambda *args: found.pop() if found else find(*args))
        async with EmbeddedBroker([], server) as broker:
            assert broker.address.port != sock.getsockname()[1]
    assert list(scratch.iterdir()) == []


@pytest.mark.extended("starts real processes")
async def test_port_taken_by_another_responding_broker_is_replaced(server, monkeypatch):
    async with EmbeddedBroker([], server) as other:
        find, found = embedded.find_free_port, [other.address.port]
        monkeypatch.setattr(embedded, "find_free_port", lambda *args: found.pop() if found else find(*args))
        async with EmbeddedBroker([], server) as broker:
            assert broker.address.port != other.address.port


async def test_foreign_host_is_an_error():
    with pytest.raises(BrokerError, match=r"192\.0\.2\.1"):
        await EmbeddedBroker([], host="192.0.2.1").start()


async def test_server_that_fails_to_start_is_quoted(server, monkeypatch, scratch):
    monkeypatch.setattr(access, f"{server}_config", lambda *args, **more: "nonsense [")
    with pytest.raises(
        BrokerError, match=f"{server} did not start.*exit code.*\n(.*\n)*.*(nonsense|Parse error)"
    ):
        await EmbeddedBroker([], server).start()
    assert list(scratch.iterdir()) == []


async def test_server_that_cannot_be_executed(monkeypatch, scratch, tmp_path_factory):
    program = tmp_path_factory.mktemp("bin") / "nats-server"
    program.write_bytes(b"\x7fELF, but no more")
    program.chmod(0o700)
    monkeypatch.setattr(embedded, "find_server", lambda server: str(program))
    with pytest.raises(BrokerError, match=f"{program}: {os.strerror(errno.ENOEXEC)}"):
        await EmbeddedBroker([]).start()
    assert list(scratch.iterdir()) == []


async def test_server_that_never_answers(monkeypatch, scratch, heard_first, tmp_path_factory):
    program = tmp_path_factory.mktemp("bin") / "nats-server"
    program.write_text(f"{SHEBANG}print('thinking', flush=True)\nimport signal\nsignal.pause()\n")
    program.chmod(0o700)
    monkeypatch.setattr(embedded, "find_server", lambda server: str(program))
    with pytest.raises(BrokerError, match=r"nats was not ready.*\nthinking"):
        await EmbeddedBroker([]).start(timeout=0.3)
    assert list(scratch.iterdir()) == []


async def test_a_probe_that_gets_no_answer_is_repeated_and_waits_longer(server, monkeypatch):
    # No server answers in no time, so the start succeeds only if later attempts wait longer.
    monkeypatch.setattr(embedded, "_FIRST_ANSWER_SECONDS", 0.0)
    with socket.create_server(("127.0.0.1", 0)) as silent:  # takes connections, and never answers
        detours = [silent.getsockname()[1]]

        def make_probe(client, address, *arguments):
            port = detours.pop() if detours else address.port
            return make_transport(client, replace(address, port=port), *arguments)

        monkeypatch.setattr("vicinal.broker.mqtt.make_transport", make_probe)
        async with EmbeddedBroker([], server) as broker:
            assert broker.running
        assert not detours


async def test_missing_binary_says_how_to_get_it(server, monkeypatch):
    monkeypatch.setattr("shutil.which", lambda *args, **kwargs: None)
    with pytest.raises(BrokerError, match="install"):
        await EmbeddedBroker([], server).start()


def test_binary_is_the_one_that_came_with_this_interpreter():
    assert Path(embedded.find_server("nats")).parent == Path(sys.executable).parent


def test_unknown_server():
    with pytest.raises(BrokerError, match="'emqx'"):
        embedded.find_server("emqx")


async def test_unstarted_broker_raises_a_clear_error():
    broker = EmbeddedBroker([])
    await broker.stop()
    with pytest.raises(BrokerError, match="not started"):
        _ = broker.address


async def test_death_of_the_server_is_noticed(server, scratch):
    async with EmbeddedBroker([], server) as broker:
        os.kill(broker.pid, signal.SIGKILL)
        async with asyncio.timeout(WAIT):
            assert "exit code -9" in await broker.wait_ended()
    assert list(scratch.iterdir()) == []


async def test_server_does_not_survive_its_guard(server, scratch):
    async with EmbeddedBroker([], server) as broker:
        os.kill(broker._started._guard.pid, signal.SIGKILL)
        async with asyncio.timeout(WAIT):
            assert "guard" in await broker.wait_ended()
        await wait_for_exit(broker.pid)
    assert list(scratch.iterdir()) == []


async def test_terminated_guard_stops_the_server(server):
    async with EmbeddedBroker([], server) as broker:
        os.kill(broker._started._guard.pid, signal.SIGTERM)
        async with asyncio.timeout(WAIT):
            await broker.wait_ended()
        assert not runs(broker.pid)


async def test_stubborn_server_is_killed(monkeypatch, scratch, heard_first, tmp_path_factory):
    program = tmp_path_factory.mktemp("bin") / "nats-server"
    program.write_text(
        f"{SHEBANG}import signal\nsignal.signal(signal.SIGTERM, signal.SIG_IGN)\n"
        "print('up', flush=True)\nwhile True: signal.pause()\n"
    )
    program.chmod(0o700)
    guard = Path(guarded.__file__).with_name("guard.py").read_text().replace("SECONDS = 3.0", "SECONDS = 0.1")
    impatient = tmp_path_factory.mktemp("guard") / "guard.py"
    impatient.write_text(guard)
    monkeypatch.setattr(guarded, "__file__", str(impatient))
    monkeypatch.setattr(embedded, "find_server", lambda server: str(program))
    with pytest.raises(BrokerError, match="up"):
        await EmbeddedBroker([]).start(timeout=0.3)
    assert list(scratch.iterdir()) == []


async def test_wait_ended_may_be_abandoned(server):
    async with EmbeddedBroker([], server) as broker:
        waiting = asyncio.create_task(broker.wait_ended())
        await asyncio.wait({waiting}, timeout=0)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        transport = make_transport("builtin", broker.address, "x", lambda *_: None)
        with pytest.raises(BrokerError):  # the broker is still running, and refuses the client
            await transport.open()


SPEAKER = access.Grant("speaker", "open-sesame", ("run/a/status",), ("run/a/status",))


@asynccontextmanager
async def speaker(address):
    received = asyncio.Queue()
    transport = make_transport(
        "builtin",
        replace(address, user="speaker", password="open-sesame"),
        secrets.token_hex(8),
        lambda *message: received.put_nowait(message),
    )
    await transport.open(WAIT)
    try:
        yield transport, received
    finally:
        await transport.close()


async def test_broker_moves_its_store_when_it_cannot_be_written(tmp_path, scratch, monkeypatch):
    memory = tmp_path / "memory"
    memory.mkdir()
    monkeypatch.setattr(place, "RAM_DIRECTORY", memory)
    limit_server_file_size(monkeypatch, tmp_path)
    async with EmbeddedBroker([SPEAKER]) as broker:
        address = broker.address
        assert broker.place == memory
        async with speaker(address) as (transport, _), asyncio.timeout(WAIT):
            for _ in range(40):
                transport.publish("run/a/status", bytes(500), retain=True)
            assert (await broker.wait_unstored()).endswith(REASON)
        assert await broker.move() == scratch
        assert broker.address == address
        async with speaker(address) as (transport, _):
            transport.publish("run/a/status", b"again", retain=True)
        async with speaker(address) as (transport, received), asyncio.timeout(WAIT):
            await transport.subscribe(["run/a/status"])
            assert await received.get() == ("run/a/status", b"again")
        assert list(memory.iterdir()) == []
    assert {path.name for path in scratch.iterdir()} == {"memory", "limited-server"}


async def test_server_that_cannot_create_a_store_restarts_in_another_directory(
    tmp_path, scratch, monkeypatch
):
    memory = tmp_path / "memory"
    memory.mkdir()
    monkeypatch.setattr(place, "RAM_DIRECTORY", memory)
    limit_server_file_size(monkeypatch, tmp_path, blocks=0)
    limited, whole = embedded.find_server("nats"), embedded.find_server("nats")
    write = EmbeddedBroker._write_config

    def written(broker, binary, run):
        command = write(broker, binary, run)
        return [limited if run.directory.parent == memory else whole, *command[1:]]

    monkeypatch.setattr(EmbeddedBroker, "_write_config", written)
    async with EmbeddedBroker([SPEAKER]) as broker:
        assert broker.place == scratch
        assert list(memory.iterdir()) == []


async def test_store_failure_is_detected_only_from_the_servers_own_log_lines(scratch, tmp_path_factory):
    said = "[ERR] JetStream failed to store a msg on stream 's': no space left on device"
    quoted = (
        f'[7] 2026/01/01 00:00:00.5 [ERR] 127.0.0.1:5 - mid:4 - "x" - Publish Violation - Subject "{said}"'
    )
    program = tmp_path_factory.mktemp("bin") / "nats-server"
    program.write_text(
        f"{SHEBANG}print({quoted!r})\n"
        f"print('[7] 2026/01/01 00:00:01.5 ' + {said!r}, flush=True)\nimport signal\nsignal.pause()\n"
    )
    program.chmod(0o700)
    run = guarded.GuardedServer(Address("127.0.0.1", 1))
    try:
        await run.start([str(program)])
        async with asyncio.timeout(WAIT):
            assert await run.unstored == said
        assert quoted in run.log
    finally:
        await run.stop_and_clean_up()


@pytest.mark.extended("starts real processes")
async def test_growing_log_keeps_only_its_tail(monkeypatch, scratch, tmp_path_factory):
    program = tmp_path_factory.mktemp("bin") / "nats-server"
    program.write_text(
        f"{SHEBANG}for k in range(150_000): print(f'{{k:099}}')\n"
        "import signal\nprint('all said', flush=True)\nsignal.pause()\n"
    )
    program.chmod(0o700)
    run = guarded.GuardedServer(Address("127.0.0.1", 1))
    try:
        await run.start([str(program)])
        async with asyncio.timeout(WAIT):
            while "all said" not in run.log_tail:  # noqa: ASYNC110  # no event to await
                await asyncio.sleep(0.01)
        kept = sum(path.stat().st_size for path in run.directory.iterdir())
        assert 4e6 < kept < 9e6
        assert f"{149_999:099}\nall said" in run.log
    finally:
        await run.stop_and_clean_up()
    assert list(scratch.iterdir()) == []


async def test_long_final_output_of_the_server_is_read_completely(monkeypatch, scratch, tmp_path_factory):
    program = tmp_path_factory.mktemp("bin") / "nats-server"
    program.write_text(
        f"{SHEBANG}import signal, sys\n"
        "def end(*_):\n"
        "    print('x' * 1_000_000, flush=True)\n    open(sys.argv[1], 'w').close()\n    sys.exit()\n"
        "signal.signal(signal.SIGTERM, end)\nprint('up', flush=True)\nwhile True: signal.pause()\n"
    )
    program.chmod(0o700)
    guard = (
        Path(guarded.__file__).with_name("guard.py").read_text().replace("SECONDS = 3.0", f"SECONDS = {WAIT}")
    )
    patient = tmp_path_factory.mktemp("guard") / "guard.py"
    patient.write_text(guard)
    monkeypatch.setattr(guarded, "__file__", str(patient))
    monkeypatch.setattr(guarded, "_STOP_TIMEOUT", 2 * WAIT)
    run = guarded.GuardedServer(Address("127.0.0.1", 1))
    said_all = tmp_path_factory.mktemp("said") / "all"
    await run.start([str(program), str(said_all)])
    async with asyncio.timeout(WAIT):
        while not run.log:  # noqa: ASYNC110  # no event to await
            await asyncio.sleep(0.01)
    await run.stop_and_clean_up()
    assert said_all.exists()
    assert list(scratch.iterdir()) == []


OWNER = """
import asyncio, os, signal, sys
from vicinal.broker.embedded import EmbeddedBroker

async def main():
    broker = EmbeddedBroker([])
    await broker.start()
    child = os.fork()
    if child == 0:
        signal.pause()
    run = broker._started
    print(os.getpid(), child, run._guard.pid, broker.pid, run.directory, flush=True)
    await broker.wait_ended()

asyncio.run(main())
"""


@pytest.mark.extended("starts real processes")
async def test_server_does_not_survive_a_killed_owner_even_with_forked_children():
    owner = await asyncio.create_subprocess_exec(
        sys.executable, "-c", textwrap.dedent(OWNER), stdout=asyncio.subprocess.PIPE
    )
    child = 0
    try:
        async with asyncio.timeout(WAIT):
            *pids, directory = (await owner.stdout.readline()).decode().split()
        _, child, guard, server = map(int, pids)
        assert exists(directory)
        owner.kill()
        await wait_for_exit(server)
        await wait_for_exit(guard)
        assert runs(child)
        assert not exists(directory)
    finally:
        if child:
            os.kill(child, signal.SIGKILL)
        if owner.returncode is None:
            owner.kill()
        await owner.communicate()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has these policies")
@pytest.mark.parametrize("preempts", [False, True])
async def test_the_server_waits_for_its_turn_unless_it_may_preempt(preempts):
    async with EmbeddedBroker([], preempts=preempts) as broker:
        policy = os.sched_getscheduler(broker.pid)
    assert policy == (os.SCHED_OTHER if preempts else os.SCHED_BATCH)
