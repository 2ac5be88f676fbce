"""The experiments as Mesa models, with agents on a ``Network``, staged steps, a ``DataCollector`` and
``batch_run``. Agents read each other's attributes, and keep the list of their neighbours, which is faster
than asking their cell in each step. The network gets no layout, which only a drawing would need.
"""

from collections import deque
from typing import Any

import mesa
import networkx as nx  # noqa: TC002 (`batch_run` reads the model's hints)
import numpy as np
from mesa.discrete_space import FixedAgent, Network

from benchmarks.experiments.cases import (
    DIMENSION,
    INFECTED,
    RATE,
    STEP,
    SWEPT_LOSSES,
    Case,
    Job,
    find_next_health,
    measure_spread,
    read_loss_and_delay,
)


class Averager(FixedAgent):
    """Moves towards its neighbours."""

    def __init__(self, model: Experiment, cell: Any, x: float) -> None:
        super().__init__(model)
        self.cell = cell
        self.x = x
        self.sent: deque[float] = deque(maxlen=1 + model.delay)

    def send(self) -> None:
        """Show the value to the neighbours."""
        self.sent.append(self.x)

    def advance(self) -> None:
        """Take in what the links deliver."""
        x = self.x
        draw = self.random.random
        loss = self.model.loss
        if self.model.delay:
            received = [other.sent[int(draw() * len(other.sent))] for other in self.neighbours]
        else:
            received = [other.sent[0] for other in self.neighbours if not loss or draw() >= loss]
        self.x = x + STEP * sum(y - x for y in received)


class Pusher(FixedAgent):
    """Sends half of its mass and its weight to one random neighbour."""

    def __init__(self, model: Experiment, cell: Any, x: float) -> None:
        super().__init__(model)
        self.cell = cell
        self.x = self.mass = x
        self.weight = 1.0
        self.inbox: list[tuple[float, float]] = []

    def send(self) -> None:
        """Put the half into a neighbour's inbox, unless it is lost."""
        self.mass /= 2
        self.weight /= 2
        other = self.random.choice(self.neighbours)
        if self.random.random() >= self.model.loss:
            other.inbox.append((self.mass, self.weight))

    def advance(self) -> None:
        """Add what has come."""
        for mass, weight in self.inbox:
            self.mass += mass
            self.weight += weight
        self.inbox.clear()
        self.x = self.mass / self.weight


class Tracker(FixedAgent):
    """Solves a least-squares problem by gradient tracking."""

    def __init__(self, model: Experiment, cell: Any, rows: tuple[Any, Any]) -> None:
        super().__init__(model)
        self.cell = cell
        self.a, self.b = rows
        self.x = np.zeros(DIMENSION)
        self.y = self.gradient = self.a.T @ (self.a @ self.x - self.b)

    def send(self) -> None:
        """Show both vectors to the neighbours."""
        self.sent_x = self.x
        self.sent_y = self.y

    def advance(self) -> None:
        """Mix the neighbours' vectors, and take a step."""
        size = 1 + len(self.neighbours)
        self.x = (self.x + sum(other.sent_x for other in self.neighbours)) / size - RATE * self.y
        old = self.gradient
        self.gradient = self.a.T @ (self.a @ self.x - self.b)
        self.y = (self.y + sum(other.sent_y for other in self.neighbours)) / size + self.gradient - old


class Voter(FixedAgent):
    """Adopts the opinion of a random neighbour that was heard."""

    def __init__(self, model: Experiment, cell: Any, x: int) -> None:
        super().__init__(model)
        self.cell = cell
        self.x = x

    def send(self) -> None:
        """Show the state to the neighbours."""
        self.sent = self.x

    def receive(self) -> list[int]:
        """Return the states that the links deliver."""
        draw = self.random.random
        loss = self.model.loss
        return [other.sent for other in self.neighbours if draw() >= loss]

    def advance(self) -> None:
        """Take the next state."""
        if opinions := self.receive():
            self.x = self.random.choice(opinions)


class Patient(Voter):
    """Catches a disease from the infected neighbours that were heard, and recovers from it."""

    def advance(self) -> None:
        """Take the next state."""
        self.x = find_next_health(self.x, self.receive().count(INFECTED), self.random.random())


AGENT_CLASSES = {"average": Averager, "push": Pusher, "track": Tracker, "vote": Voter, "infect": Patient}


class Experiment(mesa.Model):
    """One run."""

    def __init__(self, case: Case, seed: int, loss: float, graph: nx.Graph | None = None) -> None:
        super().__init__(rng=seed)
        graph = graph or case.draw_graph(seed)
        self.loss = loss
        self.rounds = case.rounds
        _, self.delay = read_loss_and_delay(case.links)
        self.grid = Network(graph, capacity=1, random=self.random, layout=None)
        agent_class = AGENT_CLASSES[case.algorithm]
        for node, private in case.draw_inputs(graph, seed).items():
            agent_class(self, self.grid[node], private)
        for agent in self.agents:
            agent.neighbours = list(agent.cell.neighborhood.agents)
        model_reporters = {} if agent_class is Tracker else {"spread": Experiment.find_spread}
        self.datacollector = mesa.DataCollector(model_reporters, agent_reporters={"estimate": "x"})

    def find_spread(self) -> float:
        """Return the error of this round."""
        values = self.agents.get("x")
        return max(values) - min(values)

    def step(self) -> None:
        """Run a round, and record it."""
        self.agents.do("send")
        self.agents.do("advance")
        self.datacollector.collect(self)
        self.running = self.steps < self.rounds


def prepare(case: Case) -> Job:
    """Return the job of a case."""

    def sweep() -> float:
        parameters = {"case": case, "loss": SWEPT_LOSSES}
        rows = mesa.batch_run(
            Experiment, parameters, rng=range(case.seeds), data_collection_period=1, display_progress=False
        )
        return [row["spread"] for row in rows if row["RunId"] == 0][-1]

    def run() -> float:
        loss, _ = read_loss_and_delay(case.links)
        model = Experiment(case, 1, loss, graph)
        model.run_model()
        model.datacollector.get_agent_vars_dataframe()
        return measure_spread(agent.x for agent in model.agents)

    graph = case.draw_graph(1)
    return sweep if case.seeds else run
