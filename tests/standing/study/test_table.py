"""Test the reading of the table of timed inputs that ``vicinal run --inputs`` takes."""

import re
from pathlib import Path

import pytest

from tests.standing.study.conftest import CARS, GOODS, HOUR, MIDNIGHT, UTC_DAY
from vicinal._standing.files.input_table import load_input_table
from vicinal._standing.files.network import parse_network
from vicinal.topologies import ScenarioError


@pytest.fixture
def read(tmp_path):
    """Return a function that reads a table of timed inputs. For each row, that function returns (hours
    after midnight, member, update of the member's input).
    """

    def load(text, network=GOODS, **options):
        (tmp_path / "day.csv").write_text(text)
        parsed = parse_network(Path("net.toml"), network)
        table = load_input_table(parsed, tmp_path / "day.csv", UTC_DAY | options, [])
        return [((each.time - MIDNIGHT) / HOUR, each.member, each.update) for each in table.changes]

    return load


def at(*times, column="time", members="abab"):
    return f"{column};agent;theta;sigma\n" + "".join(
        f"{time};{member};-1;{k}\n" for k, (time, member) in enumerate(zip(times, members, strict=False))
    )


@pytest.mark.parametrize(
    ("table", "options", "hours"),
    [
        (at("0:00", "00:00:00", "6:30 PM", "24:00"), {}, [0, 0, 18.5, 24]),
        (at("12 am", "12:00 a.m.", "12pm", "1 day, 1:30:00"), {}, [0, 0, 12, 25.5]),
        (at("18:00", "18h00", "23:00", "01:00"), {}, [18, 18, 23, 25]),
        (at("18:00", "01:00", "18:00", "20:00", members="aabb"), {}, [18, 18, 20, 25]),
        (at("01:00", "23:00", "18:00", "18:00"), {"day_start": "12:00"}, [18, 18, 23, 25]),
        (at("2027-01-05T01:00+01:00", "2027-01-05 00:00:00Z", "2027-01-06"), {}, [0, 0, 24]),
        (at("05.01.2027 6:00", "5 Jan 2027 6:00", "Wed, January 6, 2027 6:00 AM"), {}, [6, 6, 30]),
        (at("1/5/2027 6:00", "1/13/2027 0:00"), {}, [6, 192]),
        (at("5/1/27 6:00", "6/1/27 6:00"), {"day_first": True}, [6, 30]),
        (at(MIDNIGHT, MIDNIGHT + 1800.0), {}, [0, 0.5]),
        (at("0", "1,5", column="Time (h)"), {}, [0, 1.5]),
        (at("0", "90", column="time [min]"), {}, [0, 1.5]),
        (at("6:00", "7:00"), {"timezone": "Europe/Berlin"}, [5, 6]),
        (at("2027-01-06;6:00", "2027-01-05;7:00", column="Date;Time"), {}, [7, 30]),
    ],
)
def test_times_are_read_as_people_write_them(read, table, options, hours):
    assert [hour for hour, _, _ in read(table, **options)] == hours


@pytest.mark.parametrize(
    ("table", "options", "message"),
    [
        (
            at("1/5/2027 6:00", "1/6/2027 6:00"),
            {},
            'line 2: "1/5/2027 6:00" can begin with the day or the month',
        ),
        (at("18:00", "01:00"), {}, "line 3: the clock time is earlier than one above it"),
        (at("6:00", "2027-01-05 7:00"), {}, 'line 2: "6:00" has no date'),
        (at("6:00", "7.30"), {}, 'line 3: got the time "7.30"'),
        (at("6:00", "13:00 PM"), {}, 'line 3: got "13:00 PM"'),
        (at("6:00", ""), {}, "line 3: has no time"),
        (at("6:00", "6:00", "6:00"), {}, "line 4: a has another row for the same time, on line 2"),
        (at("2:30", "4:00"), {"date": "2027-10-31", "timezone": "Europe/Berlin"}, "daylight saving time"),
        (at("6:00"), {}, "day.csv: has no row for b"),
        (at("6:00", "6:00", members="ac"), {}, 'line 3: no member "c"'),
        (at("6:00", "6:00") + "7:00;a;2;\n", {}, "day.csv: line 4, agent a: theta"),
        (at("6:00", "6:00").replace("sigma", "sigam"), {}, 'unknown column "sigam"; expected the name sigma'),
        (at("6:00", "6:00", column="when"), {}, "--set inputs.time=NAME"),
        (at("6:00", "6:00"), {"untill": "7:00"}, "did you mean until?"),
        (at("6:00", "6:00"), {"timezone": "Berlin"}, 'inputs.timezone: got "Berlin"'),
    ],
)
def test_an_unclear_table_is_refused_with_its_cause(read, table, options, message):
    with pytest.raises(ScenarioError, match=re.escape(message)):
        read(table, **options)


def test_empty_cells_keep_their_values_and_goods_are_matched_by_name(read):
    network = GOODS | {"environment": {"capacities": [10, 10], "names": ["power", "water"]}}
    table = (
        "Sigma.Water;Member;Remarks;theta;sigma.power;Time;tag\n"
        "1,5;A;new;[-1, -2];3;0:00;1.5\n2;b;;[-1, -1];2;0:00;\n4;a;;;;1:00;\n"
    )
    first, _, second = (update for _, _, update in read(table, network))
    assert first == {"theta": [-1, -2], "sigma": [3, 1.5], "tag": "1.5"}
    assert second == {"theta": [-1, -2], "sigma": [3, 4]}


def test_clock_times_in_cells_belong_to_the_stay_that_has_not_ended(read):
    table = (
        "time,agent,device,power,energy,arrive,depart,measured\n"
        "18:00,a,vehicle,11,5,17:30,7:00,18:00\n18:00,b,vehicle,11,5,1:00,7:00,19:00\n20:00,a,Load,2,,,,\n"
    )
    *cars, load = (update for _, _, update in read(table, CARS))
    hours = [[(car[key] - MIDNIGHT) / HOUR for key in ("arrive", "depart", "measured")] for car in cars]
    assert hours == [[17.5, 31, 18], [25, 31, -5]]
    assert load == {"device": "load", "power": 2}
