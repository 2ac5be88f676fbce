"""The workload, the measurement and the check of the result, which all compared frameworks share.

Agents on a binary tree average 33 float64 with Metropolis weights. In each round, an agent sends its vector
to its neighbours and waits for theirs, without a global barrier. Agent 0, the root, measures all processes.
With the job's option ``complete``, all agents are neighbours.

This module imports only NumPy, because it runs in the other frameworks' environment.
"""

import json
import os
import signal
import struct
import sys
import time
from typing import TYPE_CHECKING, Any

import numpy as np

from benchmarks.process_tree import list_processes, read_cpu_seconds, read_memory_mib

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

NUMBERS = 33
# The rounds before and after the timed ones. They exceed the depth of the tree, so that all agents are at
# work during the timed rounds, and none is timed while the memory is read.
UNTIMED_ROUNDS = 12
TIMEOUT = 240
_HEADER = struct.Struct("<II")  # the sender and the round

Job = dict[str, Any]  # `agents`, the timed `rounds`, the ids of the `processes` to measure, and any options
Outgoing = list[tuple[int, Any]]  # (round, vector) for each message to send


def read_job() -> Job:
    """Return the job that the command line holds as JSON. This process is among those to measure."""
    job: Job = json.loads(sys.argv[1])
    return job | {"processes": [os.getpid(), *job.get("processes", ())]}


def list_edges(job: Job) -> list[tuple[int, int]]:
    """Return each edge once."""
    return [(i, j) for i in range(job["agents"]) for j in list_neighbours(i, job) if i < j]


