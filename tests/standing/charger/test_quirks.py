"""Test that the harmless quirks of a charger raise no alarm, and hide no excess."""

from datetime import UTC, datetime

import pytest

pytest.importorskip("ocpp")

from ocpp.v16 import call

from tests.standing.charger import test_link
from tests.standing.charger.test_link import START
from tests.standing.charger.test_supervision import findings, restart
from vicinal._standing.charger.aligned import AlignedInterval
from vicinal._standing.charger.ceiling import CurrentCeiling
from vicinal._standing.charger.profiles import Wiring
from vicinal._standing.charger.readings import CURRENT, POWER, MeterReading, parse_meter_values
from vicinal._standing.charger.record import ChargerRecord, read_record
from vicinal._standing.charger.register import RegisterChange, RegisterCheck
from vicinal._standing.charger.supervisor import ChargerSupervisor

bench = test_link.bench
WIRING = Wiring(3, 230)
HOUSE = {"measurand": POWER, "location": "Inlet", "value": "30000"}
CAR = {"measurand": POWER, "location": "Outlet", "value": "7000"}


@pytest.mark.parametrize(
    ("messages", "powers"),
    [
        ([[CAR, HOUSE], [HOUSE, CAR]], [7, 7]),
        ([[CAR], [HOUSE]], [7, None]),
        ([[HOUSE, {"measurand": CURRENT, "phase": "L1", "value": "10"}]], [2.3]),
        ([[{"value": "5"}], [HOUSE]], [None, 30]),
    ],
)
def test_the_inlet_counts_only_until_the_outlet_has_reported_the_same_quantity(messages, powers):
    record = ChargerRecord()
    readings = [parse_meter_values([{"sampled_value": each}], 230, 0, record)[0] for each in messages]
    assert [reading.power for reading in readings] == powers


async def test_the_house_raises_no_alarm_before_the_first_reading_or_after_a_restart(bench):
    async def report_house():
        await charger.send(
            call.MeterValues(1, [{"timestamp": charger.timestamp(), "sampled_value": [HOUSE]}])
        )
        await bench.settle()

    charger = await bench.connect()
    await report_house()
    await charger.plug_in()
    await bench.wait(280)
    assert read_record(bench.folder / "charger.json").reports_inlet
    await restart(bench)
    await report_house()
    assert (bench.problems["charger"], findings(bench, "excess")) == (None, [])


async def test_a_charger_that_calls_its_own_meter_the_inlet_passes_the_first_test(bench):
    charger = await bench.connect(location="Inlet")
    await charger.plug_in()
    await bench.wait(60)
    assert "no energy register" not in bench.problems["charger"]
    await bench.wait(220)
    assert (bench.problems["charger"], charger.amperes()) == (None, 15.9)


async def test_a_charger_that_meters_at_its_inlet_is_asked_for_one_reading_after_an_outage(bench):
    charger = await bench.commission(location="Inlet")
    charger.requests.clear()
    await restart(bench, away=1200)
    assert charger.requests.count("TriggerMessage") == 1


async def test_the_test_offers_the_minimum_power_of_the_input(bench):
    await restart(
        bench, test_link.NETWORK.replace("periods = 4", "periods = 4, price_cap = 1"), min_power=5.6
    )
    charger = await bench.connect()
    await charger.plug_in()
    await bench.settle()
    assert [charger.amperes(bench.now + 62 * stage + 30) for stage in range(5)] == [8.1, 0, 8.1, 6, 0]
    await bench.wait(320)
    assert (bench.problems["charger"], charger.amperes()) == (None, 15.9)


def supervise(min_power=0.0, tested_periods=0, ceiling=((0.0, 0.0),)):
    limits = CurrentCeiling(ChargerRecord(ceiling=ceiling), WIRING, 30)
    supervisor = ChargerSupervisor(WIRING, tested_periods, limits)
    supervisor.sample_seconds, supervisor.min_power = 10, min_power
    return supervisor, limits


@pytest.mark.parametrize(
    ("allowed", "highest"),
    [(((0, 16.0),), 8.1), (((0, 8.0),), 6), (((0, 16.0), (START + 150, 7.0)), 6), (((0, 0.0),), 0)],
)
def test_the_test_never_exceeds_the_limit(allowed, highest):
    profile = supervise(5.6)[0].choose_profile(allowed, START, can_test=True)
    assert max(amperes for _, amperes in profile) == highest


