"""Tabulate the equilibrium of a dynamic game at the beliefs that a run reached."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.dynamic._protocol.backward_recursion import split_player_arrays
from vicinal.mechanisms.dynamic._protocol.typed_game import CONTRIBUTION

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.policy import EquilibriumPolicy, History, PublicBeliefs
    from vicinal.mechanisms.dynamic._protocol.schema import GameDescription

CONTRIBUTION_ACTIONS = ("abstain", "contribute")


def name_types(description: GameDescription, player: str) -> list[str]:
    """Return the names of a player's types. In the contribution game, a type is named after its cost."""
    if description["kind"] == CONTRIBUTION:
        return [f"cost {cost!r}".removesuffix(".0") for cost in description["costs"]]
    return list(description["agents"][player]["types"])


def name_actions(description: GameDescription, player: str) -> list[str]:
    """Return the names of a player's actions."""
    if description["kind"] == CONTRIBUTION:
        return list(CONTRIBUTION_ACTIONS)
    return list(description["agents"][player]["actions"])


def tabulate_equilibrium(
    description: GameDescription,
    policy: EquilibriumPolicy,
    beliefs: Sequence[PublicBeliefs],
    actions: History,
) -> dict[str, object]:
    """Return the strategies and expected payoffs along the history of a run.

    Args:
        description: the public description of the game, for its names.
        policy: the solution of the game.
        beliefs: the public beliefs before each stage.
        actions: the action profile of each stage.

    Returns:
        equilibrium: a row for each stage, player, type and action. It has the public ``belief`` in the type,
            the ``probability`` that this type takes the action, and the type's ``expected_payoff`` from that
            stage on.
        expected_payoffs: player -> type -> the expected payoff of the whole game.
    """
    rows = [
        row
        for stage in range(len(actions))
        for row in _list_stage_rows(description, policy, beliefs[stage], actions[:stage])
    ]
    payoffs = policy.expected_payoffs(0, beliefs[0])
    return {
        "equilibrium": rows,
        "expected_payoffs": {
            player: dict(zip(name_types(description, player), by_type, strict=True))
            for player, by_type in zip(policy.game.agents, payoffs, strict=True)
        },
    }


def withhold_payoffs(table: dict[str, Any]) -> None:
    """Replace the expected payoffs in a result of ``tabulate_equilibrium`` with None."""
    table["expected_payoffs"] = {i: dict.fromkeys(types) for i, types in table["expected_payoffs"].items()}
    for row in table["equilibrium"]:
        row["expected_payoff"] = None


def _list_stage_rows(
    description: GameDescription, policy: EquilibriumPolicy, beliefs: PublicBeliefs, history: History
) -> Iterator[dict[str, object]]:
    """Yield the rows of the stage that follows ``history``."""
    stage = len(history)
    flat, _ = policy.action_probabilities(stage, beliefs, history)
    probabilities = split_player_arrays(policy.game, flat[None])
    payoffs = policy.expected_payoffs(stage, beliefs, history)
    for i, player in enumerate(policy.game.agents):
        for x, type_name in enumerate(name_types(description, player)):
            for a, action_name in enumerate(name_actions(description, player)):
                yield {
                    "stage": stage + 1,
                    "agent": player,
                    "type": type_name,
                    "belief": beliefs[i][x],
                    "action": action_name,
                    "probability": float(probabilities[i][x, a, 0]),
                    "expected_payoff": payoffs[i][x],
                }
