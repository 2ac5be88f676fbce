"""Tests that misbehaving clients with valid credentials cannot change the outcome of a run."""

import asyncio
import contextlib
import secrets
from dataclasses import replace

import numpy as np
import pytest

from tests.runner.launch.live import Live, outcome
from tests.runner.launch.table import WAIT
from vicinal._results.judge.result import evaluate_reports
from vicinal._results.judge.run_statistics import RunReports
from vicinal._results.record.measurements import parquet as record
from vicinal.broker import codec, topics
from vicinal.broker.access import Grant
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import BrokerError, NotPermitted
from vicinal.broker.virtual import VirtualNetwork
from vicinal.mechanisms.goods._protocol.agent import allocate
from vicinal.node._driver.agent import AgentDriver
from vicinal.node._driver.states import GONE
from vicinal.node._process.dispatcher import Dispatcher
from vicinal.node._process.host import TIMER_INTERVAL
from vicinal.node.protocol.errors import DuplicateAgent
from vicinal.runner._launch.hosts.host_processes import HostProcesses
from vicinal.runner._virtual.virtual_time import run_virtual
from vicinal.topologies import load_scenario

HUB, LEAVES = "a00", tuple(f"a0{k}" for k in range(1, 9))
# Tests pause the 48-round run in these two rounds, by blocking the star graph's central agent. The
# other agents advance one more round and then wait for it.
FIRST, SECOND = 20, 30


@pytest.fixture(scope="module")
def expected():
    """Return the outcome of the ``star-9`` scenario without an intruder, for comparison."""
    loaded = load_scenario("star-9")
    reports, seconds = run_virtual(loaded.parts("undisturbed"), seed=1)
    return outcome(evaluate_reports(loaded, RunReports("undisturbed", "virtual", reports, seconds)))


@pytest.fixture
def held(spy, tmp_path):
    """Block the hub agent of the star graph, so that the run cannot finish before the intruder acts. Return
    the ``Spy`` with which the test releases it.
    """
    spy.hold(HUB, FIRST, tmp_path)
    return spy


async def until_all_wait(run, held_in=FIRST):
    """Wait until every leaf of the star graph waits for the blocked hub, and return the leaves'
    round number.
    """

    def all_wait():
        infos = [run.progress[leaf] for leaf in LEAVES if leaf in run.progress]
        return len(infos) == len(LEAVES) and all(
            (info["round"], info["waiting_for"]) == (held_in + 1, [HUB]) for info in infos
        )

    await run.until(all_wait, f"all leaves wait for the hub, which is held in round {held_in}")
    assert all(run.progress[leaf]["kind"] == "play+counters" for leaf in LEAVES)
    return held_in + 1


class Intruder:
    """A broker client that uses the credentials of one of the run's users.

    Attributes:
        heard: (topic, payload) of each received message.
    """

    def __init__(self, address, user, password):
        self.heard = []
        self.lost = []
        self.transport = make_transport(
            "builtin",
            replace(address, user=user, password=password),
            secrets.token_hex(8),
            lambda *message: self.heard.append(message),
            self.lost.append,
        )

    async def __aenter__(self):
        await self.transport.open()
        return self

    async def __aexit__(self, *_):
        await self.transport.close()

    def publish(self, topic, payload):
        self.transport.publish(topic, payload)

    async def subscribe(self, *filters):
        await self.transport.subscribe(filters)


def intruder(spy, name):
    """Create an intruder with the credentials of the named agent or of the recorder."""
    grant = spy.grants[name if name == "recorder" else f"agent-{name}"]
    return Intruder(spy.address, grant.user, grant.password)


# -- two processes that claim to be the same agent ---------------------------------------------------


