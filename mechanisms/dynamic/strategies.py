"""Ways not to play the equilibrium. Agents import this."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.interface.strategies.strategy import Strategy
from vicinal.mechanisms.dynamic.agent import DynamicGameResult, play

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping

    from vicinal.mechanisms.dynamic.arrays import Array
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.part import AgentConfig


class ActionStrategy(Strategy):
    """The base: with probability ``size`` in every stage do something else; 0 to 1, honest at 0."""

    honest = 0.0
    sizes = (0.0, 0.25, 0.5, 0.75, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        if not 0.0 <= size <= 1.0:
            raise ValueError(f"size {size:g}: expected a probability")
        super().__init__(size, seed)

    def act(self, gamma: Array, kind: int, stage: int) -> Array:
        """The probabilities of the own actions.

        Args:
            gamma: (K, A) what the equilibrium prescribes to every type of this agent.
            kind: the type that it has. stage: from 0.
        """
        mixed: Array = (1.0 - self.size) * gamma[kind] + self.size * self.instead(gamma, kind, stage)
        return mixed

    def instead(self, gamma: Array, kind: int, stage: int) -> Array:
        """What it does when it does not play by the rule."""
        own: Array = gamma[kind]
        return own


class Pretend(ActionStrategy):
    """Act as the next type would, the last one as the first, with probability ``size`` in every stage; honest
    at 0."""

    def instead(self, gamma: Array, kind: int, stage: int) -> Array:
        """The prescription of another type."""
        other: Array = gamma[(kind + 1) % len(gamma)]
        return other


class First(ActionStrategy):
    """Take the first action (do not contribute) with probability ``size`` in every stage; honest at 0."""

    def instead(self, gamma: Array, kind: int, stage: int) -> Array:
        """The first action."""
        return _only(gamma, 0)


class Last(ActionStrategy):
    """Take the last action (contribute) with probability ``size`` in every stage; honest at 0."""

    def instead(self, gamma: Array, kind: int, stage: int) -> Array:
        """The last action."""
        return _only(gamma, gamma.shape[1] - 1)


class Delay(ActionStrategy):
    """Take the first action in the first stage only, with probability ``size``, and play by the rule then: a
    false signal; honest at 0."""

    def instead(self, gamma: Array, kind: int, stage: int) -> Array:
        """The first action, once."""
        own: Array = gamma[kind]
        return own if stage else _only(gamma, 0)


STRATEGIES: Mapping[str, type[Strategy]] = {
    "pretend": Pretend,
    "first-action": First,
    "last-action": Last,
    "false-signal": Delay,
}


def _only(gamma: Array, action: int) -> Array:
    pmf: Array = 0.0 * gamma[0]
    pmf[action] = 1.0
    return pmf


def acting(part: AgentConfig, resume: Any, strategy: Strategy) -> Generator[Say, Heard, DynamicGameResult]:
    """What a liar plays. A strategy without ``act`` has nothing to say here, and is honest."""
    return play(part, resume, getattr(strategy, "act", None))
