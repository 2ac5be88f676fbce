"""Test when a driver starts over, with whom, and what it forgets then."""

from dataclasses import replace

import pytest

from tests.node.driver.scripted import ASYNCHRONOUS, CONFIG, CONTINUING, ScriptedAgent
from vicinal.broker import codec
from vicinal.node._driver.store import MemoryStore
from vicinal.node.protocol.errors import ProtocolMisaligned

REJOINING = replace(ASYNCHRONOUS, on_state_loss="rejoin")


def test_nothing_of_an_earlier_epoch_counts_in_the_next():
    agent = ScriptedAgent(replace(CONFIG, _is_user_protocol=True), rounds=3).start()
    agent.message_from("a", 0, "old")
    agent.message_from("a", 1, "old")
    agent.status_from("a", "done", words=2)
    agent.status_from("c", epoch=1)
    assert agent.ended == 1
    agent.status_from("a", "done", words=2)
    agent.play(3)
    assert [heard.messages for heard in agent.heard] == [{"a": 1, "c": 1}] * 3
    assert agent.driver.waiting_for() == ("a", "c")
    assert [(batch.epoch, len(batch.rounds)) for batch in agent.take_batches()] == [(0, 1), (1, 3)]


def test_an_asynchronous_agent_begins_an_epoch_without_old_messages_or_departures():
    agent = ScriptedAgent(ASYNCHRONOUS, say={"survives": True}, store=MemoryStore()).start()
    agent.message_from("c", 0)
    agent.status_from("a", "quit")
    agent.status_from("c", epoch=1)
    agent.wait(0.25)
    assert [(heard.messages, heard.gone) for heard in agent.heard] == [({}, ())]


@pytest.mark.parametrize(("config", "epoch"), [(CONFIG, 5), (REJOINING, 4)], ids=["restart", "rejoin"])
@pytest.mark.parametrize("news", ["message", "down", "up"])
def test_an_agent_without_its_state_heeds_the_newest_epoch_that_it_has_heard_of(config, epoch, news):
    agent = ScriptedAgent(config, incarnation=1)
    if news == "message":
        agent.message_from("a", 0, epoch=4)
        assert agent.driver.rejected == {"stale-epoch": 1}
    else:
        agent.status_from("a", news, epoch=4)
    assert agent.driver.epoch == 0
    agent.start(epoch=2)
    assert agent.driver.epoch == epoch
    agent.status_from("c", epoch=9)
    assert agent.driver.epoch == 9


@pytest.mark.parametrize(("config", "epoch"), [(ASYNCHRONOUS, 1), (REJOINING, 0)], ids=["restart", "rejoin"])
def test_a_neighbour_that_is_back_at_its_first_step_restarts_the_agent_unless_it_rejoins(config, epoch):
    agent = ScriptedAgent(config).start()
    agent.message_from("a", 5)
    agent.status_from("a", incarnation=1)
    agent.message_from("a", 0, incarnation=1)
    assert agent.driver.epoch == epoch


@pytest.mark.parametrize(("incarnation", "epoch"), [(0, 7), (1, 8)])
def test_a_readmitted_neighbours_epoch_is_joined_unless_the_agent_has_lost_its_state(incarnation, epoch):
    agent = ScriptedAgent(CONTINUING, incarnation=incarnation).start()
    agent.driver.exclude_neighbours({"a": "silent"})
    agent.message_from("a", 0, epoch=7)
    assert (agent.driver.epoch, agent.driver.peers) == (epoch, ("a", "c"))


def test_a_neighbour_that_never_connects_is_left_out_without_a_new_epoch():
    agent = ScriptedAgent(CONTINUING).start("c")
    agent.message_from("a", 0)  # its status was lost
    agent.wait(3.75, lambda: agent.status_from("c"))
    assert agent.configs == []
    agent.wait(0.5)
    assert [(config.epoch, config.in_neighbours) for config in agent.configs] == [(0, ("c",))]
    assert [heard.messages for heard in agent.play(1).heard] == [{"c": 1}]


