"""Test the choice of the launcher, the port through which a spawned process connects, and the sockets that
travel to the fork server.
"""

import asyncio
import contextlib
import os
import signal
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.runner.launch import table
from vicinal._results.judge.components import MembershipLog
from vicinal.errors import RunFailed, UserError
from vicinal.node._process.ticket import GREETING, LOOPBACK, SECRET_BYTES, connect_to_runner
from vicinal.runner._launch import broker_run
from vicinal.runner._launch.hosts import host_processes
from vicinal.runner._launch.hosts.host_processes import HostProcesses
from vicinal.runner._launch.launch_state import LaunchState
from vicinal.runner._launch.launchers import entrance, fork_server, spawn_launcher
from vicinal.runner._launch.launchers.platform_support import uses_fork


@pytest.mark.parametrize(
    ("system", "choice", "forks"),
    [("linux", "", True), ("linux", "spawn", False), ("darwin", "", False), ("darwin", "fork", True)],
)
def test_only_linux_forks_by_default(monkeypatch, system, choice, forks):
    monkeypatch.setattr(sys, "platform", system)
    monkeypatch.setenv("VICINAL_START", choice)
    assert uses_fork() == forks


def test_unknown_launcher_is_refused(monkeypatch):
    monkeypatch.setenv("VICINAL_START", "thread")
    with pytest.raises(UserError, match="VICINAL_START=thread: expected fork or spawn"):
        uses_fork()


async def read_until_closed(reader):
    with contextlib.suppress(ConnectionError):
        return await reader.read()
    return b""


async def test_strangers_get_nothing_and_do_not_hold_up_the_ticket_holder():
    door = entrance.Entrance()
    admitting = asyncio.create_task(door.admit())
    greetings = [b"", b"GET / HTTP/1.1\r\n", GREETING.pack(bytes(SECRET_BYTES), 1), bytes(100_000)]
    strangers = []
    for greeting in greetings * entrance.MAX_SILENT_CONNECTIONS:
        strangers.append(await asyncio.open_connection(LOOPBACK, door.ticket["port"]))
        strangers[-1][1].write(greeting)
    assert await read_until_closed(strangers[0][0]) == b""  # later ones have displaced it
    assert not admitting.done()
    with await asyncio.to_thread(connect_to_runner, door.ticket) as theirs:
        mine, pid = await admitting
        with mine:
            mine.send(b"start")
            assert (theirs.recv(5), pid) == (b"start", os.getpid())
    for reader, writer in strangers:
        assert await read_until_closed(reader) == b""
        writer.close()
    with pytest.raises(ConnectionRefusedError):  # the ticket is valid only once
        connect_to_runner(door.ticket)


async def test_process_takes_no_orders_from_a_listener_without_the_reply():
    door = entrance.Entrance()
    admitting = asyncio.create_task(door.admit())
    with pytest.raises(ConnectionAbortedError):
        await asyncio.to_thread(connect_to_runner, {**door.ticket, "reply": "00" * SECRET_BYTES})
    (await admitting)[0].close()


@contextlib.asynccontextmanager
async def started_hosts(count, modules=()):
    """Yield hosts that wait for their start message, and the list of their exits."""
    exits = []
    hosts = HostProcesses(count, print, lambda *exit_: exits.append(exit_), exits.append, modules)
    try:
        await hosts.start()
        yield hosts, exits
    finally:
        await hosts.close()


async def test_secrets_are_in_no_command_line_or_environment(monkeypatch):
    secrets = []

    class SpiedEntrance(entrance.Entrance):
        def __init__(self):
            super().__init__()
            secrets.extend((self.ticket["secret"], self.ticket["reply"]))

    monkeypatch.setenv("VICINAL_START", "spawn")
    monkeypatch.setattr(spawn_launcher, "Entrance", SpiedEntrance)
    async with started_hosts(1) as (hosts, _), asyncio.timeout(table.WAIT):
        await hosts.all_forked.wait()
        pids = table.family()
        shown = [Path(f"/proc/{pid}/{name}").read_bytes() for pid in pids for name in ("cmdline", "environ")]
    assert (len(pids), len(set(secrets))) == (2, 4)
    assert not any(secret.encode() in text for secret in secrets for text in shown)


@pytest.mark.extended("starts real processes")
async def test_host_that_fails_in_its_imports_is_reported(monkeypatch, tmp_path, capfd):
    (tmp_path / "failing_library.py").write_text("raise RuntimeError('cannot be loaded')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("VICINAL_START", "spawn")
    async with started_hosts(1, ["failing_library"]) as (hosts, exits), asyncio.timeout(table.WAIT):
        await hosts.all_forked.wait()
    assert exits == [(0, 1)]
    assert "cannot be loaded" in capfd.readouterr().err


@pytest.mark.extended("starts real processes")
async def test_spawned_hosts_hash_strings_alike(monkeypatch, tmp_path, capfd):
    (tmp_path / "hashing_library.py").write_text("import os; os.write(1, b'%d ' % hash('key'))")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("VICINAL_START", "spawn")
    monkeypatch.delenv("PYTHONHASHSEED", raising=False)
    async with started_hosts(2, ["hashing_library"]) as (hosts, _), asyncio.timeout(table.WAIT):
        await hosts.all_forked.wait()
    first, second = capfd.readouterr().out.split()
    assert first == second


def test_spawned_hosts_keep_the_users_hash_seed(monkeypatch):
    monkeypatch.setenv("PYTHONHASHSEED", "0")
    assert spawn_launcher._build_environment()["PYTHONHASHSEED"] == "0"


@pytest.mark.extended("starts real processes")
async def test_imports_of_a_restarted_host_are_no_stall(monkeypatch):
    monkeypatch.setenv("VICINAL_START", "spawn")
    monkeypatch.setattr(broker_run, "STALL_POLL_SECONDS", 0.01)
    cuts = SimpleNamespace(links=[], forward_changes=lambda: None)
    state = LaunchState([["a"]], print, print, MembershipLog(), False)
    async with started_hosts(1) as (hosts, exits), asyncio.timeout(table.WAIT):
        state.hosts_are_starting = hosts.are_starting
        await hosts.all_forked.wait()
        os.kill(hosts.pids[0], signal.SIGKILL)
        while not exits:  # noqa: ASYNC110  # filled by a callback
            await asyncio.sleep(0.01)
        await hosts.restart(0)
        assert hosts.are_starting()
        with monkeypatch.context() as patch:
            patch.setattr(host_processes, "MAX_START_SECONDS", 0)
            assert not hosts.are_starting()
        with pytest.raises(RunFailed, match="no progress"):
            await broker_run._wait_for_results(state, 0.01, cuts)
        assert 0 in hosts.pids
        assert not hosts.are_starting()


@pytest.mark.extended("starts real processes")
async def test_sockets_stay_open_until_the_fork_server_has_received_them(monkeypatch):
    sent = []

    def fork(server, sockets, real=fork_server.ForkServer.fork):
        sent.extend(sockets.values())
        real(server, sockets)
        assert all(sock.fileno() >= 0 for sock in sent)

    monkeypatch.setenv("VICINAL_START", "fork")
    monkeypatch.setattr(fork_server.ForkServer, "fork", fork)
    async with started_hosts(2) as (hosts, _), asyncio.timeout(table.WAIT):
        await hosts.all_forked.wait()
        assert [sock.fileno() for sock in sent] == [-1, -1]
