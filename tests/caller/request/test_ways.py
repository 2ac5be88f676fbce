"""A call that refuses a keyword or an agent names a way, and that way works."""

import asyncio
import inspect
import re

import networkx as nx
import pytest

import vicinal
from vicinal._caller.request import keywords
from vicinal._caller.request.ways import explain_keyword, list_named_parameters
from vicinal._deploy.compose.hand_out import ComposeKeywords
from vicinal._studies.sweep.keywords import SweepKeywords
from vicinal.mechanisms import Allocation, Claims, DirectMechanism, Say

PAIR = [(0, 1)]
BIDS = {0: 3.0, 1: 2.0}
FURTHER_KEYWORDS = {
    "run": keywords.RunOptions,
    "sweep": SweepKeywords,
    "compose": ComposeKeywords,
    "Simulation": None,
    "explore": keywords.ExploreKeywords,
    "search": keywords.SearchKeywords,
    "compare": None,
    "search_false_inputs": keywords.GameKeywords,
    "find_equilibria": keywords.GameKeywords,
}


def list_keywords(call):
    """Return the keywords of a call, without its first two arguments."""
    further = getattr(FURTHER_KEYWORDS[call], "__optional_keys__", ())
    return {*list_named_parameters(getattr(vicinal, call))[2:], *further} - {"agent"}


def in_rounds(config):
    for _ in range(1 if config.agent == 1 else 3):
        heard = yield Say(1, record={"x": 1})
    return len(heard.broadcasts)


async def greet(node):
    node.broadcast("hello")
    return (await node.receive()).body


class Fee(DirectMechanism[float]):
    fee: float = 1.0
    claims = Claims()

    def protocol(self, agent, value, routes):
        yield Say(value)
        return Allocation([1.0], payment=self.fee)

    def utility(self, value, allocation):
        return value * allocation[0]


@pytest.mark.parametrize("call", FURTHER_KEYWORDS)
def test_each_keyword_of_another_call_is_refused_with_calls_that_have_it(call):
    foreign = set().union(*map(list_keywords, FURTHER_KEYWORDS)) - list_keywords(call)
    required = {}
    if call == "compose":
        required = {"out": "project"}
        foreign -= {"plot", "progress"}  # these concern only a run, and are accepted
    assert foreign
    for name in sorted(foreign):
        with pytest.raises((TypeError, vicinal.UserError), match=f"argument '{name}'|^{name}: ") as refusal:
            getattr(vicinal, call)(PAIR, greet, **required, **{name: 1})
        text = str(refusal.value)
        homes = re.findall(r"vicinal\.(\w+)", text.partition(f"{name}= is for ")[2])
        assert homes, text
        assert all(name in list_keywords(home) for home in homes), text
        assert "did you mean" not in text


@pytest.mark.parametrize("call", FURTHER_KEYWORDS)
def test_a_word_that_no_call_has_is_taken_for_a_misspelling(call):
    required = {"out": "project"} if call == "compose" else {}
    with pytest.raises(TypeError, match=rf"{call}\(\) has no argument 'privat' \(did you mean private\?\)"):
        getattr(vicinal, call)(PAIR, greet, privat={}, **required)


@pytest.mark.parametrize("name", ["intercept", "max_message_mib", "step_timeout", "directed"])
def test_the_override_that_run_names_is_accepted(name):
    (key,) = re.findall(r'overrides=\{"([\w.]+)"', explain_keyword("run", name))
    value = 2 if name in ("max_message_mib", "step_timeout") else True
    result = vicinal.run([(0, 1), (1, 0)], greet, virtual=True, out=False, overrides={key: value})
    assert result.values == {0: "hello", 1: "hello"}


@pytest.mark.parametrize("functions", [{}, {"rules": lambda seed: {}}], ids=["plain", "drawn"])
@pytest.mark.parametrize(
    ("key", "way"), [("fifo", "mechanism.fifo"), ("duration", "mechanism.duration"), ("loss", "faults.loss")]
)
def test_a_setting_in_a_grid_is_refused_with_its_key(key, way, functions):
    with pytest.raises(vicinal.UserError, match=re.escape(way)):
        vicinal.sweep(PAIR, greet, grid={key: [1]}, out=False, **functions)


