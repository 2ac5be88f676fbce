"""The memory and message sizes of consensus. The constants come from benchmarks/memory.py."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint
from vicinal.topologies.values import Uniform

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def count(spec: Scenario, size: ProblemSize) -> ProblemSize:
    """Add the values that are drawn at random."""
    if not isinstance(spec.environment.values, Uniform):
        return size
    return replace(size, numbers=size.agents * math.prod(spec.environment.shape or ()))


def estimate(spec: Scenario, size: ProblemSize) -> Footprint:
    """Estimate a consensus primitive."""
    width = size.numbers // max(1, size.agents)
    if size.private:
        width = len(next(iter(size.private.values()))["value"])
    if spec.mechanism.primitive == "set":
        return Footprint(
            agent=size.agents * (600 + 60 * width),
            lockstep_agent=size.agents * 400 + 200 * width,
            message=9 * width * (size.degree if size.degree < size.agents - 1 else 1),
            advice='the primitives "tree" and "ratio" compute a mean without collecting all values',
        )
    return Footprint(agent=4000 + 250 * width, advice="use fewer agents or shorter vectors")
