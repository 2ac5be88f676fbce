"""Test async agents in real processes."""

import asyncio

import networkx as nx
import pytest

from tests.explore import hosted_examples as agents
from vicinal import Failure, ScenarioError, Simulation, UserError, run
from vicinal.errors import RunFailed

pytestmark = pytest.mark.processes
EDGE = [("a", "b")]


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("hosts", [None, 1])
def test_first_messages_arrive_and_the_outcome_is_that_of_the_simulation(hosts):
    graph = nx.DiGraph([(0, 1), (0, 2), (1, 2)])  # not strongly connected
    real = run(graph, agents.greet, private={0: [1, 2]}, hosts=hosts)
    simulated = Simulation(graph, agents.greet, private={0: [1, 2]}).run()
    assert (real.states, real.values, real.messages) == (simulated.states, simulated.results, 3)


@pytest.mark.extended("starts real processes")
def test_a_killed_agent_keeps_its_store_and_its_clock():
    assert run(EDGE, agents.die_after_sending).values == {"a": "restarted", "b": (7, True)}


@pytest.mark.extended("starts real processes")
def test_an_agent_that_is_killed_after_returning_does_not_run_again(tmp_path):
    result = run(EDGE, agents.kill_after_return, rules={"file": str(tmp_path / "calls")})
    assert result.values["a"] == "done"
    assert (tmp_path / "calls").read_text() == "called\n"


@pytest.mark.extended(but=["fault0"])
@pytest.mark.parametrize("fault", [{"kind": "crash", "down": 500.0}, {"kind": "leave"}])
def test_an_agent_that_is_down_at_the_end_is_missing_and_conditions_fail(fault):
    faults = {"event": [{"at": 0.1, "agents": ["b"], **fault}]}
    with pytest.raises(
        Failure, match=r"nobody_is_silent at 1.500 s.* \{'a': \{'silent': \['b'\]\}\}"
    ) as caught:
        run(EDGE, agents.chat, duration=1.5, faults=faults, eventually=[agents.nobody_is_silent])
    assert caught.value.diagram.startswith("sequenceDiagram")


@pytest.mark.extended("starts real processes")
def test_an_exception_names_its_agent_among_those_of_a_process():
    with pytest.raises(RunFailed, match="agent a in a background task raised KeyError"):
        run([("b", "a")], agents.misbehave, rules={"how": "dropped task"}, hosts=1)


@pytest.mark.extended("starts real processes")
def test_a_flood_is_named_and_counted():
    result = run(EDGE, agents.misbehave, rules={"how": "flood"})
    assert ["agent a floods agent b" in notice for notice in result.notices] == [True]
    assert result.dropped == {"inbox-full": 2}


@pytest.mark.parametrize(
    ("arguments", "error", "text"),
    [
        ({"agent": agents.misspelt, "duration": 1}, UserError, "async def"),
        ({"duration": 0}, ScenarioError, "duration: got 0"),
        ({"hosts": 3}, UserError, "hosts = 3: expected 1 to 2"),
        ({"rules": {"x": object()}}, ScenarioError, "rules.*object"),
        ({"faults": {"event": [{"kind": "leave", "at": 1, "agents": ["z"]}]}}, ScenarioError, '"z"'),
    ],
)
def test_mistakes_are_refused_before_any_process_starts(arguments, error, text, tmp_path):
    with pytest.raises(error, match=text):
        run(**{"source": EDGE, "agent": agents.greet, **arguments}, out=tmp_path / "run")
    assert not (tmp_path / "run").exists()


async def return_after_own_seconds(node):
    await asyncio.sleep(node.private)
    return 1


MODES = [{"virtual": True}, {}, {"hosts": 2}]


def run_with_early_return(fault, **mode):
    faults = {"event": [{"at": 0.7, **fault}]}
    seconds = {"a": 0, "b": 1.4, "c": 1.4, "d": 1.4}
    graph = nx.path_graph("abcd")
    return run(graph, return_after_own_seconds, private=seconds, expected=1, faults=faults, **mode)


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    "fault", [{"kind": "crash", "down": 0.1}, {"kind": "pause", "lasts": 0.1}, {"kind": "leave"}]
)
def test_a_fault_for_an_agent_that_has_returned_tests_nothing(fault, mode):
    result = run_with_early_return({"agents": ["a"], **fault}, **mode)
    assert not result.passed
    assert "let an event strike earlier, before its agents return" in str(result)
    assert result.values == dict.fromkeys("abcd", 1)


@pytest.mark.extended("starts real processes")
@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize("mode", MODES)
def test_a_crash_strikes_only_those_of_its_agents_that_have_not_returned(mode):
    result = run_with_early_return({"kind": "crash", "agents": ["a", "b"], "down": "forever"}, **mode)
    assert result.passed
    assert (result.values, list(result.died)) == (dict.fromkeys("acd", 1), ["b"])
