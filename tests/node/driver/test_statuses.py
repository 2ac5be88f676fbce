"""Test when a driver publishes its status and its heartbeats, and how it reads those of others."""

from dataclasses import replace

import pytest

from tests.node.driver.scripted import ASYNCHRONOUS, CONFIG, CONTINUING, ScriptedAgent
from vicinal.node._driver.agent import LINGER_SECONDS
from vicinal.node._driver.failure_detector import FIRST_MESSAGE_TIMEOUT


def states(agent):
    return [status.state for status in agent.take_statuses()]


def count_heartbeats(agent, seconds, meanwhile=lambda: None):
    agent.take_statuses()
    agent.wait(seconds, meanwhile)
    return sum(status.beat for status in agent.take_statuses())


def test_each_phase_is_announced_with_the_number_of_messages_so_far():
    agent = ScriptedAgent(rounds=2).start().play(1)
    agent.status_from("a", "done")
    agent.status_from("c", "done")
    agent.play(1)
    announced = [(status.state, status.words) for status in agent.take_statuses()]
    assert announced == [("join", 0), ("up", 0), ("done", 2), ("gone", 2)]


def test_a_joining_agent_sends_nothing_and_names_whom_it_awaits():
    agent = ScriptedAgent().start("a")
    assert agent.driver.waiting_for() == ("c",)
    assert agent.take_messages() == []


@pytest.mark.parametrize(
    ("greeted", "rounds", "state", "answers"),
    [("ac", 9, "join", ["up"]), ("ac", 9, "up", []), ("ac", 0, "done", []), ("a", 9, "join", [])],
)
def test_a_status_is_repeated_once_for_a_neighbour_that_has_missed_it(greeted, rounds, state, answers):
    agent = ScriptedAgent(rounds=rounds).start(greeted)
    agent.take_statuses()
    agent.now += 1
    agent.status_from("a", state)
    agent.status_from("a", state)
    assert states(agent) == answers


@pytest.mark.parametrize(("state", "answers"), [("done", ["gone"]), ("gone", [])])
def test_an_agent_that_has_gone_answers_only_those_that_still_linger(state, answers):
    agent = ScriptedAgent(rounds=0).start(state="done")
    agent.take_statuses()
    agent.now += 1
    agent.status_from("a", state)
    assert states(agent) == answers


@pytest.mark.parametrize(
    ("state", "incarnation", "answers", "dropped"),
    [("up", 1, ["up"], {"impostor": 1}), ("down", 1, ["up"], {}), ("gone", 1, [], {}), ("up", 0, [], {})],
)
def test_an_impostors_status_or_a_late_will_is_replaced(state, incarnation, answers, dropped):
    agent = ScriptedAgent(incarnation=1).start()
    agent.take_statuses()
    agent.status_from("b", state, incarnation=incarnation)
    assert states(agent) == answers
    assert agent.driver.rejected == dropped


def test_an_agent_does_not_give_way_to_a_rival_that_is_down():
    agent = ScriptedAgent().start()
    agent.status_from("b", incarnation=3)
    agent.status_from("b", "down", incarnation=7)
    assert agent.driver.incarnation == 8
    assert agent.driver.rejected == {"later-life": 2}


def test_statuses_of_strangers_and_of_other_launches_are_counted():
    agent = ScriptedAgent(replace(CONFIG, seal="launch"))
    agent.driver.announce_ready()
    [own] = agent.take_statuses()
    assert own.launch_id == "launch"
    agent.status_from("a")
    agent.status_from("z", digest=own.digest)
    assert agent.driver.rejected == {"foreign-run": 1, "stranger": 1}


@pytest.mark.parametrize("config", [CONFIG, ASYNCHRONOUS], ids=["rounds", "asynchronous"])
def test_a_reconnection_repeats_status_message_and_measurements_until_the_agent_quits(config):
    agent = ScriptedAgent(config).start()
    agent.out.clear()
    agent.take_batches()
    agent.driver.handle_reconnection()
    assert (states(agent), agent.take_messages(), len(agent.take_batches())) == (["up"], [("say", 0)], 1)
    agent.driver.leave_permanently()
    assert agent.ended == 1
    agent.driver.handle_reconnection()
    assert (states(agent), agent.take_messages()) == (["quit", "quit"], [])
    assert not agent.driver.needs_precise_timer


@pytest.mark.parametrize("greeted", ["a", "ac"])
def test_a_waiting_agent_sends_two_heartbeats_a_second(greeted):
    assert count_heartbeats(ScriptedAgent().start(greeted), 2) == 4


