"""What the trace of a simulation knows, and the pages of failures."""

import asyncio
import enum
import pickle

import pytest

from tests.results.record.noting_agents import Vote
from vicinal import Failure, Simulation, explore, search
from vicinal._explore import trace_page
from vicinal.errors import UserError

PAIR = [(0, 1)]
Role = enum.Enum("Role", "LEADER")


async def count(node):
    """Agent 0 sends the number of each second, and agent 1 keeps what it gets, but only in memory."""
    if node.id == 0:
        for second in range(5):
            node.send(1, second)
            await asyncio.sleep(1)
    async for message in node:
        node.state.setdefault("log", []).append(message.body)


def has_no_gap(net):
    log = net.states.get(1, {}).get("log", [])
    assert log == list(range(len(log))), f"the log is {log}"


def list_events(sim, what):
    return [x[4:] for x in trace_page._read_trace(sim._world.traced).events if x[3] == what]


def test_a_loss_has_its_cause_and_a_message_on_its_way_is_not_lost():
    with Simulation(PAIR, count, trace=True, faults={"latency": 0.5}) as sim:
        sim.cut(0, 1)
        sim.advance(0.9)
        sim.heal()
        sim.advance(0.2)
        sim.kill(1, down=0.6)
        sim.advance(1)
        sim.hold(0, 1)
        sim.pause(1, 0.1)
        sim.advance(2)
    assert sim.to_frame("pyarrow")["arrived"].to_pylist() == [None, None, 2.5, None, None]
    assert list_events(sim, "lost") == [
        ["0", "0.0", "the network dropped it"],
        ["0", "0.1", "its receiver was down"],
    ]
    assert list_events(sim, "held") == [["0", "0.3"]]
    faults = [
        (kind, details["lasts"], sorted(details["links"])) for kind, _, details in list_events(sim, "fault")
    ]
    both_ways = [["0", "1"], ["1", "0"]]
    assert faults == [
        ("cut", None, both_ways),
        ("heal", None, both_ways),
        ("crash", 0.6, []),
        ("pause", 0.1, []),
    ]


def test_a_state_shows_its_data_with_the_measurements_and_the_store():
    async def agent(node):
        node.state.update(role=Role.LEADER, votes={10, 2}, log=list(range(100)), lock=asyncio.Lock())
        node.store["vote"] = Vote(3, 0)
        node.store[1, "a"] = True
        node.record(load=0.5)
        await asyncio.sleep(9)

    with Simulation(PAIR, agent, trace=True) as sim:
        sim.advance(1)
    assert list_events(sim, "state")[0][0] == {
        "role": "Role.LEADER",
        "votes": "{2, 10}",
        "log": "[…, 97, 98, 99] (100 in all)",
        "load": "0.5",
        "store.vote": "Vote(term=3, by=0)",
        "store[(1, 'a')]": "True",
    }


@pytest.mark.parametrize(("find", "options"), [(explore, {}), (search, {"faults": {"loss": 0.5}})])
def test_a_failed_search_leads_to_a_page_with_what_failed(find, options, tmp_path, caplog):
    with pytest.raises(Failure, match="save_page") as caught:
        find(PAIR, count, duration=5, always=[has_no_gap], **options)
    caught.value.save_page(tmp_path / "run.html")
    assert "has_no_gap at " in (tmp_path / "run.html").read_text("utf-8")
    assert "holds the agents' messages" in caplog.text


def fail_by_hand(**options):
    sim = Simulation(PAIR, count, always=[has_no_gap], **options)
    sim.kill(1, down=0.5)
    with pytest.raises(Failure) as caught:
        sim.run()
    return caught.value


def test_a_story_by_hand_needs_its_own_trace(tmp_path):
    with pytest.raises(UserError, match="trace=True"):
        fail_by_hand(trace=False).save_page(tmp_path / "run.html")
    assert not (tmp_path / "run.html").exists()
    pickle.loads(pickle.dumps(fail_by_hand(trace=True))).save_page(tmp_path / "run.html")
    assert "the log is [1]" in (tmp_path / "run.html").read_text("utf-8")


def test_the_page_of_a_long_failure_keeps_its_end(tmp_path, monkeypatch):
    monkeypatch.setattr(trace_page, "DEFAULT_ENTRIES", 3)
    with pytest.raises(Failure) as caught:
        Simulation(PAIR, count, eventually=[lambda net: False], trace=4).run()
    caught.value.save_page(tmp_path / "run.html")
    page = (tmp_path / "run.html").read_text("utf-8")
    assert '"[0, 1, 2, 3, 4]"' in page
    assert '"[0, 1]"' not in page
    assert "s are left out" in page


def test_a_snapshot_without_a_trace_says_how_to_get_one():
    final = Simulation(PAIR, count, trace=False).run()
    for view in (final.to_frame, lambda: final.save_page("run.html")):
        with pytest.raises(ValueError, match="trace=True"):
            view()
