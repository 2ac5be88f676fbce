"""Solve best responses and Bayes' rule together, for an automaton whose successors are fixed.

The method is Levenberg and Marquardt's. Its constants were tuned on the thesis' game and on random ones.
"""

import math
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic._protocol.automata import automaton as automata
from vicinal.mechanisms.dynamic._protocol.automata.automaton import Automaton, by_action, by_type, drop_small
from vicinal.mechanisms.dynamic._protocol.beliefs import bayes_rule_terms
from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array, Index, sum_in_order

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame

MAX_STEPS = 60
# The method gives up if its error has not fallen by a fifth in this many steps.
STALL_STEPS = 10
# The largest change of a probability in one step.
LONGEST_STEP = 0.3
# The factor by which a step may raise the error. Steps that must lower it crawl.
MAX_RISE = 100.0
FIRST_DAMPING = 0.001
DIFFERENCE_STEP = 1e-8
# The weights of a lost payoff and of a sum of action probabilities, against a single probability.
LOSS_WEIGHT, SUM_WEIGHT = 0.3, 3.0


class AutomatonEquations:
    """The conditions for an equilibrium near the automaton ``start``.

    A point holds the beliefs, payoffs, action probabilities and posteriors, with a column for each state.
    The prior is fixed, and so is every belief of 0 or 1.
    """

    def __init__(self, game: TypedGame, start: Automaton) -> None:
        self._game, self._successors = game, start.successors
        self._unit = (1.0 - game.delta) * game.largest_reward
        types, states = start.pi.shape
        self._ends = np.cumsum([types, types, len(start.theta), len(start.mu)])
        self._start = np.concatenate([start.pi, start.values / self._unit, start.theta, start.mu])
        self._free = (self._start > 0) & (self._start < 1)
        self._free[types : self._ends[2]] = True
        self._free[:types, 0] = False
        # The number of each unknown, or -1 for a fixed entry.
        self._numbers = np.where(self._free, np.cumsum(self._free).reshape(-1, states) - 1, -1)
        # A state's equations read its own entries, and the beliefs and payoffs of its successors.
        index = np.arange(self._start.size).reshape(-1, states)
        self._inputs = np.concatenate([index, index[: 2 * types, start.successors].reshape(-1, states)])

    def solve(self) -> tuple[Automaton, float]:
        """Return the best automaton found, and the norm of its residuals."""
        best = point = self._start
        errors = [self._error(point)]
        damping = FIRST_DAMPING
        while len(errors) < MAX_STEPS and errors[-1] >= 0.1 * automata.SAME_BELIEF:
            if min(errors) > 0.8 * min(errors[:-STALL_STEPS], default=math.inf):
                break
            step = np.zeros_like(point)
            step[self._free] = self._eliminate(self._linearise(point), max(damping * errors[-1], 1e-11))
            limited_part = step[self._ends[1] :]
            excess = max(1.0, np.abs(limited_part).max() / LONGEST_STEP)
            tried = point - step / excess
            if (error := self._error(tried)) <= min(errors):
                best = tried
            if error < MAX_RISE * min(errors):
                point = tried
                damping /= 4
            else:
                error = errors[-1]
                damping *= 10
            errors.append(error)
        pi, values, theta, mu, _ = np.split(best, self._ends)
        noise = min(0.03, max(1e-9, 10 * min(errors)))  # a probability that cannot be told from 0
        theta, mu = drop_small(self._game, theta, noise, axis=1), drop_small(self._game, mu, noise, axis=0)
        return Automaton(pi * (pi > 1e-9), theta, values * self._unit, mu, self._successors), min(errors)

    def _error(self, point: Array) -> float:
        return math.sqrt(math.fsum(sum_in_order(np.square(self._residuals(point.take(self._inputs))))))

    def _residuals(self, inputs: Array) -> Array:
        """Return the residuals (equations, batch) for a batch of states' inputs."""
        game = self._game
        pi, values, theta, mu, later = np.split(inputs, self._ends)
        later_pi, later_values = later.reshape(2, len(pi), len(self._successors), -1)
        parts = [automata.next_beliefs(game, mu) - later_pi, np.minimum(mu, 0.0)]
        for i, worth in enumerate(automata.action_values(game, pi, theta, later_values * self._unit)):
            gamma, posterior = by_action(game, theta)[i], by_action(game, mu)[i]
            joint, action = bayes_rule_terms(by_type(game, pi)[i], gamma)
            loss = LOSS_WEIGHT * (by_type(game, values)[i][:, None] - worth / self._unit)
            # The first term is 0 if and only if probability and loss are at least 0, and one of them is 0.
            parts += [gamma + loss - np.sqrt(gamma * gamma + loss * loss), posterior * action - joint]
            parts += [SUM_WEIGHT * (sum_in_order(gamma.swapaxes(0, 1)) - 1.0), sum_in_order(posterior) - 1.0]
        return automata.flatten(parts)

    def _linearise(self, point: Array) -> Array:
        """Return the normal equations at ``point``. The last row and column hold the right-hand side."""
        inputs = point.take(self._inputs)
        residuals = self._residuals(inputs)
        count = int(self._free.sum())
        self._game.budget.spend((residuals.size * len(inputs) ** 2 + count**2) / 500)
        moved = inputs[:, None] + DIFFERENCE_STEP * np.eye(len(inputs))[:, :, None]
        changed = self._residuals(moved.reshape(len(inputs), -1)).reshape(-1, *inputs.shape)
        jacobian = (changed - residuals[:, None]) / DIFFERENCE_STEP
        system = np.zeros((count + 1, count + 1))
        for state, numbers in enumerate(self._numbers.take(self._inputs).T):
            rows = np.column_stack([jacobian[:, numbers >= 0, state], residuals[:, state]])
            where = np.append(numbers[numbers >= 0], count)
            np.add.at(system, (where[:, None], where), sum_in_order(rows[:, :, None] * rows[:, None]))
        return system

    def _eliminate(self, system: Array, damping: float) -> Array:
        """Solve the damped normal equations state by state, without BLAS; see ``exact_arrays``."""
        count = len(system) - 1
        system[np.diag_indices(count)] += damping
        remaining = np.ones(count, bool)
        eliminated = []
        for own in self._order_unknowns():
            remaining[own] = False
            rest = np.append(np.flatnonzero(system[own, :count].any(axis=0) & remaining), count)
            both = np.concatenate([own, rest])
            front = system[both[:, None], both]
            self._game.budget.spend(len(own) * (10 + front.size / 500))
            for k in range(len(own)):
                row = front[k] / max(front[k, k], damping)
                front -= front[:, k, None] * row
                front[k] = row
            system[rest[:, None], rest] = front[len(own) :, len(own) :]
            eliminated.append((own, rest, front[: len(own), len(own) :].copy()))
        solution = np.append(np.zeros(count), -1.0)
        for own, rest, rows in reversed(eliminated):
            solution[own] = -np.cumsum(rows * solution[rest], axis=1)[:, -1]
        return solution[:-1]

    def _order_unknowns(self) -> list[Index]:
        """Return each state's unknowns. States to which few others lead come first, which keeps the system
        sparse during the elimination.
        """
        states = np.arange(self._successors.shape[1])
        arrivals = np.bincount(self._successors[self._successors != states], minlength=len(states))
        return [numbers[numbers >= 0] for numbers in self._numbers.T[np.lexsort((-states, arrivals))]]
