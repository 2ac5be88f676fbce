"""Search for an automaton that is an equilibrium of an endless game.

Strategies on the grid are unrolled from the prior into an automaton, whose equations are then solved. If that
stalls, the result is unrolled again. The search is local, so it may miss an equilibrium. Its constants were
tuned on the thesis' game and on random ones.
"""

import random
from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.dynamic._protocol.automata import automaton as automata
from vicinal.mechanisms.dynamic._protocol.automata.automaton import Automaton, by_action, drop_small, flatten
from vicinal.mechanisms.dynamic._protocol.automata.equations import AutomatonEquations
from vicinal.mechanisms.dynamic._protocol.beliefs import FREE_UPDATE, SOLVED_UPDATE
from vicinal.mechanisms.dynamic._protocol.stage_game import StageGame, regret_by_type

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.backward_recursion import PolicyTable
    from vicinal.mechanisms.dynamic._protocol.belief_grid import BeliefGrid
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array
    from vicinal.mechanisms.dynamic._protocol.policy import SolverSettings
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame

# How an automaton is unrolled: the distance within which beliefs are merged, and the number of states after
# which all are merged that rule out the same types.
type Merging = tuple[float, int]
EXACT_MERGING = (automata.SAME_BELIEF, 320)
FINE_MERGING = (1e-6, 80)
# There is one start from damped best responses for each of these.
ROUGH_MERGINGS = ((0.04, 20), (1e-6, 30)) * 3
MAX_UNROLLINGS = 5
# The limit on an automaton's beliefs and action probabilities, which keeps its normal equations below 300 MB.
MAX_PROBABILITIES = 3000
# A state keeps its former successor while their beliefs are within this distance.
SUCCESSOR_DISTANCE = 0.03
# The numbers of sweeps that estimate payoffs, and that learn a rough start.
EVALUATION_SWEEPS, LEARNING_SWEEPS = 40, 200


def search_automata(
    game: TypedGame, settings: SolverSettings, grid: BeliefGrid, table: PolicyTable | None
) -> Iterator[tuple[float, Automaton | None]]:
    """Yield the error of each attempt, with its automaton if no deviation from that can gain a tenth of the
    tolerance. ``table`` is the solution on the grid, if there is one.
    """
    max_gain = 0.1 * settings.tolerance * game.largest_reward
    for start, rule, merging in _list_starts(game, settings, grid, table):
        known = start
        errors: list[float] = []
        for _ in range(MAX_UNROLLINGS):
            automaton = _unroll(game, known, rule, merging)
            if automaton.pi.size + automaton.theta.size > MAX_PROBABILITIES:
                break
            values = automata.best_payoffs(_estimate_action_values(game, automaton))
            automaton, error = AutomatonEquations(game, automaton._replace(values=values)).solve()
            if error < 1e-8:  # merged beliefs have become equal, so an exact unrolling may close
                exact = _unroll(game, _join(automaton, start), rule, EXACT_MERGING)
                regrets, bellman = automata.measure_errors(game, exact, rule)
                if regrets.max() + 2 * bellman <= (1.0 - game.delta) * max_gain:
                    yield error, exact
            yield error, None
            stalls = sum(abs(error - earlier) < 0.1 * error for earlier in errors)
            if stalls > 1:
                break
            errors.append(error)
            known = _join(_switch_worst_types(game, automaton) if stalls else automaton, start)


def _list_starts(
    game: TypedGame, settings: SolverSettings, grid: BeliefGrid, table: PolicyTable | None
) -> Iterator[tuple[Automaton, str, Merging]]:
    """Yield strategies on the grid, each with the update of beliefs and the merging to unroll it with."""
    pi = np.concatenate(grid.beliefs())
    unknown = np.full((len(game.action_profiles()), grid.size), -1)
    if table is not None:
        mu = automata.posteriors(game, pi, table.theta.T, settings.unexpected)
        start = Automaton(pi, drop_small(game, table.theta.T, 1e-12, axis=1), table.values.T, mu, unknown)
        yield start, settings.unexpected, FINE_MERGING
        if settings.free_beliefs:
            yield start, FREE_UPDATE, FINE_MERGING
            # Let an unexpected action revive one type that was ruled out, or a lie is believed for ever.
            doubting = automata.posteriors(
                game, pi.clip(1e-12, 1 - 1e-12), table.theta.T, settings.unexpected
            )
            revived = by_action(game, drop_small(game, doubting, 1e-9, axis=0))
            for x in reversed(range(max(game.types))):
                pairs = zip(revived, by_action(game, mu), strict=True)
                mixed = flatten(np.where(new[x % len(new)] > 0, new, old) for new, old in pairs)
                yield start._replace(mu=mixed), FREE_UPDATE, FINE_MERGING
    for seed, merging in enumerate(ROUGH_MERGINGS):
        yield Automaton(pi, *_learn_roughly(game, grid, seed), unknown), settings.loosest_update, merging


