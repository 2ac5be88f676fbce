"""Test inputs for the generic APEX mechanism: a voting problem, an allocation problem and faulty
optimisers.
"""

import itertools

import numpy as np

from vicinal.mechanisms import ApexMechanism


class Voting(ApexMechanism[list[float]]):
    beta: float = 1.0

    def utility(self, scores, allocation):
        return np.dot(scores, allocation)

    def utility_range(self, scores):
        return min(scores), max(scores)

    def feasible(self, outcome, inputs):
        return abs(outcome.sum(axis=0) - 1).max() < 1e-12

    def principal(self, outcome):
        return -self.beta * outcome @ np.log(outcome)

    def optimise(self, objective):
        support = objective.weights @ list(objective.inputs.values()) / self.beta
        return np.exp(support - np.logaddexp.reduce(support))

    def gradient(self, scores, outcome, index):
        return scores

    def hessian(self, objective, outcome):
        return np.diag(-self.beta / outcome)

    def constraints(self, outcome):
        return np.ones(outcome.size)


class Items(Voting):
    def share(self, outcome, index):
        return outcome[index]

    def principal(self, outcome):
        return 0.0

    def optimise(self, objective):
        return max(map(np.array, itertools.permutations(np.eye(len(objective.inputs)))), key=objective)


class Anchored(Voting):
    """A vote whose regulariser pulls ever less towards the mean of the earlier lotteries."""

    def principal(self, outcome):
        return 0.0

    def round_regulariser(self, objective, outcome):
        return -5.0 / (objective.round + 1) * outcome @ np.log(outcome / self._anchor(objective))

    def optimise(self, objective):
        support = objective.weights @ list(objective.inputs.values()) * (objective.round + 1) / 5.0
        support += np.log(self._anchor(objective))
        return np.exp(support - np.logaddexp.reduce(support))

    def _anchor(self, objective):
        return np.mean(objective.history, axis=0) if objective.round else 1.0


class Faulty(Voting):
    fault: str

    def optimise(self, objective):
        best = super().optimise(objective)
        if objective.start is None or self._agent_config.agent != "1":
            return best
        return {
            "differs": np.nextafter(best, 1),
            "nan": best * np.nan,
            "shape": best[1:],
            "infeasible": 2 * best,
            "inexact": best if objective.weights.all() else [1e-20, 1e-20, 1],
        }[self.fault]
