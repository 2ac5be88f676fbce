"""Compute the realised payoffs of a game from all players' private types, which no single agent knows."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.mechanisms.dynamic._protocol import sampling
from vicinal.mechanisms.dynamic._protocol import typed_game as games
from vicinal.mechanisms.dynamic._protocol.requirements import select_players
from vicinal.mechanisms.dynamic._protocol.schema import dynamic_inputs, dynamic_rules

if TYPE_CHECKING:
    from vicinal.interface.game import Amounts, Game
    from vicinal.mechanisms.dynamic._protocol.schema import DynamicGameInput
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame

type ActionProfile = tuple[int, ...]


def game_and_players(game: Game) -> tuple[TypedGame, tuple[str, ...]]:
    """Return the game with its rewards and transitions as arrays, and the ids of its players."""
    rules = dynamic_rules(game)
    players = select_players(rules, sorted(game.private))
    return games.build_game(rules, players), players


def true_types_by_stage(
    typed: TypedGame, private: Mapping[str, DynamicGameInput], actions: Sequence[ActionProfile]
) -> list[ActionProfile]:
    """Return the true types of all players in every stage, and after the last stage."""
    types = tuple(int(private[i]["type"]) for i in typed.agents)
    types_by_stage = [types]
    for stage, profile in enumerate(actions):
        next_types = []
        for i, type_index, kernel in zip(typed.agents, types, typed.kernels, strict=True):
            pmf = None if kernel is None else kernel[profile][type_index]
            next_types.append(
                type_index if pmf is None else sampling.sample_next_type(private[i]["secret"], stage, pmf)
            )
        types = tuple(next_types)
        types_by_stage.append(types)
    return types_by_stage


def discounted_rewards(game: Game, amounts: Amounts) -> dict[str, float]:
    """Return each agent's discounted reward. In an infinite-horizon game, the reward is multiplied by one
    minus the discount factor to give an average per stage.
    """
    typed_game, players = game_and_players(game)
    actions = [tuple(map(int, profile)) for profile in zip(*(amounts[i] for i in players), strict=True)]
    weight = 1.0 - typed_game.delta if dynamic_rules(game)["endless"] else 1.0
    rewards = dict.fromkeys(amounts, 0.0)
    for stage, (types, profile) in enumerate(
        zip(true_types_by_stage(typed_game, dynamic_inputs(game), actions), actions, strict=False)
    ):
        for k, i in enumerate(players):
            rewards[i] += weight * typed_game.delta**stage * float(typed_game.rewards[k][types + profile])
    return rewards


def welfare_maximising_actions(game: Game) -> dict[str, list[float]] | None:
    """Return the actions that maximise each stage's total reward for the players' true types. Return None if
    types can change between stages.
    """
    inputs = dynamic_inputs(game)
    typed_game, players = game_and_players(game)
    if not typed_game.has_constant_types:
        return None
    types = tuple(int(inputs[i]["type"]) for i in players)
    best = max(
        typed_game.action_profiles(),
        key=lambda profile: sum(float(r[types + profile]) for r in typed_game.rewards),
    )
    chosen = dict(zip(players, best, strict=True))
    return {
        i: [float(chosen[i])] * dynamic_rules(game)["stages"] if i in chosen else [] for i in sorted(inputs)
    }
