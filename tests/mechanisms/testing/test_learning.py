"""Test that the built-in learning rules pass ``check_learning``, and that each deliberately faulty rule
(mutant) fails the expected check.
"""

import numpy as np
import pytest

from vicinal.interface.learning import Cournot, Exponential, Fictitious, KPeriod
from vicinal.interface.learning.dynamics import OWN
from vicinal.mechanisms.testing import BrokenLaw, check_learning, samples


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    "make",
    [Cournot, lambda: KPeriod(1), lambda: KPeriod(3), lambda: KPeriod(10), Fictitious, Exponential],
    ids=["cournot", "1-period", "3-period", "10-period", "fictitious", "exponential"],
)
def test_standard_dynamics_pass_all_checks(make):
    report = check_learning(make)
    report.raise_if_broken()
    assert report.unchecked == ()


class Halving:
    """A correct learning rule that averages the latest message with its previous belief. Most of the faulty
    rules in this file derive from it.
    """

    def __init__(self):
        self.memory, self.newest = {}, {}

    def update(self, messages):
        self.newest = {j: message.copy() for j, message in messages.items()}
        self.memory = {j: (message + self.memory.get(j, message)) / 2 for j, message in messages.items()}
        return self.memory

    def spread(self, agent):
        return float(np.abs(self.memory[agent] - self.newest[agent]).max())

    def state(self):
        return self.memory

    def restore(self, state):
        self.memory = dict(state)


class ForgetsANeighbour(Halving):
    def update(self, messages):
        belief = super().update(messages)
        return {j: belief[j] for j in sorted(belief)[:1]}


class Single(Halving):
    def update(self, messages):
        return {j: message.astype(np.float32) for j, message in super().update(messages).items()}


class SharesMemory(Cournot):
    """A mutant that stores the last messages in a class attribute shared by all instances."""

    def spread(self, agent):
        return 100.0

    last: dict = {}  # noqa: RUF012 - the shared state is the deliberate defect

    def update(self, messages):
        belief = {
            j: (message + self.last.get((j, message.shape), message)) / 2 for j, message in messages.items()
        }
        self.last.update({(j, message.shape): message.copy() for j, message in messages.items()})
        return belief


class Dice(Halving):
    rng = np.random.default_rng()

    def update(self, messages):
        # Keep the noise tiny, so that this faulty rule still passes the check that beliefs lie in the convex
        # hull of past messages.
        return {
            j: message - 1e-14 * self.rng.random() * message
            for j, message in super().update(messages).items()
        }


class WritesIntoWhatItHears(Halving):
    def update(self, messages):
        belief = {j: message.copy() for j, message in super().update(messages).items()}
        for message in messages.values():
            message *= 0.5
        return belief


class MutatesReceivedArrays(Halving):
    """A faulty learning rule that stores received arrays without copying them, and later modifies them in
    place.
    """

    def update(self, messages):
        self.newest = {j: message.copy() for j, message in messages.items()}
        for j, message in messages.items():
            if j in self.memory:
                self.memory[j] += message
                self.memory[j] /= 2
            else:
                self.memory[j] = message
        return {j: self.memory[j].copy() for j in messages}

    def restore(self, state):
        self.memory = {j: message.copy() for j, message in state.items()}


class Extrapolates(Cournot):
    """A faulty learning rule that predicts each message by adding 30 % of its last change."""

    def spread(self, agent):
        return 100.0

    def __init__(self):
        self.before = {}

    def update(self, messages):
        belief = {
            j: message + 0.3 * (message - self.before.get(j, message)) for j, message in messages.items()
        }
        self.before = {j: message.copy() for j, message in messages.items()}
        return belief

    def state(self):
        return self.before

    def restore(self, state):
        self.before = dict(state)


class Stubborn(Halving):
    """A faulty learning rule that never forgets: a sender's first message always has the weight 1/4 in the
    prediction of its next message.
    """

    def __init__(self):
        self.memory = {}

    def update(self, messages):
        self.newest = {j: message.copy() for j, message in messages.items()}
        for j, message in messages.items():
            self.memory.setdefault(j, message.copy())
        return {j: 0.75 * message + 0.25 * self.memory[j] for j, message in messages.items()}


class Forgetful(Halving):
    """A mutant whose snapshot omits the agent's own message."""

    def state(self):
        return {j: message for j, message in self.memory.items() if j != OWN}


class SaysItRemembersNothing(Halving):
    def spread(self, agent):
        return 0.0


class NoState(Cournot):
    def state(self):
        return None


BROKEN = {
    ForgetsANeighbour: {"well formed"},
    Single: {"well formed"},
    SharesMemory: {"deterministic"},
    Dice: {"deterministic"},
    WritesIntoWhatItHears: {"messages untouched"},
    MutatesReceivedArrays: {"messages untouched"},
    Extrapolates: {"within what was heard"},
    Forgetful: {"snapshot and restore"},
    SaysItRemembersNothing: {"spread"},
    NoState: {"snapshot and restore"},
    Stubborn: {"adaptive", "converges"},
}


@pytest.mark.extended(but=["ForgetsANeighbour", "Single", "Forgetful", "NoState"])
@pytest.mark.parametrize("make", BROKEN, ids=lambda make: make.__name__)
def test_each_mutant_fails_its_check(make):
    broken = set(check_learning(make).broken)
    # The faulty rules that use randomness or shared state may fail more than their intended check. For
    # example, they may behave differently after a snapshot is restored.
    allowed = {
        Dice: {"snapshot and restore"},
        SharesMemory: {"snapshot and restore", "within what was heard"},
    }
    assert BROKEN[make] <= broken <= BROKEN[make] | allowed.get(make, set())


def test_a_state_of_other_than_plain_values_is_refused():
    class Odd(Cournot):
        def state(self):
            return {1, 2}

    with pytest.raises(TypeError):
        check_learning(Odd)


def test_a_dynamic_that_never_learns_does_not_converge():
    class Deaf(Cournot):
        def update(self, messages):
            return {j: np.zeros(message.shape) for j, message in messages.items()}

    broken = check_learning(Deaf).broken
    assert {"adaptive", "converges"} <= set(broken)


def test_check_uses_the_given_contracts():
    from tests.mechanisms.testing.mutants import builder

    in_neighbours = samples.ring(4)
    play = {
        "build": builder(),
        "in_neighbours": in_neighbours,
        "utilities": samples.quadratics(in_neighbours, eta=5.0),
    }
    check_learning(Cournot, **play).raise_if_broken()
    # Three rounds are too few to converge on this instance, so the report fails unless the convergence check
    # is skipped.
    report = check_learning(Cournot, rounds=3, **play)
    assert report.broken == ("converges",)
    with pytest.raises(BrokenLaw, match="distance to the Nash message is left"):
        report.raise_if_broken()
    check_learning(Cournot, rounds=3, without=["converges"], **play).raise_if_broken()
    with pytest.raises(ValueError, match="speed"):
        check_learning(Cournot, without=["speed"])
