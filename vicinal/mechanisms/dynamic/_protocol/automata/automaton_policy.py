"""Verify and look up strategies that form a finite automaton."""

import functools
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic._protocol.automata.automaton import Automaton, by_type, measure_errors
from vicinal.mechanisms.dynamic._protocol.backward_recursion import PolicyTable
from vicinal.mechanisms.dynamic._protocol.policy import (
    EquilibriumPolicy,
    History,
    PolicyVerification,
    PublicBeliefs,
)

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame


def tabulate_automaton(automaton: Automaton) -> PolicyTable:
    """Return a table with a row for each state. Its payoffs are followed by the beliefs, the posteriors and
    the successors, so that it is sent, hashed and saved like any other table.
    """
    columns = np.concatenate([automaton.values, automaton.pi, automaton.mu, automaton.successors])
    return PolicyTable(columns.T.copy(), automaton.theta.T.copy())


def is_automaton_table(game: TypedGame, values: Array, theta: Array) -> bool:
    """Return whether two received arrays have the form that ``tabulate_automaton`` gives them."""
    states, profiles = len(theta), len(game.action_profiles())
    probabilities = int(np.dot(game.types, game.actions))
    width = 2 * sum(game.types) + probabilities + profiles
    if not states or (values.shape, theta.shape) != ((states, width), (states, probabilities)):
        return False
    return bool(np.isfinite(values).all() and np.isin(values[:, -profiles:], range(states)).all())


def to_public_beliefs(game: TypedGame, flat: Array) -> PublicBeliefs:
    """Split the beliefs of one state by player."""
    return tuple(tuple(belief.tolist()) for belief in by_type(game, flat))


class AutomatonPolicy(EquilibriumPolicy):
    """An endless game's policy with the table of ``tabulate_automaton``. It has no grid."""

    by_history = True

    @functools.cached_property
    def automaton(self) -> Automaton:
        table, types = self.tables[0], sum(self.game.types)
        values, pi, mu, successors = np.split(table.values.T, np.cumsum([types, types, len(table.theta.T)]))
        return Automaton(pi, table.theta.T, values, mu, successors.astype(np.int64))

    @functools.cached_property
    def _errors(self) -> tuple[Array, float]:
        return measure_errors(self.game, self.automaton, self.terms.loosest_update)

    def find_state(self, history: History) -> int:
        profiles = self.game.action_profiles()
        state = 0
        for profile in history:
            state = self.automaton.successors.item(profiles.index(profile), state)
        return state

    def beliefs_after(self, pi: PublicBeliefs, gamma: tuple[Array, ...], history: History) -> PublicBeliefs:
        return to_public_beliefs(self.game, self.automaton.pi[:, self.find_state(history)])

    def measure_equilibrium_error(self) -> PolicyVerification:
        regrets, bellman = self._errors
        worst_beliefs = to_public_beliefs(self.game, self.automaton.pi[:, regrets.argmax()])
        return PolicyVerification(float(regrets.max()), worst_beliefs, bellman)

    def action_probabilities(
        self, stage: int, pi: PublicBeliefs, history: History = ()
    ) -> tuple[Array, float]:
        state = self.find_state(history)
        return self.tables[0].theta[state], float(self._errors[0][state])

    def _flat_payoffs(self, stage: int, pi: PublicBeliefs, history: History) -> Array:
        return self.automaton.values[:, self.find_state(history)]
