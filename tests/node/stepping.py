"""Ways to step protocols and blocks by hand."""

import pytest

from vicinal.node.protocol import lockstep
from vicinal.node.protocol.block import BlockMessages, step_protocols_in_turn

MAX_ROUNDS = 400


def feed(protocol, *inputs):
    """Start a protocol, send it each ``Heard``, and return all that it has yielded."""
    return [next(protocol), *(protocol.send(heard) for heard in inputs)]


def result_after(protocol, *inputs):
    """Return the result of a protocol that must end on the last of these inputs."""
    feed(protocol, *inputs[:-1])
    with pytest.raises(StopIteration) as stop:
        protocol.send(inputs[-1])
    return stop.value.value


def restart_at_every_snapshot(create):
    """Run the protocol ``create(None)``, and replace it by ``create(snapshot)`` whenever it offers one."""
    protocol = create(None)
    say = next(protocol)
    while True:
        if say.snapshot is not None:
            protocol = create(say.snapshot)
            say = next(protocol)
        try:
            say = protocol.send((yield say))
        except StopIteration as stop:
            return stop.value


def trace_block(block):
    """Run a block that holds all agents. Return their results, and their messages of each round."""
    rounds = []

    def observe(round_, messages):
        assert round_ < MAX_ROUNDS
        rounds.append(dict(sorted(messages.says.items())))

    return dict(sorted(lockstep.run_block(block, observe).results.items())), rounds


def trace(graph, create):
    """Do what ``trace_block`` does for the protocols ``create(agent)``, and validate their messages."""
    return trace_block(step_protocols_in_turn({i: create(i) for i in graph}, graph, validate=True))


def join_blocks(graph, blocks):
    """Return a block that steps several blocks, and validates the broadcasts between neighbours."""
    sent = [next(block) for block in blocks]
    results = {}
    while not results:
        says = {i: say for messages in sent for i, say in messages.says.items()}
        assert all(says[i].accepts(says[j].body, j) for i in graph for j in graph[i])
        yield BlockMessages(sent[0].kind, says)
        for k, block in enumerate(blocks):
            try:
                sent[k] = block.send({i: say for i, say in says.items() if i not in sent[k].says})
            except StopIteration as stop:
                results.update(stop.value)
    return results


def script(*says):
    """Yield these messages, and return the list of what was heard."""
    heard = []
    for say in says:
        received = yield say
        heard.append(received)
    return heard
