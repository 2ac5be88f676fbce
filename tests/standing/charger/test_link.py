"""Test the OCPP link against a charge point, over a real WebSocket but with a clock that the test moves."""

import asyncio
import contextlib
import json
import socket

import pytest

pytest.importorskip("ocpp")

from ocpp.v16 import call
from websockets.exceptions import ConnectionClosed, InvalidStatus

from tests.standing.charger.charge_point import CURRENT, PASSWORD, REGISTER, Charger, open_socket
from vicinal import Schedule, UserError
from vicinal._standing.charger import connection, link, session
from vicinal._standing.charger.profiles import Wiring
from vicinal._standing.charger.settings import ChargerSettings
from vicinal._standing.files.network import load_network
from vicinal._standing.member.ledger import Ledger
from vicinal._standing.member.member import Member, write_inline

NETWORK = """\
name = "garage"
topology = { nodes = ["a", "b"], edges = [["a", "b"]] }
fallback = { a = 11, b = 11 }
decisions = { interval = 900, guard = 30 }
environment = { kind = "convex", periods = 4, limits.grid.upper = 22 }
"""
START = 1_800_000_000


class Bench:
    """Member b with its link. The test offers the schedules, and the member makes no decisions."""

    def __init__(self, folder, stack):
        self.folder, self.stack, self.now = folder, stack, START + 0.25
        (folder / "network.toml").write_text(NETWORK)
        self.network = load_network(folder / "network.toml")
        self.ledger = Ledger.open(folder / "ledger.sqlite", self.network.config, "b")
        stack.callback(self.ledger.close)
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.revision = 0

    def clock(self):
        return self.now

    async def start(self, phases=3, autostart=False, **keys):
        self.problems, self.acknowledged = {}, []
        pool = self.network.pool("b", {"device": "vehicle", "energy": 0, "power": 11, **keys})
        self.member = Member(
            self.network.config, "b", pool, self.ledger, publish=lambda *_: None, clock=self.clock
        )
        self.link = link.ChargerLink(
            ChargerSettings("127.0.0.1", self.port, PASSWORD, Wiring(phases, 230), autostart, self.folder),
            self.member,
            adapter=lambda: self.network.adapter,
            run=lambda action: action(),
            submit=write_inline,
            acknowledge=self.acknowledged.append,
            on_problem=self.problems.__setitem__,
            clock=self.clock,
        )
        await self.link.listen()
        self.stack.push_async_callback(self.link.close)
        self.link.offer(Schedule("first", 0, ((0, (11.0,)),)))

    async def connect(self, **faults):
        self.charger = Charger(self.clock, **faults)
        await self.stack.enter_async_context(self.charger.connected(self.port))
        await self.settle()
        return self.charger

    async def settle(self):
        """Wait until the link has nothing more to ask: it makes no request during two heartbeats."""
        seen = None
        while seen != (seen := len(self.charger.requests)):
            for _ in range(2):
                await self.charger.send(call.Heartbeat())
        assert not self.link._failed.done(), self.link._failed.result()

    async def wait(self, seconds, step=20):
        for _ in range(seconds // step):
            self.now += step
            await self.charger.send_meter_values()
            await self.settle()

    async def commission(self, **faults):
        await self.connect(**faults)
        await self.charger.plug_in()
        await self.settle()
        await self.wait(260)
        return self.charger

    async def offer(self, *steps):
        """Offer (seconds from the present second, kW) steps, and return whether they are acknowledged."""
        self.revision += 1
        steps = tuple((self.now // 1 + delay, (limit,)) for delay, limit in steps)
        self.link.offer(Schedule(str(self.revision), self.revision, steps))
        await self.settle()
        return str(self.revision) in self.acknowledged

    def metered(self):
        return sum(entry.energy or 0 for entry in self.ledger.decisions())


@pytest.fixture
async def bench(tmp_path, monkeypatch):
    monkeypatch.setattr("ocpp.messages.ASYNC_VALIDATION", False)  # without threads, the order is reproducible
    monkeypatch.setattr(connection, "_MESSAGE_PAUSE", 0)
    async with contextlib.AsyncExitStack() as stack:
        bench = Bench(tmp_path, stack)
        await bench.start()
        yield bench


@pytest.mark.extended(but=["watts"])
@pytest.mark.parametrize(
    "quirks",
    [
        {},
        {"unit": "W", "settings": {"ChargingScheduleAllowedChargingRateUnit": "Power"}},
        {"measurands": (REGISTER, CURRENT)},
        {"profile_delay": 8},
        {"foreign_profile": True},
    ],
    ids=["plain", "watts", "currents only", "slow", "foreign profile"],
)
async def test_a_commissioned_charger_follows_the_schedule_without_the_agent(bench, quirks):
    charger = await bench.commission(**quirks)
    assert bench.problems["charger"] is None
    assert await bench.offer((0, 11), (100, 4.14), (200, 4.139), (300, 7.333))
    sent = len(charger.requests)
    assert await bench.offer((-500, 2), (0, 11), (100, 4.14), (200, 3), (300, 7.333))
    assert len(charger.requests) == sent
    await bench.link.close()
    offered = [charger.amperes(bench.now + delay) for delay in (50, 150, 250, 350, 1e6)]
    assert offered == pytest.approx([15.9, 6, 0, 10.6, 10.6])


async def test_a_charger_that_silently_wants_watts_gets_them(bench):
    charger = await bench.connect(unit="W")
    assert "Rejected" in bench.problems["charger"]
    assert not bench.acknowledged
    await bench.wait(20)
    assert (charger.amperes(), bench.acknowledged) == (0, ["first"])


async def test_the_test_stays_within_the_members_limit(bench):
    assert bench.acknowledged == []
    charger = await bench.connect()
    assert await bench.offer((0, 11), (150, 4))  # too short for the test
    await charger.plug_in()
    await bench.settle()
    assert charger.profile[-1][1] == charger.amperes() == 0
    assert "a limit of 4.14 kW for 186 s" in bench.problems["charger"]
    assert await bench.offer((0, 11))
    assert charger.amperes() == 6
    assert await bench.offer((0, 11), (130, 0))
    assert {limit for _, limit in charger.profile} == {0}


@pytest.mark.extended(but=["fault3-it rejected a profile with 6 periods"])
@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ({"keeps_periods": 1}, "in the test it drew 4.14 kW at a limit of 0 kW"),
        ({"keeps_periods": 5}, "in the test it drew 4.14 kW at a limit of 0 kW"),
        ({"profile_delay": 45}, "in the test it drew 4.14 kW at a limit of 0 kW"),
        ({"accepts_periods": 5}, "it rejected a profile with 6 periods"),
        ({"settings": {"ChargingScheduleMaxPeriods": "5"}}, "it holds 5 periods"),
        ({"settings": {"NumberOfConnectors": "2"}}, "it has 2 connectors"),
    ],
)
async def test_a_charger_that_cannot_keep_the_guarantee_is_refused(bench, fault, cause):
    charger = await bench.commission(**fault)
    assert bench.problems["charger"].startswith("refused")
    assert cause in bench.problems["charger"]
    assert not await bench.offer((0, 11))
    assert [limit for _, limit in charger.profile] == [0]


@pytest.mark.extended(but=["fault0-did not show the car charge"])
@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ({"car_draws": False}, "did not show the car charge"),
        ({"clock_error": -20}, "the charger's clock is wrong"),
        ({"measurands": (REGISTER,)}, "neither power nor the current"),
    ],
)
async def test_a_test_without_evidence_does_not_pass(bench, fault, cause):
    charger = await bench.commission(**fault)
    assert bench.problems["charger"].startswith("not commissioned")
    assert cause in bench.problems["charger"]
    assert charger.amperes(bench.now + 1000) == 0


