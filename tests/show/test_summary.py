"""Test the summary of amounts and the plain checks of a passed run, on made-up results."""

import re
from dataclasses import replace

import pytest

import vicinal
from tests.runner.results import column, quantity, result_showing
from vicinal._show.outcome_summary import summarise_amounts, value_range_lines
from vicinal._show.plain_checks import list_plain_checks
from vicinal.interface.checks import inapplicable, measured, shown, unchecked
from vicinal.interface.legend import Legend
from vicinal.interface.mechanism import PRIVATE_INPUTS


def facts(lines):
    """Reduce each line to its numbers, its names in capitals, and the direction of each transfer."""
    pattern = r"-?\d[\d.e-]*|[A-Z]+|get|give|pays|receives"
    return [" ".join(re.findall(pattern, line)) for line in lines]


def summary(*quantities, **presentation):
    return facts(summarise_amounts(result_showing(quantities=quantities, presentation=presentation)))


def of_agents(*values):
    return {agent: x if isinstance(x, list) else [x] for agent, x in zip("ABCDE", values, strict=False)}


@pytest.mark.parametrize(
    ("shares", "presentation", "expected"),
    [
        ([3, 7, 2, -4, -1], {}, ["3 get 2 C 7 B", "2 give 1 E 4 D"]),
        ([3, 7, 2], {"units": {"amount": "W"}}, ["3 get 2 W C 7 W B 12 W"]),
        ([3, 0.5], {"suppliers": ["B"], "labels": {"B": "MILL"}}, ["A get 3", "MILL give 0.5"]),
        ([3, 3, 0], {}, ["2 get 3"]),
        ([-5, 1e-12, -1e-12], {}, ["A give 5"]),
        ([1e-12], {}, ["A get 1e-12"]),
        ([0, 0], {}, []),
        ([[3, 5], [4]], {"names": {"good": ["GAS"]}}, ["GAS 2 get 3 A 4 B", "1 A get 5"]),
        ([[6, 7, 8, 9]], {}, ["0 A get 6", "1 A get 7", "2 A get 8"]),
        ([], {}, []),
    ],
)
def test_shares_are_summarised_by_their_extremes(shares, presentation, expected):
    assert summary(quantity("allocation", of_agents(*shares), share=True), **presentation) == expected


@pytest.mark.parametrize(
    ("taxes", "currency", "expected"),
    [
        ([1, 2.345, -3, -1, []], "", ["B pays 2.345 C receives 3"]),
        ([1234.56, -0.004], "EUR", ["A pays 1234.56 EUR B receives 0.004 EUR"]),
        ([0, 0.5], "", ["B pays 0.5"]),
        ([0, -2], "", ["B receives 2"]),
        ([1e-14, -1e-14], "", []),
        ([[], []], "", []),
    ],
)
def test_money_is_summarised_by_who_pays_and_receives_most(taxes, currency, expected):
    result = result_showing(
        column("tax", {}, "payment"),
        quantities=[quantity("tax", of_agents(*taxes), money=True)],
        presentation={"units": {"money": currency}, "utility": {"A": 1.0}},
    )
    assert facts(summarise_amounts(result)) == expected


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([2, -3, 5, []], ["-3 5"]),
        ([2.00001, 2], ["2"]),
        ([-0.0], ["0"]),
        ([[4, 9], [5, 8]], ["4 5 0 8 9 1"]),
        ([[9] * 6], ["9 0 9 1 9 2 9 3 9 4 9 5"]),
        ([[9] * 7], []),
        ([[4, 9], [5]], []),
        ([[]], []),
    ],
)
def test_other_values_are_summarised_by_the_range_of_each_entry(values, expected):
    assert summary(quantity("x", of_agents(*values))) == expected


def test_after_two_quantities_only_shares_prices_and_money_are_summarised():
    assert summary(
        quantity("load", {"line": [9]}, of="link"),
        quantity("x", of_agents(1)),
        quantity("y", of_agents(2)),
        quantity("z", of_agents(3)),
        quantity("price", of_agents(4)),
        quantity("gas", of_agents(5), share=True),
        quantity("fee", of_agents(6), money=True),
    ) == ["1", "2", "4", "A get 5", "A pays 6"]


