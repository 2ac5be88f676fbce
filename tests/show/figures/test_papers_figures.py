"""The default figures of a dynamic game, and of taxes that need not balance."""

import pytest

import vicinal
from tests.show.figures.inspection import read_notes


@pytest.mark.extended("solves a game and draws a figure")
def test_actions_and_beliefs_share_an_axis_of_stages():
    actions, beliefs = vicinal.plot(vicinal.run("contribution-thesis-2", lockstep=True, plot=False)).axes
    assert actions.get_xlabel() == beliefs.get_xlabel() == "stage"
    assert actions.get_xlim() == beliefs.get_xlim()
    # A player abstains with probability 5/6, so the belief in its high cost grows by a fifth in each stage.
    assert beliefs.lines[0].get_ydata() == pytest.approx([0.5, 0.6, 0.72, 0.864, 1, 1])


@pytest.mark.extended("draws figures")
@pytest.mark.parametrize("balance", ["weak", "strong"])
def test_the_sum_of_taxes_is_an_error_only_if_it_must_be_zero(balance):
    result = vicinal.run(
        "network-corn-5", overrides={"mechanism.balance": balance}, lockstep=True, plot=False
    )
    labels = read_notes(vicinal.plot(result).axes[0])
    assert any("sum of taxes" in label for label in labels) == (balance == "strong")