def test_heartbeats_resume_when_neighbours_are_no_longer_trusted():
    agent = ScriptedAgent().start()
    agent.driver.trust_local_agents(frozenset("abc"))
    assert count_heartbeats(agent, 2) == 0
    agent.driver.trust_local_agents(frozenset())
    assert count_heartbeats(agent, 2) == 4


def test_messages_take_the_place_of_heartbeats_in_both_directions():
    agent = ScriptedAgent().start()
    assert count_heartbeats(agent, 4, lambda: agent.play(1)) == 0
    assert not agent.driver.has_suspects


@pytest.mark.parametrize("status", [{"state": "quit"}, {"without": ("b",)}])
def test_a_busy_agent_sends_heartbeats_while_either_end_excludes_a_link(status):
    agent = ScriptedAgent().start()
    agent.status_from("a", **status)
    assert count_heartbeats(agent, 2, lambda: agent.play(1)) == 4


def test_a_finished_agent_keeps_up_its_heartbeats_for_a_neighbour_that_may_return():
    agent = ScriptedAgent(CONTINUING, rounds=2).start()
    agent.driver.exclude_neighbours({"a": "silent"})
    agent.status_from("c", "quit")
    assert agent.driver.state == "gone"
    assert agent.take_statuses()[-1].without == ("a",)
    assert agent.driver.deadline == 100.5
    assert count_heartbeats(agent, 2) == 4


@pytest.mark.parametrize(("config", "heartbeats"), [(CONFIG, 0), (CONTINUING, 2)], ids=["wait", "continue"])
def test_an_agent_lingers_until_all_neighbours_have_long_been_silent(config, heartbeats):
    agent = ScriptedAgent(config, rounds=1).start().play(1)
    agent.wait(1, lambda: agent.status_from("c"))
    agent.wait(LINGER_SECONDS - 0.25, agent.echo)
    assert agent.driver.state == "lingering"
    agent.wait(0.5)
    assert (agent.driver.state, agent.driver.epoch) == ("gone", 0)
    assert count_heartbeats(agent, 1) == heartbeats


@pytest.mark.parametrize("status", [{"beat": True}, {"state": "done"}])
def test_a_heartbeat_or_a_result_counts_even_just_after_the_status_was_requested(status):
    requests = []
    agent = ScriptedAgent(ask=requests.extend).start("")
    agent.status_from("a", "down")
    agent.wait(0.25)
    assert requests == ["test/a/status"]
    agent.status_from("a", **status)
    agent.status_from("c")  # no suspect, so any status counts
    assert agent.driver.is_running
    assert not agent.driver.has_suspects


def test_a_neighbour_has_a_minute_for_its_first_message():
    agent = ScriptedAgent().start("")
    agent.wait(FIRST_MESSAGE_TIMEOUT - 0.25)
    assert not agent.driver.has_suspects
    assert agent.driver.deadline > agent.now
    agent.wait(0.5)
    assert list(agent.driver.suspected_neighbours()) == ["a", "c"]


def test_a_stall_of_the_agent_postpones_a_suspicion_but_does_not_forgive_earlier_silence():
    agent = ScriptedAgent().start()
    agent.wait(1.25)
    agent.now += 30
    agent.wait(0.25)
    assert not agent.driver.has_suspects
    agent.wait(1)
    assert list(agent.driver.suspected_neighbours()) == ["a", "c"]


@pytest.mark.parametrize(("local", "suspects"), [("", []), ("a", ["c"])])
def test_a_long_pause_of_a_remote_neighbour_makes_the_agent_more_patient(local, suspects):
    agent = ScriptedAgent().start("a")
    agent.driver.trust_local_agents(frozenset(local))
    agent.wait(5)
    agent.status_from("a", beat=True)
    agent.status_from("c", beat=True)
    agent.wait(3)
    assert list(agent.driver.suspected_neighbours()) == suspects


@pytest.mark.parametrize(
    ("config", "greeted", "suspects"), [(ASYNCHRONOUS, "", ["a"]), (ASYNCHRONOUS, "a", []), (CONFIG, "", [])]
)
def test_an_asynchronous_agent_suspects_a_sender_whose_first_status_is_missing(config, greeted, suspects):
    agent = ScriptedAgent(config).start(greeted)
    agent.message_from("a", 0, incarnation=1)
    assert list(agent.driver.suspected_neighbours()) == suspects