def _learn_roughly(game: TypedGame, grid: BeliefGrid, seed: int) -> tuple[Array, Array, Array]:
    """Return action probabilities, payoffs and posteriors on the grid, from damped best responses. No type is
    ever quite ruled out, so an unexpected action is blamed on the type that last wanted it.
    """
    rng = random.Random(seed)
    doubting = [(belief + 0.001) / (1.0 + 0.001 * len(belief)) for belief in grid.beliefs()]
    kept = automata.repeat_by_action(game, flatten(grid.beliefs()))
    theta = drop_small(game, np.array([[rng.random() if seed else 1.0] * grid.size for _ in kept]), 0.0, 1)
    values = np.zeros((sum(game.types), grid.size))
    for sweep in range(LEARNING_SWEEPS):
        delta = min(game.delta, sweep / (sweep + 1.0))  # early payoffs are means over the sweeps so far
        stage = StageGame(replace(game, delta=delta), grid, values.T, 1.0 - delta, SOLVED_UPDATE)
        q = stage.action_values(doubting, by_action(game, theta), range(len(doubting)))
        values = automata.best_payoffs(q)
        response = drop_small(game, theta * _mark_best_actions(game, q), 0.0, axis=1)
        theta += 0.3 / (1.0 + sweep / 20.0) * (response - theta)
    # Round each posterior to certainty or to the belief before the action, whichever is nearer.
    mu = automata.posteriors(game, flatten(doubting), theta, SOLVED_UPDATE)
    certain = drop_small(game, mu, 1.0, axis=0)
    mu = np.where(np.abs(mu - kept) < np.abs(mu - certain), kept, certain) + 1e-30  # no sum may be 0
    return drop_small(game, theta, 0.08, axis=1), values, drop_small(game, mu, 1e-20, axis=0)


def _unroll(game: TypedGame, known: Automaton, rule: str, merging: Merging) -> Automaton:
    """Follow every action from the prior. Each new state copies the strategies of a ``known`` state, its
    source: the former successor if that is still near, and otherwise the nearest.
    """
    radius, max_states = merging
    pi = np.concatenate(game.prior)[:, None]
    sources = [int(_distances(known.pi, pi[:, 0]).argmin())]
    keeps_belief = np.abs(known.mu - automata.repeat_by_action(game, known.pi)) < 1e-9
    mu, successors = [], []
    for state, source in enumerate(sources):  # the list grows
        game.budget.spend(100 * len(known.successors))
        kept = automata.repeat_by_action(game, pi[:, [state]])
        proposed = drop_small(game, np.where(keeps_belief[:, [source]], kept, known.mu[:, [source]]), 0.0, 0)
        mu.append(automata.posteriors(game, pi[:, [state]], known.theta[:, [source]], rule, proposed))
        for profile, after in enumerate(automata.next_beliefs(game, mu[-1])[:, :, 0].T):
            to_known, to_new = _distances(known.pi, after), _distances(pi, after)
            target = int(known.successors[profile, source])
            if target < 0 or to_known[target] > max(SUCCESSOR_DISTANCE, to_known.min()):
                target = int(to_known.argmin())
            if merging == EXACT_MERGING:  # states with equal beliefs may play differently
                to_new[np.array(sources) != target] += 2 * radius
            if to_new.min() > (radius if len(sources) < max_states else 1.0):
                successors.append(len(sources))
                sources.append(target)
                pi = np.column_stack([pi, after])
            else:
                successors.append(int(to_new.argmin()))
    by_profile = np.reshape(successors, (len(sources), -1)).T
    return Automaton(pi, known.theta[:, sources], known.values[:, sources], np.hstack(mu), by_profile)


def _distances(beliefs: Array, pi: Array) -> Array:
    """Return the distance of each column from ``pi``. It is above 1 if they rule out different types."""
    differs = ((beliefs > 0) != (pi[:, None] > 0)).any(axis=0)
    return np.asarray(np.abs(beliefs - pi[:, None]).max(axis=0) + differs)


def _join(automaton: Automaton, on_grid: Automaton) -> Automaton:
    return Automaton._make(np.hstack(pair) for pair in zip(automaton, on_grid, strict=True))


def _estimate_action_values(game: TypedGame, automaton: Automaton) -> list[Array]:
    """Return rough payoffs of each action, for a player who responds best afterwards."""
    values = automaton.values
    for _ in range(EVALUATION_SWEEPS):
        q = automata.action_values(game, automaton.pi, automaton.theta, values[:, automaton.successors])
        values = automata.best_payoffs(q)
    return q


def _mark_best_actions(game: TypedGame, q: list[Array]) -> Array:
    marks: list[Any] = [worth >= worth.max(axis=1, keepdims=True) - 1e-9 * game.largest_reward for worth in q]
    return flatten(marks)


def _switch_worst_types(game: TypedGame, automaton: Automaton) -> Automaton:
    """Take a step of policy iteration: the types with about the largest regret take their best action."""
    q = _estimate_action_values(game, automaton)
    regrets = automata.repeat_by_action(
        game, flatten(map(regret_by_type, q, by_action(game, automaton.theta)))
    )
    theta = np.where(regrets > 0.9 * regrets.max(), _mark_best_actions(game, q), automaton.theta)
    return automaton._replace(theta=drop_small(game, theta, 0.0, axis=1))
