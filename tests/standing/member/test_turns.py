"""Test members that hold the sum of their fallback shares in turn."""

import tomllib
from dataclasses import replace
from pathlib import Path

import pytest

from tests.standing.member.street import CONFIG, Street
from vicinal._standing.files.network import parse_network
from vicinal._standing.files.turns import suggest_turns
from vicinal._standing.member.holding import Holding, Turn
from vicinal._standing.member.limits import MAX_SCHEDULED_TURNS, UsageLimits
from vicinal._standing.member.mechanism_interface import InputError
from vicinal._standing.member.schedule import Schedule
from vicinal.topologies import ScenarioError

PAIR = {"a": Turn(0, 2, 2), "b": Turn(1, 2, 2)}
GARAGE = {
    "topology": {"nodes": list("abcdef"), "edges": [list(edge) for edge in ("ab", "bc", "cd", "de", "ef")]},
    "decisions": {"interval": 900},
    "fallback": dict.fromkeys("abcdef", 3.666),
    "environment": {"capacities": [22.0]},
    "mechanism": {"name": "summary"},
}


def read_garage(**changes):
    tables = {key: value for key, value in (GARAGE | changes).items() if value is not None}
    return parse_network(Path("garage.toml"), tables)


def test_devices_take_turns_without_their_agents():
    with Street(replace(CONFIG, turns=PAIR)) as street:
        street.run_until(1025)
        assert [street.entry("a", k).fallback[0] for k in (101, 102, 103)] == [12, 0, 0]
        assert [street.entry("a", k).due for k in (101, 102)] == [-27, 9]
        street.restart("a")
        street.run_until(1026)
        for name in "abc":
            street.crash(name)
        for time, power in ((1043, [12, 0, 6]), (1061, [0, 0, 6]), (1063, [0, 12, 6]), (1083, [12, 0, 6])):
            street.run_until(time)
            assert street.power() == power
        street.run_until(1100 + 40 * MAX_SCHEDULED_TURNS)
        assert street.power() == [0, 0, 6]
        assert street.peak == CONFIG.capacity


def test_schedule_lists_the_turns_of_a_day():
    limits = UsageLimits([(0, Holding((7.332,), Turn(1, 2, 4)))])
    schedule = Schedule("", 0, limits.build_schedule_steps(900, 10, 960))
    for hour in range(240, 300):
        held = (7.332 if hour % 2 and hour < 264 else 0,)
        assert [schedule.limit_at(hour * 3600 + s) for s in (9, 10, 3599)] == [(0,), held, held]


@pytest.mark.parametrize(
    "turns",
    [
        {},
        {"a": Turn(1, 2, 2), "b": Turn(0, 2, 2)},
        {"a": Turn(0, 2, 3), "b": Turn(1, 2, 3)},
        {name: Turn(k, 3, 2) for k, name in enumerate("abc")},
    ],
    ids=["none", "swapped", "longer", "larger group"],
)
def test_changed_turns_apply_once_everybody_has_them(turns):
    with Street(replace(CONFIG, turns=PAIR)) as street:
        changed = replace(CONFIG, turns=turns)
        for name in "abc":
            street.reload(name, changed)
            street.run(4)
        for name in "abc":
            street.crash(name)
        street.run(2)
        for _ in range(6):
            street.run(1)
            assert street.power() == [
                changed.holding_of(m).amount_in(int(street.now // 10))[0] for m in "abc"
            ]
        assert street.peak == CONFIG.capacity


@pytest.mark.parametrize(
    ("turns", "message"),
    [
        ([["a", "b"]], "turns: got .*a table with groups"),
        ({}, "turns.groups: missing"),
        ({"groups": ["a", "b"]}, "turns.groups: got .*lists of members"),
        ({"groups": [["a", "b"], ["b", "c"]]}, "turns.groups: has b twice"),
        ({"groups": [["a"]]}, "turns.groups: .*at least two"),
        ({"groups": [["a", "z"]]}, "turns.groups: no member .z."),
        ({"groups": [["a", "f"]]}, "turns.groups: a has the fallback share 3.666, but f has 1"),
        ({"group": [["a", "b"]]}, "turns.group: .*groups"),
        *[
            ({"groups": [], "every": every}, r"turns.every: .*multiple of decisions.interval \(900\)")
            for every in (1000, 0, -900, "1h", True, float("nan"), float("inf"))
        ],
    ],
)
def test_invalid_turns_name_the_key(turns, message):
    with pytest.raises(ScenarioError, match=message):
        read_garage(turns=turns, fallback=GARAGE["fallback"] | {"f": 1.0})


def test_turns_need_fallback_shares_that_may_drop_to_zero():
    turns = {"groups": [["a", "b"]]}
    with pytest.raises(ScenarioError, match=r"turns: given without \[fallback\]"):
        read_garage(turns=turns, fallback=None)
    with pytest.raises(ScenarioError, match=r"turns\.groups: has a, whose floor"):
        read_garage(turns=turns, environment={"capacities": [22.0], "floor": 1.0})
    with pytest.raises(InputError, match=r"floor: .*turns\.groups"):
        read_garage(turns=turns).pool("a", {"theta": -1, "sigma": 1}).check_input({"floor": 1.0})
    convex = {"kind": "convex", "periods": 3, "limits": {"feeder": {"upper": 22.0}}}
    network = read_garage(turns=turns, environment=convex, mechanism=None)
    with pytest.raises(ScenarioError, match=r"no load .* a is in turns\.groups"):
        network.pool("a", {"device": "load", "power": 1.0})


def test_suggested_turns_let_every_charger_run():
    plain = read_garage().config
    config = read_garage(**tomllib.loads(suggest_turns(plain)[1])).config
    assert {config.holding_of(member).amount for member in "abcdef"} == {(7.332,)}
    assert config.digest() == plain.digest()
    assert suggest_turns(config) == []
