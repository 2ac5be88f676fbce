"""Test the cells of the outcome's tables, on made-up results."""

import pytest

from tests.runner.results import column, quantity, result_showing
from tests.show.built_runs import build_result
from vicinal._show.outcome_text import (
    estimate_rounding_error,
    format_declared_table,
    format_outcome,
    get_outcome_table,
)
from vicinal.interface.legend import Quantity

EUROS = {"units": {"amount": "kW", "money": "EUR"}}
LIMIT = 10  # Any limit on the rows also abbreviates the cells.


def by_title(table):
    return {title: [row[k] for row in table.rows] for k, title in enumerate(table.header) if title != "agent"}


def cells(*columns, limit=LIMIT, private=True, **other):
    return by_title(format_outcome(result_showing(*columns, **other), limit, private=private))


def test_two_goods_have_a_column_each_and_missing_values_are_empty():
    shares = column("share", {"a": [1.23456789, -0.0], "b": [None, 12345678]}, names=["gas", "oil"])
    assert cells(shares) == {"share gas": ["1.23457", ""], "share oil": ["0", "12345678"]}


@pytest.mark.parametrize(
    ("value", "limit", "expected"),
    [
        ([3, 0, 5], LIMIT, "3, 0, 5"),
        ([3, 0, 5, 0, 7, 8], LIMIT, "3, 0, 5, 0 and 2 more"),
        ([3, 0, 5, 0, 7, 8], None, "3, 0, 5, 0, 7, 8"),
        ({"p": 3, "q": 0, "r": -5, "s": 0}, LIMIT, "p 3, q 0, r -5, s 0"),
        ({"p": 3, "q": 0, "r": -5, "s": 0, "t": 7}, LIMIT, "p 3, r -5, t 7"),
        ({"p": 3, "q": 0, "r": -5, "s": 0, "t": 7}, None, "p 3, q 0, r -5, s 0, t 7"),
        (dict.fromkeys("pqrst", 0), LIMIT, "p 0, q 0, r 0, s 0 and 1 more"),
        ({0: 3, 7: 4, 9: 5}, LIMIT, "0 3, 7 4, 9 5"),
        ({7: 3, 1: 4, 9: 5}, LIMIT, "7 3, 1 4, 9 5"),
    ],
)
def test_each_entry_of_a_long_vector_can_be_identified(value, limit, expected):
    assert cells(column("x", {"a": value}), limit=limit) == {"x": [expected]}


def test_a_lottery_lists_the_possible_options_from_the_likeliest():
    chances = column("chance", {"a": [0.25, 0.0, 0.7498, 0.0002]}, "lottery", names=list("pqrs"))
    coin = column("coin", {"a": [0.4, 0.6]}, "lottery", names=list("ht"))
    assert cells(chances, coin) == {"chance": ["r 75.0%, p 25.0%, s <0.1%"], "coin": ["t 60.0%, h 40.0%"]}


def test_equal_actions_in_a_row_form_a_span_of_stages():
    played = column("played", {"a": [0, 0, 0, 1, 0, 0]}, "actions", names=["wait", "go"])
    assert cells(played) == {"played": ["wait in stages 1 to 3, go in stage 4, wait in stages 5 to 6"]}


@pytest.mark.parametrize(("limit", "listed"), [(LIMIT, 8), (None, 10)])
def test_what_all_voters_share_is_said_once_with_the_winner_first(limit, listed):
    options = list("pqrstuvwxy")
    result = result_showing(
        column("elected", {"a": 1, "b": 1}, "winner", names=options),
        column("chance", dict.fromkeys("ab", (0.1,) * 10), "lottery", names=options),
        column("tokens", {"a": 3, "b": 3}),
        outcome_summary=["the tally"],
    )
    outcome = format_outcome(result, limit)
    assert outcome.common[:2] == ["winner: q", "the tally"]
    assert outcome.common[2].count("10.0%") == listed
    assert "winner" not in outcome.common[2]
    assert by_title(outcome) == {"tokens": ["3", "3"]}


def test_different_winners_are_listed_by_agent():
    assert cells(column("elected", {"a": 1, "b": 0}, "winner", names=["p", "q"])) == {"elected": ["q", "p"]}


@pytest.mark.parametrize(
    ("amounts", "limit", "expected"),
    [
        ([1.5, -0.25], LIMIT, {"pays (EUR)": ["1.50", ""], "receives (EUR)": ["", "0.25"]}),
        ([1.5, -1e-9], LIMIT, {"pays (EUR)": ["1.50", "0.00"]}),
        ([1.5, -0.001], LIMIT, {"pays (EUR)": ["1.50", ""], "receives (EUR)": ["", "0.001"]}),
        ([1.5, -0.001], None, {"pays (EUR)": ["1.5", ""], "receives (EUR)": ["", "0.001"]}),
        ([[-1.5], [None]], LIMIT, {"receives (EUR)": ["1.50", ""]}),
    ],
)
def test_payments_in_a_currency_are_split_by_their_displayed_sign(amounts, limit, expected):
    fee = column("fee", dict(zip("ab", amounts, strict=True)), "payment")
    assert cells(fee, limit=limit, presentation=EUROS) == expected


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (-1234.567, 0.004, ["-1234.57", "0.004"]),
        (0.012345, -0.0002, ["0.0123", "-0.0002"]),
        (0.0, 0.0, ["0.00", "0.00"]),
        (2.5e-9, 0.0, ["2.5e-09", "0"]),
        ("on", "off", ["on", "off"]),
    ],
)
def test_amounts_with_a_unit_keep_three_digits_of_the_largest(first, second, expected):
    shown = cells(column("allocation", {"a": first, "b": second}), presentation=EUROS)
    assert list(shown.values()) == [expected]


