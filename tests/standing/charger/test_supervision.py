"""Test that the link notices chargers that misbehave, and that a member's claim follows its car."""

import asyncio
import json
from datetime import UTC, datetime

import pytest

pytest.importorskip("ocpp")

from ocpp.v16 import call
from websockets.exceptions import ConnectionClosed

from benchmarks.charger_faults import run_trial
from tests.standing.charger import test_link
from tests.standing.charger.charge_point import open_socket
from tests.standing.charger.test_link import NETWORK, START
from vicinal import Schedule
from vicinal._cli.entry_point import main
from vicinal._standing.charger import connection, session
from vicinal._standing.charger.ceiling import CurrentCeiling
from vicinal._standing.charger.profiles import Wiring
from vicinal._standing.charger.readings import MeterReading, parse_meter_values
from vicinal._standing.charger.record import ChargerRecord, read_record
from vicinal._standing.charger.register import RegisterCheck
from vicinal._standing.files.network import load_network
from vicinal._standing.files.usual_request import read_usual_request
from vicinal._standing.member.decision import Decision
from vicinal._standing.member.ledger import Ledger
from vicinal.topologies import ScenarioError

bench = test_link.bench
CAPPED = NETWORK.replace("periods = 4", 'periods = 4, price_cap = 1.0, timezone = "UTC"')
USUAL = {"energy": 20, "depart": "07:00"}
NEXT_SEVEN = datetime(2027, 1, 16, 7, tzinfo=UTC).timestamp()


def findings(bench, kind):
    bench.link.report_energy()
    return [text for entry in bench.ledger.decisions() if (text := getattr(entry, kind))]


async def restart(bench, network=None, *, away=0, **options):
    """Restart the agent after ``away`` seconds, and let any charger connect again."""
    await bench.link.close()
    bench.now += away
    if network:
        (bench.folder / "network.toml").write_text(network)
        bench.network = load_network(bench.folder / "network.toml")
    await bench.start(**options)
    if charger := getattr(bench, "charger", None):
        charger.run_meter()
        await bench.stack.enter_async_context(charger.connected(bench.port))
        await bench.settle()


async def report_status(bench, status=None, then=0):
    await bench.charger.send_status(status)
    await bench.settle()
    await bench.wait(then)


def claim(bench, start=None):
    """Return the request with which the member enters its next decision."""
    values = bench.member.adjust_input(bench.member.input_update.values, start or bench.now)
    return bench.network.adapter.describe_charging(bench.member.check_input(values))


@pytest.mark.parametrize("forgets", [False, True])
async def test_the_register_shows_an_excess_while_the_agent_was_down(bench, forgets):
    charger = await bench.commission()
    assert await bench.offer((0, 11), (100, 0), (400, 5))
    await bench.wait(20)
    charger.profile = None if forgets else charger.profile
    await restart(bench, away=600)
    await bench.wait(20)
    if forgets:
        assert "kWh more than its limits allowed" in bench.problems["charger"]
        assert "according to its energy register" in findings(bench, "excess")[0]
    else:
        assert (bench.problems["charger"], findings(bench, "excess")) == (None, [])


@pytest.mark.extended(but=["False"])
@pytest.mark.parametrize("forgets", [False, True])
async def test_a_short_excess_at_the_end_of_a_long_outage_shows_in_the_power(bench, forgets):
    charger = await bench.commission()
    assert await bench.offer((0, 7.5))
    await bench.link.close()
    bench.now += 600
    charger.run_meter()
    charger.profile = None if forgets else charger.profile
    bench.now += 10
    await bench.start()
    bench.link.offer(Schedule("same", 1, ((0, (7.5,)),)))
    await bench.stack.enter_async_context(charger.connected(bench.port))
    await bench.settle()
    assert findings(bench, "excess") == ["it drew 11 kW at a limit of 7.45 kW"] * forgets


@pytest.mark.extended(but=["9000-11000-False"])
@pytest.mark.parametrize(
    ("age", "watts", "excess"),
    [
        (100, 11_000, True),
        (100, 7500, False),
        (550, 11_000, False),
        (9000, 11_000, False),
        (9000, 13_000, True),
    ],
)
async def test_a_stored_reading_is_compared_with_the_limit_of_its_time(bench, age, watts, excess):
    charger = await bench.commission()
    assert await bench.offer((0, 11), (100, 7.5))
    bench.now += 600
    samples = [
        {"value": str(int(1000 * charger.register) + 100)},
        {"value": str(watts), "measurand": "Power.Active.Import"},
    ]
    taken = datetime.fromtimestamp(bench.now - age, UTC).isoformat()
    await charger.send(call.MeterValues(1, [{"timestamp": taken, "sampled_value": samples}]))
    await bench.settle()
    assert bool(findings(bench, "excess")) == excess


