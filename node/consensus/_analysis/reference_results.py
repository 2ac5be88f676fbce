"""Compute the correct results of consensus runs centrally, for comparison with the agents' results. Agents
never use this module.
"""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.node.consensus._primitives.catalogue import AVERAGING_ALGORITHMS, FINITE_ALGORITHMS

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

Numbers = tuple[float, ...]


class ConsensusProblem:
    """The private values of all agents, and their aggregates.

    Args:
        values: each agent's numbers, equally many per agent.
        weights: each agent's weight in the mean; equal by default.
    Attributes:
        sum, mean, minimum, maximum: one per coordinate; sums and unweighted means are correctly rounded.
    Raises:
        ValueError: if there are no agents, or their values differ in length or are not finite.
    """

    def __init__(
        self, values: Mapping[AgentId, Sequence[float]], weights: Mapping[AgentId, float] | None = None
    ) -> None:
        self.values = {agent: tuple(map(float, values[agent])) for agent in sorted(values)}
        if len({len(v) for v in self.values.values()}) != 1:
            raise ValueError("expected at least one agent, and equally many values for each")
        if not all(math.isfinite(v) for row in self.values.values() for v in row):
            raise ValueError("expected finite values")
        columns = list(zip(*self.values.values(), strict=True))
        self.sum: Numbers = tuple(math.fsum(column) for column in columns)
        self.mean: Numbers = tuple(total / len(self.values) for total in self.sum)
        if weights:
            total = math.fsum(weights[agent] for agent in self.values)
            shares = [weights[agent] / total for agent in self.values]
            # Average the differences from the first agent's input, so that rounding errors scale with the
            # range of the inputs and not with their magnitude.
            self.mean = tuple(
                column[0]
                + math.fsum(share * (x - column[0]) for share, x in zip(shares, column, strict=True))
                for column in columns
            )
        self.minimum: Numbers = tuple(map(min, columns))
        self.maximum: Numbers = tuple(map(max, columns))
        self._references: dict[str, Numbers] = {}  # by primitive; every agent is compared with the same one

    def exact_result(self, primitive: str, diameter: int | None = None) -> Numbers:
        """Return the exact result that the named consensus algorithm should reach. For trimmed averaging,
        return the mean that it approximates.

        Raises:
            ValueError: for an unknown primitive.
        """
        if primitive in FINITE_ALGORITHMS and (reference := FINITE_ALGORITHMS[primitive].reference):
            if primitive not in self._references:
                self._references[primitive] = tuple(map(reference, zip(*self.values.values(), strict=True)))
            return self._references[primitive]
        if primitive in AVERAGING_ALGORITHMS:
            return self.mean
        if primitive == "diameter" and diameter is not None:
            return (float(diameter),)
        raise ValueError(f"unknown primitive {primitive!r}")

    def max_error(self, primitive: str, value: Sequence[float], diameter: int | None = None) -> float:
        """Return the largest absolute difference between an agent's result and the exact one, over all
        coordinates. Return infinity if the agent has no result.

        Trimmed averaging only guarantees the range of the inputs, so its error is the distance from that
        range.
        """
        if not len(value):
            return math.inf
        if primitive == "trimmed":
            return max(0.0, self.minimum[0] - value[0], value[0] - self.maximum[0])
        expected = self.exact_result(primitive, diameter)
        return max(abs(a - b) for a, b in zip(value, expected, strict=True))
