"""Three programs of the manual, each as a protocol function and as a plain networkx loop.

A plain loop does the same arithmetic in synchronous rounds. It sees all nodes, so it knows when to stop.
"""

import math
from typing import TYPE_CHECKING

import vicinal

if TYPE_CHECKING:
    import networkx as nx

    from vicinal.node.protocol import AgentConfig, Protocol

Values = dict[int, float]


def shortest(config: AgentConfig) -> Protocol:
    """Find the distance from node 0 by Bellman-Ford."""
    distance = 0 if config.agent == 0 else math.inf
    changed = True
    while not config.all_settled(not changed):
        heard = yield vicinal.Say(distance)
        offers = [d + config.in_edges[j]["weight"] for j, d in heard.broadcasts.items()]
        best = min([distance, *offers])
        changed = best < distance
        distance = best
    return distance


def average(config: AgentConfig) -> Protocol:
    """Approach the mean of the private numbers, with Metropolis weights."""
    x = config.private
    degree = len(config.neighbours)
    for _ in range(100):
        heard = yield vicinal.Say((x, degree), record={"estimate": x})
        x = x + sum((y - x) / (1 + max(degree, theirs)) for y, theirs in heard.broadcasts.values())
    return x


def echo(config: AgentConfig) -> Protocol:
    """Count the nodes of the agent's subtree with an echo wave."""
    waiting = set(config.neighbours)
    is_awake = config.agent == config.rules["root"]
    parent = None
    count = 1
    outgoing = dict.fromkeys(waiting, 0) if is_awake else {}
    while waiting or outgoing:
        heard = yield vicinal.Say(to=outgoing)
        outgoing = {}
        if heard.direct and not is_awake:
            is_awake = True
            parent = min(heard.direct)
            outgoing = {j: 0 for j in config.neighbours if j != parent}
        waiting -= heard.direct.keys()
        count += sum(heard.direct.values())
    if parent is not None:
        yield vicinal.Say(to={parent: count})
    return count


def plain_shortest(graph: nx.Graph) -> Values:
    """Return the values of ``shortest``."""
    old: Values = {}
    new = {i: 0 if i == 0 else math.inf for i in graph}
    while new != old:
        old = new
        new = {i: min([old[i], *[old[j] + edge["weight"] for j, edge in graph[i].items()]]) for i in graph}
    return new


def plain_average(graph: nx.Graph, x: Values, expected: float) -> Values:
    """Return the values of ``average``. Like vicinal, measure the error of every round."""
    degree = dict(graph.degree)
    errors = []
    for _ in range(100):
        x = {i: x[i] + sum((x[j] - x[i]) / (1 + max(degree[i], degree[j])) for j in graph[i]) for i in graph}
        errors.append(max(abs(value - expected) for value in x.values()))
    assert errors[-1] < 1e-6, "the plain loop has not converged"
    return x


def plain_echo(graph: nx.Graph) -> Values:
    """Return the values of ``echo`` with the root 0."""
    waiting = {i: set(graph[i]) for i in graph}
    count: Values = dict.fromkeys(graph, 1)
    parent = {0: 0}
    sent: list[tuple[int, int, float]] = [(0, j, 0) for j in graph[0]]
    while waiting:
        inboxes: dict[int, Values] = {i: {} for i in graph}
        for i, j, body in sent:
            inboxes[j][i] = body
        sent = []
        for i in list(waiting):
            inbox = inboxes[i]
            waiting[i] -= inbox.keys()
            count[i] += sum(inbox.values())
            if inbox and i not in parent:
                parent[i] = min(inbox)
                sent += [(i, j, 0) for j in graph[i] if j != parent[i]]
            elif not waiting[i]:
                del waiting[i]
                if i != 0:
                    sent.append((i, parent[i], count[i]))
    return count