@pytest.mark.parametrize("status", ["Available", "SuspendedEV"])
async def test_an_idle_charger_is_rarely_written_to_and_keeps_its_fallback_share(bench, status):
    await restart(bench, CAPPED)
    charger = await bench.commission()
    charger.car_draws = False
    await report_status(bench, status, 80)
    before = charger.requests.count("SetChargingProfile")
    for _ in range(24):  # it sells its share for six hours, one interval at a time
        assert await bench.offer((0, 0), (1000, 11))
        assert charger.amperes(bench.now + 999) == 0
        assert charger.amperes(bench.now + 7200) == 15.9
        bench.now += 900
    assert charger.requests.count("SetChargingProfile") - before == 4
    await report_status(bench, "Preparing" if status == "Available" else status)
    assert await bench.offer((0, 11))
    assert charger.amperes() == 15.9


async def test_an_excess_is_recorded_in_the_interval_in_which_it_ends(bench):
    charger = await bench.commission()
    assert await bench.offer((0, 0))
    bench.ledger.write(Decision(START // 900 + 1, START + 900, "fallback"))
    charger.obeys = False
    await bench.wait(660)
    charger.run_meter()
    charger.obeys = True
    await bench.wait(60)
    assert bench.link.monitor.supervisor.excess is None
    bench.link.report_energy()
    assert bench.ledger.get(START // 900 + 1).excess


async def test_a_wrong_clock_gets_a_pause_that_it_understands_and_no_acknowledgement(bench):
    charger = await bench.commission()
    held = bench.member.schedule.id
    charger.clock_error = -3600
    await bench.wait(60)
    assert "clock is wrong by -3,600 s" in bench.problems["charger"]
    assert charger.amperes() == 0
    assert bench.member.schedule.id != held
    assert not await bench.offer((0, 11))
    charger.clock_error = 0
    await bench.wait(20)
    assert (bench.problems["charger"], charger.amperes()) == (None, 15.9)


async def test_a_charging_car_without_readings_gets_no_acknowledgement(bench):
    await bench.commission()
    await report_status(bench)
    bench.now += 60
    await bench.settle()
    assert "cannot be checked" in bench.problems["charger"]
    assert not await bench.offer((0, 11))
    await bench.wait(20)
    assert await bench.offer((0, 11))


async def test_a_lasting_excess_stops_the_transaction_until_the_car_has_left(bench):
    await restart(bench, CAPPED, autostart=True, on_plug_in=USUAL)
    charger = await bench.commission(stops=True)
    assert await bench.offer((0, 5))
    charger.obeys = False
    await bench.wait(60)
    assert findings(bench, "excess")
    assert charger.power() > 0
    await bench.wait(80)
    assert (charger.power(), charger.requests.count("RemoteStopTransaction")) == (0, 1)
    await restart(bench, autostart=True, on_plug_in=USUAL)
    starts = charger.requests.count("RemoteStartTransaction")
    for unplugged_seconds, restarts in ((0, False), (20, True)):
        await report_status(bench, "Available", unplugged_seconds)
        await report_status(bench, "Preparing")
        assert charger.requests.count("RemoteStartTransaction") - starts == restarts
        assert claim(bench).energy == 20 * restarts


@pytest.mark.extended(but=["0-False-key0"])
@pytest.mark.parametrize("key", [("TxDefaultProfile", 1, 3), ("TxDefaultProfile", 0, 3)])
@pytest.mark.parametrize(("amperes", "crude"), [(0, False), (16, False), (16, True)])
async def test_an_earlier_controllers_profile_is_cleared_under_a_pause(bench, key, amperes, crude):
    installed = {("ChargePointMaxProfile", 0, 0): 32}
    charger = await bench.connect(others={key: amperes, **installed}, clears_all_connectors=crude)
    assert charger.others == installed
    assert not any(charger.offers[charger.offers.index(0) :])
    await charger.plug_in()
    await bench.wait(280)
    assert (bench.problems["charger"], charger.amperes()) == (None, 15.9)


async def test_a_register_that_disagrees_with_the_power_is_doubtful(bench):
    charger = await bench.connect(register_factor=0.001)
    charger.plugged = True
    await report_status(bench, then=500)
    assert "while the reported power amounted to" in bench.problems["charger meter"]
    assert findings(bench, "doubt")
    assert not findings(bench, "excess")


@pytest.mark.extended(but=["registers1-30-True"])
@pytest.mark.parametrize(
    ("registers", "counted", "doubtful"),
    [
        ([5000, 5010, 0, 5030], 30, False),
        ([5000, 5010, 10, 20, 30], 30, True),
        ([5000, "start", 10, 20], 20, False),
    ],
)
async def test_a_jump_of_the_register_loses_nothing_in_silence(bench, registers, counted, doubtful):
    charger = await bench.connect()
    assert await bench.offer((0, 11))
    for value in registers:
        bench.now += 300
        entry = {"timestamp": charger.timestamp(), "sampled_value": [{"value": str(value)}]}
        start = call.StartTransaction(1, "card", 0, charger.timestamp())
        await charger.send(start if value == "start" else call.MeterValues(1, [entry]))
    await bench.settle()
    assert bool(findings(bench, "doubt")) == doubtful
    assert bench.metered() == pytest.approx(counted / 1000)


@pytest.mark.extended(but=["1-1"])
@pytest.mark.parametrize("step", [1, 10, 100, 1000])
@pytest.mark.parametrize("refresh", [1, 7, 10, 25, 60])
def test_a_coarse_or_slow_register_at_a_high_voltage_is_no_excess(step, refresh):
    record = ChargerRecord(ceiling=tuple((START + 300.0 * k, (16.0, 0.0, 6.0)[k % 3]) for k in range(12)))
    ceiling = CurrentCeiling(record, Wiring(3, 230), 30)
    check, energy = RegisterCheck(record, ceiling), 5678.9
    for second in range(3600):
        now = START + second
        power = 1.09 * 0.69 * ceiling.list_amperes(now, now)[0]
        if second % refresh == 0:
            shown = energy // step * step / 1000
        if second % 10 == 0:
            assert check.add_reading(MeterReading(now, shown, power), now, 10, live=True).excess is None
        energy += power / 3.6


@pytest.mark.extended(but=["Charging-11-0-0-150-False"])
@pytest.mark.parametrize(
    ("status", "limit", "watts", "growth", "seconds", "doubtful"),
    [
        ("Charging", 11, 0, 0, 200, True),
        ("Charging", 11, 0, 0, 150, False),  # a slow start
        ("Charging", 11, 30, 0, 400, False),  # a trickle that only the power shows
        ("Charging", 11, 0, 0.2, 400, False),  # one that only the register shows
        ("Charging", 0, 0, 0, 400, False),
        ("SuspendedEV", 11, 0, 0, 400, False),
    ],
)
async def test_a_dead_meter_is_doubtful(bench, status, limit, watts, growth, seconds, doubtful):
    charger = await bench.commission()
    assert await bench.offer((0, limit))
    charger.car_draws = False
    await report_status(bench, status)
    for k in range(seconds // 10):
        bench.now += 10
        samples = [
            {"value": str(int(1000 * charger.register + growth * k))},
            {"value": str(watts), "measurand": "Power.Active.Import"},
        ]
        await charger.send(
            call.MeterValues(1, [{"timestamp": charger.timestamp(), "sampled_value": samples}])
        )
    await bench.settle()
    assert ("stands still" in (bench.problems["charger meter"] or "")) == doubtful
    assert bool(findings(bench, "doubt")) == doubtful


def test_an_excess_in_stored_values_is_dated_from_the_last_live_reading():
    record = ChargerRecord(ceiling=((0.0, 0.0),), resolution_kwh=0.001)
    check = RegisterCheck(record, CurrentCeiling(record, Wiring(3, 230), 2))
    check.add_reading(MeterReading(START, 5.0, 0.0), START, 1, live=True)
    for register, starts in ((5.0, False), (5.04, True)):
        reading = MeterReading(START + 16, register, None)
        change = check.add_transaction_value(reading, START + 16, 1, starts=starts)
    assert "within 16 s" in change.excess


async def test_an_aborted_commissioning_test_is_reported(bench):
    charger = await bench.connect()
    assert await bench.offer((0, 11))
    await charger.plug_in()
    await bench.wait(20)
    assert await bench.offer((0, 0))
    await bench.wait(10)
    assert "the last test was aborted, because the limit fell" in bench.problems["charger"]


def test_the_register_at_the_start_of_a_transaction_is_not_the_present_one():
    samples = [{"value": "7000"}, {"value": "5000", "context": "Transaction.Begin"}]
    assert parse_meter_values([{"sampled_value": samples}], 230, 0)[0].register == 7


@pytest.mark.parametrize(
    ("answer", "subject", "text"),
    [
        ([{"key": "NumberOfConnectors", "readonly": 1, "value": 2}], "charger", "it has 2 connectors"),
        (7, "charger settings", "NumberOfConnectors. Check that it has only one connector"),
    ],
)
async def test_a_slip_in_the_settings_is_never_a_pass(bench, monkeypatch, answer, subject, text):
    monkeypatch.setattr(session, "_BOOT_SECONDS", 0)
    async with open_socket(bench.port, name="", subprotocols=None) as client:
        while text not in (bench.problems.get(subject) or ""):
            try:
                _, number, action, _ = json.loads(await asyncio.wait_for(client.recv(), 0.1))
            except TimeoutError:
                continue
            result = {"configurationKey": answer} if action == "GetConfiguration" else {"status": "Accepted"}
            await client.send(json.dumps([3, number, result]))
    assert not bench.link._failed.done()


@pytest.mark.extended(but=["fault0"])
@pytest.mark.parametrize("fault", [{"settings": {"ChargingScheduleMaxPeriods": "16"}}, {}])
async def test_a_charger_gets_as_many_turns_as_it_holds(bench, fault):
    await restart(bench, NETWORK + 'turns = { groups = [["a", "b"]] }')
    charger = await bench.commission(accepts_periods=16, **fault)
    await bench.wait(60)
    assert await bench.offer(*((3600 * hour, 0 if hour % 2 else 7.332) for hour in range(24)))
    assert [charger.amperes(bench.now + 3600 * hour) for hour in (13, 14, 15, 16, 22)] == [0, 10.6, 0, 0, 0]


async def test_a_status_shows_the_pause_of_a_charger_whose_meter_is_then_silent(bench):
    charger = await bench.connect()
    await charger.plug_in()
    await bench.settle()
    for _ in range(26):
        bench.now += 10
        await report_status(bench)
        if charger.power():
            await charger.send_meter_values()
    assert (bench.problems["charger"], charger.amperes()) == (None, 15.9)


async def test_only_a_charger_that_answers_nothing_is_dropped(bench, monkeypatch):
    monkeypatch.setattr(connection, "_RESPONSE_SECONDS", 0.01)
    monkeypatch.setattr(session, "_BOOT_SECONDS", 0)
    async with open_socket(bench.port) as client:
        await client.recv()
        assert bench.link._session.connection._socket.ping_interval is None
        bench.now += 100
        with pytest.raises(ConnectionClosed):
            await asyncio.wait_for(drain(client), 60)


async def drain(client):
    while True:
        await client.recv()


async def test_the_link_sets_the_minimum_power(bench):
    await restart(bench, CAPPED)
    for power, min_power, mismatch in [(11, 0, False), (3.7, 1.38, True)]:
        bench.member.set_input({"energy": 9, "depart": START + 9000, "power": power, "min_power": min_power})
        assert (claim(bench).min_power, claim(bench).power) == (4.14, max(power, 4.14))
        assert bool(bench.problems["charger power"]) == mismatch


async def test_a_full_car_releases_its_claim_and_regains_it_on_waking(bench):
    await restart(bench, CAPPED)
    charger = await bench.commission()
    bench.member.set_input({"energy": 30, "depart": START + 36_000})
    charger.car_draws = False
    await report_status(bench, "SuspendedEV", 80)
    assert claim(bench).energy == 0
    assert await bench.offer((0, 0))
    await report_status(bench, "SuspendedEVSE", 80)  # this only reflects the limit
    await restart(bench)
    assert claim(bench).energy == 0
    for price, offered in ((0.1, 0), (0.0, 4.14 / 4)):  # after an hour, it is offered 6 A if that is free
        number = bench.ledger.latest()[0].number + 1
        bench.ledger.write(Decision(number, 900 * number, "confirmed", price=(price,)))
        assert claim(bench, bench.now + 3600).energy == pytest.approx(offered, rel=0.02)
    charger.car_draws = True
    assert await bench.offer((0, 4.14))
    await report_status(bench)
    assert claim(bench).energy == pytest.approx(30, abs=0.1)


async def test_a_car_that_was_offered_nothing_keeps_its_claim(bench):
    await bench.commission()
    bench.member.set_input({"energy": 30, "depart": START + 36_000})
    assert await bench.offer((0, 0))
    await report_status(bench, "SuspendedEV", 200)
    assert claim(bench).energy == 30


async def test_plugging_in_starts_the_usual_request_once_for_each_visit(bench):
    await restart(bench, CAPPED, on_plug_in=USUAL)
    charger = await bench.commission()
    bench.link.report_energy()
    left = claim(bench).energy
    assert (left, claim(bench).depart) == (
        pytest.approx(20 - (charger.register - 1234), abs=0.03),
        NEXT_SEVEN,
    )
    await restart(bench, on_plug_in=USUAL)
    assert claim(bench).energy == left
    charger.plugged = False  # it leaves while the agent is down
    await restart(bench, on_plug_in=USUAL)
    assert bench.member.input_update.values["energy"] == 0
    bench.member.set_input({"energy": 5, "depart": START + 9000})
    assert claim(bench).energy == 0
    await charger.plug_in()
    await bench.settle()
    assert claim(bench).energy == 5


@pytest.mark.parametrize(
    ("table", "cause"),
    [
        (20, "a table such as"),
        ({"energy": 20}, "a table such as"),
        (USUAL | {"energy": "20 kWh"}, "on_plug_in.energy"),
        (USUAL | {"depart": "7 am"}, "on_plug_in.depart"),
        (USUAL, "on_plug_in.timezone: missing"),
    ],
)
async def test_mistakes_in_the_usual_request_are_named(bench, table, cause):
    with pytest.raises(ScenarioError, match=cause):
        bench.network.pool("b", {"device": "vehicle", "power": 11, "on_plug_in": table})


@pytest.mark.parametrize(
    ("message", "cause"),
    [
        ({"energy": "2 kWh"}, "energy.*2 kWh"),
        ({"energy": 2, "departure": "10:30"}, "departure"),
        ({"energy": 2}, 'depart: missing.*"07:00"'),
    ],
)
async def test_a_mistake_in_a_message_is_named_before_a_missing_departure(bench, message, cause):
    await restart(bench, CAPPED, on_plug_in=USUAL)
    with pytest.raises(ValueError, match=cause):
        bench.member.check_input(message)


def test_the_usual_departure_follows_daylight_saving_time():
    evening = datetime(2027, 3, 27, 18, tzinfo=UTC).timestamp()
    usual = read_usual_request({"energy": 20, "depart": "7:00"}, "Europe/Berlin")
    assert usual.next_departure(evening) == datetime(2027, 3, 28, 5, tzinfo=UTC).timestamp()


async def test_a_record_of_format_1_keeps_its_test_result(bench):
    await bench.commission()
    await bench.link.close()
    path = bench.folder / "charger.json"
    path.write_text(json.dumps(dict(list(json.loads(path.read_text()).items())[:8]) | {"format": 1}))
    assert "ceiling" not in path.read_text()
    await restart(bench, away=600)
    await bench.wait(20)
    assert (bench.problems["charger"], bench.charger.amperes(), read_record(path).format) == (None, 15.9, 2)


def test_settle_names_the_findings_and_changes_no_amount(tmp_path, capsys):
    (tmp_path / "network.toml").write_text(NETWORK)
    config, files = load_network(tmp_path / "network.toml").config, []
    for name, payment in (("a", 2.0), ("b", -2.0)):
        with Ledger.open(tmp_path / name, config, name) as ledger:
            terms = {"id": "x", "limit": (11.0,), "price": (1.0,), "payment": payment, "members": 2}
            ledger.write(Decision(START // 900, START, "confirmed", **terms))
            marks = {"excess": "it drew 11 kW", "doubt": "it jumped"} if name == "b" else {}
            ledger.add_energy(START // 900, 1.0, **marks)
        assert main(["ledger", str(tmp_path / name), "--statement", "2027-01", "--timezone", "UTC"]) == 0
        files.append(tmp_path / f"{name}.json")
        files[-1].write_text(capsys.readouterr().out)
    assert main(["settle", *map(str, files)]) == 0
    text = capsys.readouterr().out
    assert "a owes 2 " in text
    assert (
        "b: an excess of the charger was noticed in 1 interval, first on 2027-01-15 08:00:00: it drew 11"
        in text
    )
    assert "b: the metered energy is doubtful in 1 interval" in text
    assert main(["settle", "--json", *map(str, files)]) == 0
    assert [each["kind"] for each in json.loads(capsys.readouterr().out)["findings"]] == ["excess", "doubt"]


@pytest.mark.extended("takes over a second")
@pytest.mark.parametrize("seed", [3, 228])
async def test_the_fault_simulation_reports_excesses_and_no_obedient_charger(seed):
    violations, counts = await run_trial(seed)
    assert violations == []
    assert counts["excesses"] > 0 < counts["obedient"]
