"""Measure how long lost messages of 8 MB hold up a run: ``python -m benchmarks.large_messages``.

Four agents on five links run in virtual time. All sizes and rates are a thousandth of the stated ones, which
changes no time. Unlike with ``faults.bandwidth``, every copy occupies its link, even one that is then lost.
"""

import argparse
import statistics
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, Any
from unittest.mock import patch

from tests.harness.network import Network, parts_of
from vicinal.broker import codec
from vicinal.broker._faults.link_queues import LinkQueues
from vicinal.mechanisms import Say
from vicinal.node._driver import round_synchroniser
from vicinal.topologies._networks.bandwidth import is_status_topic

if TYPE_CHECKING:
    from collections.abc import Generator

SCALE = 1000
MESSAGE_BYTES = 8_000_000 // SCALE
ROUNDS = 15
PARTS = parts_of([("a", "b"), ("b", "c"), ("c", "d"), ("d", "a"), ("a", "c")])
# The faults, and the megabytes per second of each link.
CASES: dict[str, tuple[dict[str, Any], float | None]] = {
    "30 % loss": ({"loss": 0.3}, None),
    "30 % loss, delays of 0.5 to 2 s": ({"loss": 0.3, "delay": [0.5, 2.0]}, None),
    "30 % loss, 12 MB/s": ({"loss": 0.3}, 12),
    "30 % loss, 4 MB/s": ({"loss": 0.3}, 4),
    "5 % loss, 4 MB/s": ({"loss": 0.05}, 4),
    "30 % loss, 2 MB/s": ({"loss": 0.3}, 2),
}


@dataclass(frozen=True)
class Run:
    """The virtual seconds of a run, the longest time in which no agent advanced, and the bytes on links."""

    seconds: float
    standstill: float
    sent_bytes: int


def simulate(faults: dict[str, Any], megabytes_per_second: float | None, seed: int) -> Run:
    """Run all rounds with one seed."""
    steps: list[float] = []
    sizes: list[int] = []
    queues = LinkQueues(megabytes_per_second and megabytes_per_second * 1e6 / SCALE, {})

    def send_large_messages(config: object) -> Generator[Say, Any]:
        for _ in range(ROUNDS):
            yield Say(bytes(MESSAGE_BYTES))
            steps.append(network.now)

    def enqueue(sender: str, receiver: str, topic: str, payload: bytes, arrives: bool) -> float:
        sizes.append(0 if is_status_topic(topic) else len(payload))
        return queues.enqueue(sender, receiver, sizes[-1], network.now)

    network = Network(PARTS, send_large_messages, seed, faults, durable=False)
    network.world.watcher = None  # keep no trace
    network.world.network.measure_wait = enqueue
    network.run(limit=1e6)
    return Run(steps[-1], max(later - earlier for earlier, later in pairwise(steps)), sum(sizes))


def main() -> None:
    """Measure and print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=10)
    seeds = range(parser.parse_args().seeds)
    columns = ["links", "s per round", "longest standstill, median s", "worst s", "MB per round"]
    print("|", " | ".join(columns), "|\n" + "|---" * len(columns) + "|")
    rate = round_synchroniser.LARGE_BYTES_PER_SECOND // SCALE
    with (
        patch.object(round_synchroniser, "LARGE_BYTES_PER_SECOND", rate),
        patch.object(codec, "SIZE_LIMIT", codec.SIZE_LIMIT // SCALE),
    ):
        for title, case in CASES.items():
            runs = [simulate(*case, seed) for seed in seeds]
            standstills = [run.standstill for run in runs]
            seconds = statistics.mean(run.seconds for run in runs) / ROUNDS
            megabytes = statistics.mean(run.sent_bytes for run in runs) / ROUNDS * SCALE / 1e6
            cells = f"{seconds:.1f} | {statistics.median(standstills):.0f} | {max(standstills):.0f}"
            print(f"| {title} | {cells} | {megabytes:.0f} |", flush=True)


if __name__ == "__main__":
    main()
