"""Tests of how the failure detector raises and clears suspicions."""

import math
from collections import Counter

import numpy as np

from vicinal.node._driver.failure_detector import (
    FIRST_MESSAGE_TIMEOUT,
    HEARTBEAT_SECONDS,
    MISSED_HEARTBEATS_LIMIT,
    SUSPICION_GRACE_SECONDS,
    FailureDetector,
)
from vicinal.node._driver.presence import LOCAL_HEARTBEAT_FACTOR, StatusPublisher

SILENCE = MISSED_HEARTBEATS_LIMIT * HEARTBEAT_SECONDS
PATH = [("a", "b"), ("b", "c"), ("c", "d")]


def heard(names, now=0.0):
    liveness = FailureDetector(names, now)
    for name in names:
        liveness.record_message(name, now)
    return liveness


def look_until(liveness, start, end, connected=True):
    for now in np.arange(start, end, HEARTBEAT_SECONDS / 2):
        if connected:
            liveness.record_own_echo(float(now))  # the broker echoes the agent's own status
        liveness.suspect_silent_neighbours(float(now))


def test_silent_neighbour_becomes_suspect_and_then_down():
    liveness = heard("ab")
    look_until(liveness, 0.0, SILENCE)
    assert liveness.suspected_neighbours() == {}
    for now in np.arange(SILENCE, SILENCE + 2.0, 0.1):
        liveness.record_message("a", float(now))
        liveness.suspect_silent_neighbours(float(now))
    assert liveness.suspected_neighbours() == {"b": "suspect"}
    look_until(liveness, SILENCE + 2.0, SILENCE + 2.0 + SUSPICION_GRACE_SECONDS + 1.0)
    assert liveness.suspected_neighbours()["b"] == "down"


def test_suspicion_timeout_adapts_to_network_wide_silence_and_recovers():
    liveness, now = heard("ab"), 0.0
    # Both neighbours are silent for long periods, while this agent keeps running normally.
    for silence in [1.5, 2.5, 3.0, 4.0, 4.0, 4.0] * 2:
        look_until(liveness, now, now + silence)
        assert liveness.suspected_neighbours() == {}
        now += silence
        liveness.record_message("a", now)
        liveness.record_message("b", now)
    for _ in range(20):
        now += HEARTBEAT_SECONDS
        liveness.record_message("a", now)
        liveness.suspect_silent_neighbours(now)
    assert liveness.suspected_neighbours() == {"b": "suspect"}


def test_neighbour_never_seen_gets_a_minute_to_start():
    liveness = FailureDetector("ab", 0.0)
    look_until(liveness, 0.0, FIRST_MESSAGE_TIMEOUT)
    assert liveness.suspected_neighbours() == {}
    look_until(liveness, FIRST_MESSAGE_TIMEOUT, FIRST_MESSAGE_TIMEOUT + 1.0)
    assert liveness.suspected_neighbours() == {"a": "suspect", "b": "suspect"}


def test_a_will_makes_a_suspect_at_once_and_any_message_refutes_it():
    liveness = heard("ab")
    liveness.record_last_will("a", 0.1)
    assert liveness.suspected_neighbours() == {"a": "suspect"}
    liveness.record_message("a", 0.2)
    assert liveness.suspected_neighbours() == {}


def test_disconnected_agent_marks_nobody_as_down():
    liveness = heard("ab")
    look_until(liveness, 0.0, 10 * SUSPICION_GRACE_SECONDS, connected=False)
    assert liveness.suspected_neighbours() == {"a": "suspect", "b": "suspect"}
    look_until(liveness, 10 * SUSPICION_GRACE_SECONDS, 11 * SUSPICION_GRACE_SECONDS + 1.0)
    assert liveness.suspected_neighbours() == {"a": "down", "b": "down"}


def test_agent_that_was_paused_suspects_nobody():
    liveness = heard("ab")
    look_until(liveness, 0.0, 1.0)
    # The clock jumps, as if this agent had been paused with SIGSTOP and resumed with SIGCONT.
    liveness.suspect_silent_neighbours(1.0 + 1.5 * SILENCE)
    assert liveness.suspected_neighbours() == {}


def test_silence_of_an_agent_in_the_same_process_makes_no_suspect_until_their_link_is_cut():
    liveness = heard("ab")
    liveness.trust_local_agents(frozenset("a"), 0.0)
    look_until(liveness, 0.0, 2 * SILENCE)
    assert liveness.suspected_neighbours() == {"b": "suspect"}
    liveness.trust_local_agents(frozenset(), 2 * SILENCE)
    look_until(liveness, 2 * SILENCE, 3 * SILENCE)
    assert "a" not in liveness.suspected_neighbours()
    look_until(liveness, 3 * SILENCE, 4 * SILENCE)
    assert liveness.suspected_neighbours().keys() == {"a", "b"}


def slow(config, resume=None):
    from vicinal.node.protocol import Say

    for _ in range(10_000):
        yield Say(None, kind="slow")


def test_neighbours_name_a_killed_agent_at_once_and_a_frozen_one_within_three_seconds(virtual_network):
    net = virtual_network(PATH, slow)
    net.run_until(lambda: net.agents["b"].round > 10)
    net.kill("a", math.inf)
    net.run_until(lambda: "a" in net.agents["b"].suspected_neighbours(), 0.1)
    net.pause("d", math.inf)  # a paused agent sends no messages and triggers no MQTT last will
    net.run_until(lambda: "d" in net.agents["c"].suspected_neighbours(), 3.0)
    # Agent c is blocked waiting for d, but it still sends heartbeats, so b does not suspect it.
    assert set(net.agents["b"].suspected_neighbours()) == {"a"}
    assert set(net.agents["c"].suspected_neighbours()) == {"d"}


def test_nobody_is_suspected_while_all_are_waiting(virtual_network):
    net = virtual_network(PATH, slow)
    net.run_until(lambda: net.agents["b"].round > 10)
    net.kill("a", math.inf)
    net.advance(30.0)
    assert {name: agent.suspected_neighbours() for name, agent in net.agents.items()} == {
        "b": {"a": "down"},
        "c": {},
        "d": {},
    }


def test_a_healed_partition_is_over_within_two_heartbeats_however_long_it_lasted(virtual_network):
    halves = {"kind": "partition", "at": 1.0, "lasts": 60.0, "groups": [["a", "b"]]}
    net = virtual_network(PATH, slow, faults={"event": [halves]})
    net.advance(60.9)
    before = {name: agent.round for name, agent in net.agents.items()}
    assert net.agents["b"].suspected_neighbours() == {"c": "down"}
    net.advance(0.1 + 2 * HEARTBEAT_SECONDS)
    assert all(agent.round > before[name] for name, agent in net.agents.items())


def test_waiting_agents_in_one_process_send_almost_no_heartbeats(virtual_network, monkeypatch):
    said: Counter[str] = Counter()
    beat = StatusPublisher.publish_heartbeat
    monkeypatch.setattr(
        StatusPublisher,
        "publish_heartbeat",
        lambda self, now: (said.update([self._agent.id]), beat(self, now)),
    )
    net = virtual_network(PATH, slow)
    net.run_until(lambda: net.agents["b"].round > 10)
    for agent in net.agents.values():
        agent.trust_local_agents(frozenset("abc"))
    said.clear()
    net.pause("d", math.inf)
    net.advance(LOCAL_HEARTBEAT_FACTOR * HEARTBEAT_SECONDS)
    # Agent c keeps sending heartbeats, because it has a neighbour in another process.
    assert said["c"] > LOCAL_HEARTBEAT_FACTOR / 2
    assert said["a"] <= 1
    assert said["b"] <= 1
