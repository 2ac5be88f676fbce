"""A printed amount is the result's, however large its neighbours are."""

import random
import re

import pytest

import vicinal
from vicinal._base.amounts import format_amount, format_cell, format_decimals
from vicinal._show.outcome_text import format_declared_table, format_outcome

EDGES = [("large", "flat"), ("flat", "van")]
QUICK = {"lockstep": True, "out": False}


def assert_true(cell, amount, noise):
    error = abs(float(cell) - amount)
    assert error <= 0.005 + 1e-15 * abs(amount), (cell, amount)
    assert error <= 0.05 * abs(amount) or abs(amount) < noise, (cell, amount)
    assert "e+" not in cell


@pytest.mark.parametrize(
    ("number", "amount", "cell", "hundredths"),
    [
        (16209.512, "16210", "16209.51", "16209.51"),
        (-8954670.004, "-8954670", "-8954670", "-8954670.00"),
        (999999.999, "1000000", "1000000", "1000000.00"),
        (987654321012345.0, "987654321012345", "987654321012345", "987654321012345.00"),
        (2e15, "2e+15", "2e+15", "2e+15"),
        (0.00432, "0.00432", "0.00432", "0.0043"),
        (-0.0, "0", "0", "0.00"),
        (float("inf"), "inf", "inf", "inf"),
        (float("nan"), "nan", "nan", "nan"),
    ],
)
def test_an_amount_keeps_the_digits_before_its_point(number, amount, cell, hundredths):
    assert format_amount(number, 4) == amount
    assert (format_cell(number), format_decimals(number, 2)) == (cell, hundredths)


@pytest.mark.extended(but=["9"])
@pytest.mark.parametrize("exponent", [9, 0, 2, 4, 6, 7])
def test_printed_bills_and_periods_read_back_as_the_result(exponent):
    draw = random.Random(exponent).uniform
    small = 10 ** draw(-3, 0)
    large = small * 10**exponent
    devices = {
        "large": {"device": "load", "power": [large * draw(0.5, 1) for _ in range(3)]},
        "flat": {"device": "load", "power": [small * draw(0.1, 1) for _ in range(3)]},
        "van": {"device": "load", "power": [small * draw(-1, 1) for _ in range(3)]},
    }
    environment = {
        "periods": 3,
        "tariff": [draw(0.1, 0.4) for _ in range(3)],
        "limits": {"line": {"upper": 4 * large}},
    }
    result = vicinal.run(EDGES, "clearing", utilities=devices, environment=environment, **QUICK)
    assert result.passed
    for agent, *cells in format_declared_table(result, "bills", None).rows:
        bill = result.bills[agent]
        for cell, amount in zip(cells, bill.values(), strict=True):
            assert_true(cell, amount, noise=1e-6 * max(1, bill["total"]))
    periods = format_declared_table(result, "periods", None)
    for cells, row in zip(periods.rows, result.numbers["by_period"], strict=True):
        for cell, amount in zip(cells, (x for key, x in row.items() if key != "hours"), strict=True):
            assert_true(cell, amount, noise=1e-6)


@pytest.mark.parametrize("units", [{}, {"amount": "MW"}])
@pytest.mark.parametrize("exponent", [0, 5, 9])
def test_printed_shares_read_back_as_the_result(exponent, units):
    small = 10 ** random.Random(exponent).uniform(-3, 0)
    shares = {"large": small * 10**exponent, "flat": small, "van": small / 3}
    links = {f"to-{i}": share for i, share in shares.items()}
    environment = {"links": links, "hosted": True, "needs": {i: [f"to-{i}"] for i in shares}}
    overrides = {"units": units} if units else {}
    result = vicinal.run(EDGES, "maxmin", environment=environment, overrides=overrides, **QUICK)
    table = format_outcome(result, 10)
    for row in table.rows:
        assert_true(row[table.numeric.index(True)], result.allocation[row[0]][0], noise=0)
    assert not re.search(r"\de\+0[1-9]", result.report())
