"""Test that a server which is about to stop lets open tabs fetch the end of its run."""

import asyncio
import subprocess
import sys

import pytest

from tests.show.page.followed_runs import Recorder, open_follower
from vicinal._show.page import event_stream
from vicinal._show.page.event_stream import UpdateBroadcaster


def open_broadcaster(folder, monkeypatch):
    monkeypatch.setattr(event_stream, "PUSH_EVERY", 0)
    Recorder(folder).record(0, 1.0)
    return UpdateBroadcaster(open_follower(folder))


async def take_turns():
    for _ in range(10):
        await asyncio.sleep(0)


def test_a_tab_is_told_once_the_run_has_ended_and_the_server_waits_for_it(tmp_path, monkeypatch):
    async def follow(broadcaster):
        broadcaster.follower.live = True
        tab = broadcaster.events()
        await anext(tab)
        event = asyncio.ensure_future(anext(tab))
        handing_over = asyncio.create_task(broadcaster.hand_over_end())
        await take_turns()
        assert not event.done()
        broadcaster.follower.live = False
        assert (await event).startswith("event: closing\n")
        await take_turns()
        assert not handing_over.done()
        await tab.aclose()
        await take_turns()
        assert handing_over.done()

    asyncio.run(follow(open_broadcaster(tmp_path, monkeypatch)))


def test_a_tab_that_never_answers_does_not_keep_the_server(tmp_path, monkeypatch):
    async def ignore(broadcaster):
        tab = broadcaster.events()
        await anext(tab)
        await broadcaster.hand_over_end()
        return await anext(tab)

    monkeypatch.setattr(event_stream, "HAND_OVER_SECONDS", 0.01)
    assert asyncio.run(ignore(open_broadcaster(tmp_path, monkeypatch))).startswith("event: closing\n")


def test_a_stream_that_opens_after_the_server_has_begun_to_stop_ends_at_once(tmp_path, monkeypatch):
    """uvicorn would cancel it after a second, and print a traceback."""
    broadcaster = open_broadcaster(tmp_path, monkeypatch)
    broadcaster.close()

    async def read_first_event():
        return await anext(broadcaster.events(), None)

    assert asyncio.run(read_first_event()) is None


WAITING_TAB = """
import socket, vicinal
from vicinal._show import python_page

class ServerWithWaitingTab(python_page.PageProcess):
    def __init__(self, run_dir, port, token):
        super().__init__(run_dir, 0, token)
        self.tab = socket.create_connection(self._socket.getsockname())
        self.tab.sendall(f"GET /events?token={token} HTTP/1.1\\r\\nHost: 127.0.0.1\\r\\n\\r\\n".encode())

def agent(config):
    yield vicinal.Say(1)

python_page.PageProcess = ServerWithWaitingTab
vicinal.run([(0, 1)], agent, lockstep=True, page=True)
"""


@pytest.mark.processes
@pytest.mark.extended("starts a script and its server")
def test_a_short_run_prints_no_traceback_if_a_tab_is_already_waiting(tmp_path):
    (tmp_path / "short.py").write_text(WAITING_TAB)
    command = [sys.executable, "short.py"]
    done = subprocess.run(command, cwd=tmp_path, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert done.returncode == 0
    assert [line.split()[0] for line in done.stderr.splitlines()] == ["page:", "page:"]