def list_neighbours(agent: int, job: Job) -> list[int]:
    """Return an agent's parent and children, or all others."""
    if job.get("complete"):
        return [j for j in range(job["agents"]) if j != agent]
    return [j for j in ((agent - 1) // 2, 2 * agent + 1, 2 * agent + 2) if 0 <= j < job["agents"]]


def compute_weights(agent: int, job: Job) -> dict[int, float]:
    """Return the Metropolis weight of each neighbour."""
    neighbours = list_neighbours(agent, job)
    return {j: 1 / (1 + max(len(neighbours), len(list_neighbours(j, job)))) for j in neighbours}


def initial_vector(agent: int) -> np.ndarray:
    """Return the vector with which an agent starts."""
    return np.sin(np.arange(NUMBERS) + 0.7 * agent)


def pack(sender: int, round_: int, vector: np.ndarray) -> bytes:
    """Encode a message for a transport that carries raw bytes."""
    return _HEADER.pack(sender, round_) + vector.tobytes()


def unpack(payload: bytes) -> tuple[int, int, np.ndarray]:
    """Decode the output of ``pack``."""
    sender, round_ = _HEADER.unpack_from(payload)
    return sender, round_, np.frombuffer(payload, offset=_HEADER.size)


def count_all_rounds(job: Job) -> int:
    """Return the number of rounds that each agent runs."""
    return int(job["rounds"]) + 2 * UNTIMED_ROUNDS


class Meter:
    """Measures a job's processes and their descendants. Only agent 0 has one.

    Attributes:
        figures: the speed, the CPU time per message and the memory, once the last round has begun.
    """

    def __init__(self, job: Job) -> None:
        self.figures: dict[str, float] = {}
        self._job = job
        self._processes: list[int] = []
        self._began_at = self._cpu_before = 0.0

    def note_round(self, round_: int) -> None:
        """Read the clocks or the memory, if that is due at the start of this round."""
        rounds = self._job["rounds"]
        if round_ == UNTIMED_ROUNDS:
            self._processes = [pid for root in self._job["processes"] for pid in list_processes(root)]
            self._cpu_before = read_cpu_seconds(self._processes)
            self._began_at = time.monotonic()
        elif round_ == UNTIMED_ROUNDS + rounds:
            self.figures["rounds_per_second"] = rounds / (time.monotonic() - self._began_at)
            cpu_seconds = read_cpu_seconds(self._processes) - self._cpu_before
            messages = rounds * 2 * len(list_edges(self._job))
            self.figures["us_per_message"] = 1e6 * cpu_seconds / messages
        elif round_ == count_all_rounds(self._job) - 1:
            self.figures["mib"] = read_memory_mib(self._processes)


class Node:
    """The averaging logic of one agent, without I/O."""

    def __init__(self, me: int, job: Job) -> None:
        self.me = me
        self._weights = compute_weights(me, job)
        self.neighbours = list(self._weights)
        self._own_weight = 1 - sum(self._weights.values())
        self._x = initial_vector(me)
        self._total = 0.0
        self._round = 0
        self._rounds = count_all_rounds(job)
        self._heard: dict[int, dict[int, np.ndarray]] = {}
        self._meter = Meter(job) if me == 0 else None
        self._has_started = False

    def start(self) -> Outgoing:
        """Start the agent and return the messages to send.

        The first is for round 0. Messages for later rounds follow if the neighbours' messages have already
        arrived.
        """
        self._has_started = True
        return [(0, self._x), *self._advance()]

    @property
    def done(self) -> bool:
        """Whether all rounds are complete."""
        return self._round >= self._rounds

    def hear(self, src: int, round_: int, vector: Any) -> Outgoing:
        """Process a neighbour's message and return the messages to send now."""
        self._heard.setdefault(round_, {})[src] = np.asarray(vector, dtype=float)
        return self._advance() if self._has_started else []

    def _advance(self) -> Outgoing:
        outgoing = []
        while len(self._heard.get(self._round, ())) == len(self.neighbours):
            heard = self._heard.pop(self._round)
            self._x = sum((w * heard[j] for j, w in self._weights.items()), self._own_weight * self._x)
            self._total += self._x.item(0)
            self._round += 1
            if self._meter is not None:
                self._meter.note_round(self._round)
            if not self.done:
                outgoing.append((self._round, self._x))
        return outgoing

    def result(self) -> dict[str, Any]:
        """Return the agent's results and measurements as plain data for ``print_figures``."""
        figures = self._meter and self._meter.figures
        return {"agent": self.me, "x": self._x.tolist(), "total": self._total, "figures": figures}


def print_figures(job: Job, results: Sequence[dict[str, Any]]) -> None:
    """Print the measurements as a line of JSON.

    The final vectors have converged, and would be the same after fewer rounds. Each agent therefore also
    reports the ``total`` of its vector's first number over all rounds.

    Raises:
        AssertionError: if the final vectors or the totals differ from those that the weight matrix gives.
    """
    agents = job["agents"]
    results = sorted(results, key=lambda result: result["agent"])
    matrix = np.zeros((agents, agents))
    for i in range(agents):
        weights = compute_weights(i, job)
        matrix[i, [i, *weights]] = [1 - sum(weights.values()), *weights.values()]
    initial = np.array([initial_vector(i) for i in range(agents)])
    expected = np.linalg.matrix_power(matrix, count_all_rounds(job)) @ initial
    assert np.allclose([result["x"] for result in results], expected, atol=1e-9), "wrong final vectors"
    rows, columns = np.nonzero(matrix)
    first, totals = initial[:, 0], np.zeros(agents)
    for _ in range(count_all_rounds(job)):
        first = np.bincount(rows, matrix[rows, columns] * first[columns])
        totals += first
    found = [result["total"] for result in results]
    assert np.allclose(found, totals, rtol=1e-9, atol=1e-9), "wrong totals over the rounds"
    print(json.dumps(results[0]["figures"]))


def ready() -> None:
    """Signal to ``launch`` that this process is listening, and wait until all processes are."""
    print("ready", flush=True)
    sys.stdin.readline()


def print_results(nodes: Iterable[Node]) -> None:
    """Hand the results of this process's agents to ``launch``."""
    print(*(json.dumps(node.result()) for node in nodes), sep="\n", end="\n\n", flush=True)


def launch(play: Callable[[int], None], processes: Iterable[int]) -> list[dict[str, Any]]:
    """Fork a process that calls ``play(k)`` for each k in ``processes``, and collect their results. ``play``
    must call ``ready``, and later ``print_results``.

    The processes share the imported modules. They are killed once all have printed their results.
    """
    started = []
    sys.stdout.flush()
    signal.alarm(TIMEOUT)
    try:
        for number in processes:
            (theirs, mine), (heard, say) = os.pipe(), os.pipe()
            pid = os.fork()
            if pid == 0:
                os.close(mine)
                os.close(heard)
                for _, tell, hear in started:
                    tell.close()
                    hear.close()
                sys.stdin, sys.stdout = os.fdopen(theirs), os.fdopen(say, "w")
                signal.alarm(TIMEOUT)
                play(number)
                os._exit(0)
            os.close(theirs)
            os.close(say)
            started.append((pid, os.fdopen(mine, "w"), os.fdopen(heard)))
        for _, _, hear in started:
            hear.readline()
        for _, tell, _ in started:
            tell.write("go\n")
            tell.flush()
        return [json.loads(line) for _, _, hear in started for line in iter(hear.readline, "\n")]
    finally:
        for pid, tell, hear in started:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
            tell.close()
            hear.close()