@pytest.mark.extended("starts real processes")
async def test_second_process_of_an_agent_leaves_naming_agent_and_run(held, expected):
    said, left = [], asyncio.Event()
    second = HostProcesses(1, lambda host, message: said.append(message), lambda *_: left.set(), said.append)
    try:
        async with Live("star-9") as run:
            await until_all_wait(run)
            _, start = held.start_of("a03")
            # Give the duplicate process a03's configuration and credentials, but a new MQTT client id. With
            # the same id it would take over the original's connection.
            (entry,) = start["agents"]
            access = {**entry["access"], "client_id": "second"}
            await second.start()
            second.send(0, {**start, "agents": [{**entry, "access": access}]})
            async with asyncio.timeout(WAIT):
                await left.wait()
            (failed,) = [message for message in said if message["type"] == "failed"]
            assert failed["kind"] == "DuplicateAgent"
            assert "agent a03" in failed["error"]
            assert held.run in failed["error"]
            held.let_go()
            result = await run.result()
    finally:
        await second.close()
    assert outcome(result) == expected
    # The duplicate process marks its last telemetry batch as final. The recorder must still keep recording
    # the original agent.
    assert run.warnings == []
    rounds, residuals, _ = record.read_record(result.run_dir).series("residual")
    assert rounds.size == result.play_rounds - 1
    assert np.isfinite(residuals).all()


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("seed", range(12))
def test_of_two_that_join_at_the_same_time_one_stays(seed):
    """Test that if two agents start with the same id, exactly one stays and the run finishes, whatever the
    order of messages.
    """
    loaded = load_scenario("star-9")
    configs = loaded.parts("twins")
    reports, _ = run_virtual(loaded.parts("alone"), seed=1)
    network = VirtualNetwork(seed)
    agents, gone = {}, {}

    def join(name, config):
        client = network.connect(name, lambda *_: None)
        agent = agents[name] = AgentDriver(config, allocate, client.publish, network.clock, nonce=name)
        switchboard = Dispatcher(config.run, [agent])

        def deliver(topic, payload):
            try:
                switchboard.deliver(topic, payload)
            except DuplicateAgent as error:
                gone[name] = str(error)
                client.close()

        client.on_message = deliver
        client.subscribe(switchboard.subscribed_topics())
        network.call_later(0.01, agent.announce_ready)

    for name, config in configs.items():
        join(name, config)
    join("twin", configs["a03"])

    def beat():
        for name, agent in agents.items():
            if name not in gone:
                agent.tick(network.now)
        network.call_later(TIMER_INTERVAL, beat)

    network.call_later(TIMER_INTERVAL, beat)
    network.run(
        lambda: all(a.state is GONE for n, a in agents.items() if n not in gone) or len(gone) > 1, limit=300.0
    )
    assert len(gone) == 1, f"of a03 and its twin these left: {sorted(gone)}"
    (left,) = gone
    assert left in ("a03", "twin")
    assert "a03" in gone[left]
    assert "twins" in gone[left]
    stayed = agents["twin" if left == "a03" else "a03"]
    assert stayed.result.allocation == reports["a03"]["result"]["allocation"]


# -- malformed messages ------------------------------------------------------------------------------


def hostile(run, src, round_, body):
    """Return malformed messages, keyed by the rejection counter they increment. ``body`` must be valid."""

    def message(run=run, src=src, round_=round_, kind="play+counters", body=body, direct=None):
        # Bypass `encode`, which refuses to build invalid messages.
        return codec.pack((run, src, 0, 0, 0, round_, kind, body, direct))

    message_, side = body
    return {
        "undecodable": [b"", b"\xc1", b"\x98\x01", b"not a message", message()[:-3]],
        "oversized": [bytes(codec.SIZE_LIMIT + 1)],
        "header": [
            codec.pack(1),
            codec.pack((run, src, 0)),
            codec.pack((run, src, 0, 0, 0, -1, "k", None, None)),
        ],
        "not-finite": [
            message(body=(np.full_like(message_, np.nan), side)),
            message(body=(message_, (float("inf"), 0))),
            message(direct=float("nan")),
        ],
        "foreign-run": [message(run="another-run")],
        "forged-sender": [message(src="a07" if src != "a07" else "a06"), message(src="nobody")],
        "ahead": [message(round_=round_ + 2), message(round_=codec.COUNT_LIMIT - 1)],
    }


def unacceptable(run, src, round_, body):
    """Return well-formed messages for the given round whose bodies the protocol's validator rejects."""
    message_, side = body
    bodies = [
        (message_.ravel()[:-1], side),  # wrong shape
        (np.zeros((*message_.shape, 1)), side),
        (tuple(message_.ravel().tolist()), side),  # not an array
        (message_.astype(int).tolist(), side),
        (message_, (True, "x")),
        (message_, None),
        (message_, side, None),
        message_,
        None,
        {"a": 1},
        7,
    ]
    prefix = codec.Prefix(run, src, 0)
    return [codec.encode(prefix, 0, round_, "play+counters", body) for body in bodies]


def rejected(run, kind):
    """Return how many messages the star graph's leaf agents have rejected for the reason ``kind``."""
    return sum(run.progress[leaf]["rejected"].get(kind, 0) for leaf in LEAVES)


