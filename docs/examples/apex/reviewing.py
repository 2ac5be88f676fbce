"""Reviewer assignment with several papers per reviewer and conflicts of interest. Needs SciPy."""

import numpy as np
from scipy.optimize import Bounds, LinearConstraint, milp

from vicinal.mechanisms import ApexMechanism


class Reviewing(ApexMechanism[list[float]]):
    papers: list[str]
    reviews: int  # per paper
    load: int  # the most papers per reviewer
    conflicts: dict[str, list[str]]  # public, because a reported conflict would be a free veto

    def entry_names(self):
        return self.papers

    def allowed(self, reviewers):
        mask = np.ones((len(reviewers), len(self.papers)))
        for row, reviewer in zip(mask, reviewers, strict=True):
            row[[self.papers.index(paper) for paper in self.conflicts.get(reviewer, [])]] = 0
        return mask

    def feasible(self, outcome, inputs):
        covered = (outcome.sum(axis=0) == self.reviews).all()
        return covered and outcome.sum(axis=1).max() <= self.load and (outcome <= self.allowed(inputs)).all()

    def share(self, outcome, index):
        return outcome[index]

    def utility(self, scores, allocation):
        return np.dot(scores, allocation)

    def utility_range(self, scores):
        if len(scores) != len(self.papers):
            raise ValueError(f"{len(scores)} scores for {len(self.papers)} papers")
        ranked = np.sort(scores)
        return ranked[: self.load].clip(max=0).sum(), ranked[-self.load :].clip(min=0).sum()

    def optimise(self, objective):
        gains = objective.weights[:, None] * list(objective.inputs.values())
        n, m = gains.shape
        sums = np.vstack([np.tile(np.eye(m), n), np.repeat(np.eye(n), m, axis=1)])
        limits = LinearConstraint(sums, [self.reviews] * m + [0] * n, [self.reviews] * m + [self.load] * n)
        found = milp(
            -gains.ravel(), constraints=limits, bounds=Bounds(0, self.allowed(objective.inputs).ravel())
        )
        if not found.success:
            raise ValueError(f"no assignment respects the loads and conflicts: {found.message}")
        return abs(found.x).round().reshape(n, m)  # the vertices of a transportation problem are integral

    def misreport(self, scores, factor):
        return [float(np.sign(score)) * abs(score) ** factor for score in scores]