def test_rounding_errors_scale_with_the_largest_utility_and_share():
    quantities = [quantity("x", {"a": [-50.0], "b": [0.0, 2.0]}, share=True), quantity("y", {"a": [900.0]})]
    utilities = {"utility": {"a": 3.0, "b": -2e12}}
    result = result_showing(quantities=quantities, presentation=utilities)
    errors = [estimate_rounding_error(result, name) for name in ("tax", "payment", "price", "allocation")]
    assert errors == pytest.approx([2, 2, 2 / 50, 0])
    assert estimate_rounding_error(result_showing(presentation=utilities), "price") == 0


@pytest.mark.parametrize(("limit", "noise"), [(LIMIT, "0"), (None, "-1e-14")])
def test_only_the_abbreviated_table_hides_rounding_errors(limit, noise):
    tax = column("tax", {"a": -1e-14, "b": -2.0, "c": [None]}, "payment")
    shown = cells(tax, column("payment", {"a": "cash"}), limit=limit, presentation={"utility": {"b": 5.0}})
    assert (shown["tax"], shown["payment"]) == ([noise, "-2", ""], ["cash", "", ""])


def test_utilities_are_shown_only_where_private_numbers_may_be():
    tax = column("tax", {"a": 2.0}, "payment")
    utility = {"utility": {"a": 5.0}}
    assert cells(tax, presentation=utility) == {"tax": ["2"], "utility": ["5"], "payoff": ["3"]}
    assert cells(tax, presentation=utility, private=False) == {"tax": ["2"]}


def test_the_optimum_follows_the_column_that_it_belongs_to():
    reached = {"a": [1, 2], "b": [3]}
    quantities = [
        quantity("load", {"line": [1]}, targets={"line": [9]}, of="link"),
        quantity("recorded", {}, targets={"a": [9]}),
        quantity("untargeted", reached),
        quantity("x", reached, targets={"a": [5, 6], "b": [7]}),
    ]
    partly_equal = column("w", {"a": 0, "b": 3})
    columns = [partly_equal, column("x", {"a": {"p": 1, "q": 2}, "b": {"p": 3}}), column("y", {"a": 0})]
    shown = cells(*columns, quantities=quantities, limit=None)
    assert list(shown) == ["w", "x p", "x q", "optimum p", "optimum q", "y"]
    assert (shown["optimum p"], shown["optimum q"]) == (["5", "7"], ["6", ""])


def test_control_characters_in_names_become_spaces():
    result = result_showing(column("x", {"a": 1}), presentation={"labels": {"a": "An\x1bn\ne"}})
    assert format_outcome(result, None).rows == [["An n e", "1"]]


def test_bills_replace_the_columns_and_come_with_the_summary_of_a_payment_rule():
    stated = {
        "bills": {"a": {"total": 1}, "b": {"total": 2}, "c": {"total": 3}},
        "presentation": {"tables": [["bills", "bills"]], "labels": {"b": "Bo"}},
        "payment_summary": ["a deficit"],
    }
    outcome = format_outcome(result_showing(column("x", {"a": 9}), **stated, payment_rule="vcg"), 2)
    assert (outcome.common, outcome.rows, outcome.omitted) == (["a deficit"], [["a", "1"], ["Bo", "2"]], 1)
    assert format_outcome(result_showing(**stated), 2).common == []


@pytest.mark.parametrize(
    ("scale", "values", "expected"),
    [
        (None, [1.234567, 2.0], ["1.2346", "2.0000"]),
        (None, [3.000001, -1e-9], ["3", "0"]),
        (None, [0.5, 2.0], ["0.50", "2.00"]),
        (0.02, [0.01234567], ["0.012346"]),
        (5000.0, [1234.567], ["1234.57"]),
        (2e6, [1234567.0], ["1234567"]),
        (2000.0, [2000.0, 0.004, 1e-8], ["2000", "0.004", "0"]),
        (1e-9, [1.234567e-9], ["1.2346e-09"]),
        (1e25, [1.234567e25], ["1.23457e+25"]),
        (2e6, [1234567], ["1234567"]),
    ],
)
def test_a_declared_table_keeps_five_digits_of_each_columns_scale(scale, values, expected):
    result = result_showing(
        presentation={"extra_tables": [["periods", "periods"]]},
        periods=[{"load.line_1": x} for x in values],
        column_scales={"periods": {"load.line_1": scale}},
    )
    assert by_title(format_declared_table(result, "periods", None)) == {"load line_1": expected}


def test_people_read_agents_in_the_order_of_their_numbers():
    names = ["-2", "-1", "1", "2", "10", "bus2", "bus10"]
    result = build_result([Quantity("x", "x", "X", "kW", {name: [1.0] for name in sorted(names)})])
    assert [row[0] for row in format_outcome(result, None).rows] == names
    assert list(get_outcome_table(result).rows) == sorted(names)  # as in files and frames
