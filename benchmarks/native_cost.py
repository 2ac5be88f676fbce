"""Measure the CPU time of one message with and without ``native``, on a ring of 16 agents.

Each figure is the difference between a long run and a run of one round, both the best of several. Without
``native``, the keys of a table are strings.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import networkx as nx

import vicinal
from vicinal.agents import Node, Simulation
from vicinal.mechanisms import AgentConfig, Protocol, Say

if TYPE_CHECKING:
    from collections.abc import Callable

RING = nx.cycle_graph(16)
MESSAGES_PER_ROUND = 2 * len(RING)


def make_body(kind: str, agent: object) -> Any:
    """Return a number, or a table of 12 numbers whose keys have the type of the agent's own name."""
    key_type = int if isinstance(agent, int) else str
    return {key_type(k): 1.5 for k in range(12)} if kind == "table" else 1.5


def send_in_rounds(config: AgentConfig) -> Protocol:
    """Broadcast the same body in each round, or send it to each neighbour."""
    kind = config.rules["kind"]
    body = make_body(kind, config.agent)
    for _ in range(config.rules["rounds"]):
        yield Say(to=dict.fromkeys(config.out_neighbours, body)) if kind == "direct" else Say(body)


async def send_and_receive(node: Node) -> None:
    """Broadcast the same body whenever as many messages have arrived as there are neighbours."""
    body = make_body(node.rules["kind"], node.id)
    for _ in range(node.rules["rounds"]):
        node.broadcast(body)
        for _ in node.in_neighbours:
            await node.receive()


def run_once(mode: str, kind: str, native: bool, rounds: int) -> None:
    """Run the agents of one mode."""
    rules = {"kind": kind, "rounds": rounds}
    if mode == "async":
        always = [lambda net: net.now >= 0] if kind == "always" else []
        Simulation(RING, send_and_receive, rules=rules, native=native, always=always).run()
        return
    with tempfile.TemporaryDirectory() as folder:
        vicinal.run(
            RING,
            protocol=send_in_rounds,
            rules=rules,
            native=native,
            overrides={"record.every": 0},
            lockstep=mode == "lockstep",
            virtual=mode == "virtual",
            plot=False,
            out=Path(folder) / "run",
        )


def measure(run: Callable[[bool, int], None], rounds: int, repeats: int) -> list[float]:
    """Return the microseconds for each message, without and with ``native``."""
    best: dict[tuple[bool, int], float] = {}
    for _ in range(repeats):
        for case in ((False, 1), (False, rounds), (True, 1), (True, rounds)):
            start = time.process_time()
            run(*case)
            seconds = time.process_time() - start
            best[case] = min(seconds, best.get(case, seconds))
    messages = (rounds - 1) * MESSAGES_PER_ROUND
    return [(best[native, rounds] - best[native, 1]) / messages * 1e6 for native in (False, True)]


def main() -> None:
    """Print a row for each mode and kind of message."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=15)
    repeats = parser.parse_args().repeats
    for mode, rounds in (("lockstep", 500), ("virtual", 100), ("async", 100)):
        for kind in ("number", "always" if mode == "async" else "direct", "table"):
            without, native = measure(partial(run_once, mode, kind), rounds, repeats)
            print(
                f"{mode:9} {kind:7} {without:5.1f} us, native {native:5.1f} us, {native / without:.2f} times"
            )


if __name__ == "__main__":
    main()