@pytest.mark.parametrize(
    ("config", "peers", "suspects"), [(CONFIG, ("a", "c"), {"a": "down", "c": "down"}), (CONTINUING, (), {})]
)
def test_a_connected_agent_gives_up_on_silent_neighbours_only_if_it_may(config, peers, suspects):
    agent = ScriptedAgent(config, rounds=2).start()
    agent.wait(7, agent.echo)
    assert agent.driver.peers == peers
    assert agent.driver.suspected_neighbours() == suspects


@pytest.mark.parametrize(
    ("status", "peers"), [({"without": ("b",)}, ("c",)), ({}, ("a", "c")), ({"epoch": 1}, ("a", "c"))]
)
def test_an_exclusion_is_returned_only_if_it_lasts(status, peers):
    agent = ScriptedAgent(CONTINUING).start()
    agent.status_from("a", without=("b",))
    agent.status_from("c" if "epoch" in status else "a", **status)
    agent.wait(4.5, lambda: agent.play(1))
    assert agent.driver.peers == peers


@pytest.mark.parametrize(("returns", "peers"), [(False, ("c",)), (True, ("a", "c"))])
def test_a_departure_after_the_end_takes_effect_in_the_next_epoch(returns, peers):
    agent = ScriptedAgent(rounds=1).start().play(1)
    agent.status_from("c", "done")
    agent.status_from("a", "quit")
    assert (agent.driver.state, agent.driver.epoch) == ("gone", 0)
    if returns:
        agent.status_from("a", incarnation=1)
    agent.status_from("c", epoch=1)
    assert agent.driver.peers == peers


@pytest.mark.parametrize(("incarnation", "awaited"), [(0, ("c",)), (1, ("a", "c"))])
def test_a_neighbours_acknowledgement_holds_until_it_restarts(incarnation, awaited):
    agent = ScriptedAgent(rounds=1).start().play(1)
    agent.status_from("a", "done")
    agent.status_from("a", incarnation=incarnation)
    assert agent.driver.waiting_for() == awaited


@pytest.mark.parametrize(
    ("config", "epoch"), [(CONFIG, 1), (ASYNCHRONOUS, 0)], ids=["rounds", "asynchronous"]
)
def test_only_an_asynchronous_protocol_can_survive_a_departure(config, epoch):
    agent = ScriptedAgent(config, say={"survives": True}).start()
    agent.status_from("a", "quit")
    assert (agent.driver.epoch, agent.driver.peers) == (epoch, ("c",))


@pytest.mark.parametrize(("config", "epoch"), [(CONFIG, 0), (CONFIG, 1), (CONTINUING, 0)])
def test_a_neighbours_early_return_ends_a_users_protocol(config, epoch):
    agent = ScriptedAgent(replace(config, _is_user_protocol=True)).start(epoch=epoch).play(1)
    with pytest.raises(ProtocolMisaligned):
        agent.status_from("a", "done", epoch=epoch, words=1)


@pytest.mark.parametrize(("epoch", "without"), [(1, ()), (0, ("z",))])
def test_an_early_return_is_excused_while_agents_may_be_missing(epoch, without):
    agent = ScriptedAgent(replace(CONTINUING, _is_user_protocol=True)).start(epoch=epoch).play(1)
    agent.status_from("a", "done", epoch=epoch, words=1, without=without)
    assert agent.driver.is_running


def test_a_header_names_the_round_of_this_epoch_in_which_the_incarnation_began():
    agent = ScriptedAgent().start().play(2)
    agent.status_from("b", incarnation=6)
    agent.play(1)
    agent.status_from("a", epoch=1)
    messages = [codec.decode(payload) for topic, payload in agent.out if topic.endswith("/say")]
    assert [(x.incarnation, x.since) for x in messages] == [(0, 0), (0, 0), (0, 0), (7, 2), (7, 0)]


def test_an_agent_without_any_neighbour_starts_over_when_it_has_lost_its_state():
    driver = (
        ScriptedAgent(replace(CONFIG, in_neighbours=(), out_neighbours=()), rounds=2, incarnation=1)
        .start("")
        .driver
    )
    assert (driver.epoch, driver.result) == (1, {"rounds": 2})
