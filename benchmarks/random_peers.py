"""Measure gossip with random peers on a complete graph: ``python -m benchmarks.random_peers``.

The agents shuffle their views as in Cyclon. The baseline steps the same generators in a bare loop, and must
end with the same views. Each figure is the least of interleaved runs, each in a new process. CPU time covers
loading, the rounds, judging and saving, but not the imports; memory is the peak of the whole process.
"""

import argparse
import multiprocessing
import random
import resource
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import vicinal
from vicinal.mechanisms import Say

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

ROUNDS = 30  # a shuffle takes two: the offer and the reply
VIEW_SIZE = 20
SHUFFLE_SIZE = 8

View = dict[int, int]  # peer -> the age of the entry
Entries = tuple[tuple[int, int], ...]


def cyclon(config: Any) -> Generator[Say, Any, View]:
    """Swap some entries of the view with its oldest peer, again and again."""
    rng = random.Random(config.agent)
    view = dict.fromkeys(rng.sample(config.out_neighbours, VIEW_SIZE), 0)
    for _ in range(ROUNDS // 2):
        view = {peer: age + 1 for peer, age in view.items()}
        oldest = max(view, key=view.__getitem__)
        del view[oldest]
        offer = tuple(rng.sample(list(view.items()), SHUFFLE_SIZE - 1))
        heard = yield Say(to={oldest: ((config.agent, 0), *offer)})
        replies = {}
        for peer, received in heard.direct.items():
            replies[peer] = tuple(rng.sample(list(view.items()), SHUFFLE_SIZE))
            merge_entries(view, config.agent, received, replies[peer])
        heard = yield Say(to=replies)
        merge_entries(view, config.agent, heard.direct[oldest], offer)
    return view


def merge_entries(view: View, agent: int, received: Entries, sent: Entries) -> None:
    """Put new entries into the view's free places, and then into those of the entries that were sent."""
    replaceable = [peer for peer, _ in sent if peer in view]
    for peer, age in received:
        if peer == agent or peer in view:
            continue
        if len(view) == VIEW_SIZE and replaceable:
            del view[replaceable.pop()]
        if len(view) < VIEW_SIZE:
            view[peer] = age


def run_bare_loop(agents: int) -> dict[int, View]:
    """Step the generators without a graph, copies, checks or a record, and return their views."""
    ids = tuple(range(agents))
    protocols = {
        i: cyclon(SimpleNamespace(agent=i, out_neighbours=ids[:k] + ids[k + 1 :])) for k, i in enumerate(ids)
    }
    says = {i: next(protocol) for i, protocol in protocols.items()}
    views: dict[int, View] = {}
    while not views:
        inboxes: dict[int, dict[int, Entries]] = {i: {} for i in ids}
        for sender, say in says.items():
            for receiver, message in say.to.items():
                inboxes[receiver][sender] = message
        for i, protocol in protocols.items():
            try:
                says[i] = protocol.send(SimpleNamespace(direct=inboxes[i]))
            except StopIteration as stop:
                views[i] = stop.value
    return views


def run_in_lockstep(agents: int) -> dict[int, View]:
    """Run, judge and save the protocol, and return the agents' views."""
    scenario = {"topology": {"generator": "complete", "agents": agents}}
    with tempfile.TemporaryDirectory() as folder:
        result = vicinal.run(scenario, cyclon, lockstep=True, out=Path(folder) / "run")
        return dict(result.values)


def measure(job: Callable[[int], dict[int, View]], agents: int) -> tuple[float, float, dict[int, View]]:
    """Return a job's CPU seconds, this process's peak memory in MiB, and the views."""
    job(VIEW_SIZE + 1)  # for the imports
    began = time.process_time()
    views = job(agents)
    return time.process_time() - began, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024, views


def main() -> None:
    """Print a Markdown table with one row for each number of agents."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, nargs="+", default=[100, 1000, 2000])
    parser.add_argument("--repeats", type=int, default=3)
    arguments = parser.parse_args()
    print("| agents | bare loop, CPU s | MiB | lockstep, CPU s | MiB | ratio |\n|---|---|---|---|---|---|")
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), max_tasks_per_child=1) as pool:
        for agents in arguments.agents:
            bare_runs = []
            lockstep_runs = []
            for _ in range(arguments.repeats):
                bare_runs.append(pool.submit(measure, run_bare_loop, agents).result())
                lockstep_runs.append(pool.submit(measure, run_in_lockstep, agents).result())
            bare_seconds, bare_mib, bare_views = min(bare_runs, key=lambda run: run[0])
            seconds, mib, views = min(lockstep_runs, key=lambda run: run[0])
            if views != bare_views:
                raise SystemExit(f"{agents} agents: the views differ from those of the bare loop")
            print(
                f"| {agents:,} | {bare_seconds:.2f} | {bare_mib:.0f} | {seconds:.2f} | {mib:.0f} "
                f"| {seconds / bare_seconds:.1f} |",
                flush=True,
            )


if __name__ == "__main__":
    main()
