"""Hold the table of an equilibrium against the conditions of ``direct_sums``."""

import math
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface._judging.coarse_answers import (
    OWN_SIZE_TOLERANCE,
    Tolerance,
    advise_tolerance,
    describe_coarse_answer,
)
from vicinal.mechanisms.dynamic._evaluation.direct_sums import StateGraph
from vicinal.mechanisms.dynamic._protocol.schema import FINEST_TOLERANCE

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array
    from vicinal.mechanisms.dynamic._protocol.policy import EquilibriumPolicy
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame

type Rows = Sequence[dict[str, Any]]
_RESCALE = "set each player's rewards between 0 and 1 by a factor and a constant, which keeps the equilibria"


def read_played_states(game: TypedGame, rows: Rows, actions: Sequence[tuple[int, ...]]) -> StateGraph:
    """Return the states of the table ``equilibrium``, one for each stage. All other actions end the game."""
    beliefs, strategies, payoffs = (
        [
            np.reshape([row[key] for row in rows if row["agent"] == player], (len(actions), types, -1))
            for player, types in zip(game.agents, game.types, strict=True)
        ]
        for key in ("belief", "probability", "expected_payoff")
    )
    successors = np.full((len(actions), math.prod(game.actions)), len(actions))
    for stage, profile in enumerate(actions):
        successors[stage, np.ravel_multi_index(profile, game.actions)] = stage + 1
    return StateGraph([p[:, :, 0] for p in beliefs], strategies, successors, [v[:, :, 0] for v in payoffs])


class DirectPayoffs:
    """All players' payoffs in all states of a game, by direct sums.

    Attributes:
        usual, best: for each player, the payoffs (states, types) of its strategy and of the best one.
        gains: for each player, the most that one of its types gains by a deviation from the start on.
    """

    def __init__(self, policy: EquilibriumPolicy, graph: StateGraph) -> None:
        self._game, self._graph = policy.game, graph
        self._max_regret = policy.terms.tolerance * policy.game.largest_reward
        self._tolerance = Tolerance(policy.terms.tolerance, self._max_regret)
        # A regret and two Bellman errors within the tolerance can add up in each stage.
        horizon = 1.0 / (1.0 - policy.game.delta) if policy.terms.endless else policy.terms.stages
        self._implied_error = 3.0 * horizon * self._max_regret
        sums = [graph.sum_payoffs(policy.game, i, 1e-3 * self._max_regret) for i in range(len(graph.beliefs))]
        self.usual, self.best = [usual for usual, _ in sums], [best for _, best in sums]
        self.gains = [max(float((best - usual)[0].max()), 0.0) for usual, best in sums]

    def _allow(self, payoffs: Array) -> float:
        return max(OWN_SIZE_TOLERANCE * float(np.abs(payoffs).max()), self._implied_error)

    def find_later_gain(self) -> str | None:
        """Describe a player that gains by a deviation in any state, even one that play never reaches."""
        for player, usual, best in zip(self._game.agents, self.usual, self.best, strict=True):
            if not (gain := (best - usual).max()) <= self._allow(usual):
                return f"after some history, {player} gains {gain:.3g} by a deviation"
        return None

    def find_wrong_payoffs(self, played: StateGraph) -> dict[str, Array]:
        """Return the right payoffs (stages, types) of each player for which those of ``played`` are off.

        The comparison ends where the graph does, or where it has another of several equilibria.
        """
        graph, path, state = self._graph, list[int](), 0
        for stage, profile in enumerate(played.successors.argmin(axis=1)):
            if state >= len(graph.successors):
                break
            pairs = zip(graph.strategies, played.strategies, strict=True)
            if any(np.abs(ours[state] - theirs[stage]).max() > OWN_SIZE_TOLERANCE for ours, theirs in pairs):
                break
            path.append(state)
            state = graph.successors[state, profile]
        return {
            player: usual[path]
            for player, usual, stated in zip(self._game.agents, self.usual, played.payoffs, strict=True)
            if path and not np.abs(usual[path] - stated[: len(path)]).max() <= self._allow(usual[path])
        }

    def describe_coarse_strategies(self) -> Iterator[str | None]:
        """Yield a sentence for each player whose gain is within the tolerance, but not small beside the
        differences of its own rewards.
        """
        for player, rewards, gain in zip(self._game.agents, self._game.rewards, self.gains, strict=True):
            if gain <= self._max_regret and (stake := float(np.ptp(rewards))):
                cure = advise_tolerance(
                    OWN_SIZE_TOLERANCE * stake / self._game.largest_reward,
                    finest=FINEST_TOLERANCE,
                    setting="mechanism.tolerance",
                    last_resort=_RESCALE,
                )
                yield describe_coarse_answer(
                    f"what {player} earns by its choices",
                    stake - gain,
                    stake,
                    self._tolerance,
                    cure=cure,
                    rounding=1e-12 * float(np.abs(rewards).max()),
                )


def correct_payoffs(table: dict[str, Any], payoffs: dict[str, Array]) -> None:
    """Write the result of ``find_wrong_payoffs`` into that of ``tabulate_equilibrium``."""
    for player, by_stage in payoffs.items():
        types = list(table["expected_payoffs"][player])
        table["expected_payoffs"][player] = dict(zip(types, by_stage[0].tolist(), strict=True))
        for row in table["equilibrium"]:
            if row["agent"] == player and row["stage"] <= len(by_stage):
                row["expected_payoff"] = float(by_stage[row["stage"] - 1, types.index(row["type"])])
