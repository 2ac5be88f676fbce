"""Bayesian updates of the public beliefs from observed actions (Sinha's thesis, equation 6.7)."""

from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array, sum_in_order

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame

# An action with at most this probability is treated as impossible, so Bayes' rule is not applied to it.
IMPOSSIBLE_PROBABILITY = 1e-14
# The rules that update beliefs after an impossible action; see ``posterior_by_action``.
KEEP = "keep"
INTUITIVE = "intuitive2"
SOLVED_UPDATE = "solved"
# Any belief may follow an impossible action. Only automata have this rule, and no scenario can name it.
FREE_UPDATE = "free"
# The tiny probability given to actions that are never played, so that Bayes' rule still defines a belief
# after them (see ``trembles``). An action with at most this probability counts as unplayed.
TREMBLE_PROBABILITY = 1e-100


def bayes_rule_terms(pi: Array, gamma: Array) -> tuple[Array, Array]:
    """Return the two terms of Bayes' rule for one agent: P(type, action) and P(action).

    Their shapes are (types, actions, batch) and (actions, batch).

    Args:
        pi: (types, batch) the belief about the agent's type.
        gamma: (types, actions, batch) its prescription: the action probabilities of each type.
    """
    joint = pi[:, None] * gamma
    return joint, sum_in_order(joint)


def posterior_by_action(pi: Array, joint: Array, action: Array, unexpected: str) -> Array:
    """Return the belief about an agent's type after each possible action, shaped (actions, types, batch).

    Args:
        pi: (types, batch) the prior.
        joint, action: the results of ``bayes_rule_terms``.
        unexpected: the update after an action of probability 0. ``keep`` keeps the prior. ``intuitive2``, for
            two types and actions, attributes action k to type k unless the type is already known.
            ``solved`` applies Bayes' rule to the trembles, and keeps the prior if there are none.
    """
    types, actions, _ = joint.shape
    rows = []
    for a in range(actions):
        never = action[a] <= (0.0 if unexpected == SOLVED_UPDATE else IMPOSSIBLE_PROBABILITY)
        posterior = joint[:, a] / np.where(never, 1.0, action[a])
        if unexpected == INTUITIVE:
            known = (pi[0] <= 0.0) | (pi[0] >= 1.0)
            sure = np.zeros((types, 1))
            sure[-1 if a else 0] = 1.0
            fallback = np.where(known, pi, sure)
        else:
            fallback = pi
        row = np.where(never, fallback, posterior)
        row = np.maximum(row, 0.0)
        rows.append(np.minimum(row, 1.0))
    return np.array(rows)


def predict_next_type(game: TypedGame, j: int, belief: Array, profile: tuple[int, ...]) -> Array:
    """Predict agent j's type in the next stage from a belief about its current type.

    Both beliefs have the shape (types, batch). The transition depends on ``profile``, the actions of all
    players.
    """
    kernel = game.kernels[j]
    if kernel is None:
        return belief
    moves = kernel[profile]
    return np.array(
        [sum_in_order(belief[x] * moves[x, y] for x in range(len(belief))) for y in range(len(belief))]
    )


def update_beliefs(
    game: TypedGame,
    pi: tuple[Array, ...],
    gamma: tuple[Array, ...],
    profile: tuple[int, ...],
    unexpected: str,
) -> tuple[Array, ...]:
    """Return the updated distribution of each player's type after the players take the actions in
    ``profile``.

    Sinha's thesis calls this belief update F.
    """
    beliefs = []
    for j, (belief, rule) in enumerate(zip(pi, gamma, strict=True)):
        joint, action = bayes_rule_terms(belief[:, None], rule[:, :, None])
        posterior = posterior_by_action(belief[:, None], joint, action, unexpected)[profile[j]]
        beliefs.append(predict_next_type(game, j, posterior, profile)[:, 0])
    return tuple(beliefs)
