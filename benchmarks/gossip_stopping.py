"""Count how often asynchronous averaging stops too early: ``python -m benchmarks.gossip_stopping [SEEDS]``.

Each seed draws a graph of two to four agents, their inputs, an algorithm, a tolerance and link faults. The
agents run on the virtual network, and their results are compared with the exact mean.
"""

import argparse
import random
from collections import Counter
from fractions import Fraction
from typing import NamedTuple

from tests.harness.network import Network, parts_of
from vicinal.mechanisms.consensus._protocol.agent import run_asynchronous_consensus

# Two agents are the hardest case, because one silent link hides all the mass in transit.
GRAPHS = (["ab"], ["ab"], ["ab"], ["ab", "bc"], ["ab", "bc", "ca"], ["ab", "bc", "cd"])
RIGHT, NOT_CONVERGED, WRONG = VERDICTS = ("right", "not converged", "wrong but claimed")
MAX_TICKS = 5000


class Trial(NamedTuple):
    """The algorithm and the verdict of one run, and its largest error as a multiple of the tolerance."""

    algorithm: str
    verdict: str
    error: float


def run_trial(seed: int) -> Trial:
    """Run the instance that a seed selects."""
    rng = random.Random(seed)
    edges = [tuple(edge) for edge in rng.choice(GRAPHS)]
    primitive, weighted = rng.choice(("ratio", "ratio", "flow")), rng.random() < 0.25
    values = {i: rng.random() for i in sorted({i for edge in edges for i in edge})}
    weights = {i: rng.uniform(0.1, 1.0) if weighted else 1.0 for i in values}
    tolerance = rng.choice((0.05, 0.02, 1e-3))
    stopping = {"rule": rng.choice(("counters", "windows")), "tolerance": tolerance, "max_rounds": MAX_TICKS}
    rules = {"primitive": primitive, "bypass": True, "stopping": {**stopping, "detect_stall": True}}
    private = {
        i: {"family": "value", "value": [x], **({"weight": weights[i]} if weighted else {})}
        for i, x in values.items()
    }
    faults = {
        "loss": rng.choice((0.1, 0.3, 0.6)),
        "reorder": rng.choice((0.0, 0.3)),
        "delay": [0.0, rng.choice((0.05, 0.3, 0.6))],
    }
    configs = parts_of(edges, rules=rules, private=private, synchrony="free")
    results = Network(configs, run_asynchronous_consensus, seed, faults, durable=False).run().values()
    mean = sum(Fraction(weights[i]) * Fraction(values[i]) for i in values) / sum(
        map(Fraction, weights.values())
    )
    claimed = [float(abs(Fraction(result.value[0]) - mean)) for result in results if result.satisfied]
    error = max(claimed, default=0.0) / tolerance
    verdict = WRONG if error > 1.0 else RIGHT if len(claimed) == len(values) else NOT_CONVERGED
    return Trial(f"{primitive}, weighted" if weighted else primitive, verdict, error)


def main() -> None:
    """Print the number of runs with each verdict, by algorithm."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", type=int, nargs="?", default=1000)
    trials = [run_trial(seed) for seed in range(parser.parse_args().seeds)]
    print(f"| algorithm | {' | '.join(VERDICTS)} | largest error / tolerance |")
    for algorithm in sorted({trial.algorithm for trial in trials}):
        own = [trial for trial in trials if trial.algorithm == algorithm]
        counts = Counter(trial.verdict for trial in own)
        cells = " | ".join(str(counts[verdict]) for verdict in VERDICTS)
        print(f"| {algorithm} | {cells} | {max(trial.error for trial in own):.2f} |")
    if wrong := [seed for seed, trial in enumerate(trials) if trial.verdict == WRONG]:
        raise SystemExit(f"wrong but claimed: seeds {wrong}")


if __name__ == "__main__":
    main()