@pytest.fixture
def open_broker():
    """An external broker with a single user that may access all topics."""
    return EmbeddedBroker([Grant("anybody", "open-sesame", ("#",), ("#",))])


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("where", ["own broker, as the neighbour", "open broker, as anybody"])
async def test_malformed_message_is_counted_and_changes_nothing(held, expected, open_broker, where):
    async with contextlib.AsyncExitStack() as stack:
        url = None
        if where.startswith("open"):
            address = await open_broker.start()
            stack.push_async_callback(open_broker.stop)
            url = f"mqtt://anybody:open-sesame@127.0.0.1:{address.port}"
        run = await stack.enter_async_context(Live("star-9", broker=url))
        await until_all_wait(run)
        if url is None:
            listener = await stack.enter_async_context(intruder(held, "a01"))
            speaker = await stack.enter_async_context(intruder(held, HUB))
        else:
            speaker = listener = await stack.enter_async_context(Intruder(address, "anybody", "open-sesame"))
        say = topics.say(held.run, HUB)
        await listener.subscribe(say)
        held.hold_in(SECOND)
        await run.until(lambda: listener.heard, "the hub is heard")
        round_ = await until_all_wait(run, SECOND)
        sent = {}
        body = codec.decode(listener.heard[-1][1]).body
        assert len(body) == 2
        for kind, messages in hostile(held.voice, HUB, round_, body).items():
            before = rejected(run, kind)
            for message in messages:
                speaker.publish(say, message)
            sent[kind] = before + len(messages) * len(LEAVES)
        for kind, count in sent.items():
            await run.until(
                lambda kind=kind, count=count: rejected(run, kind) >= count,
                f"{count} {kind} are counted",
            )
        for nth, message in enumerate(unacceptable(held.voice, HUB, round_, body), start=1):
            speaker.publish(say, message)
            await run.until(
                lambda nth=nth: rejected(run, "body") >= nth * len(LEAVES),
                f"{nth} unreadable bodies are counted by every leaf",
            )
        # Send an invalid message for the next round in the central agent's name. It displaces that agent's
        # real message, which must then be retransmitted.
        speaker.publish(say, unacceptable(held.voice, HUB, round_ + 1, body)[0])
        # Send an empty message as a marker. Once the leaf agents have rejected it, the test knows that the
        # previous message has arrived too.
        speaker.publish(say, b"")
        sent["undecodable"] += len(LEAVES)
        await run.until(
            lambda: rejected(run, "undecodable") >= sent["undecodable"], "the last one is counted"
        )
        held.let_go()
        result = await run.result()
    assert outcome(result) == expected
    assert {kind: result.dropped[kind] for kind in sent} == sent
    assert result.dropped["body"] >= 12 * len(LEAVES)


@pytest.mark.extended("starts real processes")
async def test_direct_message_that_is_not_a_pair_is_counted_and_changes_nothing(held, expected):
    async with Live("star-9") as run:
        await until_all_wait(run)
        async with intruder(held, "a01") as listener, intruder(held, HUB) as speaker:
            say = topics.say(held.run, HUB)
            await listener.subscribe(say)
            held.hold_in(SECOND)
            await run.until(lambda: listener.heard, "the hub is heard")
            round_ = await until_all_wait(run, SECOND)
            body = codec.decode(listener.heard[-1][1]).body
            for nth, told in enumerate((7, (), ("x",), "ab", (1, 2, 3)), start=1):
                payload = codec.encode(
                    codec.Prefix(held.voice, HUB, 0), 0, round_, "play+counters", body, told
                )
                speaker.publish(say, payload)
                await run.until(
                    lambda nth=nth: rejected(run, "body") >= nth * len(LEAVES),
                    f"a message with {told!r} for one reader is counted",
                )
        held.let_go()
        result = await run.result()
    assert outcome(result) == expected


@pytest.mark.extended("starts real processes")
async def test_malformed_statuses_are_counted_and_change_nothing(held, expected):
    async with Live("star-9") as run:
        await until_all_wait(run)
        async with intruder(held, HUB) as speaker:
            status = topics.status(held.run, HUB)
            messages = {
                "undecodable": [b"\xc1", b"\x81"],
                "oversized": [bytes(codec.SIZE_LIMIT + 1)],
                "status": [
                    codec.pack(1),
                    codec.pack({}),
                    codec.pack({"inc": "0", "state": "up", "nonce": "n", "digest": "d"}),
                ],
            }
            for kind, payloads in messages.items():
                for payload in payloads:
                    speaker.publish(status, payload)
                await run.until(
                    lambda kind=kind: rejected(run, kind) >= 8 * len(messages[kind]),
                    f"{kind} statuses are counted",
                )
        held.let_go()
        result = await run.result()
    assert outcome(result) == expected
    # Nine agents reject each malformed status: the eight leaves, and the hub, which reads its own topic.
    assert {kind: result.dropped[kind] for kind in messages} == {k: 9 * len(v) for k, v in messages.items()}


