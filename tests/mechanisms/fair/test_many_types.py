"""Test the judge of Clarke's taxes, which tries fewer reports if there are many types."""

from dataclasses import replace

import networkx as nx
import pytest

import vicinal
from vicinal.mechanisms.fair._evaluation import judge
from vicinal.mechanisms.fair._protocol import outcome_rules


def share(types):
    """Run one household of each type."""
    values = {k: 1.0 + k / types for k in range(types)}
    environment = {"valuation": "grid", "types": [*values.values()], "values": values, "cost": 0.1 / types}
    return vicinal.run(nx.star_graph(types - 1), "clarke", environment=environment, lockstep=True, out=False)


def deviation_check(result):
    return next(check for check in result.checks if check.name == "best-deviation")


def charge(monkeypatch, tax):
    """Make agents and judge alike charge ``tax(kind, right_tax)``."""
    right = outcome_rules.clarke_outcome

    def wrong(*arguments):
        outcome = right(*arguments)
        return replace(outcome, taxes=tuple(tax(*pair) for pair in enumerate(outcome.taxes)))

    monkeypatch.setattr(outcome_rules, "clarke_outcome", wrong)


def test_one_types_tax_has_the_bits_that_it_has_among_all():
    rules = {"valuation": "grid", "types": [1.0, 2.0, 3.5], "cost": 0.05, "minimum": 0.1, "capacity": 1.0}
    counts = (2, 1, 3)
    alone = tuple(outcome_rules.clarke_outcome(rules, counts, payer).taxes[payer] for payer in range(3))
    assert alone == outcome_rules.clarke_outcome(rules, counts).taxes


@pytest.mark.parametrize(("limit", "reports"), [(8, range(8)), (6, [0, 1, 4])])
def test_the_reason_says_which_reports_were_tried(monkeypatch, limit, reports):
    """At the limit 6, 216 steps allow 3 reports for each of 8 types with 8 steps each."""
    monkeypatch.setattr(judge, "_MAX_TYPES_FOR_ALL_REPORTS", limit)
    tried, right = set(), judge.payoff_function

    def observe(game, results, agent):
        def payoff(kind, round_):
            tried.add((agent, kind))
            return right(game, results, agent)(kind, round_)

        return payoff

    monkeypatch.setattr(judge, "payoff_function", observe)
    result = share(8)
    assert result.passed
    assert {kind for agent, kind in tried if agent == "0"} == set(reports)
    assert ("1 on either side" in deviation_check(result).reason) == (limit < 8)


@pytest.mark.extended("large instances")
@pytest.mark.parametrize(("types", "reach"), [(64, None), (65, 31)])
def test_every_report_is_tried_up_to_64_types(types, reach):
    result = share(types)
    assert result.passed
    assert result.numbers.get("report_reach") == reach


@pytest.mark.parametrize(
    "tax",
    [lambda _, right: 0.5 * right, lambda _, right: 2.0 * right, lambda kind, right: right - (kind == 5)],
    ids=["too low", "too high", "one type's"],
)
def test_few_reports_still_show_a_wrong_tax(monkeypatch, tax):
    monkeypatch.setattr(judge, "_MAX_TYPES_FOR_ALL_REPORTS", 2)
    charge(monkeypatch, tax)
    assert deviation_check(share(12)).verdict == "fail"
