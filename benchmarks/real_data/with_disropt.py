"""One of DISROPT's processes. It takes a folder, the entries, the rounds and the seconds to sleep."""

import importlib
import sys
import time
from types import SimpleNamespace
from typing import Any

import numpy as np

from benchmarks.real_data.regression import AGENTS, STEP, LogisticLoss


class SleepingWorld:
    """An MPI communicator that sleeps whenever a poll finds no message."""

    def __init__(self, world: Any, seconds: float) -> None:
        self._world = world
        self._seconds = seconds

    def Iprobe(self, **arguments: Any) -> Any:
        """Return whether a message waits."""
        if not (found := self._world.Iprobe(**arguments)):
            time.sleep(self._seconds)
        return found

    def __getattr__(self, name: str) -> Any:
        return getattr(self._world, name)


def main(folder: str, entries: str, rounds: str, sleep: str) -> None:
    """Run DISROPT's own gradient tracking, and save this agent's estimates."""
    rank = importlib.import_module("mpi4py.MPI").COMM_WORLD.Get_rank()
    neighbours = [(rank - 1) % AGENTS, (rank + 1) % AGENTS]
    weights = dict.fromkeys(neighbours, 1 / 3)
    agent = importlib.import_module("disropt.agents").Agent(neighbours, neighbours, in_weights=weights)
    # Use the same NumPy gradient as vicinal's agents, instead of DISROPT's expression trees.
    agent.problem = SimpleNamespace(objective_function=LogisticLoss(rank, int(entries)))
    if float(sleep):
        agent.communicator.comm = SleepingWorld(agent.communicator.comm, float(sleep))
    algorithms = importlib.import_module("disropt.algorithms")
    tracking = algorithms.GradientTracking(agent, np.zeros(int(entries)), enable_log=True)
    np.save(f"{folder}/{rank}.npy", tracking.run(int(rounds), STEP))


if __name__ == "__main__":
    main(*sys.argv[1:])
