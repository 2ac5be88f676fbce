"""The fit of a power such as s**2.2, whose small tail looks like noise, does not fall at 0."""

import pytest

from vicinal.node.protocol._rules.utility_tables import FOLLOWS_POWER
from vicinal.node.utilities._fitted_slope import fit_pieces
from vicinal.node.utilities._function import FunctionValuation


def cost(x):
    return -(x**2.6)


@pytest.mark.parametrize("exponent", [1.05, 2, 2.05, 2.1, 2.2, 2.6, 3, 4.1, 4.5, 4.9, 6.5])
@pytest.mark.parametrize("sign", [1, -1])
def test_the_fit_of_a_power_leaves_zero_in_its_direction(exponent, sign):
    pieces = list(fit_pieces(lambda s: sign * s**exponent, 0.0, 1.0, False, follows_power=True))
    assert sign * pieces[0].slope(pieces[0].low) >= -pieces[0].error
    for x in (0.01, 0.1, 0.9):
        piece = next(piece for piece in pieces if x <= piece.high)
        assert piece.slope(x) == pytest.approx(sign * exponent * x ** (exponent - 1), rel=1e-6, abs=1e-9)


def test_an_input_of_version_0_15_keeps_its_fit():
    # The agents' scales come from this slope, so with another one, an agent could not replay its store.
    table = {"function": f"{__name__}:cost", "_most": 9.0}
    assert FunctionValuation(table).slope(0.0) == pytest.approx(4.977e-08, rel=1e-3)
    assert FunctionValuation(table | {FOLLOWS_POWER: True}).slope(0.0) <= 0.0
