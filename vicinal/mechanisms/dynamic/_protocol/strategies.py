"""Deviation strategies for dynamic games. Agent processes import this module."""

from collections.abc import Generator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface.strategies.strategy import Strategy
from vicinal.mechanisms.dynamic._protocol.agent import DynamicGameResult, play

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.agent_config import AgentConfig


class ActionStrategy(Strategy):
    """Base class for strategies that deviate with probability ``size`` in each stage. Size 0 is honest."""

    honest = 0.0
    sizes = (0.0, 0.25, 0.5, 0.75, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        if not 0.0 <= size <= 1.0:
            raise ValueError(f"size {size:g}: expected a probability")
        super().__init__(size, seed)

    def act(self, gamma: Array, kind: int, stage: int) -> Array:
        """Return the agent's action probabilities.

        Args:
            gamma: (types, actions) the equilibrium prescription for each of the agent's types.
            kind: its true type.
            stage: counted from 0.
        """
        mixed: Array = (1.0 - self.size) * gamma[kind] + self.size * self.deviating_probabilities(
            gamma, kind, stage
        )
        return mixed

    def deviating_probabilities(self, gamma: Array, kind: int, stage: int) -> Array:
        """Return the action probabilities to use when deviating."""
        prescribed: Array = gamma[kind]
        return prescribed


class ImitateNextType(ActionStrategy):
    """Act like the next type in the player's list, with probability ``size`` in every stage.
    The last type imitates the first. Size 0 is honest.
    """

    def deviating_probabilities(self, gamma: Array, kind: int, stage: int) -> Array:
        """Return the equilibrium action probabilities of the type after ``kind``, in cyclic order."""
        other: Array = gamma[(kind + 1) % len(gamma)]
        return other


class TakeFirstAction(ActionStrategy):
    """Take the first action (do not contribute) with probability ``size`` in every stage.
    Size 0 is honest.
    """

    def deviating_probabilities(self, gamma: Array, kind: int, stage: int) -> Array:
        """Return probabilities that always select the first action in the player's list."""
        return _pure_action(gamma, 0)


class TakeLastAction(ActionStrategy):
    """Take the last action (contribute) with probability ``size`` in every stage.
    Size 0 is honest.
    """

    def deviating_probabilities(self, gamma: Array, kind: int, stage: int) -> Array:
        """Return probabilities that always select the last action in the player's list."""
        return _pure_action(gamma, gamma.shape[1] - 1)


class MisleadInFirstStage(ActionStrategy):
    """Mislead the others in the opening stage by taking the first listed action with probability ``size``.
    Size 0 is honest.
    """

    def deviating_probabilities(self, gamma: Array, kind: int, stage: int) -> Array:
        """Choose action 0 in the first stage, and follow the equilibrium strategy in all later stages."""
        prescribed: Array = gamma[kind]
        return prescribed if stage else _pure_action(gamma, 0)


STRATEGIES: Mapping[str, type[Strategy]] = {
    "pretend": ImitateNextType,
    "first-action": TakeFirstAction,
    "last-action": TakeLastAction,
    "false-signal": MisleadInFirstStage,
}


def _pure_action(gamma: Array, action: int) -> Array:
    pmf: Array = 0.0 * gamma[0]
    pmf[action] = 1.0
    return pmf


def acting(config: AgentConfig, resume: Any, strategy: Strategy) -> Generator[Say, Heard, DynamicGameResult]:
    """Run the protocol for a deviating agent. A strategy without an ``act`` method plays honestly."""
    return play(config, resume, getattr(strategy, "act", None))
