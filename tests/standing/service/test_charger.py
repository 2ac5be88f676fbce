"""Test ``vicinal agent --ocpp`` on a real broker. tests/standing/charger has the details of the link."""

import asyncio
import json
import shutil
import socket
import subprocess
import sys

import pytest

pytest.importorskip("ocpp")

from tests.docs.blocks import DOCS, blocks
from tests.standing.charger.charge_point import PASSWORD, Charger
from tests.standing.service import conftest
from tests.standing.service.conftest import confirmed
from vicinal._standing.member.ledger import Ledger


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
async def test_an_agent_votes_once_its_charger_is_connected_and_books_its_energy(make_garage):
    garage, charger = make_garage(), Charger()
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    (garage.root / "password").write_text(PASSWORD)
    await garage.serve()
    for member in "ac":
        await garage.join(member)
    flags = f"--ocpp=127.0.0.1:{port}", f"--ocpp-password={garage.root / 'password'}", "--phases=3"
    b = await garage.start_agent("b", *flags)
    await b.log.until("has not acknowledged its schedule")
    assert not any(map(confirmed(), b.feed.items))
    async with charger.connected(port):
        await b.feed.until(confirmed(members=3, limit=6))
        await b.log.until("not commissioned")
        assert charger.amperes() == 0
        for charger.register in (1234.0, 1234.25):
            await charger.send_meter_values()
        await charger.send_status()
        b.terminate()
        assert await b.wait() == 0
    ledger = Ledger.read(garage.root / "b" / "ledger.sqlite")
    metered = [entry.energy for entry in ledger.decisions() if entry.energy]
    ledger.close()
    assert metered == [0.25]


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
async def test_the_guide_connects_a_charger_and_plugging_in_makes_a_request(make_garage, monkeypatch):
    cars = 'kind = "convex", periods = 2, limits.grid.upper = 18, price_cap = 1.0, timezone = "UTC"'
    network = conftest.NETWORK.replace("capacities = [18.0], floor = 0", cars)
    monkeypatch.setattr(conftest, "NETWORK", network.replace('mechanism = {{ name = "summary" }}\n', ""))
    garage, charger = make_garage(), Charger()
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    monkeypatch.chdir(garage.folder)
    car, commands = blocks(DOCS / "operation/chargers.md")[:2]
    (garage.folder / car.file).write_text(car.text)
    shutil.copy("logins/b.login", ".")
    password, agent = commands.text.replace("192.168.1.20:9000", f"127.0.0.1:{port}").split("\n", 1)
    await asyncio.to_thread(subprocess.run, password, shell=True, check=True)
    await garage.serve()
    for member in "ac":
        await garage.join(member, input={"device": "vehicle", "power": 11, "energy": 0})
    with socket.create_server(("127.0.0.1", 0)) as free:
        home_port = str(free.getsockname()[1])
    agent = agent.replace(":1884 ", f":{home_port} ")
    home = "vicinal", "network", "home-broker", "--state=b", f"--port={home_port}"
    await (await garage.start(sys.executable, "-m", *home)).log.until("serving")
    b = await garage.start(sys.executable, "-m", *agent.replace("\\\n", "").split(), parse=json.loads)
    await b.log.until("waiting for a charger")
    async with charger.connected(port, password=(garage.folder / "charger.password").read_text().strip()):
        await charger.plug_in()
        await b.log.until("on_plug_in applies")
        await b.feed.until(lambda decision: 19 < (decision["result"] or {}).get("energy", 0) <= 20)