@pytest.mark.extended("takes over a quarter of a second")
async def test_turns_need_a_new_test_with_a_day_of_periods(bench):
    await bench.commission(keeps_periods=29)
    assert bench.problems["charger"] is None
    await bench.link.close()
    (bench.folder / "network.toml").write_text(NETWORK + 'turns = { groups = [["a", "b"]] }')
    bench.network = load_network(bench.folder / "network.toml")
    await bench.start()
    await bench.commission(keeps_periods=29)
    assert bench.problems["charger"].startswith("refused")
    await bench.link.close()
    await bench.start()
    charger = await bench.commission(keeps_periods=30)
    assert await bench.offer(*((3600 * hour, 0 if hour % 2 else 7.332) for hour in range(24)))
    assert [charger.amperes(bench.now + 3600 * hour) for hour in (21, 22, 23, 24)] == [0, 10.6, 0, 0]


async def test_too_few_declared_phases_fail_the_test(bench):
    await bench.link.close()
    await bench.start(phases=1)
    await bench.commission()
    assert "drew 4.14 kW at a limit of 1.38 kW (are --phases" in bench.problems["charger"]


@pytest.mark.extended("takes over a quarter of a second")
async def test_an_excess_stops_the_acknowledgements_until_the_charger_obeys(bench):
    charger = await bench.commission()
    assert await bench.offer((0, 11), (10, 5))
    charger.obeys = False
    await bench.wait(20)
    assert bench.problems["charger"] is None  # within the guard time
    await bench.wait(40)
    assert "drew 11 kW at a limit of 4.97 kW" in bench.problems["charger"]
    assert not await bench.offer((0, 11))
    await bench.wait(60)
    assert not await bench.offer((0, 11))
    charger.obeys = True
    await bench.wait(20)
    assert await bench.offer((0, 11))
    assert "not commissioned" in bench.problems["charger"]
    await bench.wait(260)
    assert (bench.problems["charger"], charger.amperes()) == (None, 15.9)


