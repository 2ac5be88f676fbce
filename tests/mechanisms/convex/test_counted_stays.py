"""A stay that is given in periods is shown in clock times, because its numbers may have meant hours."""

import pandas as pd
import pytest

import vicinal
from vicinal.topologies._python_api.from_python import scenario_from_arguments

EDGES = [("car", "office")]


def state_problem(step, **stay):
    tariff = pd.Series(0.1, pd.date_range("2027-03-01", periods=20, freq=step))
    devices = {
        "car": {"device": "vehicle", "energy": 1, "power": 11, **stay},
        "office": {"device": "load", "power": 0},
    }
    return {"utilities": devices, "environment": {"tariff": tariff, "limits": {"fuse": {"upper": 22}}}}


def test_the_report_has_the_clock_times_and_a_notice_names_the_hour():
    problem = state_problem("15min", arrive=8, depart=17)
    result = vicinal.run(EDGES, "clearing", **problem, lockstep=True, out=False)
    assert "car arrives at 2027-03-01 02:00 and departs at 2027-03-01 04:15" in " ".join(
        result.report().split()
    )
    [notice] = result.notices
    assert all(part in notice for part in ("car.arrive", "02:00", '"08:00"'))


@pytest.mark.extended("a recorded run and its page")
def test_a_saved_page_lacks_the_stays(tmp_path):
    problem = state_problem("1h", arrive=8, depart=17)
    result = vicinal.run(EDGES, "clearing", **problem, lockstep=True, out=tmp_path / "run")
    assert "car arrives" in result.report()
    result.save_page(tmp_path / "run.html")
    assert "car arrives" not in (tmp_path / "run.html").read_text()


@pytest.mark.parametrize(
    ("step", "stay"),
    [
        ("1h", {"arrive": 8, "depart": 17}),
        ("15min", {"arrive": "02:00", "depart": "04:15"}),
        ("15min", {"arrive": 0}),
    ],
)
def test_a_stay_that_has_one_meaning_gets_no_notice_even_when_it_is_loaded_again(step, stay):
    loaded = scenario_from_arguments(EDGES, "clearing", **state_problem(step, **stay))
    assert not loaded.notes
    assert not scenario_from_arguments(loaded).notes
