"""Tests of asynchronous mode, in which each tick uses the newest message from each neighbour."""

import random
from collections import Counter
from dataclasses import replace
from functools import partial

import numpy as np
import pytest

from tests.harness import network as harness
from tests.harness.network import Network
from vicinal.broker import codec
from vicinal.broker.virtual import uniform_delay
from vicinal.node._driver.agent import AgentDriver
from vicinal.node._driver.states import GONE, JOINING, LINGERING, PLAYING
from vicinal.node._driver.status import AgentStatus
from vicinal.node._driver.store import MemoryStore, StoredState
from vicinal.node._driver.tick_synchroniser import JITTER
from vicinal.node.consensus.counters import counters
from vicinal.node.consensus.ratio import ratio
from vicinal.node.consensus.windows import windows
from vicinal.node.protocol import Say, together
from vicinal.node.protocol.in_rounds import in_rounds, throughout

PATH = [("a", "b"), ("b", "c")]
RING = [("a", "b"), ("b", "c"), ("c", "d"), ("d", "a")]
TICK = 0.05


def parts_of(edges, tick=None):
    """Return the agents' configurations. Passing ``tick`` selects asynchronous mode."""
    how = {} if tick is None else {"synchrony": "free", "tick": tick}
    return harness.parts_of(edges, **how)


def listen(config, resume=None, ticks=10**9):
    """Send a text message at each tick, and keep all received messages in the snapshot."""
    k, heard = resume if resume is not None else (0, ())
    while k < ticks:
        ears = yield Say(
            f"{config.agent}{k}", kind="listen", accepts=lambda b, src: type(b) is str, snapshot=(k, heard)
        )
        heard = (*heard, "".join(f"{j}:{body} " for j, body in ears.messages.items()).strip())
        k += 1
    return heard


class Wire:
    """A manually driven agent. The harness records its output and injects its neighbours' messages."""

    def __init__(self, name="b", make=listen, tick=TICK, edges=PATH, **how):
        self.now, self.out = 0.0, []
        self.config = parts_of(edges, tick=tick)[name]
        self.make = make
        self.start_again(**how)

    def start_again(self, **how):
        self.agent = AgentDriver(
            self.config,
            self.make,
            lambda topic, payload, *, retain=False: self.out.append((topic, payload, retain)),
            lambda: self.now,
            nonce="mine",
            **how,
        )

    def said(self):
        return [codec.decode(p).body for t, p, _ in self.out if t.endswith("/say")]

    def status(self, name, state="up", nonce="theirs", incarnation=0, epoch=0):
        payload = AgentStatus(state, incarnation, epoch, self.config.digest(), nonce).pack()
        self.agent.receive_status(name, payload)

    def start(self):
        self.agent.announce_ready()
        self.status(self.agent.id, nonce="mine")

    def message(self, src, round_, body="x", incarnation=0, since=0, epoch=0, kind="listen"):
        data = codec.encode(codec.Prefix("test", src, incarnation, since), epoch, round_, kind, body)
        self.agent.receive(codec.decode(data))

    def tick(self, times=1):
        for _ in range(times):
            self.now = max(self.now, self.agent.synchroniser.deadline)
            self.agent.tick(self.now)

    @property
    def heard(self):
        """The messages that the protocol received at each tick."""
        return self.agent.protocol_instance.current_message.snapshot[1]


# Tests of an agent's ticks, the periodic steps that replace rounds in asynchronous mode


def test_agent_starts_on_its_own_echo_and_waits_for_nobody():
    wire = Wire()
    assert wire.agent.state == JOINING
    wire.start()
    assert wire.agent.state == PLAYING
    wire.tick(3)
    assert wire.said() == ["b0", "b1", "b2", "b3"]
    assert wire.heard == ("", "", "")


def test_ticks_keep_the_period_with_a_jitter_of_a_fifth():
    wire = Wire()
    wire.start()
    times = []
    for _ in range(500):
        wire.tick()
        times.append(wire.now)
    pauses = np.diff(times)
    assert pauses.min() >= TICK * (1 - JITTER) - 1e-12
    assert pauses.max() <= TICK * (1 + JITTER) + 1e-12
    assert pauses.std() > 0.1 * TICK
    assert abs(pauses.mean() - TICK) < 0.02 * TICK


def test_newest_message_is_reused_and_older_ones_are_dropped():
    wire = Wire()
    wire.start()
    wire.message("a", 4, "new")
    wire.message("a", 3, "old")
    wire.message("a", 4, "other words")
    wire.tick(2)
    wire.message("a", 9, "newer")
    wire.message("c", 0, "late")
    wire.tick()
    assert wire.heard == ("a:new", "a:new", "a:newer c:late")
    assert wire.agent.rejected == {"overtaken": 1, "duplicate": 1}
    assert wire.agent.traffic.received == 3


def test_a_body_that_cannot_be_read_is_counted_and_the_older_one_stays():
    wire = Wire()
    # This malformed message cannot be validated on arrival, because the protocol has not started yet.
    wire.message("c", 0, 7)
    wire.start()
    wire.message("a", 0, "good")
    wire.message("a", 1, 1.5)
    wire.tick()
    assert wire.heard == ("a:good",)
    assert wire.agent.rejected == {"body": 2}


