"""Test the parts of the OCPP link that do no networking: profiles, meter values and settings."""

import random

import pytest

from vicinal import Schedule, UserError
from vicinal._standing.charger import profiles, settings
from vicinal._standing.charger.readings import MeterReading, parse_meter_values
from vicinal._standing.charger.record import read_record
from vicinal._standing.member.holding import Holding, Turn
from vicinal._standing.member.limits import UsageLimits, count_future_steps


@pytest.mark.parametrize(
    ("phases", "kilowatts", "amperes"),
    [(3, 4.14, 6), (3, 4.139, 0), (3, 11, 15.9), (1, 1.38, 6), (1, 3.68, 16)],
)
def test_a_limit_is_rounded_down_to_a_current_that_a_charger_can_offer(phases, kilowatts, amperes):
    assert profiles.Wiring(phases, 230).to_amperes(kilowatts) == amperes


def test_a_profile_never_exceeds_its_schedule_and_loses_at_most_a_second():
    rng, wiring = random.Random(1), profiles.Wiring(3, 230)
    for _ in range(200):
        times = sorted(rng.sample(range(4000, 4060), 8))
        steps = [(time / 4, rng.choice([0, 3, 4.14, 7.333, 11])) for time in times]
        schedule, now = Schedule("", 0, tuple((time, (x,)) for time, x in steps)), rng.randrange(3990, 4040)
        periods = profiles.convert_steps(steps, wiring, now / 4)
        short = profiles.shorten(periods, 3)
        assert len(short) <= 3
        for tick in range(now, 4070):
            held, held_short = (
                [x for start, x in each if start <= tick / 4][-1] for each in (periods, short)
            )
            nearby = [schedule.limit_at(other / 4)[0] for other in range(tick - 3, tick + 4)]
            assert 0.69 * held_short <= 0.69 * held <= nearby[3] + 1e-9
            assert held >= wiring.to_amperes(min(nearby))


def test_meter_values_may_come_by_phase_padded_unordered_and_without_a_time():
    def by_phase(measurand, value, suffix=""):
        return [{"measurand": measurand, "value": value, "phase": f"L{k}{suffix}"} for k in (1, 2, 3)]

    neutral = {"measurand": "Current.Import", "value": "9", "phase": "N"}
    signed = {"value": "AB==", "format": "SignedData"}
    entries = [
        {"sampled_value": [*by_phase("Power.Active.Import", " 1500 ", "-N"), signed]},
        {"timestamp": "1970-01-01T01:00:07+01:00", "sampled_value": [{"value": "2.5", "unit": "kWh"}]},
        {"timestamp": "1970-01-01T00:00:05", "sampled_value": [*by_phase("Current.Import", "10"), neutral]},
    ]
    assert parse_meter_values(entries, 230, 9) == [
        MeterReading(5, None, 6.9),
        MeterReading(7, 2.5, None),
        MeterReading(9, None, 4.5),
    ]


def test_mistakes_in_the_settings_are_named(tmp_path, monkeypatch):
    def read(address="[::1]:9000", text="0123456789abcdef\r\n", phases=3, volts=None, file="password"):
        (tmp_path / "password").write_text(text, "utf-8-sig")
        return settings.read_charger_settings(
            address, file and tmp_path / file, phases, volts, False, tmp_path
        )

    monkeypatch.setattr(settings, "find_spec", lambda name: name)
    assert (read().host, read().port, read().password) == ("::1", 9000, "0123456789abcdef")
    assert "0123" not in repr(read())
    for options, cause in [
        *(({"address": x}, "expected HOST:PORT") for x in ("9000", ":9000", "ws://a:1", "a:0", "a:70000")),
        ({"address": None}, "--ocpp HOST:PORT is missing"),
        ({"file": None}, "needs --ocpp-password"),
        ({"file": "none"}, "cannot be read"),
        ({"text": "hunter2"}, "16 to 64"),
        ({"text": 'password = "hunter2hunter2hunter2"'}, "only the charger's password"),
        ({"phases": None}, "--phases: missing"),
        ({"volts": 400}, "the voltage of one phase"),
    ]:
        with pytest.raises(UserError, match=cause) as error:
            read(**options)
        assert "hunter2" not in str(error.value)
    monkeypatch.setattr(settings, "find_spec", lambda name: None)
    with pytest.raises(UserError, match=r"pip install .*websockets"):
        read()


@pytest.mark.parametrize("text", ["", '{"format": 2}', '{"register_kwh": NaN}'])
def test_a_damaged_record_is_refused(tmp_path, text):
    (tmp_path / "charger.json").write_text(text)
    with pytest.raises(UserError, match="delete it to commission"):
        read_record(tmp_path / "charger.json")


@pytest.mark.extended(but=["None"])
@pytest.mark.parametrize(
    "turn", [None, Turn(0, 2, 4), Turn(1, 3, 1), Turn(2, 6, 4), Turn(1, 2, 1), Turn(0, 5, 8)]
)
def test_the_commissioned_number_of_periods_suffices_for_every_schedule(turn):
    rng, wiring, longest = random.Random(2), profiles.Wiring(3, 230), 0
    limits = UsageLimits([(0, Holding((7.0,), turn))])
    for number in range(1000, 1100):
        limits.set_limit(number, (rng.choice([0, 5, 7, 9, 11]),))
        steps = [(time, x) for time, (x,) in limits.build_schedule_steps(900, 30, number)]
        longest = max(longest, len(profiles.convert_steps(steps, wiring, 900 * (number - 1))))
    assert count_future_steps(turn, 900) - 3 <= longest <= count_future_steps(turn, 900)


@pytest.mark.parametrize("location", ["EV", "Cable", "Body"])
def test_another_meter_does_not_replace_that_of_the_outlet(location):
    samples = [{"value": "5000", "location": "Outlet"}, {"value": "900", "location": location}]
    (reading,) = parse_meter_values([{"sampled_value": samples}], volts=230, now=0)
    assert reading.register == 5


def test_a_time_may_end_in_a_small_z():
    entry = {"timestamp": "1970-01-01t00:01:00z", "sampled_value": [{"value": "5000"}]}
    assert parse_meter_values([entry], volts=230, now=0)[0].time == 60
