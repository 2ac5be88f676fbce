"""Participatory budgeting: fund a set of projects within a limit."""

import itertools
from functools import cached_property

import numpy as np

from vicinal.mechanisms import ApexMechanism


class Budgeting(ApexMechanism[list[float]]):
    projects: list[str]
    costs: list[float]
    funds: float
    thrift: float = 0.0  # the council's utility, in tokens, if it keeps all funds

    def entry_names(self):
        return self.projects

    @cached_property
    def plans(self):
        subsets = np.array(list(itertools.product((0.0, 1.0), repeat=len(self.costs))))
        return subsets[[self.feasible(subset, {}) for subset in subsets]]

    def feasible(self, outcome, inputs):
        return outcome @ self.costs <= self.funds

    def utility(self, scores, allocation):
        return np.dot(scores, allocation)

    def utility_range(self, scores):
        if len(scores) != len(self.costs):
            raise ValueError(f"{len(scores)} scores for {len(self.costs)} projects")
        return min(self.plans @ scores), max(self.plans @ scores)

    def principal(self, outcome):
        return self.thrift * (1 - outcome @ self.costs / self.funds)

    def optimise(self, objective):
        support = objective.weights @ list(objective.inputs.values())
        return self.plans[np.argmax(self.plans @ support + self.principal(self.plans))]

    def misreport(self, scores, factor):
        return [float(np.sign(score)) * abs(score) ** factor for score in scores]
