"""A function's values at many amounts, and its errors, are those of one amount at a time."""

import math

import numpy as np
import pytest

from vicinal.node.utilities._fitted_slope import Undefined
from vicinal.node.utilities._function import FunctionValuation

FAULTY_AMOUNT = 1.2345


def entropy(x):
    return 4 * x - x * math.log(x)  # at 0 it has only a limit


def faulty(x, fault):
    if x != FAULTY_AMOUNT:
        return math.log(1 + x)
    if fault == "stop":
        raise StopIteration  # which would quietly end a ``map``
    return 1 / 0 if fault == "division" else float(fault)


@pytest.mark.parametrize("more", [{}, {"times": 0.3}, {"_start": 0.5}], ids=["plain", "times", "start"])
@pytest.mark.parametrize(
    "amounts", [[0.6, 1.0, 9.0], [0.0, 1.0], [0.1, 1.0], [1.0, 9.5]], ids=["inside", "zero", "low", "above"]
)
def test_many_values_have_the_bits_of_single_ones(amounts, more):
    valuation = FunctionValuation({"function": f"{__name__}:entropy", "_most": 9.0, **more})
    assert valuation.values(np.array(amounts)).tolist() == [valuation.value(x) for x in amounts]


@pytest.mark.parametrize(
    ("fault", "text"),
    [
        ("division", "raised ZeroDivisionError"),
        ("stop", "raised StopIteration"),
        ("nan", "is nan"),
        ("-inf", "is -inf"),
    ],
)
def test_a_failure_among_many_amounts_names_its_amount(fault, text):
    valuation = FunctionValuation({"function": f"{__name__}:faulty", "fault": fault, "_most": 9.0})
    with pytest.raises(Undefined, match=f"{text} at x = {FAULTY_AMOUNT}"):
        valuation.values(np.array([1.0, FAULTY_AMOUNT, 2.0]))


@pytest.mark.parametrize("fault", ["division", "nan"])
def test_a_failure_that_does_not_recur_is_raised_too(fault, monkeypatch):
    faults = [fault]

    def fails_once(x):
        return faulty(x, faults.pop()) if x == FAULTY_AMOUNT and faults else math.log(1 + x)

    monkeypatch.setitem(globals(), "fails_once", fails_once)
    valuation = FunctionValuation({"function": f"{__name__}:fails_once", "_most": 9.0})
    with pytest.raises(Undefined, match=f"at x = {FAULTY_AMOUNT}"):
        valuation.values(np.array([1.0, FAULTY_AMOUNT, 2.0]))