async def test_the_profile_is_sent_again_after_a_boot_a_reconnection_and_a_restart(bench, monkeypatch):
    monkeypatch.setattr(session, "_BOOT_SECONDS", 0)
    charger = await bench.commission()
    assert await bench.offer((0, 5))
    charger.profile = None
    await charger.send_boot()
    await bench.settle()
    assert charger.amperes() == 7.2
    for restart in (False, True):
        charger.profile = None
        if restart:
            await bench.link.close()
            await bench.start()
        await bench.stack.enter_async_context(charger.connected(bench.port, boot=False))
        await bench.settle()
        assert (bench.problems["charger"], charger.amperes()) == (None, 15.9 if restart else 7.2)
        assert bench.link._session.status == "Charging"
    charger.firmware = "2.0"
    await charger.send_boot()
    await bench.settle()
    assert "not commissioned" in bench.problems["charger"]


async def test_metered_energy_reaches_the_plan_and_the_ledger_across_a_restart(bench):
    def needed():
        bench.link.report_energy()
        return bench.member.input_update.values["energy"]

    charger = await bench.commission()
    bench.member.set_input({"energy": 30, "efficiency": 0.9, "depart": START + 36_000, "tag": "visit"})
    await bench.wait(20)
    before = charger.register
    await bench.wait(600, step=300)
    assert charger.register - before == pytest.approx(15.9 * 0.69 / 6)
    assert needed() == pytest.approx(30 - 0.9 * (charger.register - before), abs=0.002)
    assert (bench.member.input_update.values["measured"], bench.member.input_update.tag) == (
        bench.now,
        "visit",
    )

    await bench.link.close()
    bench.now += 3600  # the car charges on while the agent is down
    await bench.start()
    await bench.stack.enter_async_context(charger.connected(bench.port))
    await bench.wait(20)
    assert needed() == pytest.approx(30 - 0.9 * (charger.register - before), abs=0.002)

    charger.car_draws = False
    bench.member.set_input({"energy": 7, "depart": START + 36_000})
    await bench.wait(900, step=300)
    assert needed() == 7
    await charger.unplug()
    await bench.settle()
    assert bench.member.input_update.values["energy"] == 0
    assert bench.metered() == pytest.approx(charger.register - 1234, abs=0.002)


