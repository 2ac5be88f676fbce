"""Compare computed equilibria with closed forms, pinned values and an independent implementation."""

import itertools

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scipy.interpolate import RegularGridInterpolator

from tests.mechanisms.dynamic.games import rules, sample_game
from vicinal.mechanisms.dynamic._protocol import beliefs, reachable_beliefs
from vicinal.mechanisms.dynamic._protocol.belief_grid import build_belief_grid, build_simplex_grid
from vicinal.mechanisms.dynamic._protocol.requirements import why_not_equilibrium
from vicinal.mechanisms.dynamic._protocol.solver import cached_solver
from vicinal.mechanisms.dynamic._protocol.stage_game import StageGame

LAWS = settings(deadline=None, max_examples=12, derandomize=True)
seeds = st.integers(0, 2**32 - 1)
AT = np.arange(11) / 10


def table(delta, **more):
    """Solve the infinite-horizon public-good game with the discount factor ``delta``. Return the equilibrium
    tables, the result of verifying them, and four arrays over the 11 x 11 grid of beliefs.

    The arrays hold player 1's contribution probabilities and then its values, each for high and low cost.
    """
    book = cached_solver(rules(delta, endless=True, unguaranteed=True, **more), ["a", "b"]).solve_policy()
    found = book.measure_equilibrium_error()
    theta, values = book.tables[0].theta.reshape(11, 11, 8), book.tables[0].values.reshape(11, 11, 4)
    return book, found, theta[..., 1], theta[..., 3], values[..., 0], values[..., 1]


def test_one_shot_game_has_its_closed_form_at_every_belief():
    _, found, high, low, _, value = table(0.0)
    assert found.residual <= 1e-12
    assert not high.any()
    for (i, mine), (j, theirs) in itertools.product(enumerate(AT), enumerate(AT)):
        # A low-cost agent contributes, unless it can expect the other agent to contribute instead.
        if i == j and mine < 0.2:
            assert low[i, j] == pytest.approx(0.8 / (1.0 - mine), abs=1e-12)
        elif theirs < 0.2 and mine > theirs:
            assert low[i, j] == 0.0
            assert value[i, j] == pytest.approx(1.0 - theirs, abs=1e-12)
        else:
            assert low[i, j] == 1.0


def test_diagonal_at_one_half_is_that_of_the_measured_table():
    _, found, high, low, _, _ = table(0.5)
    assert found.residual <= 1e-6
    assert not high.any()
    assert np.diag(low).round(4).tolist() == [0.8, 0.7407, 0.8333, 0.9524, *[1.0] * 7]
    # An agent with a low cost may refuse to contribute, so that the other believes its cost is high. More
    # patient agents (with a larger discount factor) do so for a wider range of beliefs.
    assert (low[4:10, :4] == 0.0).all()
    assert (low[4:10, 4:] == 1.0).all()


@pytest.mark.extended("takes over a quarter of a second")
def test_patient_agents_have_an_equilibrium_at_every_belief():
    book, found, high, low, expensive, cheap = table(0.95)
    assert found.residual <= 1e-6
    assert found.bellman <= 1e-7
    assert not high.any()
    pinned = [0.14, 0.15, 0.18, 0.21, 0.33, 0.39, 0.54, 0.76, 1.0]
    assert np.diag(low)[1:10].round(2).tolist() == pinned
    below = np.tril_indices(10, -1)
    # The agent that is believed more likely to have a high cost does not contribute.
    assert not low[below].any()
    assert (cheap.min(), cheap.max()) == pytest.approx((0.8, 1.0), abs=1e-6)
    # At the four corners of the belief grid, the payoffs are known exactly and do not depend on the discount
    # factor. Each corner maps to (payoff of a low-cost agent, payoff of a high-cost agent).
    exact = {(10, 10): (0.8, 0.0), (10, 0): (1.0, 1.0), (0, 10): (0.8, 0.0), (0, 0): (0.8, 0.8)}
    for at, (mine, theirs) in exact.items():
        assert (cheap[at], expensive[at]) == pytest.approx((mine, theirs), abs=1e-6)
    theta = book.tables[0].theta.reshape(11, 11, 2, 4)
    # Swapping the two players gives bit-identical strategies.
    assert (theta[..., 0, :] == theta.transpose(1, 0, 2, 3)[..., 1, :]).all()


