"""Test ``vicinal agent`` and ``vicinal network broker`` as processes."""

import json
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.standing.service.conftest import confirmed, needs_clients
from vicinal._cli.entry_point import main

pytestmark = [pytest.mark.broker, pytest.mark.processes]


@needs_clients
async def test_decisions_and_inputs_survive_crashes_and_signals_stop_cleanly(make_garage, capsys):
    garage = make_garage()
    broker = await garage.start(sys.executable, "-m", "vicinal", "network", "broker", garage.folder)
    garage.broker_log = broker.log
    a, b = [await garage.start_agent(member) for member in "ab"]
    await garage.join("c")
    await broker.log.until("serving")
    availability = await garage.subscribe("b", "b/availability", str)
    await availability.until("online")
    await garage.publish("b", "b/input/set", '{"sigma": 11, "tag": "car"}')
    await b.feed.until(confirmed(share=8, price=3, payment=6, tag="car"))

    b.kill()
    await availability.until("offline")
    await b.wait()
    await garage.crash_broker()
    await a.feed.skip().until(confirmed(members=2, share=5))
    again = await garage.start_agent("b")
    await again.feed.until(confirmed(members=3, share=8, tag="car"))

    for process, number in ((a, signal.SIGINT), (again, signal.SIGTERM), (broker, signal.SIGTERM)):
        process.send_signal(number)
        assert await process.wait() == 0
        await process.reading
        assert "Traceback" not in str(process.log.items)
    capsys.readouterr()
    assert main(["ledger", *(str(garage.root / member) for member in "abc"), "--json"]) == 0
    ledgers = json.loads(capsys.readouterr().out)
    for decision in filter(confirmed(), b.feed.items + again.feed.items):
        assert {"member": "b", **decision} in ledgers["decisions"]
    assert ledgers["comparison"]["complete"] >= 3
    assert ledgers["comparison"]["peak"][0] <= 18


@pytest.fixture
def small_disk(tmp_path):
    """Return a folder, and a command prefix that mounts a private 1 MB file system on it."""
    (folder := tmp_path / "disk").mkdir()
    prefix = ["unshare", "-rm", "sh", "-c", 'mount -t tmpfs -o size=1m tmpfs "$0" && exec "$@"', folder]
    if not shutil.which("unshare") or subprocess.run([*prefix, "true"], capture_output=True).returncode:
        pytest.skip("cannot mount a file system in a private namespace")
    return folder, prefix


@pytest.mark.extended("starts real processes")
async def test_an_agent_with_a_full_disk_stays_out_until_there_is_room(make_garage, small_disk):
    garage, (disk, prefix) = make_garage(), small_disk
    await garage.serve()
    a, _ = [await garage.join(member) for member in "ab"]
    c = await garage.start_agent("c", "--state", disk, prefix=prefix)
    await c.feed.until(confirmed(members=3, limit=7))
    filler = Path(f"/proc/{c.pid}/root{disk}/filler")
    with pytest.raises(OSError, match="No space"):
        filler.write_bytes(bytes(2**21))
    refused = await c.feed.until(lambda each: each["status"] == "fallback" and "is full" in each["reason"])
    assert refused["limit"] == 4
    await a.feed.skip().until(confirmed(members=2, share=6.5))
    filler.unlink()
    await c.feed.until(confirmed(members=3, limit=7))
