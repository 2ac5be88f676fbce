"""Search an endless game for profitable deviations, however many of its stages are played."""

import functools
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic._protocol.automata import automaton as automata
from vicinal.mechanisms.dynamic._protocol.automata.automaton_policy import AutomatonPolicy, to_public_beliefs
from vicinal.mechanisms.dynamic._protocol.reachable_beliefs import MERGE_DECIMALS, interpolate_payoffs

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array
    from vicinal.mechanisms.dynamic._protocol.policy import EquilibriumPolicy

# The limits of the search, which keep it to seconds. Beyond them it trusts the policy's own payoffs.
MAX_SEARCHED_BELIEFS = 1000
MAX_SEARCHED_STAGES = 5000
# The number of beliefs that are solved together. With more, each would get fewer trials than in the game.
BELIEFS_PER_BATCH = 25


@functools.lru_cache(maxsize=32)
def search_endless_deviations(policy: EquilibriumPolicy) -> tuple[float, str | None]:
    """Return the largest gain of any type from any strategy and, if a limit cut the search short, what it
    has covered.
    """
    game = policy.game
    automaton = build_automaton(policy)
    pi, theta, values, _, successors = automaton
    states = pi.shape[1]
    covered = f"the first {states:,} reachable beliefs" if states < values.shape[1] else None
    # Changes shrink by delta in each stage, so all later ones add up to a thousandth of the tolerance.
    negligible = 1e-3 * (1.0 - game.delta) * policy.terms.tolerance * game.largest_reward
    payoffs = np.array([values, values])  # of the best and of the prescribed strategy
    for _ in range(MAX_SEARCHED_STAGES):
        best, prescribed = (automata.action_values(game, pi, theta, v[:, successors]) for v in payoffs)
        updated = np.array(
            [automata.best_payoffs(best), automata.prescribed_payoffs(game, prescribed, theta)]
        )
        change = np.abs(updated - payoffs[..., :states]).max()
        payoffs[..., :states] = updated
        if change <= negligible:
            break
    else:
        covered = covered or f"the first {MAX_SEARCHED_STAGES:,} stages"
    return max(0.0, float((payoffs[0, :, 0] - payoffs[1, :, 0]).max())), covered


@functools.lru_cache(maxsize=32)
def build_automaton(policy: EquilibriumPolicy) -> automata.Automaton:
    """Return the states that an endless game can reach, whether it was solved on a grid or not."""
    return policy.automaton if isinstance(policy, AutomatonPolicy) else _follow_grid(policy)


def _follow_grid(policy: EquilibriumPolicy) -> automata.Automaton:
    """Follow every action from the prior, breadth first. States beyond the limit have only ``values``."""
    game, rule = policy.game, policy.terms.unexpected
    beliefs = [np.concatenate(game.prior)]
    states = {tuple(beliefs[0].round(MERGE_DECIMALS)): 0}
    solved: list[Array] = []
    mu, successors = [], []
    while batch := beliefs[len(solved) : MAX_SEARCHED_BELIEFS][:BELIEFS_PER_BATCH]:
        solved += [
            flat for flat, _ in policy.solve_at_beliefs(0, [to_public_beliefs(game, p) for p in batch])
        ]
        mu.append(automata.posteriors(game, np.array(batch).T, np.array(solved[-len(batch) :]).T, rule))
        for after in automata.next_beliefs(game, mu[-1]).T.reshape(-1, sum(game.types)):
            successors.append(states.setdefault(tuple(after.round(MERGE_DECIMALS)), len(beliefs)))
            if successors[-1] == len(beliefs):
                beliefs.append(after)
    values = interpolate_payoffs(policy, 0, [to_public_beliefs(game, p) for p in beliefs]).T
    pi, theta = np.array(beliefs[: len(solved)]).T, np.array(solved).T
    return automata.Automaton(pi, theta, values, np.hstack(mu), np.reshape(successors, (len(solved), -1)).T)