@pytest.mark.extended("takes over a quarter of a second")
def test_beliefs_without_an_equilibrium_are_named_with_the_best_residual():
    rule = rules(0.5, stages=3, unexpected="keep")
    book = cached_solver(rule, ["a", "b"]).solve_policy()
    found = book.measure_equilibrium_error()
    assert found.residual > 1e-3
    text = why_not_equilibrium(book, found)
    assert "no exact solution: at the beliefs a (" in text
    assert f"best residual found is {found.residual:.3g}" in text


def test_truncated_recursion_is_reported():
    book = cached_solver(rules(0.95, endless=True, sweeps=5, unguaranteed=True), ["a", "b"]).solve_policy()
    assert "has not converged: after 5 sweeps" in why_not_equilibrium(book, book.measure_equilibrium_error())


@pytest.mark.extended("tries many random examples")
@LAWS
@given(seed=seeds, agents=st.integers(2, 3), moving=st.booleans())
def test_action_values_match_an_independent_computation(seed, agents, moving):
    game, rng = sample_game(seed, agents, moving=moving), np.random.default_rng(seed)
    where = build_belief_grid(game.types, 4)
    ahead = rng.normal(size=(where.size, 2 * agents))
    pi = [rng.dirichlet([1.0, 1.0]) for _ in range(agents)]
    gamma = [rng.dirichlet([1.0, 1.0], 2) for _ in range(agents)]
    found = StageGame(game, where, ahead, 1.0, "keep").action_values(
        [p[:, None] for p in pi], [g[:, :, None] for g in gamma], range(agents)
    )
    axes = (np.arange(5) / 4,) * agents
    read = RegularGridInterpolator(axes, ahead.reshape((5,) * agents + (2 * agents,)))
    for i in range(agents):
        expected = np.zeros((2, 2))
        for types in itertools.product((0, 1), repeat=agents):
            for actions in itertools.product((0, 1), repeat=agents):
                chance = np.prod(
                    [pi[j][types[j]] * gamma[j][types[j], actions[j]] for j in range(agents) if j != i]
                )
                after = []
                for j in range(agents):
                    told = pi[j] * gamma[j][:, actions[j]]
                    told /= told.sum()
                    after.append((told if not moving else told @ game.kernels[j][actions])[0])
                later = read(after)[0][2 * i : 2 * i + 2]
                mine = later if not moving else game.kernels[i][actions] @ later
                expected[types[i], actions[i]] += chance * (
                    game.rewards[i][types + actions] + 0.8 * mine[types[i]]
                )
        assert found[i][..., 0] == pytest.approx(expected, abs=1e-12)


@pytest.mark.extended("tries many random examples")
@LAWS
@given(seed=seeds)
def test_nobody_gains_by_any_strategy_where_an_equilibrium_was_found(seed):
    rng = np.random.default_rng(seed)
    priors = {"a": float(rng.uniform(0.1, 0.9)), "b": float(rng.uniform(0.1, 0.9))}
    rule = rules(0.8, stages=2, priors=priors, refine=10)
    book = cached_solver(rule, ["a", "b"]).solve_policy()
    everything = reachable_beliefs.enumerate_reachable_beliefs(book)
    assert reachable_beliefs.largest_deviation_gain(everything) <= 1e-6
    # Confirm by brute force: evaluate every plan of each type of agent a against b's equilibrium strategy.
    game, first = book.game, everything.stages[0][0]
    for kind in (0, 1):
        best = -np.inf
        # Enumerate the pure strategies of the two-stage game. Each has five binary choices: the first action,
        # and a reaction to each of the four outcomes of the first stage.
        for plan in itertools.product((0, 1), repeat=5):
            worth = 0.0
            for theirs, action in itertools.product((0, 1), repeat=2):
                p = first.pi[1][theirs] * first.gamma[1][theirs, action]
                worth += p * game.rewards[0][kind, theirs, plan[0], action]
                node = everything.stages[1][first.then[plan[0], action]]
                then = plan[1 + 2 * plan[0] + action]
                for answer in (0, 1):
                    q = p * node.gamma[1][theirs, answer]
                    worth += 0.8 * q * game.rewards[0][kind, theirs, then, answer]
            best = max(best, worth)
        assert everything.expected_payoffs(0, reachable_beliefs.best_action_payoff)[kind] == pytest.approx(
            best, abs=1e-9
        )


