"""Estimate the memory use and message sizes of the consensus algorithms. The constants come from
benchmarks/memory.py.
"""

import math
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint
from vicinal.node.consensus._primitives.catalogue import RELAYING_ALGORITHMS
from vicinal.topologies._sections.value_types import Uniform

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario

_BYTES_PER_FLOAT = 9  # bytes in MessagePack


def measure_problem_size(scenario: Scenario, size: ProblemSize) -> ProblemSize:
    """Return ``size``, updated with the number of input values if those will be generated at random."""
    if not isinstance(scenario.environment.values, Uniform):
        return size
    return replace(size, numbers=size.agents * math.prod(scenario.environment.shape or ()))


def estimate_memory(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of a consensus algorithm. Averaging algorithms send a long vector in several
    pieces, whereas the other algorithms send it in one message.
    """
    primitive = scenario.mechanism.primitive
    width = nonzero = size.numbers // max(1, size.agents)
    if size.private:
        vectors = [private_input["value"] for private_input in islice(size.private.values(), 2)]
        width, nonzero = len(vectors[0]), min(sum(map(bool, vector)) for vector in vectors)
    elif nonzero and not any(scenario.environment.values.uniform):
        nonzero = 0
    if primitive in RELAYING_ALGORITHMS:
        return Footprint(
            agent=size.agents * (600 + 60 * width),
            lockstep_agent=size.agents * 550 + 200 * width,
            message=_BYTES_PER_FLOAT * width * (size.degree if size.degree < size.agents - 1 else 1),
            first_message=_BYTES_PER_FLOAT * width,
            advice='the primitive "ratio" computes a mean without collecting all values',
        )
    return Footprint(
        agent=4000 + 250 * width,
        # Messages that carry exact sums leave out the entries that are zero.
        message=_BYTES_PER_FLOAT * nonzero if primitive == "tree" else 0,
        first_message=_BYTES_PER_FLOAT * width if primitive in ("minimum", "maximum") else 0,
        advice="use fewer agents or shorter vectors",
    )