@pytest.mark.extended("starts real processes")
async def test_a_storm_of_newer_epochs_is_survived_and_its_source_is_named(held, expected):
    async with Live("star-9") as run:
        await until_all_wait(run)
        async with intruder(held, "a01") as speaker:
            say, prefix = topics.say(held.run, "a01"), codec.Prefix(held.voice, "a01", 0)
            head = b"\x99" + codec.pack(held.voice) + codec.pack("a01")
            deep = head + b"\0\0\0\0\xa1k" + b"\x91" * 900 + b"\1\xc0"
            for epoch in (*range(1, 300), codec.COUNT_LIMIT - 1):
                speaker.publish(say, codec.encode(prefix, epoch, 0, "survey", None))
                speaker.publish(say, deep)
            await run.until(lambda: run.progress[HUB]["rejected"].get("undecodable") == 300, "all have come")
        held.let_go()
        result = await run.result()
    assert outcome(result) == expected
    assert result.dropped["far-epoch"] == 1
    assert result.dropped["epoch-storm"] > 100
    # At least one warning must name a01 as the agent that requested the restarts. Other warnings may name
    # agents that only forwarded the requests.
    assert any("at the request of a01" in text for text in run.warnings)


# -- the broker enforces the graph ---------------------------------------------------------------------


@pytest.mark.extended("starts real processes")
async def test_agent_receives_from_its_neighbours_only(held):
    async with Live("star-9") as run:
        await until_all_wait(run)
        async with intruder(held, "a01") as mine:
            for wanted in (
                topics.say(held.run, "a02"),
                topics.status(held.run, "a02"),
                topics.to(held.run, HUB, "a02"),
                topics.telemetry(held.run, "a02"),
                topics.telemetry(held.run, "a01"),
                topics.everything_of(held.run),
                topics.all_status(held.run),
                topics.all_telemetry(held.run),
                "#",
                "+/+/say",
                f"{held.run}/+/say",
                "$SYS/#",
                "$MQTT/#",
            ):
                with contextlib.suppress(NotPermitted):
                    await mine.subscribe(wanted)
            # The broker allows subscribing to a neighbour. Once that neighbour's messages of several rounds
            # have arrived, any message leaked from a forbidden topic would have arrived too.
            await mine.subscribe(topics.say(held.run, HUB))
            held.hold_in(SECOND)
            await until_all_wait(run, SECOND)
            await run.until(lambda: len(mine.heard) >= SECOND - FIRST, "the neighbour is heard")
        assert {topic for topic, _ in mine.heard} == {topics.say(held.run, HUB)}


@pytest.mark.extended("starts real processes")
async def test_agent_publishes_only_as_itself(held, expected):
    async with Live("star-9") as run:
        await until_all_wait(run)
        async with intruder(held, "a01") as mine, intruder(held, "recorder") as witness:
            await witness.subscribe(topics.everything_of(held.run))
            marks = {}
            for topic in (
                topics.say(held.run, HUB),
                topics.say(held.run, "a02"),
                topics.to(held.run, HUB, "a01"),
                topics.to(held.run, "a01", "a02"),
                topics.status(held.run, HUB),
                topics.telemetry(held.run, HUB),
                f"{held.run}/anything",
            ):
                marks[topic] = codec.pack(("forged", topic))
                mine.publish(topic, marks[topic])
            own = topics.to(held.run, "a01", HUB)
            mine.publish(own, b"the last one")
            await run.until(lambda: (own, b"the last one") in witness.heard, "the permitted one arrives")
            assert not {payload for _, payload in witness.heard} & set(marks.values())
        held.let_go()
        result = await run.result()
    assert outcome(result) == expected
    # Only the invalid message that was sent on the permitted topic reached an agent.
    assert result.dropped.get("undecodable", 0) == 1


@pytest.mark.extended("starts real processes")
async def test_recorder_cannot_publish(held, expected):
    async with Live("star-9") as run:
        await until_all_wait(run)
        async with intruder(held, "recorder") as mine, intruder(held, "a01") as witness:
            await witness.subscribe(topics.say(held.run, HUB))
            mine.publish(topics.say(held.run, HUB), b"from the recorder")
            held.hold_in(SECOND)
            await until_all_wait(run, SECOND)
            await run.until(lambda: len(witness.heard) >= SECOND - FIRST, "the hub is heard")
            assert b"from the recorder" not in {payload for _, payload in witness.heard}
        held.let_go()
        result = await run.result()
    assert outcome(result) == expected
    # The intruder must not have caused any dropped messages. Drops of the kinds "duplicate" and "body"
    # (invalid content) are allowed, because blocking the central agent causes them.
    assert result.dropped.keys() <= {"duplicate", "body"}


@pytest.mark.extended("starts real processes")
async def test_nobody_enters_without_credentials(held):
    async with Live("star-9") as run:
        await until_all_wait(run)
        for user, password in (
            (None, None),
            ("agent-a01", "guess"),
            ("agent-a99", "guess"),
            ("probe", "probe"),
        ):
            stranger = Intruder(held.address, user, password)
            with pytest.raises(BrokerError):
                await stranger.transport.open()