@pytest.mark.parametrize("only_switches", [False, True])
def test_a_charger_that_only_switches_on_and_off_fails_a_test_at_its_full_power(only_switches):
    supervisor, limits = supervise(11.04)
    limits.note_sent(supervisor.choose_profile(((0, 16.0),), START, can_test=True), START)
    limits.note_answer(True, START)
    for now in range(START, START + 310, 10):
        amperes = limits.list_amperes(now, now)[0]
        power = WIRING.to_kilowatts(16 if amperes and only_switches else amperes)
        supervisor.check_reading(MeterReading(now, None, power), RegisterChange(), now, live=True)
    assert supervisor.commissioned != only_switches
    assert bool(supervisor.refusal) == only_switches


@pytest.mark.parametrize(
    ("limit", "drawn", "reported", "excess"),
    [
        (16, 11, 11, False),
        (32, 22, 22, False),
        (16, 11, 4, True),  # within the limit, but more than the power showed
        (8, 11, 11, True),  # as much as the power showed, but beyond the limit
    ],
)
@pytest.mark.parametrize("first", [0.0, 1500.0, 1000.5])
def test_a_slow_register_catches_up_only_with_the_power_and_within_the_limit(
    limit, drawn, reported, excess, first
):
    record = ChargerRecord(ceiling=((0.0, limit),))
    check = RegisterCheck(record, CurrentCeiling(record, WIRING, 30))
    changes = []
    for second in range(0, 730, 10):
        register = first + drawn * (second // 240 * 240) / 3600
        now = START + second
        changes.append(check.add_reading(MeterReading(now, register, reported), now, 10, live=True))
    assert any(change.excess for change in changes[25:]) == excess
    assert excess or not any(change.excess for change in changes)
    assert sum(change.counted for change in changes) == pytest.approx(drawn / 5)


@pytest.mark.parametrize(
    ("sample", "refresh", "is_slow"), [(60, 60, False), (10, 60, False), (60, 240, True)]
)
def test_a_register_is_slow_only_if_it_stands_still_for_over_a_minute(sample, refresh, is_slow):
    record = ChargerRecord(ceiling=((0.0, 16),))
    check = RegisterCheck(record, CurrentCeiling(record, WIRING, 30))
    for second in range(0, 730, sample):
        register = 1000.5 + 11 * (second // refresh * refresh) / 3600
        now = START + 1.003 * second  # each reading arrives a little later
        check.add_reading(MeterReading(now, register, 11), now, sample, live=True)
    assert record.register_is_slow == is_slow


def test_an_outage_does_not_make_a_coarse_register_slow():
    record = ChargerRecord(ceiling=((0.0, 16),))
    check = RegisterCheck(record, CurrentCeiling(record, WIRING, 30))
    for second in [*range(0, 180, 10), *range(780, 900, 10)]:
        now = START + second
        check.add_reading(MeterReading(now, 1000 + second // 90 / 10, 4), now, 10, live=True)
    assert not record.register_is_slow


def test_a_prompt_register_cannot_catch_up_with_limits_that_an_earlier_outage_left_unused():
    record = ChargerRecord(ceiling=((0.0, 16),))
    check = RegisterCheck(record, CurrentCeiling(record, WIRING, 30))
    # The car draws 11 kW, pauses during the first outage, and draws 18 kW during the second.
    readings = [(0, 0.0), (10, 0.03), (20, 0.06), (620, 0.1), (920, 1.6)]
    changes = [
        check.add_reading(MeterReading(START + second, 1000.5 + kwh, 11), START + second, 10, live=True)
        for second, kwh in readings
    ]
    assert [bool(change.excess) for change in changes] == [False, False, False, False, True]


@pytest.mark.parametrize("first", [0.0, 1000.5])
@pytest.mark.parametrize(("counted", "excess"), [(0.3, False), (0.5, True)])
def test_a_round_first_value_does_not_hide_an_excess_in_an_outage(first, counted, excess):
    record = ChargerRecord(ceiling=((0.0, 8),))
    check = RegisterCheck(record, CurrentCeiling(record, WIRING, 30))
    for second in range(0, 110, 10):
        power = 5.5 if second >= 40 else 0
        check.add_reading(MeterReading(START + second, first, power), START + second, 10, live=True)
    # Since the car began, the limit has allowed 0.29 kWh. The register counts in 0.1 kWh.
    change = check.add_reading(MeterReading(START + 230, first + counted, 5.5), START + 230, 10, live=True)
    assert bool(change.excess) == excess


@pytest.mark.parametrize("first", [0.0, 1000.5])
def test_a_round_first_value_does_not_accuse_a_register_that_catches_up_with_a_short_charge(first):
    record = ChargerRecord(ceiling=((0.0, 16),))
    check = RegisterCheck(record, CurrentCeiling(record, WIRING, 30))
    # The car charges from 62 s to 238 s, and the register is first refreshed at 300 s.
    changes = []
    for second in range(0, 310, 60):
        register = first + 0.538 * (second >= 300)
        reading = MeterReading(START + second, register, 11 if 62 <= second < 238 else 0)
        changes.append(check.add_reading(reading, START + second, 60, live=True))
    assert not record.register_is_slow
    assert [change.counted for change in changes] == pytest.approx([0] * 5 + [0.538])
    assert not any(change.excess for change in changes)


def test_a_register_in_whole_kwh_hides_only_one_step():
    record = ChargerRecord(ceiling=((0.0, 16),))
    check = RegisterCheck(record, CurrentCeiling(record, WIRING, 30))
    for second in range(0, 310, 10):
        check.add_reading(MeterReading(START + second, 1000.0, 11), START + second, 10, live=True)
    # In the next three minutes, the limit allows 0.6 kWh.
    assert check.add_reading(MeterReading(START + 480, 1002.0, 11), START + 480, 10, live=True).excess


@pytest.mark.parametrize(
    ("step", "sample", "is_slow"), [(0.001, 30, False), (0.1, 10, False), (1, 10, False), (0.001, 10, True)]
)
def test_a_standstill_does_not_make_one_wrong_value_plausible(step, sample, is_slow):
    record = ChargerRecord(ceiling=((0.0, 16),), register_is_slow=is_slow)
    check = RegisterCheck(record, CurrentCeiling(record, WIRING, 30))
    changes = []
    for second in range(0, 1500, sample):
        register = 1000 + 4 * second / 3600 // step * step + 2 * (second == 870)
        changes.append(
            check.add_reading(MeterReading(START + second, register, 4), START + second, sample, live=True)
        )
    assert not any(change.excess or change.doubt for change in changes)


@pytest.mark.parametrize(("age", "is_excess"), [(7000, False), (900, True)])
def test_a_stored_aligned_value_is_not_compared_with_forgotten_limits(age, is_excess):
    supervisor, _ = supervise(tested_periods=6, ceiling=((START - 5000, 8.0),))
    supervisor.check_stored_reading(
        MeterReading(START - age, 5.0, 11, aligned=True), START, START, is_new=False
    )
    assert bool(supervisor.excess) == is_excess


def test_stored_aligned_values_show_their_interval_by_their_times():
    interval = AlignedInterval()
    for time in (START, START + 10):
        interval.add(time, START + 700)
    assert interval.find_end(START + 10, START + 700) == START + 20


@pytest.mark.parametrize(("lag", "error"), [(900, 0), (0, 0), (4500, -4500), (600, -600), (-300, 300)])
def test_the_time_of_an_aligned_value_is_compared_with_its_interval(lag, error):
    supervisor, _ = supervise(tested_periods=6)
    for now in range(START, START + 2700, 900):
        supervisor.check_time(MeterReading(now - lag, 5.0, None, aligned=True), now)
    assert supervisor.clock_error == error


def test_aligned_values_that_are_too_frequent_to_show_an_interval_still_show_a_wrong_clock():
    supervisor, _ = supervise(tested_periods=6)
    for now in range(START, START + 10):
        supervisor.check_time(MeterReading(now - 3600, 5.0, 7.0, aligned=True), now)
    assert supervisor.clock_error == -3600


@pytest.mark.parametrize(("watts", "excess"), [(7000, False), (13_000, True)])
async def test_the_power_of_an_aligned_value_is_compared_with_its_interval(bench, watts, excess):
    charger = await bench.commission()
    assert await bench.offer((0, 11), (500, 0))
    start = datetime.fromtimestamp(bench.now, UTC).isoformat()
    await bench.wait(900, step=30)
    mean = {"measurand": POWER, "value": str(watts), "context": "Sample.Clock"}
    await charger.send(call.MeterValues(1, [{"timestamp": start, "sampled_value": [mean]}]))
    await bench.settle()
    assert bool(findings(bench, "excess")) == excess
