"""Test the demo's answer, its units in every view, and what the default output leaves to ``--details``."""

import json
import re
import tomllib
from pathlib import Path

import pytest

import vicinal
from tests.show.figures.inspection import read_title
from vicinal._cli.entry_point import main
from vicinal._show.page.result_summary import summarise_result
from vicinal.interface.legend import Legend
from vicinal.topologies import ScenarioError, load_scenario

ROOT = Path(__file__).parents[2]
ERROR_FIGURE = re.compile(r"\de[+-]\d")


@pytest.fixture
def printed(tmp_path, capsys):
    """Return a function that runs a scenario and returns the lines of its output, with single spaces."""

    def run(*arguments, code=0):
        quick = ["--lockstep", "--quiet", "--set=record.plot=false", f"--out={tmp_path / 'run'}"]
        assert main(["run", *arguments, *quick]) == code
        lines = [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()]
        return [line for line in lines if line and not line.startswith(("record:", str(tmp_path)))]

    return run


@pytest.fixture(scope="module")
def demo(tmp_path_factory):
    return vicinal.run(
        "transformer-8", lockstep=True, plot=False, out=tmp_path_factory.mktemp("demo") / "run"
    )


def test_the_demos_shares_are_the_demands_at_twenty_cents(demo):
    stated = tomllib.loads((ROOT / "topologies/transformer-8.toml").read_text())["utilities"]["agents"]
    demands = {name: (own["sigma"] - 0.2) / (-2 * own["theta"]) for name, own in stated.items()}
    assert sum(demands.values()) == pytest.approx(40)
    assert {name: x for name, (x,) in demo.allocation.items()} == pytest.approx(demands)
    assert demo.taxes == pytest.approx({name: 0.2 * (x - 5) for name, x in demands.items()})


def test_the_container_demo_states_the_same_problem():
    contained = tomllib.loads((ROOT / "docker/transformer-8/scenario.toml").read_text())
    del contained["name"], contained["recovery"]
    assert contained == tomllib.loads((ROOT / "topologies/transformer-8.toml").read_text())


def test_the_demo_leads_with_the_answer_in_its_units(printed):
    lines = printed("transformer-8")
    assert lines[:6] == [
        "transformer-8: outcome",
        "8 agents get 1.5 kW (cottage) to 10 kW (bakery), 40 kW in all",
        "prices: 0.2 EUR/kWh",
        "money: bakery pays most, 1.00 EUR; cottage receives most, 0.70 EUR",
        "agent allocation (kW) price (EUR/kWh) pays (EUR) receives (EUR)",
        "bakery 10.00 0.200 1.00",
    ]
    assert "✓ taxes passed the payments sum to zero" in lines
    assert not list(filter(ERROR_FIGURE.search, lines))


def test_spare_capacity_costs_nothing_rather_than_a_rounding_error(printed):
    lines = printed("transformer-8", "--set=environment.capacities=[80.0]")
    assert {"prices: 0 EUR/kWh", "bakery 12.00 0.00 0.00"} <= set(lines)
    assert not list(filter(ERROR_FIGURE.search, lines))


def test_page_figure_and_json_have_the_terminals_units(demo):
    page = summarise_result(demo, Legend())
    assert page["summary"][1] == "prices: 0.2 EUR/kWh"
    assert page["table"]["header"][3:] == ["pays (EUR)", "receives (EUR)"]
    assert page["table"]["rows"][2] == ["car-charger", "3.00", "0.200", "", "0.40"]
    assert not ERROR_FIGURE.search(json.dumps(page["checks"]))
    stored = vicinal.open_run(demo.run_dir).as_dict()
    assert stored["presentation"]["units"] == {"amount": "kW", "money": "EUR", "price": "EUR/kWh"}
    axes = demo.plot(["outcome", "prices"]).axes
    texts = {text for each in axes for text in (read_title(each), each.get_ylabel().replace("\n", " "))}
    assert {"Allocation (kW)", "Payment (EUR; negative: received)", "price (EUR/kWh)"} <= texts


def test_bills_have_units_and_the_price_defaults_to_money_per_energy(printed):
    lines = printed("convex-street-3", '--set=units={amount="kW", money="$"}')
    assert "agent bought sold tariff cost ($) congestion payment ($) total ($)" in lines
    assert any(line.startswith("period tariff ($/kWh) load transformer (kW)") for line in lines)


def test_a_scenario_without_units_has_none():
    loaded = load_scenario("star-9")
    assert "units" not in {*loaded.resolved(), *loaded.spec.model_dump(exclude={"topology"})}


@pytest.mark.parametrize("text", ['""', '"k\\nW"', "3"])
def test_a_unit_must_be_a_short_text(text):
    with pytest.raises(ScenarioError, match=r"units\.amount.*1 to 24 characters"):
        load_scenario("star-9", [f"units.amount={text}"])


def test_constants_and_rounding_errors_are_left_to_details(printed):
    lines = printed("star-9")
    assert not [line for line in lines if line.startswith(("xi", "delta")) or ERROR_FIGURE.search(line)]
    assert any(line.startswith("negative share -0.0457915 of a02: sold to the others") for line in lines)


def test_details_show_them(printed):
    text = "\n".join(printed("star-9", "--details"))
    assert re.search(r"^xi 0\.\d+\ndelta \d", text, re.MULTILINE)
    assert re.search(r"✓ efficiency \d\.\de-\d+ off", text)


def test_a_failed_check_keeps_its_figures(printed):
    text = " ".join(printed("star-9", "--set=stopping.max_rounds=3", code=1))
    assert re.search(r"✗ efficiency \d\.\de[+-]\d+ off relative to the largest; tolerance \d", text)


def test_a_surplus_is_not_called_balanced(printed):
    lines = printed("network-corn-5", "--set=mechanism.balance=weak")
    assert any(re.match(r"✓ taxes \d\.\d+ sum of taxes", line) for line in lines)
