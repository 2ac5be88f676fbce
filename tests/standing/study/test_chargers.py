"""Test studies of chargers that pause below a minimum power, and how rows report a car's energy."""

import tomllib

import pytest

from tests.docs.blocks import DOCS
from tests.standing.adapters.support import ring
from tests.standing.study.conftest import CARS, GOODS

CAPPED = CARS | {"environment": CARS["environment"] | {"price_cap": 1}}
HEADER = "time,agent,device,power,min_power,energy,depart"


def figures(summary, key):
    return {member: own[key] for member, own in summary["members"].items()}


def failed(summary):
    return {check["name"]: check["text"] for check in summary["checks"] if not check["passed"]}


def test_cars_whose_shares_are_below_their_minimum_charge_one_after_another(study):
    network = CAPPED | {"topology": ring("abc"), "fallback": dict.fromkeys("abc", 3.333)}
    code, summary = study(
        network, "\n".join([HEADER, *(f"18:00,{i},vehicle,11,4.14,9,22:00" for i in "abc")])
    )
    assert (code, failed(summary)) == (0, {})
    assert figures(summary, "charged") == pytest.approx(dict.fromkeys("abc", 9))
    assert sum(figures(summary, "due").values()) == pytest.approx(0, abs=1e-12)


@pytest.mark.extended("takes over a second")
@pytest.mark.parametrize("interval", [1800, 3600])
def test_three_phase_cars_do_not_displace_a_single_phase_car_within_its_share(study, interval):
    """The minimums do not fit together, so rounding costs some car part of an interval at its minimum."""
    thirds = dict.fromkeys("ab", 1 / 3)
    limits = {j: {"upper": 3.68, "coefficients": thirds} for j in ("L1", "L2", "L3")}
    limits["L1"]["coefficients"] = thirds | {"c": 1}
    network = CAPPED | {
        "topology": ring("abc"),
        "fallback": {"a": [1.14, 1.84, 1.84], "b": [1.14, 1.84, 1.84], "c": [1.4, 0, 0]},
        "environment": CAPPED["environment"] | {"limits": limits, "periods": 8},
        "decisions": {"interval": interval, "guard": 10},
    }
    rows = [*(f"18:00,{i},vehicle,11,4.14,23,22:00" for i in "ab"), "18:00,c,vehicle,3.68,1.38,5,22:00"]
    _, summary = study(network, "\n".join([HEADER, *rows]))
    charged = figures(summary, "charged")
    assert list(failed(summary)) == ["demands"]
    assert charged["c"] > 5 - 1.38 * interval / 3600
    assert min(charged["a"], charged["b"]) > 3 * 1.14 * 4 - 4.14 * interval / 3600


@pytest.mark.extended("takes over a quarter of a second")
def test_an_impossible_request_falls_short_alone_and_pays(study):
    table = f"{HEADER}\n18:00,a,vehicle,1000,4.14,9000,22:00\n18:00,b,vehicle,11,4.14,10,22:00"
    code, summary = study(CAPPED, table)
    charged = figures(summary, "charged")
    assert (code, list(failed(summary))) == (1, ["demands"])
    assert figures(summary, "shortfall") == pytest.approx({"a": 9000 - charged["a"], "b": 0})
    assert 0 < summary["members"]["a"]["due"] <= charged["a"]


@pytest.mark.extended("takes over a quarter of a second")
def test_a_fallback_share_below_the_minimum_is_not_counted_as_energy(study):
    table = f"{HEADER},online\n18:00,a,vehicle,11,4.14,0,,\n18:00,b,vehicle,11,4.14,25,01:00,\n"
    code, summary = study(CAPPED, table + "18:30,a,,,,,,no\n20:30,a,,,,,,yes")
    assert (code, summary["members"]["b"]["charged"]) == (0, pytest.approx(25))
    assert summary["members"]["b"]["resources"]["grid"]["limit_hours"] > 25 + 2 * 4 - 0.1


def test_a_network_of_goods_fails_if_a_charger_cannot_draw_its_limit(study):
    table = "time,agent,theta,sigma,min_power\n18:00,a,-0.5,10,4.14\n18:00,b,-0.5,8,4.14"
    code, summary = study(GOODS, table)
    assert code == 1
    assert "b has 4 and pauses below 4.14" in failed(summary)["chargers"]
    assert figures(summary, "charged")["b"] == 0 < figures(summary, "charged")["a"]


