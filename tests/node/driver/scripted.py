"""Agent b of the path a - b - c, whose neighbours, clock and crashes a test controls."""

from dataclasses import replace

from tests.harness.network import parts_of
from tests.node.driver.wire import PATH
from vicinal._results.record.measurements.batch import decode_batch
from vicinal.broker import codec, topics
from vicinal.node._driver.agent import AgentDriver
from vicinal.node._driver.status import AgentStatus, decode_status
from vicinal.node._process.dispatcher import Dispatcher
from vicinal.node.protocol import Say

CONFIG = replace(parts_of(PATH, directed=True)["b"], record_every=1, grace=4.0)
CONTINUING = replace(CONFIG, on_down="continue")
ASYNCHRONOUS = replace(CONFIG, tick=0.125)


class ScriptedAgent:
    """A driver whose protocol counts its rounds. The clock starts at 100, so that times are no durations.

    Args:
        say: further arguments of each ``Say``.
        options: further arguments of ``AgentDriver``.
    Attributes:
        out: the published (topic, payload).
        heard: what the protocol has received in each step.
        configs: the configuration of each protocol that has started.
        ended: the number of protocols that have returned or were closed.
    """

    def __init__(self, config=CONFIG, rounds=99, say=None, protocol=None, **options):
        self.config = config
        self.rounds = rounds
        self.say = {"kind": "count", **(say or {})}
        self.now = 100.0
        self.out = []
        self.heard = []
        self.configs = []
        self.ended = 0
        self.driver = AgentDriver(
            config, protocol or self.count, self.publish, lambda: self.now, "mine", **options
        )

    def count(self, config, resume):
        self.configs.append(config)
        try:
            for k in range(resume or 0, self.rounds):
                self.heard.append((yield Say(k, snapshot=k, record={"k": float(k)}, **self.say)))
        finally:
            self.ended += 1
        return {"rounds": self.rounds}

    def publish(self, topic, payload, *, retain=False):
        self.out.append((topic, payload))

    def start(self, neighbours="ac", **fields):
        self.driver.announce_ready()
        self.echo()
        for name in neighbours:
            self.status_from(name, **fields)
        return self

    def echo(self):
        self.status_from("b", nonce="mine")

    def status_from(self, name, state="up", **fields):
        status = AgentStatus(state, 0, 0, self.config.digest(), "theirs")
        self.driver.receive_status(name, replace(status, **fields).pack())

    def message_from(self, name, round_, body=1, *, direct=None, epoch=0, incarnation=0, asks=None):
        """Deliver a message and return it. Unless ``asks`` is None, it is a retransmission."""
        prefix = codec.Prefix("test", name, incarnation)
        payload = codec.encode(prefix, epoch, round_, self.say["kind"], body, direct)
        if asks is not None:
            payload = codec.encode_retransmission(asks, [payload])
        Dispatcher("test", [self.driver]).deliver(topics.to("test", name, "b"), payload)
        return payload

    def play(self, rounds):
        """Send the messages of all active neighbours for this many rounds."""
        for round_ in range(self.driver.round, self.driver.round + rounds):
            for name in self.driver.peers:
                self.message_from(name, round_, epoch=self.driver.epoch)
        return self

    def wait(self, seconds, meanwhile=lambda: None):
        """Let time pass in quarters of a second, in each of which an asynchronous agent takes one step."""
        for _ in range(round(4 * seconds)):
            self.now += 0.25
            meanwhile()
            self.driver.tick(self.now)

    def take_statuses(self):
        """Return the statuses and heartbeats since the last call."""
        statuses = [decode_status(payload) for topic, payload in self.out if topic.endswith("/status")]
        self.out = [(topic, payload) for topic, payload in self.out if not topic.endswith("/status")]
        return statuses

    def take_messages(self):
        """Return (receiver or "say", newest round) for each message since the last call."""
        sent = [(topic, payload) for topic, payload in self.out if not topic.endswith("/status")]
        self.out = [(topic, payload) for topic, payload in self.out if topic.endswith("/status")]
        return [(topic.split("/")[-1], codec.decode_all_checked(data)[-1].round) for topic, data in sent]

    def take_batches(self):
        return [decode_batch(payload, "b") for payload in self.driver.telemetry.take_due_payloads(self.now)]
