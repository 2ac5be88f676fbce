"""Participatory budgeting with APEX: fund a set of projects within a limit."""

import itertools
import math
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.mechanisms.apex.generic.mechanism import ApexMechanism

if TYPE_CHECKING:
    from vicinal.mechanisms.apex.generic.problem import ApexObjective
    from vicinal.node.protocol.numbers import Vector

_MAX_PROJECTS = 16  # the optimiser enumerates all subsets


class Budgeting(ApexMechanism[list[float]]):
    """Participatory budgeting. An agent's input is a score for each project, and its utility is the total
    score of the funded projects.

    Attributes:
        projects, costs: the names of at most 16 projects, and their costs.
        funds: the limit on the total cost.
        thrift: the council's utility, in tokens, if it keeps all funds.
    """

    _separate_decision = "spent the same funds"
    projects: list[str]
    costs: list[float]
    funds: float
    thrift: float = 0.0

    def _validate(self, values: Mapping[str, list[float]]) -> None:
        count = len(self.projects)
        distinct = 1 <= len(set(self.projects)) == count <= _MAX_PROJECTS
        suits = f"Budgeting suits a few dozen voters and at most {_MAX_PROJECTS} projects"
        self._require("projects", distinct, f"1 to {_MAX_PROJECTS} different names; {suits}")
        self._require(
            "costs",
            len(self.costs) == count and min(self.costs) >= 0.0,
            f"{format_count(count, 'number')} >= 0",
        )
        self._require("funds", self.funds > 0.0, "a number > 0")
        super()._validate(values)

    def entry_names(self) -> Sequence[str]:
        """Return the names of the projects."""
        return self.projects

    @cached_property
    def _affordable_plans(self) -> Vector:
        subsets = np.array(list(itertools.product((0.0, 1.0), repeat=len(self.costs))))
        return subsets[[self.feasible(subset, {}) for subset in subsets]]

    def feasible(self, outcome: Vector, inputs: Mapping[str, list[float]]) -> bool:
        """Return whether the funds cover the chosen projects, up to rounding."""
        return math.fsum(outcome * self.costs) <= self.funds * (1.0 + 1e-12)

    def utility(self, private: list[float], allocation: Any) -> float:
        """Return the total score of the funded projects."""
        return float(np.dot(private, allocation))

    def utility_range(self, private: list[float]) -> tuple[float, float]:
        """Return the scores of the worst and the best affordable plan."""
        if len(private) != len(self.costs):
            raise ValueError(
                f"{format_count(len(private), 'score')} for {format_count(len(self.costs), 'project')}"
            )
        scores = self._affordable_plans @ private
        return scores.min(), scores.max()

    def principal(self, outcome: Vector) -> float:
        """Return the utility that the owner of the budget (the council) gets from the unspent funds."""
        return self.thrift * (1.0 - float(outcome @ self.costs) / self.funds)

    def optimise(self, objective: ApexObjective[list[float]]) -> Vector:
        """Return the affordable plan with the largest weighted score."""
        support = objective.weights @ np.array(list(objective.inputs.values()))
        gains = support - self.thrift * np.array(self.costs) / self.funds
        return np.asarray(self._affordable_plans[np.argmax(self._affordable_plans @ gains)])

    def misreport(self, private: list[float], factor: float) -> list[float]:
        """Raise the scores to the power ``factor``, keeping their signs."""
        return [math.copysign(abs(score) ** factor, score) for score in private]
