"""The key ``agent`` can name its values and reach the user's functions, as other keys do."""

import random
from functools import partial

import networkx as nx
import pytest

import vicinal


def double(config):
    yield vicinal.Say()
    return 2 * config.rules["step"] + config.private


def triple(config):
    yield vicinal.Say()
    return 3 * config.rules["step"] + config.private


STEPS = {double: 10, triple: 100}


def sweep(agents, source=((0, 1),), grid=(), **arguments):
    defaults = {"private": {0: 0, 1: 0}, "lockstep": True, "library": "pyarrow"}
    table = vicinal.sweep(list(source), grid={"agent": agents, **dict(grid)}, **defaults | arguments)
    return list(zip(table["agent"].to_pylist(), table["mean"].to_pylist(), strict=True))


@pytest.mark.extended(only=["2"])
@pytest.mark.parametrize("jobs", [1, 2])
def test_a_dict_names_the_agents_and_a_function_gets_each(jobs):
    agents = {"Ours: twice": double, "thrice": triple}
    rows = sweep(agents, grid={"n": [1, 2]}, rules=lambda agent, n: {"step": n * STEPS[agent]}, jobs=jobs)
    assert rows == [("Ours: twice", 20), ("Ours: twice", 40), ("thrice", 300), ("thrice", 600)]


def test_names_need_no_function_and_may_share_an_agent():
    agents = {"a": double, "b": partial(triple), "c": double}
    assert sweep(agents, rules={"step": 1}) == [("a", 2), ("b", 3), ("c", 2)]


def test_all_agents_meet_the_inputs_of_a_function_that_does_not_ask_for_them():
    generator = random.Random(0)
    rows = sweep(
        [double, triple],
        private=lambda graph: dict.fromkeys(graph, generator.randrange(10**6)),
        rules=lambda agent: {"step": 0},
        seeds=2,
    )
    first, second, *others = (mean for _, mean in rows)
    assert first != second
    assert others == [first, second]


def test_metrics_and_expected_get_the_agent():
    table = vicinal.sweep(
        nx.path_graph(2),
        grid={"agent": [double, triple]},
        private={0: 0, 1: 0},
        rules={"step": 1},
        expected=lambda inputs, agent: 2 if agent is double else 3,
        metrics=lambda result, agent: {"step": STEPS[agent]},
        lockstep=True,
        library="pyarrow",
    )
    assert (table["step"].to_pylist(), table["kept"].to_pylist()) == ([10, 100], [True, True])


def test_a_further_agent_can_be_added_and_a_changed_step_is_noticed():
    options = {"rules": lambda agent: {"step": STEPS[agent]}, "out": "study", "resume": True}
    sweep({"a": double}, **options)
    assert sweep({"a": double, "b": triple}, **options) == [("a", 20), ("b", 300)]
    with pytest.raises(vicinal.UserError, match="code"):
        sweep({"a": triple}, **options)


@pytest.mark.parametrize(
    ("agents", "private", "means"),
    [
        ({"twice": double, "thrice": triple}, None, [14, 21]),
        ({"twice": double, "thrice": triple}, lambda agent: dict.fromkeys("ab", STEPS[agent]), [24, 121]),
        ([double, triple], lambda agent: dict.fromkeys("ab", STEPS[agent]), [24, 121]),
    ],
)
def test_the_agents_of_a_grid_keep_the_rules_of_a_scenario(agents, private, means):
    scenario = {"topology": {"edges": [["a", "b"]]}, "mechanism": {"agent": f"{__name__}:double"}}
    scenario["mechanism"]["rules"] = {"step": 7}
    if private is None:
        scenario["environment"] = {"values": {"a": 0, "b": 0}}
    table = vicinal.sweep(scenario, grid={"agent": agents}, private=private, lockstep=True, library="pyarrow")
    assert table["mean"].to_pylist() == means


def test_each_mechanism_gets_its_own_rules():
    table = vicinal.sweep(
        nx.path_graph(3),
        grid={"agent": {"full": "private-goods", "sums": "summary"}},
        utilities={i: {"theta": -1, "sigma": 5 + i} for i in range(3)},
        capacities=[6],
        rules=lambda agent: {"variant": "anchored"} if agent == "summary" else {"solver": "price-search"},
        lockstep=True,
        library="pyarrow",
    )
    assert table["play.method"].to_pylist() == ["price-search", "best-response"]
