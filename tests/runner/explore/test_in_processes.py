"""Test async agents in real processes."""

import networkx as nx
import pytest

from tests.runner.explore import hosted_examples as agents
from vicinal import Failure, Simulation
from vicinal.agents import launch
from vicinal.runner.errors import RunFailed

pytestmark = pytest.mark.processes
EDGE = [("a", "b")]


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("hosts", [None, 1])
def test_first_messages_arrive_and_the_outcome_is_that_of_the_simulation(hosts):
    graph = nx.DiGraph([(0, 1), (0, 2), (1, 2)])  # not strongly connected
    real = launch(graph, agents.greet, private={0: [1, 2]}, hosts=hosts)
    simulated = Simulation(graph, agents.greet, private={0: [1, 2]}).run()
    assert (real.states, real.results, real.delivered) == (simulated.states, simulated.results, 3)


@pytest.mark.extended("starts real processes")
def test_a_killed_agent_keeps_its_store_and_its_clock():
    assert launch(EDGE, agents.die_after_sending).results == {"a": "restarted", "b": [7, True]}


@pytest.mark.extended("starts real processes")
def test_an_agent_that_is_killed_after_returning_does_not_run_again(tmp_path):
    snapshot = launch(EDGE, agents.kill_after_return, rules={"file": str(tmp_path / "calls")})
    assert snapshot.results["a"] == "done"
    assert (tmp_path / "calls").read_text() == "called\n"


@pytest.mark.extended(but=["fault0"])
@pytest.mark.parametrize("fault", [{"kind": "crash", "down": 500.0}, {"kind": "leave"}])
def test_an_agent_that_is_down_at_the_end_is_missing_and_conditions_fail(fault):
    faults = {"event": [{"at": 0.1, "agents": ["b"], **fault}]}
    with pytest.raises(
        Failure, match=r"nobody_is_silent at 1.500 s.* \{'a': \{'silent': \['b'\]\}\}"
    ) as caught:
        launch(EDGE, agents.chat, duration=1.5, faults=faults, eventually=[agents.nobody_is_silent])
    assert caught.value.diagram.startswith("sequenceDiagram")


@pytest.mark.extended("starts real processes")
def test_an_exception_names_its_agent_among_those_of_a_process():
    with pytest.raises(RunFailed, match="agent a in a background task raised KeyError"):
        launch([("b", "a")], agents.misbehave, rules={"how": "dropped task"}, hosts=1)


@pytest.mark.extended("starts real processes")
def test_a_flood_is_named_and_counted():
    with pytest.warns(RuntimeWarning, match="agent a floods agent b"):
        snapshot = launch(EDGE, agents.misbehave, rules={"how": "flood"})
    assert snapshot.dropped == {"inbox-full": 1101 - 1024}


@pytest.mark.parametrize(
    ("arguments", "error", "text"),
    [
        ({"agent": agents.misspelt}, TypeError, "async def"),
        ({"duration": 0}, ValueError, "duration"),
        ({"hosts": 3}, ValueError, "hosts: got 3; expected 1 to 2"),
        ({"rules": {"x": {1}}}, TypeError, "rules: .*JSON data"),
        ({"faults": {"event": [{"kind": "leave", "at": 1, "agents": ["z"]}]}}, ValueError, '"z"'),
    ],
)
def test_mistakes_are_refused_before_any_process_starts(arguments, error, text):
    with pytest.raises(error, match=text):
        launch(**{"graph": EDGE, "agent": agents.greet, **arguments})
