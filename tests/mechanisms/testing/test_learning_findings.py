"""Test the numbers of the findings about a learning rule, with rules whose errors are known."""

from dataclasses import replace

import numpy as np
import pytest

from tests.mechanisms.testing.test_learning import Halving
from tests.mechanisms.testing.toy import PAIR, make_instance
from vicinal.interface.learning import Cournot
from vicinal.mechanisms.testing import check_learning, equilibrium
from vicinal.mechanisms.testing import learning_checks as checks

both_signs = pytest.mark.parametrize("sign", [1.0, -1.0])


def distorting(change, spread=lambda rounds: 0.0):
    """Return a rule that believes the latest messages, but applies ``change`` to that of one sender."""

    class Rule(Cournot):
        rounds = 0

        def update(self, messages):
            self.rounds += 1
            return messages | {"n01": change(messages["n01"])}

        def spread(self, agent):
            return spread(self.rounds)

    return Rule


def shift_one_entry(by):
    def shift(message):
        shifted = message.copy()
        shifted[1, 1] += by
        return shifted

    return shift


def test_a_correct_rule_passes_every_check():
    report = check_learning(Halving, rounds=15)
    assert report.broken == report.unchecked == ()


@pytest.mark.parametrize("change", [np.ndarray.tolist, np.transpose, shift_one_entry(np.inf)])
def test_one_wrong_belief_makes_a_rule_malformed(change):
    assert checks.check_beliefs_well_formed(distorting(change), 0).broken


def test_a_belief_about_a_stranger_makes_a_rule_malformed():
    class Invents(Cournot):
        def update(self, messages):
            return messages | {"nobody": messages["n01"]}

    assert checks.check_beliefs_well_formed(Invents, 0).broken


def test_a_removed_message_counts_as_modified():
    class Consumes(Cournot):
        def update(self, messages):
            return {"n01": messages.pop("n01"), **messages}

    assert checks.check_history_unmodified(Consumes, 0).broken


def test_shared_state_is_found_although_each_new_instance_clears_it():
    history = []

    def make():
        history.clear()
        return distorting(lambda message: history.append(message) or np.mean(history, axis=0))()

    assert checks.check_beliefs_deterministic(make, 0).broken


@pytest.mark.parametrize("seed", range(4))
def test_the_distance_from_the_hull_is_relative_to_the_largest_entry_heard(seed):
    heard = []

    def shift_the_first(message):
        heard.append(message)
        return message + 1e-6 * (len(heard) == 1)

    finding = checks.check_beliefs_in_convex_hull(distorting(shift_the_first), seed)
    assert f" {finding.number * abs(heard[0]).max():.3g} " in finding.reason


def test_a_belief_within_the_range_of_each_entry_can_be_outside_the_hull():
    heard = []
    rule = distorting(lambda message: heard.append(message) or np.max(heard, axis=0))
    assert checks.check_beliefs_in_convex_hull(rule, 0).broken


@pytest.mark.parametrize("seed", range(4))
def test_three_halvings_leave_an_eighth_of_the_old_belief(seed):
    class HalvesForOneSender(Halving):
        def update(self, messages):
            return messages | {"n01": super().update(messages)["n01"]}

    assert checks.check_learns_repeated_message(HalvesForOneSender, seed, 3).number == pytest.approx(1 / 8)


@both_signs
@pytest.mark.parametrize(("understated_after", "excess"), [(None, 0), (1, 0.3), (14, 0.3)])
def test_a_spread_must_cover_the_error_after_every_round(sign, understated_after, excess):
    rule = distorting(shift_one_entry(sign * 0.7), lambda rounds: 0.4 if rounds == understated_after else 0.7)
    assert checks.check_spread_bounds_memory(rule, 0, 1).number == pytest.approx(excess)


@pytest.mark.parametrize("spread", [0.0, -1e-300])
def test_a_spread_may_ignore_rounding_but_not_be_negative(spread):
    rule = distorting(lambda message: message * (1 + 0.9e-9), lambda rounds: spread)
    assert checks.check_spread_bounds_memory(rule, 0, 1).broken == (spread < 0)


@both_signs
def test_convergence_is_the_fraction_of_the_largest_distance_that_remains(sign):
    nash = sign * np.array([[8.0, 1.0]])
    toy = make_instance(
        PAIR,
        opening=lambda self: np.ones((1, 2)),
        view=lambda self, messages: messages[PAIR[self.agent][0]],
        best_response=lambda self, view: (view + nash) / 2,
    )
    assert (
        checks.check_converges_to_nash(Cournot, replace(toy, nash=dict.fromkeys(PAIR, nash)), 3).number
        == 1 / 8
    )


def test_contracts_without_an_equilibrium_are_refused(monkeypatch):
    monkeypatch.setattr(equilibrium, "_MAX_FINAL_ROUNDS", 5)
    toy = make_instance(PAIR, best_response=lambda self, view: view + 1)
    with pytest.raises(ValueError, match="no Nash message"):
        check_learning(Cournot, build=toy.build, in_neighbours=PAIR)
