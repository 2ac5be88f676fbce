"""The experiments that reproduce the APEX paper. Each runs agents in synchronous rounds on a star graph."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.registry import protocol_of
from vicinal.mechanisms.apex.equilibrium import affordable
from vicinal.mechanisms.apex.placed import AssignmentReplay
from vicinal.mechanisms.apex.reproduction.theorem5 import polished, residuals
from vicinal.mechanisms.apex.schema import typed_inputs, typed_rules
from vicinal.mechanisms.apex.units import UNIT
from vicinal.node.protocol import lockstep
from vicinal.node.protocol.part import AgentConfig

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from vicinal.mechanisms.apex.agent import ApexResult
    from vicinal.node.protocol.numbers import Vector

LIVES = {
    "apex-voting": "voting:voting",
    "apex-allocation": "places:placing",
    "apex-matching": "places:placing",
}
RULES = {"apex-voting": "root", "apex-allocation": "pace", "apex-matching": "mult"}

# (agents, rounds) -> the distance from equilibrium that a centralised prototype reached on one instance.
DELTAS = {
    (5, 1000): 0.007,
    (5, 3000): 0.004,
    (10, 300): 0.023,
    (10, 1000): 0.009,
    (10, 3000): 0.0075,
    (20, 300): 0.018,
    (20, 1000): 0.010,
    (20, 3000): 0.006,
    (50, 300): 0.018,
    (50, 1000): 0.008,
    (100, 300): 0.014,
    (100, 1000): 0.009,
}
# (agents, alternatives, beta, rounds) -> the largest regret per round that a centralised prototype had on one
# random vote.
REGRETS = {(5, 3, 5.0, 2000): 0.0015, (20, 4, 5.0, 2000): 0.0011, (100, 5, 5.0, 1000): 0.006}


@dataclass(frozen=True, slots=True)
class ApexCase:
    """The parameters of one run.

    Attributes:
        what: ``delta``, ``regret``, ``theorem5`` or the name of an example.
        agents, rounds, seed: the size and seed of a random instance.
        alternatives, beta: used only for votes.
    """

    what: str
    agents: int = 0
    rounds: int = 0
    seed: int = 0
    alternatives: int = 0
    beta: float = 0.0


def cases(seeds: Sequence[int], *, quick: bool) -> list[ApexCase]:
    """Return the parameters of all experiments to run. ``quick`` omits the slowest ones."""
    found = [ApexCase("delta", n, rounds, seed) for n, rounds in DELTAS for seed in seeds]
    found += [
        ApexCase("regret", n, rounds, seed, k, beta) for n, k, beta, rounds in REGRETS for seed in seeds
    ]
    if quick:
        found = [case for case in found if (case.agents <= 20 and case.rounds <= 1000) or case.agents == 5]
    found += [ApexCase("theorem5", 5, 1500, seed) for seed in range(4 if quick else 12)]
    return [*found, *(ApexCase(name) for name in EXAMPLES)]


def play(
    mechanism: str,
    scores: Sequence[Sequence[float]],
    rounds: int,
    sides: Sequence[Iterable[int]] | None = None,
    **rules: float,
) -> tuple[dict[str, ApexResult], AssignmentReplay | None]:
    """Run a mechanism in synchronous rounds on a star graph. Return the agents' results and an
    ``AssignmentReplay`` of their bids, which is None for a vote.
    """
    names = [f"a{k:03d}" for k in range(len(scores))]
    near = {i: tuple(names[1:]) if i == names[0] else (names[0],) for i in names}
    contract = {
        "mechanism": mechanism,
        "life": f"vicinal.mechanisms.apex.{LIVES[mechanism]}",
        "rounds": rounds,
        "budget": 1.0,
        "cap": 200.0 if mechanism == "apex-voting" else 50.0,
        "rule": RULES[mechanism],
        "lag": 1,
        "draw": 0,
        "stopping": {"tolerance": 1e-6},
        **rules,
    }
    shared = {"sides": [[names[k] for k in side] for side in sides]} if sides else {}
    own = {i: {"scores": list(row), **shared} for i, row in zip(names, scores, strict=True)}
    lives = {i: protocol_of(AgentConfig(i, "apex", near[i], near[i], own[i], contract)) for i in names}
    results = dict(lockstep.run(lives, near).results)
    bids = {i: result.bids for i, result in results.items()}
    return results, AssignmentReplay(
        typed_rules(contract), typed_inputs(own), bids
    ) if mechanism != "apex-voting" else None


def measure(case: ApexCase) -> dict[str, float]:
    """Run one case and return its measurements."""
    rng = np.random.default_rng(case.seed)
    if case.what == "delta":
        scores = 0.7 * rng.random(case.agents) + 0.3 * rng.random((case.agents, case.agents))
        _, again = play("apex-allocation", scores.tolist(), case.rounds)
        assert again is not None
        return again.compare_with_equilibrium()
    if case.what == "regret":
        scores = rng.random((case.agents, case.alternatives))
        results, _ = play("apex-voting", scores.tolist(), case.rounds, beta=case.beta)
        every = list(results.values())
        return {"regret": max(r.regret for r in every), "bound": max(r.bound for r in every)}
    if case.what == "theorem5":
        return _theorem5(rng.integers(0, 10, (case.agents, case.agents)).astype(float), case.rounds)
    return EXAMPLES[case.what]()


def _theorem5(scores: Vector, rounds: int) -> dict[str, float]:
    results, again = play("apex-allocation", scores.tolist(), rounds)
    assert again is not None
    half = rounds // 2
    bids = np.array([r.bids[half:] for r in results.values()], float).mean(axis=1) / UNIT
    utilities = again.market.own / UNIT
    found = polished(utilities, bids, again.mean_probabilities(half))
    if found is None:
        return {"found": 0.0}
    return {"found": 1.0, "residual": max(residuals(utilities, found).values())}


def _compromise() -> dict[str, float]:
    scores = [[1.0, 0.8, 0.0]] * 2 + [[0.0, 0.8, 1.0]] * 2
    results, _ = play("apex-voting", scores, 1000, beta=1.0)
    return {"chance": next(iter(results.values())).allocation[1]}


def _not_by_vcg() -> dict[str, float]:
    """Run the APEX paper's example of an equilibrium whose item prices are not VCG prices.

    The prices are (1.1, 0.9, 2, 0). Return the error of that equilibrium, and the first agent's probability
    of the third item in an actual run.
    """
    raw = np.array([[11.0, 9.0, 14.0, 0.0]] * 2 + [[0.0, 0.0, 10.0, 0.0]] * 2)
    halves = np.array([[0.5, 0.5, 0.0, 0.0]] * 2 + [[0.0, 0.0, 0.5, 0.5]] * 2)
    missed = affordable(raw, np.array([1.1, 0.9, 2.0, 0.0])) - (raw * halves).sum(axis=1)
    _, again = play("apex-allocation", raw.tolist(), 2000)
    assert again is not None
    return {"missed": float(np.abs(missed).max()), "third": float(again.mean_probabilities(1000)[0, 2])}


def _equal_rows() -> dict[str, float]:
    results, _ = play("apex-allocation", [[0.0, 0.2, 0.5, 0.9, 1.0]] * 5, 1000)
    utilities = [r.utility for r in results.values()]
    return {"spread": max(utilities) - min(utilities)}


def _two_pairs() -> dict[str, float]:
    scores = [[0.0, 1.0], [0.0, 1.0], [1.0, 0.0], [1.0, 0.0]]
    results, _ = play("apex-matching", scores, 1000, [[0, 1], [2, 3]])
    return {
        "chance": next(iter(results.values())).allocation[0],
        "bid": float(np.mean([r.bids[-300:-10] for r in results.values()]) / UNIT),
    }


def _assortative() -> dict[str, float]:
    ranks = [k / 4 for k in range(5)]
    results, _ = play("apex-matching", [ranks] * 10, 1000, [range(5), range(5, 10)])
    utilities = [r.utility for r in results.values()]
    return {"low": min(utilities), "high": max(utilities)}


EXAMPLES: dict[str, Callable[[], dict[str, float]]] = {
    "compromise": _compromise,
    "not-by-vcg": _not_by_vcg,
    "equal-rows": _equal_rows,
    "two-pairs": _two_pairs,
    "assortative": _assortative,
}
