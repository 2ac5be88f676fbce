"""Sample an agent's actions and types. Its secret seed is the only source of randomness, so that a run can
be replayed.
"""

import hmac
from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array


def uniform_from_secret(secret: str, what: str) -> float:
    """Derive a number in [0, 1) from a secret and a label, identically on every machine."""
    digest = hmac.digest(secret.encode(), what.encode(), "sha256")
    return (int.from_bytes(digest[:8], "big") >> 11) / 2.0**53


def sample_index(pmf: Sequence[float] | Array, u: float) -> int:
    """Sample an index from the distribution ``pmf``, given a uniform number u in [0, 1).

    Probabilities are accumulated from the last index down, so with two outcomes the result is 1 if u <
    pmf[1].
    """
    above = 0.0
    for outcome in reversed(range(len(pmf))):
        above += float(pmf[outcome])
        if u < above:
            return outcome
    # Rounding left the sum of the probabilities below 1, so fall back to the most likely outcome.
    return int(np.argmax(pmf))


def sample_action(secret: str, stage: int, pmf: Array) -> int:
    """Sample an agent's action in a stage (counted from 0)."""
    return sample_index(pmf, uniform_from_secret(secret, f"act/{stage}"))


def sample_next_type(secret: str, stage: int, pmf: Array) -> int:
    """Sample an agent's type after a stage."""
    return sample_index(pmf, uniform_from_secret(secret, f"move/{stage}"))