def test_message_kind_is_not_compared():
    wire = Wire()
    wire.start()
    wire.message("a", 0, "good", kind="another")
    wire.tick()
    assert wire.heard == ("a:good",)


def test_stale_incarnations_and_epochs_are_dropped_and_a_newer_epoch_restarts():
    wire = Wire()
    wire.start()
    wire.message("a", 7, "first life")
    wire.status("a", incarnation=1)
    wire.message("a", 2, "restarted", incarnation=1, since=7)
    wire.message("a", 9, "of the dead", incarnation=0)
    wire.tick()
    assert wire.heard == ("a:restarted",)
    wire.message("c", 0, "again", epoch=3)
    assert (wire.agent.epoch, wire.agent.round) == (3, 0)
    wire.message("a", 5, "stale", incarnation=1)
    wire.tick()
    assert wire.heard == ("c:again",)
    assert wire.agent.rejected == {"stale-incarnation": 1, "stale-epoch": 1}


def test_synchronous_and_asynchronous_agents_refuse_each_other():
    assert parts_of(PATH)["a"].digest() != parts_of(PATH, tick=1.0)["a"].digest()
    assert parts_of(PATH, tick=2.0)["a"].digest() == parts_of(PATH, tick=1.0)["a"].digest()


@pytest.mark.parametrize("tick", [0.0, -1.0, float("nan"), float("inf")])
def test_invalid_tick_is_refused(tick):
    with pytest.raises(ValueError, match="expected a tick > 0 s"):
        Wire(tick=tick)


# Tests of how an agent terminates


def test_finished_agent_repeats_its_last_message_until_neighbours_are_done():
    wire = Wire(make=partial(listen, ticks=2))
    wire.start()
    wire.tick(2)
    assert wire.agent.state == LINGERING
    wire.tick(3)
    assert wire.said() == ["b0", "b1", "b1", "b1", "b1"]
    assert wire.agent.traffic.resent == 3
    wire.status("a", "done")
    assert wire.agent.waiting_for() == ("c",)
    wire.status("c", "gone")
    assert wire.agent.state == GONE


def test_finished_agent_leaves_silent_neighbours_and_answers_if_one_resumes():
    wire = Wire(make=partial(listen, ticks=2))
    wire.start()
    wire.status("c", "done")
    wire.message("a", 0)
    wire.tick(2)
    while wire.agent.state is LINGERING:
        wire.tick()
    assert 10.0 < wire.now < 11.0
    del wire.out[:]
    wire.message("a", 1)
    # The agent must not reply to the duplicate below, because neighbour a may have sent it in reply to the
    # agent's own message.
    wire.message("a", 1)
    assert [(t, codec.decode(p).body) for t, p, _ in wire.out] == [("test/b/to/a", "b1")]


def test_last_message_is_repeated_at_most_once_per_tick():
    wire = Wire(make=partial(listen, ticks=2))
    wire.start()
    wire.tick(2)
    wire.status("c", "done")
    wire.agent.tick(wire.now + 20.0)
    assert wire.agent.state is GONE
    del wire.out[:]
    for k in range(1000):
        wire.now += 0.001
        wire.message("a", k)
    assert 10 <= len(wire.out) <= 1.0 / (0.5 * TICK) + 1


# Crash recovery


@pytest.mark.parametrize("every", [1, 3, 1000])
def test_received_messages_are_logged_before_replying_and_survive_a_restart(every):
    store = MemoryStore()
    wire = Wire(store=store, snapshot_every=every)
    wire.start()
    rng = random.Random(1)
    counts = Counter()
    for k in range(20):
        for src in "ac":
            if rng.random() < 0.4:
                wire.message(src, counts[src], f"{k}")
                counts[src] += 1
        wire.tick()
        # Restore a second agent from the saved state. It must have sent and received the same messages as the
        # original, but have a higher restart count (incarnation).
        twin = Wire()
        twin.start_again(store=store, snapshot_every=every)
        store.begin(0)
        assert twin.agent.protocol_instance.recent_messages[-1][0][0] == "test/b/say"
        mine, theirs = (
            codec.decode(a.protocol_instance.recent_messages[-1][0][1]) for a in (wire.agent, twin.agent)
        )
        assert (mine.body, mine.round) == (theirs.body, theirs.round)
        assert (theirs.incarnation, theirs.since) == (1, theirs.round)
        assert twin.heard == wire.heard
        assert twin.agent.synchroniser._newest.keys() == wire.agent.synchroniser._newest.keys()


def test_the_log_holds_a_message_once():
    store = MemoryStore()
    wire = Wire(store=store, snapshot_every=1000)
    wire.start()
    wire.message("a", 0, "once")
    wire.tick(5)
    # The crash-recovery log must store the received message only once. Every log entry starts with the list
    # of excluded neighbours, and the entries of the four later steps must hold nothing else.
    assert [len(entry) for entry in store.saved.log] == [2, 1, 1, 1, 1]


