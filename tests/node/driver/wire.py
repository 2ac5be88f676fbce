"""A harness that drives one agent with scripted messages from its two neighbours."""

from dataclasses import replace

import numpy as np

from tests.harness.network import parts_of
from tests.node.instances import both_ways
from vicinal.broker import codec, topics
from vicinal.node._driver.agent import AgentDriver
from vicinal.node._driver.status import AgentStatus
from vicinal.node._process.dispatcher import Dispatcher
from vicinal.node.protocol import Say

PATH = both_ways([("a", "b"), ("b", "c")])


def mix(config, resume=None, rounds=12):
    """Run a protocol whose result depends on every message and on the order of summation."""
    x = np.array([float(ord(config.agent[0])) / 7.0, 1.0 / 3.0])
    for k in range(rounds):
        heard = yield Say(
            x * 1.1 + k, kind="mix", accepts=lambda b, src: type(b) is np.ndarray and b.shape == (2,)
        )
        x = np.sin(sum(heard.messages.values(), x))
    return tuple(x.tolist())


class Wire:
    """A manually driven agent. The harness records its output and injects its neighbours' messages."""

    def __init__(self, name="b", edges=PATH, make=mix, **changes):
        self.now, self.out = 0.0, []
        config = replace(parts_of(edges, directed=True)[name], **changes)
        self.agent = AgentDriver(
            config, lambda config, resume: make(config), self.publish, lambda: self.now, nonce="mine"
        )
        self.digest = config.digest()

    def publish(self, topic, payload, *, retain=False):
        self.out.append((topic, payload, retain))

    def said(self):
        """Return the round numbers of the broadcasts published so far."""
        return [codec.decode(p).round for t, p, _ in self.out if t.endswith("/say")]

    def status(self, nonce, state="up", digest=None, incarnation=0, epoch=0, words=0):
        return AgentStatus(state, incarnation, epoch, digest or self.digest, nonce, words=words).pack()

    def hello_from(self, *names, state="up", digest=None, nonce="theirs", incarnation=0, words=0):
        for name in names:
            payload = self.status(nonce, state, digest, incarnation, words=words)
            self.agent.receive_status(name, payload)

    def start(self):
        self.agent.announce_ready()
        self.agent.receive_status(self.agent.id, self.status("mine"))
        self.hello_from("a", "c")

    def message(self, src, round_, body=None, kind="mix", incarnation=0, epoch=0):
        body = np.zeros(2) if body is None else body
        data = codec.encode(codec.Prefix("test", src, incarnation), epoch, round_, kind, body)
        self.agent.receive(codec.decode(data))

    def again(self, src, *rounds, asks=False):
        """Deliver to the agent a retransmission of neighbour ``src``'s messages for these rounds."""
        prefix = codec.Prefix("test", src, 0)
        copies = [codec.encode(prefix, 0, k, "mix", np.zeros(2)) for k in rounds]
        payload = codec.encode_retransmission(asks, copies)
        Dispatcher("test", [self.agent]).deliver(topics.to("test", src, self.agent.id), payload)

    def copies(self):
        """Return the agent's retransmissions as (receiver, rounds, whether a reply is requested)."""
        found = []
        for topic, payload, _ in self.out:
            if "/to/" in topic:
                messages, asks = codec.decode_all(payload)
                if messages[0].again:
                    found.append((topic.rpartition("/")[2], [m.round for m in messages], asks))
        return found
