"""A change of the store, a message to oneself, a burst and a thread's exception count, or the run fails."""

import asyncio
import threading

import numpy as np
import pytest

import vicinal

EDGE = [(0, 1)]
ASYNC_MODES = [
    pytest.param({"virtual": True}, id="virtual"),
    pytest.param({}, id="processes", marks=pytest.mark.processes),
]


async def count_vote(node):
    node.store["votes"] = {}
    votes = node.store["votes"]
    if node.rules["way"] == "draft":
        votes = dict(votes)
    votes[node.id] = "yes"
    if node.rules["way"] == "saved":
        node.store["votes"] = votes
    if node.rules["way"] != "unread":
        return len(node.store["votes"])


@pytest.mark.parametrize("mode", ASYNC_MODES)
def test_vote_that_is_not_saved_fails_the_run(mode):
    with pytest.raises(vicinal.VicinalError, match=r"node.store\['votes'\] was changed, but not saved"):
        vicinal.run(EDGE, count_vote, rules={"way": "lost"}, duration=20, **mode)


@pytest.mark.parametrize("mode", ASYNC_MODES)
def test_a_change_that_the_agent_never_misses_gets_a_notice(mode):
    result = vicinal.run(EDGE, count_vote, rules={"way": "unread"}, duration=20, **mode)
    assert (result.passed, [notice.name for notice in result.notices]) == (True, ["unsaved-draft"])


def test_a_restart_loses_a_draft():
    async def agent(node):
        if "votes" not in node.store:
            node.store["votes"] = {}
            node.store["votes"]["me"] = "yes"
        await asyncio.sleep(5)

    crash = {"event": [{"kind": "crash", "at": 1, "agents": [0], "down": 1}]}
    with pytest.raises(vicinal.Failure, match="was changed, but not saved"):
        vicinal.Simulation(EDGE, agent, faults=crash).run()


@pytest.mark.parametrize("mode", ASYNC_MODES)
def test_the_exception_of_a_task_from_its_constructor_fails_the_run(mode):
    async def check():
        raise ValueError("broken")

    async def agent(node):
        task = asyncio.Task(check())
        await asyncio.sleep(0.1)
        return task.done()

    with pytest.raises(vicinal.RunFailed, match="broken"):
        vicinal.run(EDGE, agent, duration=20, **mode)


@pytest.mark.parametrize("mode", ASYNC_MODES)
def test_a_received_array_can_be_changed(mode):
    async def agent(node):
        node.broadcast(np.ones(2))
        total = (await node.receive()).body
        total += 1
        return total.sum()

    assert vicinal.run(EDGE, agent, duration=20, **mode).values == {0: 4, 1: 4}


def test_a_daemon_thread_that_outlasts_the_run_gets_a_notice():
    done = threading.Event()

    def protocol(config):
        threading.Thread(target=lambda: done.wait(), daemon=True).start()
        yield vicinal.Say(0)

    result = vicinal.run(EDGE, protocol, lockstep=True)
    done.set()
    assert (result.passed, [notice.name for notice in result.notices]) == (True, ["unfinished-work"])


@pytest.mark.parametrize("way", ["saved", "draft"])
def test_advice_on_a_lost_change_works(way):
    assert vicinal.run(EDGE, count_vote, rules={"way": way}, duration=1, virtual=True).passed


def test_change_that_was_lost_before_a_crash_fails_the_run():
    async def agent(node):
        if "log" not in node.store:
            node.store["log"] = []
            node.store["log"].append(1)
        await node.receive()

    crash = {"event": [{"kind": "crash", "at": 0.5, "agents": [0, 1], "down": 0.1}]}
    with pytest.raises(vicinal.Failure, match=r"node.store\['log'\]"):
        vicinal.Simulation(EDGE, agent, duration=1, faults=crash).run()


def send_to_self(config):
    yield vicinal.Say(to={config.agent: config.rules["share"], 1 - config.agent: 1.0})


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_message_to_oneself_is_refused_in_rounds(mode):
    with pytest.raises(vicinal.RunFailed, match="the agent itself; keep its own share in a variable"):
        vicinal.run(EDGE, send_to_self, rules={"share": 1.0}, **{mode: True})
    assert vicinal.run(EDGE, send_to_self, rules={"share": None}, **{mode: True}).passed


async def send_burst(node):
    if node.id == 0:
        for _ in range(node.rules["count"]):
            node.send(1, bytes(node.rules["size"]))
        return
    await asyncio.sleep(1)
    node.state["count"] = 0
    while node.rules["reads"]:
        await node.receive()
        node.state["count"] += 1


def run_burst(count, size, *, reads=True, **options):
    rules = {"count": count, "size": size, "reads": reads}
    return vicinal.run(EDGE, send_burst, rules=rules, duration=2, virtual=True, **options)


def test_burst_of_small_messages_arrives():
    result = run_burst(2000, 1)
    assert (result.passed, result.states[1]) == (True, {"count": 2000})


@pytest.mark.filterwarnings("ignore:agent 0 floods")
def test_full_inbox_fails_the_run_if_the_agent_reads_up_to_the_gap():
    assert "agent 1 missed messages of agent 0" in run_burst(10, 10**6).verdict
    assert run_burst(10, 10**6, reads=False).passed
    assert run_burst(10, 10**6, overrides={"notices.ignore": ["flood"]}).passed


def poll_sensor():
    raise ValueError("the sensor is gone")


async def start_thread(node):
    thread = threading.Thread(target=poll_sensor)
    thread.start()
    thread.join()
    if node.rules["waits"]:
        await node.receive()


@pytest.mark.processes
@pytest.mark.parametrize("waits", [False, True])
def test_exception_in_a_thread_fails_the_run(waits):
    with pytest.raises(vicinal.RunFailed, match=r"a thread of its process.*the sensor is gone"):
        vicinal.run(EDGE, start_thread, rules={"waits": waits}, duration=20)


def test_task_group_may_hold_an_exception_while_a_task_cleans_up():
    async def fail():
        await asyncio.sleep(0.9)
        raise KeyError("term")

    async def agent(node):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(fail())
            tasks.create_task(clean_up())

    async def clean_up():
        try:
            await asyncio.sleep(5)
        finally:
            await asyncio.sleep(0.3)

    vicinal.Simulation(EDGE, agent, duration=1).run()