def test_links_and_errors_are_not_summarised():
    quantities = [quantity("load", {"line": [9]}, of="link"), quantity("error", of_agents(1), log=True)]
    assert list(value_range_lines(quantities, Legend())) == []


def test_a_legend_takes_the_place_of_the_stored_roles():
    result = result_showing(quantities=[quantity("x", of_agents(2), share=True)])
    assert facts(summarise_amounts(result, Legend(givers=frozenset("A")))) == ["A give 2"]


def test_bills_are_summarised_by_their_totals():
    bills = {"A": {"total": -2.0}, "B": {"total": 5.0}}
    result = result_showing(bills=bills, presentation={"tables": [["bills", "bills"]]})
    assert facts(summarise_amounts(result)) == ["B pays 5 A receives 2"]


def test_choices_have_no_summary_of_amounts():
    lottery = column("chance", {"A": [1.0]}, "lottery", names=["p"])
    assert summarise_amounts(result_showing(column("tokens", {"A": 3}), lottery)) is None
    assert summarise_amounts(result_showing(outcome_summary=["the tally"])) is None


def restate(*checks, **numbers):
    return list(list_plain_checks(result_showing(checks=checks, **numbers)))


def test_checks_that_say_more_than_a_rounding_error_are_not_restated():
    checks = [
        measured("taxes", 2e-6, 1, "large"),
        measured("taxes", -2e-6, 1, "large and negative"),
        measured("taxes", 1e-9, 1, "small only in relation", value="2.0e-03"),
        replace(measured("taxes", 0, 1, "without a number"), number=None),
        measured("xi", 0.5, 1, "a constant with a verdict"),
        unchecked("taxes", "without a verdict", 1e-9),
        inapplicable("feasibility", "not promised"),
        shown("taxes", 0.25, "large, beside a verdict"),
        shown("efficiency", 1.5e-9, "common, but not guaranteed"),
        shown("gap", 1e-9, "small only in relation", value="3 kW"),
    ]
    assert restate(*checks) == checks


def test_constants_and_rates_are_shown_only_without_a_guarantee():
    checks = [shown("xi", 0.5), shown("observed rate", 0.9), measured("contraction", 0.9, 1, "")]
    assert restate(*checks, guaranteed=False) == checks
    assert restate(*checks, guaranteed=True) == []
    assert restate(inapplicable("contraction", ""), guaranteed=False) == []


def test_rounding_errors_give_way_to_statements():
    checks = restate(
        measured("own", -1e-9, 1, "why", statement="all is well"),
        shown("own", 1e-9, value="3 kW"),
        shown("noise", 1.5e-9),
        measured("tiny", 1e-6, 1, "why"),
        measured("exact", 0.0, 1, "why"),
        shown("figure", 2, "why", statement="its meaning"),
    )
    assert [(check.name, check.text, check.reason) for check in checks] == [
        ("own", "passed", "all is well"),
        ("tiny", "negligible", "why"),
        ("exact", "none", "why"),
        ("figure", "2", "its meaning"),
    ]


@pytest.mark.parametrize(("environment", "reference"), [("network", "solver"), (PRIVATE_INPUTS, "optimum()")])
def test_efficiency_says_what_it_was_compared_with(environment, reference):
    result = result_showing(checks=[measured("efficiency", 1e-9, 1, "")])
    result.family.environments = (environment,)
    (check,) = list_plain_checks(result)
    assert reference in check.reason


@pytest.mark.parametrize(
    ("values", "line"),
    [((50.018, 50.024), "values: 50.018 to 50.024"), ((50.02, 50.0200001), "values: 50.02")],
)
def test_close_values_of_a_function_get_the_digits_that_tell_them_apart(values, line):
    def keep(config):
        yield vicinal.Say(0)
        return config.private

    result = vicinal.run([(0, 1)], keep, private=dict(enumerate(values)), lockstep=True, out=False)
    assert summarise_amounts(result) == [line]
