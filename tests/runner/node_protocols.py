"""Protocols for the tests of nodes, and the same computation as a plain loop over a networkx graph."""

import numpy as np

from vicinal.mechanisms import Say

ROUNDS = 6


def update(me, state, weights, broadcasts, direct):
    """Compute one step. Its bits depend on the order of the senders, and on the type of each key."""
    x, distances = state
    distances = dict(distances)
    for sender, (their_x, their_distances) in broadcasts.items():
        x = x / 3 + weights[sender] * their_x + direct[sender][me, sender]
        for node, distance in their_distances.items():
            distances[node] = min(distances.get(node, ROUNDS + 1), distance + 1)
    return x, distances


def mix(config, resume=None):
    start, weights = config.private
    first, state = resume or (0, (start, {config.agent: 0}))
    for step in range(first, config.rules["rounds"]):
        heard = yield Say(
            state,
            to={j: {(j, config.agent): float(state[0][0]) / 7} for j in config.out_neighbours},
            accepts=lambda body, sender: sender in weights and body[1][sender] == 0,
            snapshot=(step, state),
        )
        state = update(config.agent, state, weights, heard.messages, heard.direct)
    return config.agent, config.in_neighbours, config.out_neighbours, *state


def draw_inputs(graph, seed):
    rng = np.random.default_rng(seed)
    arrows = graph.to_directed()
    return {i: (rng.normal(size=2), {j: rng.random() for j in arrows.predecessors(i)}) for i in graph}


def mix_in_a_loop(graph, inputs):
    arrows = graph.to_directed()
    senders = {i: tuple(j for j in graph if arrows.has_edge(j, i)) for i in graph}
    receivers = {i: tuple(j for j in graph if arrows.has_edge(i, j)) for i in graph}
    states = {i: (inputs[i][0], {i: 0}) for i in graph}
    for _ in range(ROUNDS):
        states = {
            i: update(
                i,
                states[i],
                inputs[i][1],
                {j: states[j] for j in senders[i]},
                {j: {(i, j): float(states[j][0][0]) / 7} for j in senders[i]},
            )
            for i in graph
        }
    return {i: (i, senders[i], receivers[i], *states[i]) for i in graph}


def spell_out(value):
    """Return a text that shows the types, the order and the bits of a value."""
    with np.printoptions(floatmode="unique"):
        return repr(value)


def describe(config):
    yield Say(None)
    return config.agent, config.in_neighbours, config.private


async def greet(node):
    node.store[node.id] = {node.id: node.private}
    node.broadcast(("hello", node.store[node.id]))
    with node.operation("greet", {node.id: 1}) as operation:
        for _ in node.in_neighbours:
            message = await node.receive()
            node.state[message.sender] = message.body[1]
        operation.result = node.id
    return node.in_neighbours, list(node.store), node.rules
