"""Test the strategies of a dynamic game by sums over all histories, with none of the solver's arithmetic.

The solver only says what is believed and played in each state, and which state follows. Histories that lead
to the same state have the same future, so each state is summed once.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.dynamic._protocol.automata.deviation_gain import MAX_SEARCHED_STAGES

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.automata.automaton import Automaton
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array, Index
    from vicinal.mechanisms.dynamic._protocol.reachable_beliefs import ReachableBeliefs
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame

# Bayes' rule is not tested after a rarer action, because the division would magnify rounding errors.
_RAREST_ACTION = 1e-6


@dataclass(frozen=True)
class StateGraph:
    """Strategies and beliefs in all states that play can reach from state 0. Lists have an entry per player.

    Attributes:
        beliefs: (states, types) the public beliefs.
        strategies: (states, types, actions) the probabilities of the actions.
        successors: (states, action profiles) the next state. It may be an end, which is numbered after them.
        payoffs: (states and ends, types) what is earned from each end on, and a first guess for the states.
        stages: the states of each stage in a finite game, and nothing in an endless one.
    """

    beliefs: list[Array]
    strategies: list[Array]
    successors: Index
    payoffs: list[Array]
    stages: Sequence[slice] = ()

    @classmethod
    def from_stages(cls, game: TypedGame, reachable: ReachableBeliefs) -> StateGraph:
        """Number the states of a finite game. Its single end is worth nothing."""
        nodes = [node for stage in reachable.stages for node in stage]
        stages, successors = list[slice](), list[list[int]]()
        for stage in reachable.stages:
            stages.append(slice(len(successors), following := len(successors) + len(stage)))
            successors += [[min(following + k, len(nodes)) for k in node.then.values()] for node in stage]
        players = range(len(game.agents))
        return cls(
            [np.array([node.pi[i] for node in nodes]) for i in players],
            [np.array([node.gamma[i] for node in nodes]) for i in players],
            np.array(successors),
            [np.zeros((len(nodes) + 1, types)) for types in game.types],
            stages,
        )

    @classmethod
    def from_automaton(cls, game: TypedGame, automaton: Automaton) -> StateGraph:
        """Take the states of an endless game. It has ends only if it reaches too many beliefs."""
        by_type, by_action = np.cumsum(game.types)[:-1], np.cumsum(np.multiply(game.types, game.actions))[:-1]
        flat = np.split(automaton.theta.T, by_action, axis=1)
        return cls(
            np.split(automaton.pi.T, by_type, axis=1),
            [part.reshape(len(part), types, -1) for part, types in zip(flat, game.types, strict=True)],
            automaton.successors.T,
            np.split(automaton.values.T, by_type, axis=1),
        )

    def measure_distribution_error(self) -> float:
        """Return how far a belief or a type's strategy is from a probability distribution."""
        arrays = (*self.beliefs, *self.strategies)
        return float(np.max([np.maximum(np.abs(p.sum(axis=-1) - 1.0).max(), -p.min()) for p in arrays]))

    def measure_bayes_error(self, game: TypedGame) -> float:
        """Return the largest distance of a belief from the prior, or from Bayes' rule where that applies."""
        states, profiles = np.nonzero(self.successors < len(self.successors))
        actions, errors = np.unravel_index(profiles, game.actions), []
        for i, (belief, strategy) in enumerate(zip(self.beliefs, self.strategies, strict=True)):
            joint = belief[states] * strategy[states, :, actions[i]]
            moved = np.einsum("sx,sxy->sy", joint, _list_moves(game, i)[profiles])
            chance = joint.sum(axis=1)
            seen = chance > _RAREST_ACTION
            error = moved[seen] / chance[seen, None] - belief[self.successors[states, profiles][seen]]
            errors += [np.abs(error).max(initial=0.0), np.abs(belief[0] - game.prior[i]).max()]
        return float(np.max(errors))

    def sum_payoffs(self, game: TypedGame, i: int, accuracy: float) -> tuple[Array, Array]:
        """Return player i's payoffs (states, types) from its strategy, and from the best of all strategies.

        Those of an endless game are per stage, and are summed until the rest is below ``accuracy``.
        """
        count = len(game.agents)
        # The axes of a reward are all types and then all actions. The axis of the states comes after them.
        state_axis = 2 * count
        operands: list[Any] = [game.rewards[i], list(range(state_axis))]
        others_chance = np.ones(self.successors.shape)
        for j, actions in enumerate(np.unravel_index(np.arange(math.prod(game.actions)), game.actions)):
            if j == i:
                own_action = np.eye(game.actions[i])[actions]
                continue
            joint = self.beliefs[j][:, :, None] * self.strategies[j]
            operands += [joint, [state_axis, j, count + j]]
            others_chance *= joint.sum(axis=1)[:, actions]
        weights = np.full(len(self.successors), 1.0 if self.stages else 1.0 - game.delta)
        rewards = np.einsum(*operands, weights, [state_axis], [state_axis, i, count + i], optimize=True)
        moves, payoffs = _list_moves(game, i), np.array([self.payoffs[i]] * 2)

        def add_stage(states: slice) -> float:
            later = np.einsum("pxy,kspy->ksxp", moves, payoffs[:, self.successors[states]])
            usual, best = rewards[states] + game.delta * (later * others_chance[states, None]) @ own_action
            updated = np.array([(usual * self.strategies[i][states]).sum(axis=2), best.max(axis=2)])
            differences = updated - payoffs[:, states]
            change = float(np.abs(differences).max())
            payoffs[:, states] = updated
            return change

        everywhere = slice(len(self.successors))
        for states in reversed(self.stages):
            add_stage(states)
        for _ in range(0 if self.stages else MAX_SEARCHED_STAGES):
            if add_stage(everywhere) <= (1.0 - game.delta) * accuracy:
                break
        return payoffs[0, everywhere], payoffs[1, everywhere]


def _list_moves(game: TypedGame, i: int) -> Array:
    """Return the probabilities (action profiles, type, next type) with which player i's type changes."""
    types, kernel = game.types[i], game.kernels[i]
    moves = np.broadcast_to(np.eye(types) if kernel is None else kernel, (*game.actions, types, types))
    return moves.reshape(-1, types, types)
