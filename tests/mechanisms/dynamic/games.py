"""Test helpers that build the rules of dynamic games, and random games."""

import numpy as np

from vicinal._results.judge.result import evaluate_reports
from vicinal._results.judge.run_statistics import RunReports
from vicinal.mechanisms.dynamic._protocol.policy import SolverSettings
from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame
from vicinal.runner._modes.lockstep import run_scenario_in_lockstep


def play_and_judge(loaded):
    """Run a loaded scenario in lockstep without a record, and return its result."""
    reports, seconds = run_scenario_in_lockstep(loaded.parts("run"))
    return evaluate_reports(loaded, RunReports("run", "lockstep", reports, seconds))


def rules(delta, *, endless=False, stages=3, prior=0.5, priors=None, players=("a", "b"), **more):
    """Return the rules of the public-good game in chapter 6 of the thesis."""
    game = {
        "kind": "contribution",
        "delta": delta,
        "costs": [1.2, 0.2],
        "prior": [prior, 1.0 - prior],
        "priors": {i: [p, 1.0 - p] for i, p in (priors or {}).items()},
        "players": list(players),
    }
    return {
        "mechanism": "dynamic-game",
        "game": game,
        "endless": endless,
        "stages": stages,
        "grid": 10,
        "unexpected": "intuitive2",
        "tolerance": 1e-6,
        "sweeps": 1000,
        "refine": 0,
        **more,
    }


def terms(**more):
    """Return the equilibrium solver's settings for the public-good test game, with overrides from
    ``more``.
    """
    return SolverSettings.from_rules(rules(0.0, **more))


def sample_game(seed, agents=2, *, moving=True):
    """Return a random game in which each agent has two types and two actions. Every reward depends on the
    types and actions of all agents.
    """
    rng = np.random.default_rng(seed)
    ids = tuple("abcd"[:agents])
    kernels = []
    for _ in ids:
        rows = rng.uniform(0.1, 1.0, (2,) * agents + (2, 2))
        kernels.append(rows / rows.sum(axis=-1, keepdims=True) if moving else None)
    first = rng.uniform(0.1, 0.9, agents)
    return TypedGame(
        agents=ids,
        types=(2,) * agents,
        actions=(2,) * agents,
        rewards=tuple(rng.normal(size=(2,) * (2 * agents)) for _ in ids),
        kernels=tuple(kernels),
        prior=tuple((float(p), float(1.0 - p)) for p in first),
        delta=0.8,
        tried=(((0, 1), (0, 1)),) * agents,
    )
