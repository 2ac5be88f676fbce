"""Prior beliefs about the number of agents of each type.

Types are identically distributed. They are either independent, or independent given a hidden common state
such as the weather. In the second case an agent's own type is informative about the others.
"""

import functools
import math
from collections.abc import Mapping
from dataclasses import dataclass

Counts = tuple[int, ...]


@dataclass(frozen=True, slots=True)
class CommonPrior:
    """The probability distribution of the agents' types, which all agents know (the common prior).

    Attributes:
        weather: the probability of each common state; ``(1.0,)`` if there is no hidden state.
        priors: the distribution of types in each state.
    """

    weather: tuple[float, ...]
    priors: tuple[tuple[float, ...], ...]

    @property
    def types(self) -> int:
        """The number of types."""
        return len(self.priors[0])

    @property
    def are_types_independent(self) -> bool:
        """Whether the agents' types are independent."""
        return all(prior == self.priors[0] for prior in self.priors)

    @property
    def prior(self) -> tuple[float, ...]:
        """The marginal probability of each type."""
        columns = zip(*self.priors, strict=True)
        return tuple(math.fsum(w * p for w, p in zip(self.weather, c, strict=True)) for c in columns)


@functools.lru_cache(maxsize=64)
def multinomial_type_counts(prior: tuple[float, ...], agents: int) -> Mapping[Counts, float]:
    """Return the multinomial distribution of the type counts among ``agents`` agents.

    It is built one agent at a time, because library powers are not bit-identical across machines.
    """
    distribution: dict[Counts, float] = {(0,) * len(prior): 1.0}
    for _ in range(agents):
        extended: dict[Counts, float] = {}
        for counts, p in distribution.items():
            for k, q in enumerate(prior):
                key = (*counts[:k], counts[k] + 1, *counts[k + 1 :])
                extended[key] = extended.get(key, 0.0) + p * q
        distribution = extended
    return dict(sorted(distribution.items()))


@functools.lru_cache(maxsize=64)
def others_count_distribution(beliefs: CommonPrior, agents: int, kind: int) -> Mapping[Counts, float]:
    """Return the probability distribution of how many other agents have each type, as seen by an agent whose
    own type is ``kind``.
    """
    posterior = [w * prior[kind] for w, prior in zip(beliefs.weather, beliefs.priors, strict=True)]
    by_state = [multinomial_type_counts(prior, agents - 1) for prior in beliefs.priors]
    total = math.fsum(posterior)
    return {
        n: math.fsum(s * distribution[n] for s, distribution in zip(posterior, by_state, strict=True)) / total
        for n in by_state[0]
    }


def type_count_distribution(beliefs: CommonPrior, agents: int) -> Mapping[Counts, float]:
    """Return the probability distribution of how many agents have each type."""
    by_state = [multinomial_type_counts(prior, agents) for prior in beliefs.priors]
    return {
        n: math.fsum(w * distribution[n] for w, distribution in zip(beliefs.weather, by_state, strict=True))
        for n in by_state[0]
    }