async def test_wrong_and_late_registers_are_not_counted(bench):
    charger = await bench.connect()
    for age, watt_hours in [(0, 5e6), (0, 5e6 + 100), (50, 5e6 + 50), (0, 5e6 + 200), (0, 0), (0, 5e6 + 200)]:
        bench.now += 10
        charger.clock_error = -age
        entry = {"timestamp": charger.timestamp(), "sampled_value": [{"value": str(watt_hours)}]}
        await charger.send(call.MeterValues(1, [entry]))
        await charger.send(call.MeterValues(0, [{**entry, "sampled_value": [{"value": "77"}]}]))
    await charger.send(call.StartTransaction(1, "card", 0, charger.timestamp()))
    await charger.send(call.StopTransaction(5_000_300, charger.timestamp(), 1))
    await bench.settle()
    bench.link.report_energy()
    assert bench.metered() == pytest.approx(0.3)


async def test_a_silent_meter_is_reported_and_an_overtaken_status_is_ignored(bench):
    charger = await bench.commission()
    await charger.send_status()
    bench.member.set_input({"energy": 30, "depart": START + 36_000})
    charger.clock_error = -10
    await charger.send(call.StatusNotification(1, "NoError", "Available", charger.timestamp()))
    bench.now += 100
    await bench.settle()
    bench.link.report_energy()
    assert "no energy register" in bench.problems["charger meter"]
    assert bench.member.input_update.values.items() >= {"energy": 30, "depart": START + 36_000}.items()


@pytest.mark.parametrize("autostart", [False, True])
async def test_a_transaction_is_started_only_on_request(bench, autostart):
    await bench.link.close()
    await bench.start(autostart=autostart)
    charger = await bench.connect()
    await charger.send(call.StatusNotification(1, "NoError", "Preparing"))
    await bench.settle()
    assert charger.requests.count("RemoteStartTransaction") == autostart


async def test_the_server_admits_one_charger_with_the_password(bench):
    async with open_socket(bench.port, password=bytes.fromhex(PASSWORD)):
        pass
    await bench.connect()
    for options, status in [
        ({"password": None}, 401),
        ({"password": PASSWORD[:-1]}, 401),
        ({"name": "other"}, 409),
        ({"subprotocols": ["ocpp2.0.1"]}, 400),
    ]:
        with pytest.raises(InvalidStatus, match=str(status)):
            await open_socket(bench.port, **options)
        assert "refused" in bench.problems["charger login"]
    assert await bench.offer((0, 5))
    with pytest.raises(UserError, match="cannot listen"):
        await bench.start()


async def test_malformed_messages_are_dropped_and_large_ones_end_the_connection(bench, caplog):
    values = [{"sampledValue": [{"value": "nan"}]}], [{"sampledValue": [{"value": "1", "unit": "MWh"}]}], 7
    async with open_socket(bench.port) as client:
        for text in [
            *("", "[" * 5000, "[2]", '[2, "1", [], {}]', b"\xff"),
            *(json.dumps([2, "1", "MeterValues", {"meterValue": value}]) for value in values),
            *['[3, "unasked", {}]'] * 20,
            '[2, "last", "Heartbeat", {}]',
        ]:
            await client.send(text)
        while "last" not in await client.recv():
            pass
        assert "malformed messages from the charger: 8" in caplog.text
        await client.send("x" * 65_537)
        with pytest.raises(ConnectionClosed, match="too big"):
            await asyncio.wait_for(client.recv(), 60)
    await bench.connect()
    assert await bench.offer((0, 5))
