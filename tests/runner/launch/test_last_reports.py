"""Test that the runner reads all that a process has reported, before it judges the exit of that process."""

import asyncio
import contextlib
import json
import socket

import pytest

import vicinal
from tests.runner.launch import table
from vicinal.node._process import control_socket
from vicinal.runner._launch.hosts.host_processes import HostProcesses
from vicinal.runner._launch.launchers.launcher import encode_message

pytestmark = pytest.mark.processes


async def lose_sensor(node):
    raise ValueError("the sensor is gone")


async def wait_for_ever(node):
    await node.receive()


def run_after_begin(monkeypatch, agent, act):
    """Run two agents. The runner calls ``act`` when it has let them begin, and reads nothing meanwhile."""
    send_to_all = HostProcesses.send_to_all

    def send_and_act(hosts, message):
        send_to_all(hosts, message)
        if message["type"] == "begin":
            act(hosts)

    monkeypatch.setenv("VICINAL_START", "fork")
    monkeypatch.setattr(HostProcesses, "send_to_all", send_and_act)
    vicinal.run([(0, 1)], agent, duration=20, overrides={"record.every": 0})


def test_a_message_to_a_process_that_has_ended_does_not_hide_its_failure(monkeypatch):
    def write_after_exits(hosts):
        table.until(lambda: table.family().keys().isdisjoint(hosts.pids.values()), "the hosts' exits")
        hosts.send_to_all({"type": "recorder", "state": "listening"})

    with pytest.raises(vicinal.RunFailed, match="the sensor is gone"):
        run_after_begin(monkeypatch, lose_sensor, write_after_exits)


def test_a_process_reports_its_failure_to_obey_the_runner(monkeypatch):
    with pytest.raises(vicinal.RunFailed, match=r"'links' \[KeyError\]"):
        run_after_begin(monkeypatch, wait_for_ever, lambda hosts: hosts.send_to_all({"type": "cut"}))


async def test_a_process_ends_only_when_a_slow_runner_can_read_all_of_its_last_report():
    name = "a" * 30_000  # the report repeats it, and so does not fit into the socket
    runners_end, hosts_end = socket.socketpair()
    with runners_end, hosts_end:
        hosts_end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        runners_end.sendall(encode_message({"type": "start", "agents": [{"part": {"agent": name}}]}))
        runners_end.setblocking(False)
        serving = asyncio.create_task(control_socket._serve_runner(hosts_end))
        received = b""
        while not serving.done():
            await asyncio.sleep(0)
            with contextlib.suppress(BlockingIOError):
                received += runners_end.recv(100)
        with contextlib.suppress(BlockingIOError):  # the process would exit now, and send no more
            while rest := runners_end.recv(len(name)):
                received += rest
    report = json.loads(received)
    assert (report["type"], report["agents"]) == ("failed", [name])
