"""Test ``vicinal deviate --search`` on scenarios that have, or could have, VCG payments."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from tests.mechanisms.vcg import problems
from vicinal._cli.entry_point import main
from vicinal._studies.deviate.input_search import search_false_inputs
from vicinal.mechanisms.goods._protocol import vcg
from vicinal.mechanisms.vcg import _report
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def search(scenario, agent, runs=8):
    (found,) = search_false_inputs(scenario_from_arguments(scenario), [agent], runs)
    return found


@pytest.mark.extended(but=["scenario0-a"])
@pytest.mark.parametrize(
    ("scenario", "agent"),
    [
        (problems.three_agents(), "a"),
        (problems.shared_battery(3), "a0000"),
        (problems.two_links(), "b"),
        (problems.generators(), "g1"),
    ],
)
def test_a_false_input_pays_in_the_market_but_not_with_vcg(scenario, agent):
    assert search(problems.with_payments(scenario, "market"), agent).pays
    found = search(scenario, agent)
    assert found.runs > found.skipped
    assert not found.pays


def test_the_vcg_tax_bounds_the_gain_in_the_market():
    found = search(problems.three_agents(payments="market"), "a")
    assert found.bound == pytest.approx(9 - 6.75, abs=1e-4)
    assert 0 < found.gain < found.bound


def test_the_exit_code_is_1_only_if_a_false_input_pays_with_vcg(monkeypatch):
    def deviate(rule):
        Path("case.json").write_text(json.dumps(problems.three_agents(payments=rule)))
        return main(["deviate", "case.json", "--search", "--agent", "a", "--runs", "8"])

    assert [deviate("market"), deviate("vcg")] == [0, 0]
    # Charge the market's tax, and keep the run's own checks from noticing.
    replace_tax = vcg.replace_tax
    monkeypatch.setattr(
        vcg, "replace_tax", lambda market, paid: replace_tax(market, replace(paid, tax=market.tax))
    )
    monkeypatch.setattr(_report, "list_payment_checks", lambda found: ())
    assert deviate("vcg") == 1