@pytest.mark.parametrize("simulate", [vicinal.Simulation, vicinal.explore, vicinal.search])
@pytest.mark.parametrize(("agent", "way"), [(in_rounds, "links="), (Fee, "faults="), ("summary", "faults=")])
def test_a_simulation_sends_other_kinds_of_agent_to_run(simulate, agent, way):
    with pytest.raises(TypeError, match=rf"vicinal\.run or vicinal\.sweep .*{way}"):
        simulate(PAIR, agent)


def test_a_permanent_crash_in_rounds_is_modelled_by_returning():
    crash = {"event": [{"kind": "crash", "at": 1, "agents": [1], "down": "forever"}]}
    with pytest.raises(vicinal.ScenarioError, match="let the agent return"):
        vicinal.run(PAIR, in_rounds, faults=crash, virtual=True, out=False)
    assert vicinal.run(PAIR, in_rounds, lockstep=True, out=False).values == {0: 0, 1: 1}


def test_a_mechanism_continues_after_a_permanent_crash():
    crash = {"event": [{"kind": "crash", "at": 0.001, "agents": [2], "down": "forever"}]}
    problem = {"private": {**BIDS, 2: 1.0}, "faults": crash, "virtual": True, "out": False}
    with pytest.raises(vicinal.ScenarioError, match='With "continue"'):
        vicinal.run(nx.cycle_graph(3), Fee, **problem)
    result = vicinal.run(nx.cycle_graph(3), Fee, overrides={"recovery.on_down": "continue"}, **problem)
    assert result.payment == {0: 1.0, 1: 1.0}


def test_async_agents_carry_on_after_a_permanent_crash():
    async def wait(node):
        await asyncio.sleep(2)
        return "alive"

    crash = {"event": [{"kind": "crash", "at": 1, "agents": [2], "down": "forever"}]}
    result = vicinal.run(nx.path_graph(3), wait, faults=crash, virtual=True, out=False)
    assert [agent for agent, value in result.values.items() if value == "alive"] == [0, 1]


def test_always_in_rounds_points_to_the_record():
    with pytest.raises(vicinal.ScenarioError, match=re.escape('to_frame(of="record")')):
        vicinal.run(PAIR, in_rounds, always=[lambda net: True], lockstep=True)


@pytest.mark.vicinal_unchecked
def test_a_condition_on_states_in_rounds_points_to_the_results():
    def all_large(net):
        return all(state["x"] > 100 for state in net.states.values())

    with pytest.raises(vicinal.Failure, match=r"nothing was tested.*`net\.results`"):
        vicinal.run(PAIR, in_rounds, eventually=[all_large], lockstep=True, out=False)


@pytest.mark.parametrize("agent", [in_rounds, Fee])
def test_capacities_for_own_code_point_to_the_rules(agent):
    with pytest.raises(vicinal.ScenarioError, match="rules="):
        vicinal.run(PAIR, agent, private=BIDS, capacities=[4], lockstep=True)


def test_compare_takes_rules_in_the_entry():
    with pytest.raises(TypeError, match=re.escape('mechanisms=[{"name": ')):
        vicinal.compare(PAIR, Fee, private=BIDS, rules={"fee": 2.0})
    with pytest.raises(vicinal.UserError, match="expected it in a list"):
        vicinal.compare(PAIR, {"name": Fee, "fee": 2.0}, private=BIDS)
    table = vicinal.compare(PAIR, [{"name": Fee, "fee": 2.0}], private=BIDS, lockstep=True, library="pyarrow")
    assert table["payments"].to_pylist() == [4.0]


def test_the_signature_of_a_simulation_is_still_shown():
    assert "fifo" in inspect.signature(vicinal.Simulation).parameters


@pytest.mark.parametrize("keyword", ["protocol", "mechanism", "native"])
@pytest.mark.parametrize("call", ["run", "sweep"])
def test_a_former_keyword_is_unknown(call, keyword):
    with pytest.raises(TypeError, match=rf"{call}\(\) has no argument '{keyword}'"):
        getattr(vicinal, call)(PAIR, **{keyword: in_rounds})