@pytest.mark.extended("draws a figure")
@pytest.mark.parametrize(("min_power", "fails"), [(4.14, True), (1, False)])
def test_the_figures_title_says_whether_the_study_has_failed(study, monkeypatch, min_power, fails):
    titles = []
    save = "vicinal._show.figures.canvas.save_figure"
    monkeypatch.setattr(save, lambda figure, *_: titles.append(figure.get_suptitle()))
    table = f"time,agent,theta,sigma,min_power\n18:00,a,-0.5,10,{min_power}\n18:00,b,-0.5,8,{min_power}"
    code, _ = study(GOODS, table, plot=True)
    assert (code, titles[0].endswith("; checks failed")) == (fails, fails)


@pytest.mark.parametrize("network", [CARS, CAPPED])
@pytest.mark.parametrize(
    ("first", "second", "energy"),
    [
        ("9,00:00,17:55", "20:00,a,,,8,,", 2 * 1.5 + 8),  # a new reading does not inherit `measured`
        ("9,22:00,", "20:30,a,,,,23:00,", 9),  # a later departure is no new reading
        ("4,20:00,", "21:30,a,,,,01:00,", 8),  # but it begins a new visit once the car has left
    ],
)
def test_only_a_row_with_energy_is_a_new_reading(study, network, first, second, energy):
    rows = ["time,agent,device,power,energy,depart,measured,quadratic", f"18:00,a,vehicle,11,{first},0.01"]
    code, summary = study(network, "\n".join([*rows, "18:00,b,vehicle,11,0,,,", f"{second},"]))
    assert code == 0
    assert summary["members"]["a"]["resources"]["grid"]["limit_hours"] == pytest.approx(energy, abs=0.03)


def test_a_misspelt_minimum_is_refused_where_it_could_apply(study):
    code, error = study(CAPPED, "time,agent,device,power,minimum power,energy\n18:00,a,vehicle,11,4,0")
    assert code == 2
    assert "expected the name min_power" in error


def test_a_column_that_resembles_min_power_is_ignored_without_a_cap(study):
    table = "time,agent,device,power,max_power,energy\n18:00,a,vehicle,11,22,0\n18:00,b,vehicle,11,22,0"
    assert study(CARS, table)[0] == 0


@pytest.mark.parametrize(
    ("network", "row", "expected"),
    [
        (CAPPED, "vehicle,11,-1,0,", "from 0 to power"),
        (CAPPED, "vehicle,11,4140,0,", "from 0 to power, which is 11"),
        (CAPPED, "load,1,1,,", "only a vehicle"),
        (CARS, "vehicle,11,4,0,", "environment.price_cap"),
        ({key: x for key, x in CARS.items() if key != "fallback"}, "vehicle,11,4,0,", "[fallback]"),
    ],
)
def test_a_bad_minimum_is_refused(study, network, row, expected):
    code, error = study(network, f"{HEADER}\n18:00,a,{row}\n18:00,b,vehicle,11,,0,")
    assert code == 2
    assert "min_power" in error
    assert expected in error


@pytest.mark.extended("takes over a quarter of a second")
def test_an_impossible_request_is_no_better_off_than_the_largest_possible_one(study, tmp_path):
    network = CAPPED | {"topology": ring("abc"), "fallback": {"a": 4, "b": 3, "c": 3}}
    others = "18:00,b,vehicle,11,4.14,10,20:00\n18:00,c,vehicle,11,4.14,9,22:00"
    members = []
    for energy in (44, 440):
        table = f"{HEADER}\n18:00,a,vehicle,11,4.14,{energy},22:00\n{others}"
        members.append(study(network, table, f"--out={tmp_path / str(energy)}")[1]["members"]["a"])
    largest, impossible = members
    assert (impossible["due"], impossible["charged"]) == (largest["due"], largest["charged"])
    assert impossible["due"] > 0


@pytest.mark.slow
@pytest.mark.parametrize(("waits", "short"), [(False, {}), (True, {"anna": 2.5, "dev": 16})])
def test_the_guides_four_cars_go_short_only_if_they_wait_for_cheap_hours(study, waits, short):
    folder = DOCS / "examples" / "garage"
    text = (folder / "four-cars.toml").read_text()
    network = tomllib.loads(text.replace("# tariff =", "tariff =") if waits else text)
    if waits:
        tariff = network["environment"]["tariff"]
        tariff["start"] = tariff["start"].isoformat()
    _, summary = study(network, (folder / "late-arrival.csv").read_text(), "--set=inputs.timezone=+01:00")
    shortfalls = {member: round(kwh, 1) for member, kwh in figures(summary, "shortfall").items()}
    assert {member: kwh for member, kwh in shortfalls.items() if kwh} == short
