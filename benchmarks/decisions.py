"""Measure ``vicinal decide``, and compare it with probabilistic serial or deferred acceptance.

python -m benchmarks.decisions assign FILE [OPTIONS]     # any arguments of vicinal decide
python -m benchmarks.decisions vote|assign|match AGENTS  # uniform random scores; --seed selects them
"""

from __future__ import annotations

import argparse
import json
import tempfile
import time
from pathlib import Path

import numpy as np

import vicinal
from vicinal._cli import decide_command


def probabilistic_serial(utilities: np.ndarray, capacities: list[int]) -> np.ndarray:
    """Return each agent's probability of getting each item under the probabilistic serial rule. All agents
    consume their best remaining item at unit speed; ties go to the lowest index.
    """
    left, chances, remaining = np.array(capacities, float), np.zeros_like(utilities), 1.0
    while remaining > 1e-9:
        best = np.where(left > 1e-12, utilities, -np.inf).argmax(axis=1)
        rate = np.bincount(best, minlength=len(left))
        step = min(remaining, (left[best] / rate[best]).min())
        chances[np.arange(len(best)), best] += step
        left, remaining = left - step * rate, remaining - step
    return chances


def deferred_acceptance(first: np.ndarray, second: np.ndarray) -> np.ndarray:
    """Return each proposer's partner. The sides have equal sizes, and every partner is acceptable."""
    lists, free, held = np.argsort(first).tolist(), list(range(len(first))), {}
    while free:
        i = free.pop()
        j = lists[i].pop()
        if j in held:
            rejected, i = sorted((i, held[j]), key=second[j].__getitem__)
            free.append(rejected)
        held[j] = i
    return np.array(sorted(held, key=held.__getitem__))


def compare(private: dict, result: vicinal.Result) -> dict:
    """Return statistics of the agents' scores under APEX and under a classical method: probabilistic serial
    for assignments, deferred acceptance for matchings. Each agent's scores are scaled to [0, 1].
    """
    own = next(iter(private.values()))
    scaled = {i: (np.array(o["scores"]) - min(o["scores"])) / np.ptp(o["scores"]) for i, o in private.items()}
    found = {}
    if "sides" not in own:
        utilities = np.array(list(scaled.values()))
        serial = probabilistic_serial(utilities, own.get("capacities", [1] * utilities.shape[1]))
        for name, chances in ("apex", np.array([result.allocation[i] for i in private])), ("serial", serial):
            values = utilities @ chances.T
            had = values.diagonal()
            found[name] = {"mean": had.mean(), "least": had.min(), "envy": (values.max(axis=1) - had).max()}
        return found
    first, second = (np.array([scaled[i] for i in side]) for side in own["sides"])
    drawn, rows = np.array([result.drawn[i] for i in own["sides"][0]]), np.arange(len(first))
    for name, partner in ("apex, drawn", drawn), ("deferred acceptance", deferred_acceptance(first, second)):
        had = np.array([first[rows, partner], second[rows, np.argsort(partner)]])
        blocking = (first > had[0][:, None]) & (had[1] < second.T)
        found[name] = {"mean": had.mean(), "least": had.min(), "blocking": int(blocking.sum())}
    return found


def write_random(folder: Path, decision: str, agents: int, seed: int) -> list[Path]:
    """Write CSV files of random scores and return their paths. A vote has 5 alternatives, an assignment has
    one item per agent, and a matching has ``agents`` agents on each side.
    """
    rng, width, paths = np.random.default_rng(seed), 5 if decision == "vote" else agents, []
    for rows, columns in ("ab", "ba")[: 2 if decision == "match" else 1]:
        lines = [["Name", *(f"{columns}{k}" for k in range(width))]]
        lines += [[f"{rows}{k}", *(f"{x:.6f}" for x in rng.random(width))] for k in range(agents)]
        paths.append(folder / f"{rows}.csv")
        paths[-1].write_text("\n".join(map(",".join, lines)), "utf-8")
    return paths


def main() -> None:
    """Run one vote, assignment or matching, and print its measurements as JSON."""
    parser = argparse.ArgumentParser(description=__doc__)
    decide_command.add_arguments(parser)
    chosen, start = parser.parse_args(), time.process_time()
    with tempfile.TemporaryDirectory() as folder:
        if (agents := str(chosen.files[0])).isdecimal():
            chosen.files = write_random(Path(folder), chosen.decision, int(agents), chosen.seed or 0)
        loaded = decide_command.build_scenario(chosen)
        result = vicinal.run(loaded, lockstep=True, plot=False, out=Path(folder) / "run")
    found = {"passed": result.passed, "cpu_seconds": round(time.process_time() - start)}
    found |= {key: result.numbers.get(key) for key in ("delta", "regret", "bound")}
    if chosen.decision != "vote" and not loaded.spec.environment.forbidden:
        found |= compare(loaded.private, result)
    print(json.dumps(found))


if __name__ == "__main__":
    main()
