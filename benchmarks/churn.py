"""Time churn beside switching edges, and the bundled averages beside a user's own: python -m benchmarks.churn

All runs are in lockstep, on random graphs of degree 4. The cases of a table take turns, and each figure is
the least CPU time of a whole call.
"""

import argparse
import time
import tracemalloc
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

import networkx as nx

import vicinal
from vicinal import Say, averages
from vicinal.mechanisms import shapes

if TYPE_CHECKING:
    from vicinal.mechanisms import AgentConfig, Protocol

# In the long run, both leave about 90 % of the edges up.
LINKS = {"up": {"up": 0.9}, "churn": {"churn": {"leave": 0.02, "rejoin": 0.38}}}
CHURN_ROUNDS = 50
AVERAGE_ROUNDS = 300


def own_metropolis(config: AgentConfig, accepts: Any = None) -> Protocol:
    x = float(config.private)
    for _ in range(config.rules["rounds"]):
        degree = len(config.reachable)
        heard = yield Say((degree, x), accepts=accepts, record={"estimate": x})
        x += sum((y - x) / (1 + max(degree, other)) for other, y in heard.broadcasts.values())
    return x


def own_push_sum(config: AgentConfig) -> Protocol:
    value, weight = float(config.private), 1.0
    for _ in range(config.rules["rounds"]):
        shares = 1 + len(config.reachable)
        value /= shares
        weight /= shares
        heard = yield Say((value, weight), record={"estimate": value / weight})
        for their_value, their_weight in heard.broadcasts.values():
            value += their_value
            weight += their_weight
    return value / weight


def validating_metropolis(config: AgentConfig) -> Protocol:
    return own_metropolis(config, shapes.row(shapes.COUNT, shapes.REAL))


def prepare_run(agent: Any, agents: int, rounds: int, links: Any = None) -> Callable[[], object]:
    graph = nx.random_regular_graph(4, agents, seed=1)
    inputs: dict[str, Any] = {"private": {i: i for i in graph}, "rules": {"rounds": rounds}, "links": links}
    inputs["overrides"] = {"notices.ignore": ["sampled-record"]}
    return partial(vicinal.run, graph, agent, lockstep=True, out=False, progress=False, **inputs)


def time_in_turns(runs: Mapping[str, Callable[[], object]], repeats: int) -> dict[str, float]:
    seconds: dict[str, list[float]] = {name: [] for name in runs}
    for _ in range(repeats):
        for name, run in runs.items():
            began = time.process_time()
            run()
            seconds[name].append(time.process_time() - began)
    return {name: min(times) for name, times in seconds.items()}


def measure_peak_mib(run: Callable[[], object]) -> float:
    tracemalloc.start()
    run()
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    return peak / 2**20


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, nargs="*", default=[1_000, 10_000])
    parser.add_argument("--repeats", type=int, default=2)
    arguments = parser.parse_args()

    agents = [own_metropolis, validating_metropolis, averages.metropolis, own_push_sum, averages.ratio]
    agents += [averages.robust_ratio, averages.flow]
    runs = {agent.__name__: prepare_run(agent, 100, AVERAGE_ROUNDS) for agent in agents}
    for name, seconds in time_in_turns(runs, 2 * arguments.repeats).items():
        print(f"{name}: {seconds:.2f} s")

    for count in arguments.agents:
        runs = {name: prepare_run(own_metropolis, count, CHURN_ROUNDS, x) for name, x in LINKS.items()}
        times = time_in_turns(runs, arguments.repeats)
        up, churn = times["up"], times["churn"]
        print(f"{count:,} agents: up {up:.2f} s, churn {churn:.2f} s, ratio {churn / up:.2f}")
        if count == min(arguments.agents):  # tracing is slow
            print(", ".join(f"{name} {measure_peak_mib(run):.0f} MiB" for name, run in runs.items()))


if __name__ == "__main__":
    main()