def test_neighbour_with_state_loss_makes_all_restart():
    wire = Wire()
    wire.start()
    wire.message("a", 7, "first life")
    wire.status("a", incarnation=1)
    wire.message("a", 9, "knows only five ticks", incarnation=1, since=5)
    assert wire.agent.epoch == 1
    assert wire.said()[-1] == "b0"


def test_an_agent_without_its_memory_waits_for_all_hellos_and_opens_an_epoch():
    wire = Wire(incarnation=3)
    wire.start()
    wire.status("a", epoch=1)
    assert wire.agent.state == JOINING
    wire.status("c", epoch=4)
    assert (wire.agent.state, wire.agent.epoch) == (PLAYING, 5)


# Tests over the virtual network


def average(config, resume=None, rule="windows"):
    """Run average consensus on the values 0 for agent a, 1 for agent b and so on, with a round-based stopping
    rule.
    """
    x = float(ord(config.agent) - ord("a"))
    in_neighbours = config.in_neighbours

    def side(state):
        return windows(2, 1e-6, state) if rule == "windows" else counters(3, state)

    local = None if rule == "windows" else 1e-7
    fold = {} if rule == "windows" else {"fold": throughout}
    return together(
        lambda r: ratio(x, in_neighbours, tolerance=local, resume=r),
        lambda r: in_rounds(side, in_neighbours, resume=r, **fold),
        resume,
    )


def lossy(loss, longest):
    def fate(rng, src, dst, topic, now):
        if rng.random() < loss:
            return ()
        return tuple(rng.uniform(0.0005, longest) for _ in range(1 + (rng.random() < 0.2)))

    return fate


def pulse(agent):
    """Return the stopping rule's round number from the agent's last message."""
    return agent.protocol_instance.current_message.body[1][0]


@pytest.mark.extended(but=["0-windows"])
@pytest.mark.parametrize("rule", ["windows", "counters"])
@pytest.mark.parametrize("seed", range(4))
def test_averages_are_correct_and_stop_together_under_loss_delay_and_jitter(seed, rule):
    configs = parts_of(RING, tick=TICK)
    configs["c"] = replace(configs["c"], tick=10 * TICK)
    net = Network(configs, partial(average, rule=rule), seed, durable=False, fate=lossy(0.3, 10 * TICK))
    results = net.run(limit=3000.0)
    assert all(abs(r.estimate - 1.5) <= 1e-6 for r in results.values())
    assert len({pulse(agent) for agent in net.agents.values()}) == 1
    assert set(net.rejected) <= {"duplicate", "overtaken"}


class TruncatingStore(MemoryStore):
    """An in-memory crash-recovery store that loses its two newest log entries at every restart."""

    def load(self):
        if self.saved is not None:
            del self.saved.log[-2:]
        return super().load()


@pytest.mark.extended(but=["0-counters-exact"])
@pytest.mark.parametrize("kind", ["exact", "forgotten", "torn"])
@pytest.mark.parametrize("rule", ["windows", "counters"])
@pytest.mark.parametrize("seed", range(3))
def test_killed_agents_recover_with_the_same_accuracy(seed, rule, kind):
    net = Network(
        parts_of(RING, tick=TICK),
        partial(average, rule=rule),
        seed,
        fate=lossy(0.2, 3 * TICK),
        store=lambda name: TruncatingStore() if kind == "torn" else MemoryStore(),
        snapshot_every=5,
    )
    rng = random.Random(seed)
    for _ in range(5):
        at, name = rng.uniform(0.0, 6.0), rng.choice("abcd")
        kill = partial(net.kill, name, rng.uniform(0.01, 1.0), forget=kind == "forgotten")
        net.call_later(at, kill)
    results = net.run(limit=3000.0)
    assert all(abs(r.estimate - 1.5) <= 1e-6 for r in results.values())
    assert len({(agent.epoch, pulse(agent)) for agent in net.agents.values()}) == 1
    if kind == "exact":
        assert {agent.epoch for agent in net.agents.values()} == {0}


def test_lossless_network_costs_one_message_per_tick_and_no_retransmissions():
    configs = parts_of(RING, tick=TICK)
    net = Network(configs, partial(listen, ticks=20), durable=False, fate=uniform_delay(0.001, 0.002))
    net.run_until(lambda: all(a.protocol_instance.finished for a in net.agents.values()), 100.0)
    assert [agent.traffic.sent for agent in net.agents.values()] == [20] * 4


def test_store_of_another_format_is_ignored():
    store = MemoryStore()
    store.begin(0)
    store.reset(StoredState(0, 0))
    store.append([b"nothing of ours"])
    wire = Wire(store=store)
    assert wire.agent.owes_new_epoch


def test_a_restart_resumes_from_the_latest_snapshot():
    resumed = []

    def protocol(config, resume):
        resumed.append(resume and resume[0])
        return listen(config, resume)

    store = MemoryStore()
    wire = Wire(make=protocol, store=store, snapshot_every=3)
    wire.start()
    wire.tick(10)
    wire.start_again(store=store, snapshot_every=3)
    assert resumed == [None, 9]