@LAWS
@given(seed=seeds, types=st.integers(1, 4), steps=st.integers(1, 6))
def test_grids_interpolate_linear_functions_exactly(seed, types, steps):
    rng = np.random.default_rng(seed)
    axis, slope = build_simplex_grid(types, steps), rng.normal(size=types)
    belief = np.concatenate([rng.dirichlet(np.ones(types), 20), np.eye(types), axis.points]).T
    places, weights = axis.interpolation_weights(belief)
    assert min(w.min() for w in weights) >= -1e-12
    assert sum(weights) == pytest.approx(1.0)
    points = sum(w * axis.points[at].T for at, w in zip(places, weights, strict=True))
    assert points == pytest.approx(belief, abs=1e-12)
    assert slope @ points == pytest.approx(slope @ belief, abs=1e-12)


@LAWS
@given(seed=seeds, unexpected=st.sampled_from(["keep", "intuitive2"]))
def test_beliefs_are_a_martingale(seed, unexpected):
    rng = np.random.default_rng(seed)
    pi = np.array([rng.choice([0.0, 1.0, rng.uniform()], 8)])
    pi = np.concatenate([pi, 1.0 - pi])
    gamma = rng.choice([0.0, 1.0, rng.uniform()], (2, 8))
    joint, action = beliefs.bayes_rule_terms(pi, np.stack([1.0 - gamma, gamma], axis=1))
    told = beliefs.posterior_by_action(pi, joint, action, unexpected)
    assert (action[:, None] * told).sum(axis=0) == pytest.approx(pi, abs=1e-12)
    known = (pi[0] == 0.0) | (pi[0] == 1.0)
    assert (told[:, :, known] == pi[:, known]).all()


def test_three_agents_have_an_equilibrium_and_nobody_gains_by_leaving_it():
    rule = rules(0.9, stages=2, priors={"a": 0.3, "b": 0.5}, players=("a", "b", "c"), prior=0.7, grid=4)
    book = cached_solver(rule, ["a", "b", "c"]).solve_policy()
    assert book.measure_equilibrium_error().residual <= 1e-6
    assert why_not_equilibrium(book, book.measure_equilibrium_error()) is None


def test_three_actions_are_mixed_where_none_is_best():
    """Solve rock-paper-scissors, and a variant in which a win with rock pays double."""
    for stone, expected in ((1.0, [1 / 3] * 3), (2.0, [0.25, 0.5, 0.25])):
        wins = np.array([[0.0, -1.0, stone], [1.0, 0.0, -1.0], [-stone, 1.0, 0.0]])
        own = {"types": ["any"], "actions": ["rock", "paper", "scissors"], "prior": [1.0]}
        agents = {
            "a": {**own, "rewards": wins[None, None].tolist()},
            "b": {**own, "rewards": (-wins)[None, None].tolist()},
        }
        rule = {
            **rules(0.5, stages=2, unexpected="keep"),
            "game": {"kind": "t", "delta": 0.5, "agents": agents},
        }
        book = cached_solver(rule, ["a", "b"]).solve_policy()
        assert why_not_equilibrium(book, book.measure_equilibrium_error()) is None
        for table in book.tables:
            assert table.theta[0] == pytest.approx([*expected, *expected], abs=1e-9)
