"""Test ``vicinal agent --ocpp`` on a real broker. tests/standing/charger has the details of the link."""

from __future__ import annotations

import shlex
import socket
import subprocess

import pytest

pytest.importorskip("ocpp")

from tests.docs.blocks import DOCS, blocks
from tests.standing.charger import charge_point
from tests.standing.charger.charge_point import PASSWORD, Charger
from tests.standing.service.conftest import confirmed
from vicinal._standing.member.ledger import Ledger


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
