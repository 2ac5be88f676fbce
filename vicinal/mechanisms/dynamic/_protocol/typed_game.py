"""A game with private types in array form: types, actions, rewards and transitions.

It is built from the public rules and the players' ids. Array axes follow the ids in ascending order.
"""

import functools
import itertools
import json
import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic._protocol.work_budget import WorkBudget

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array
    from vicinal.mechanisms.dynamic._protocol.schema import DynamicGameRules, GameDescription
    from vicinal.node.protocol.agent_config import AgentId

CONTRIBUTION = "contribution"


@dataclass(frozen=True, slots=True, eq=False)
class TypedGame:
    """A dynamic game with private types. Each tuple has one entry per agent.

    Attributes:
        agents: the ids, ascending.
        types, actions: the numbers of types and actions.
        rewards: arrays indexed by all agents' types and then all agents' actions.
        kernels: Q(x' | x, a), indexed by all actions, the type and the next type; None if the type is
            constant.
        prior: the distributions of the initial types.
        delta: the discount factor, in [0, 1]; below 1 in an endless game.
        tried: for each type, the order in which the solver tries its actions.
        budget: the work that may be spent on this game. A search that has a limit uses a copy of the game.
        alone: whether every agent's reward is independent of the others' types.
        alike: whether the game is symmetric, so that equal beliefs give equal strategies.
    """

    agents: tuple[AgentId, ...]
    types: tuple[int, ...]
    actions: tuple[int, ...]
    rewards: tuple[Array, ...]
    kernels: tuple[Array | None, ...]
    prior: tuple[tuple[float, ...], ...]
    delta: float
    tried: tuple[tuple[tuple[int, ...], ...], ...]
    budget: WorkBudget = field(default_factory=WorkBudget)
    alone: bool = field(init=False)
    alike: bool = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "alone", all(map(self._alone, range(len(self.agents)))))
        object.__setattr__(self, "alike", _is_symmetric(self))

    def _alone(self, i: int) -> bool:
        others = [j for j in range(len(self.agents)) if j != i]
        first = self.rewards[i]
        for j in others:
            first = first.take([0], axis=j)
        return bool((self.rewards[i] == first).all())

    @property
    def has_constant_types(self) -> bool:
        """Whether all types are constant over time."""
        return all(kernel is None for kernel in self.kernels)

    def charge_evaluation(self, candidates: int) -> None:
        """Spend the work of computing all payoffs for a batch of strategies. The call itself costs as much
        as about 400 of them.
        """
        self.budget.spend((candidates + 400) * math.prod(self.actions) * math.prod(self.types) / 16)

    def action_profiles(self) -> list[tuple[int, ...]]:
        """Return all combinations of one action per player."""
        return list(itertools.product(*map(range, self.actions)))

    @property
    def largest_reward(self) -> float:
        """The largest absolute reward."""
        return max(float(np.abs(reward).max()) for reward in self.rewards)


def build_game(rules: DynamicGameRules, agents: Sequence[AgentId]) -> TypedGame:
    """Build the game for these agents, in their order, from the public rules."""
    return _build_cached_game(json.dumps(rules["game"], sort_keys=True), tuple(agents))


@functools.lru_cache(maxsize=32)
def _build_cached_game(text: str, agents: tuple[AgentId, ...]) -> TypedGame:
    game = json.loads(text)
    build = _build_contribution_game if game["kind"] == CONTRIBUTION else _build_tabulated_game
    return build(game, agents)


def _build_contribution_game(game: GameDescription, agents: tuple[AgentId, ...]) -> TypedGame:
    """Build the contribution game (Sinha's thesis, equation 6.22).

    All players get the good if at least one contributes, and each contributor pays its cost. Action 1 is to
    contribute. Types are ordered by decreasing cost.
    """
    n, costs = len(agents), game["costs"]
    types, rewards = len(costs), []
    shape = (types,) * n + (2,) * n
    for i in range(n):
        reward = np.zeros(shape)
        for index in np.ndindex(*shape):
            contributions = index[n:]
            reward[index] = 1.0 - costs[index[i]] if contributions[i] else float(any(contributions))
        rewards.append(reward)
    # Set the order in which the solver tries actions. It first assumes that the lowest-cost type contributes
    # and that all other types do not.
    tried = ((0, 1),) * (types - 1) + ((1, 0),)
    priors = game.get("priors", {})
    return TypedGame(
        agents,
        (types,) * n,
        (2,) * n,
        tuple(rewards),
        (None,) * n,
        tuple(tuple(map(float, priors.get(i, game["prior"]))) for i in agents),
        game["delta"],
        (tried,) * n,
    )


def _build_tabulated_game(game: GameDescription, agents: tuple[AgentId, ...]) -> TypedGame:
    """Build a game from the rewards, priors and type transitions that the scenario lists for each player."""
    players = [game["agents"][i] for i in agents]
    # The tables of the rules count the players by ascending id.
    count, axes = len(agents), list(map(sorted(agents).index, agents))

    def reorder(table: object, further_axes: list[int]) -> Array:
        return np.array(table, float).transpose([*axes, *further_axes]).copy()

    return TypedGame(
        agents,
        tuple(len(player["types"]) for player in players),
        tuple(len(player["actions"]) for player in players),
        tuple(reorder(player["rewards"], [count + k for k in axes]) for player in players),
        tuple(
            reorder(player["moves"], [count, count + 1]) if "moves" in player else None for player in players
        ),
        tuple(tuple(map(float, player["prior"])) for player in players),
        game["delta"],
        tuple((tuple(range(len(player["actions"]))),) * len(player["types"]) for player in players),
    )


def _is_symmetric(game: TypedGame) -> bool:
    """Return whether the game is symmetric: swapping any two consecutive agents leaves it unchanged."""
    n = len(game.agents)
    if (
        n < 2
        or not game.has_constant_types
        or len({*game.types}) > 1
        or len({*game.actions}) > 1
        or len({*game.tried}) > 1
    ):
        return False
    for k in range(n - 1):
        permutation = [*range(n)]
        permutation[k], permutation[k + 1] = permutation[k + 1], permutation[k]
        axes = [*permutation, *(n + j for j in permutation)]
        for i in range(n):
            if not (game.rewards[permutation[i]].transpose(axes) == game.rewards[i]).all():
                return False
    return True
