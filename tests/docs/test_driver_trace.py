"""Test that the trace in docs/design/architecture.md is what the real driver does."""

from itertools import groupby

from tests.docs.blocks import DOCS, blocks
from tests.harness.network import Network, parts_of
from vicinal.broker import codec, topics
from vicinal.mechanisms import Say
from vicinal.node._driver.status import decode_status

LATENCY = 0.001


def largest(config):
    x = config.private
    for _ in range(3):
        heard = yield Say(x)
        x = max(x, *heard.messages.values())
    return x


def describe(topic, payload):
    if topics.Topic.parse(topic).channel == topics.STATUS:
        return decode_status(payload).state
    messages, asks = codec.decode_all(payload)
    if not messages[0].again:
        return f"round {messages[0].round}: {messages[0].body}"
    rounds = ", ".join(str(message.round) for message in messages)
    return f"resend {rounds}" + (" and ask" if asks else "")


class TracedPath:
    """Three agents on a path, on which the first message from a to b is lost."""

    def __init__(self):
        self.events = []  # (time, sender, text, receiver)
        self.has_lost = False
        configs = parts_of([("a", "b"), ("b", "c")], private={"a": 8, "b": 1, "c": 3})
        self.network = Network(configs, largest, fate=self.lose_first_message)
        self.network.world.network.measure_wait = self.record

    def lose_first_message(self, rng, sender, receiver, topic, now):
        if self.has_lost or not topic.endswith("/a/say"):
            return [LATENCY]
        self.has_lost = True
        return []

    def record(self, sender, receiver, topic, payload, arrives):
        text = describe(topic, payload) + ("" if arrives else " (lost)")
        if sender != receiver and text != "up":
            self.events.append((self.network.now, sender, text, receiver))
        return 0.0

    def list_lines(self):
        """Yield the words of a line for each message, with its copies and receivers merged."""
        for (time, sender, text), copies in groupby(self.events, lambda event: event[:3]):
            receivers = ",".join(sorted({event[3] for event in copies}))
            yield f"{1000 * time:.0f} {sender}>{receivers} {text}".split()


def test_the_trace_shows_what_three_agents_send_through_a_loss_and_a_restart():
    path = TracedPath()
    path.network.run_until(lambda: path.network.agents["b"].round > 0)
    path.network.kill("c", down=0.1)
    assert path.network.run() == {"a": 8, "b": 8, "c": 8}
    (trace,) = blocks(DOCS / "design" / "architecture.md")
    _header, *lines = trace.text.splitlines()
    assert [line.partition("#")[0].split() for line in lines] == list(path.list_lines())
