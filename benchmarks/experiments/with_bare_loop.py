"""The protocol functions in a loop that only steps them, without a check, copy, count, record or verdict.

No runner with a generator for each agent can be much faster. It draws its links as the plain loop does.
"""

import random
from collections import defaultdict, deque
from collections.abc import Callable
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from benchmarks.experiments import with_vicinal
from benchmarks.experiments.cases import Case, Job, Values, prepare_loop, read_loss_and_delay
from vicinal.node.protocol import Heard

if TYPE_CHECKING:
    import networkx as nx


def step_generators(
    function: Callable[[Any], Any], graph: nx.Graph, inputs: Values, rounds: int, links: dict[str, Any]
) -> Values:
    """Return what a protocol function returns at each agent. All must return in the same round."""
    loss, delay = read_loss_and_delay(links)
    generator = random.Random(1)
    draw = generator.random
    neighbours = {i: list(graph[i]) for i in graph}
    shared = {"rules": {"rounds": rounds}, "random": generator}
    agents = {
        i: function(SimpleNamespace(private=inputs[i], neighbours=neighbours[i], **shared)) for i in graph
    }
    says = {i: next(agent) for i, agent in agents.items()}
    history: deque[Values] = deque(maxlen=1 + delay)
    values: Values = {}
    while not values:
        bodies = {i: say.body for i, say in says.items() if say.body is not None}
        history.append(bodies)
        inboxes: dict[int, Values] = defaultdict(dict)
        for i, say in says.items():
            for j, body in say.to.items():
                if draw() >= loss:
                    inboxes[j][i] = body
        for i, agent in agents.items():
            senders = neighbours[i] if bodies else ()
            if delay:
                said = {j: history[int(draw() * len(history))][j] for j in senders}
            else:
                said = {j: bodies[j] for j in senders if not loss or draw() >= loss}
            try:
                says[i] = agent.send(Heard(said, inboxes[i]))
            except StopIteration as stop:
                values[i] = stop.value
    return values


def prepare(case: Case) -> Job:
    """Return the job of a case."""
    function = getattr(with_vicinal, case.algorithm)
    return prepare_loop(case, lambda *arguments: step_generators(function, *arguments))
