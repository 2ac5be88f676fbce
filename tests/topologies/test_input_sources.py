"""A later source of an input wins key by key. Contradictions, and keys that reach nobody, are refused."""

import importlib
import re
import sys
from pathlib import Path

import networkx as nx
import numpy as np
import pandas as pd
import pytest

import vicinal
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._authoring.toml_format import format_value
from vicinal.topologies._python_api.from_python import scenario_from_arguments
from vicinal.topologies._sections.key_paths import look_up
from vicinal.topologies.catalog import SCENARIO_FOLDER

FILES = {
    "dropping_agents.py": """
from vicinal import Say

def echo(config):
    yield Say(0)
    return config.private

async def tell(node):
    return node.private

def never(net):
    return False

def holds_anyway(net):
    return True
""",
    "cars.csv": "agent,device,energy,power\ncar,vehicle,8,7\nvan,vehicle,12,11\n",
    "homes.csv": "agent,device,energy,power\ncar,vehicle,8,7\ncar,load,,1\nvan,vehicle,12,11\n",
    "typed_rule.py": """
from vicinal.mechanisms import DirectMechanism

class Rule(DirectMechanism[dict]):
    def protocol(self, agent, row, routes):
        yield

    def utility(self, agent, row, allocation):
        return 0.0
""",
    "numbers.csv": "agent,value\n0,1\n1,2\n",
    "cities.csv": "agent,theta,sigma\nKöln,-0.5,10\nBonn,-1,12\n",
    "weights.csv": "agent,w\ncar,1\nvan,2\n",
    "root_tastes.py": "def root(x, w):\n    return w * x**0.5\n",
    "scores.csv": "agent,p,q\ncar,9,6\nvan,0,4\n",
}
PAIR = [["car", "van"]]
CARS = {
    "car": {"device": "vehicle", "energy": 8, "power": 7},
    "van": {"device": "vehicle", "energy": 12, "power": 11},
}
DAY = {"kind": "convex", "periods": 3, "tariff": [0.3, 0.1, 0.2], "limits": {"cable": {"upper": 10}}}
SOCKET = {"socket": {"upper": 3, "agents": ["car"]}}
LEAVING = {"agents": {"car": {"depart": 2}}}
LOGS = {"car": {"family": "log", "w": 3.0}, "van": {"family": "log", "w": 1.0}}
FUSE = {"links": {"fuse": {"capacity": 9, "agents": ["car", "van"]}}}
CRASH = {"kind": "crash", "at": 1.0, "agents": ["0"], "down": "forever"}
CUT = {"kind": "cut", "at": 0.0, "links": [["0", "1"]], "lasts": 1.0}
NEVER, HOLDS = "dropping_agents:never", "dropping_agents:holds_anyway"

ON_PAIR = {"topology": {"edges": PAIR}}
DAY_TABLE = ON_PAIR | {"environment": DAY, "utilities": {"file": "cars.csv"}}
DAY_LISTED = ON_PAIR | {"environment": DAY | {"agents": CARS, "limits": DAY["limits"] | SOCKET}}
CITIES = {
    "topology": {"edges": [["Köln", "Bonn"]]},
    "environment": {"capacities": [7]},
    "utilities": {"file": "cities.csv"},
}


def own_scenario(function, sections=(), **keys):
    mechanism = {"agent": f"dropping_agents:{function}", **keys}
    return {"topology": {"edges": [[0, 1]]}, "mechanism": mechanism, **dict(sections)}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("dropped")
    for name, text in FILES.items():
        (folder / name).write_text(text, "utf-8")
    return folder


@pytest.fixture(autouse=True)
def own(folder, monkeypatch):
    """The module of the user's agents, whose folder is the working directory."""
    monkeypatch.chdir(folder)
    monkeypatch.syspath_prepend(folder)
    return importlib.import_module("dropping_agents")


def write(sections):
    Path("case.toml").write_text(
        "".join(f"{key} = {format_value(x)}\n" for key, x in sections.items()), "utf-8"
    )
    return "case.toml"


def prepare(source, arguments):
    """Write a scenario to its file, and put the module's functions in place of their names."""
    module = sys.modules["dropping_agents"]
    functions = {"agent": getattr(module, str(arguments.get("agent")), arguments.get("agent"))}
    functions |= {
        key: [getattr(module, arguments[key])] for key in ("always", "eventually") if key in arguments
    }
    return write(source) if isinstance(source, dict) else source, arguments | functions


def load(source, **arguments):
    source, arguments = prepare(source, arguments)
    return scenario_from_arguments(source, **arguments)


def list_unused(notices):
    return [notice for notice in notices if getattr(notice, "name", None) == "unused-input"]


def read(loaded, key):
    return look_up(loaded.resolved(), key.split("."))


def graph_with_bounds(ceiling=4.0):
    graph = nx.path_graph(2)
    graph.add_nodes_from(graph, theta=-0.5, sigma=9.0)
    graph.nodes[1]["ceiling"] = ceiling
    return graph


HEATER = {"heater": {"device": "load", "power": 9}}
CLEARING = {"agent": "clearing", "utilities": CARS}
SUMMARY = CITIES | {"mechanism": {"name": "summary", "payments": "vcg"}}
SQUARES = {"car": {"theta": -0.5, "sigma": 9}, "van": {"theta": -1, "sigma": 6}}
SHARING = ON_PAIR | {"environment": {"capacities": [9]}, "utilities": {"agents": SQUARES}}
ABSENT = None

# The source, the arguments, and values that the scenario then has.
COMBINATIONS = {
    "limits": (
        DAY_LISTED,
        {"environment": {"limits": {"cable": {"upper": 12}}, "tariff": [1, 2, 3]}},
        {"environment.limits": {"cable": {"upper": 12}} | SOCKET, "environment.tariff": [1, 2, 3]},
    ),
    "agents": (
        ON_PAIR | {"environment": DAY | {"agents": CARS | {"car": CARS["car"] | {"depart": 2}}}},
        {"environment": {"agents": {"car": {"energy": 5}}}},
        {"environment.agents": {"car": {"depart": 2, "energy": 5}, "van": {"energy": 12}}},
    ),
    "agent by id and by name": (
        {
            "topology": {"edges": [["my car", "van"]]},
            "environment": DAY | {"agents": {"my_car": CARS["car"], "van": CARS["van"]}},
        },
        {"environment": {"agents": {"my car": {"energy": 5}}}},
        {"environment.agents.my_car": {"energy": 5, "power": 7}},
    ),
    "faults": (
        own_scenario("tell", {"faults": {"event": [CRASH], "loss": 0.5}}),
        {"faults": {"loss": 0.1}},
        {"faults.loss": 0.1, "faults.event": [CRASH]},
    ),
    "links": (
        own_scenario("echo", links={"loss": 0.5}),
        {"links": {"delay": 1}},
        {"mechanism.links": {"loss": 0.5, "delay": 1}},
    ),
    "conditions": (
        own_scenario("echo", eventually=[NEVER]),
        {"eventually": "holds_anyway"},
        {"mechanism.eventually": [NEVER, HOLDS]},
    ),
    "repeated condition": (
        own_scenario("tell", always=[NEVER]),
        {"always": "never"},
        {"mechanism.always": [NEVER]},
    ),
    "utilities and environment": (
        PAIR,
        CLEARING | {"environment": DAY | LEAVING},
        {"environment.agents.car": {"depart": 2, "energy": 8}},
    ),
    "equal twice": (
        PAIR,
        CLEARING | {"environment": DAY | {"agents": CARS}},
        {"environment.agents.car.energy": 8},
    ),
    "omitted input": (
        own_scenario("echo", {"environment": {"values": {"0": 1, "1": 2}}}),
        {"private": {0: 7}},
        {"environment.values": {"0": 7, "1": 2}},
    ),
    "omitted utility": (
        SHARING,
        {"utilities": {"car": {"theta": -2, "sigma": 3}}},
        {"utilities.agents": {"car": {"sigma": [3]}, "van": {"sigma": [6]}}},
    ),
    "capacities": (
        PAIR,
        CLEARING | {"capacities": {"cable": 12}, "environment": DAY | {"limits": SOCKET}},
        {"environment.limits": {"cable": {"upper": 12}} | SOCKET},
    ),
    "needs": (
        PAIR,
        {
            "agent": "maxmin",
            "capacities": {"x": 4, "y": 5},
            "environment": {"needs": {"car": {"y": 0.25}, "van": ["x"]}},
        },
        {"environment.needs.car": {"y": 0.25}, "environment.links": {"x": 4, "y": 5}},
    ),
    "entries beside a table": (
        DAY_TABLE | {"environment": DAY | LEAVING},
        {"environment": {"agents": {"van": CARS["van"] | {"energy": 3}}}},
        {"environment.agents": {"car": {"depart": 2, "energy": 8}, "van": {"energy": 3}}},
    ),
    "utilities beside a table": (
        CITIES | {"utilities": {"file": "cities.csv", "agents": {"Köln": {"sigma": 4, "ceiling": 5}}}},
        {},
        {"utilities.agents.Koln": {"sigma": [4], "theta": [-0.5]}, "environment.ceilings.Koln": 5},
    ),
    "private beside a table": (
        own_scenario("echo", {"utilities": {"file": "numbers.csv"}}),
        {"private": {0: 50}},
        {"environment.values": {"0": 50, "1": 2}},
    ),
    "agent beside another table": (
        {"utilities": {"file": "homes.csv"}, "environment": DAY | {"agents": HEATER}},
        {"utilities": "cars.csv"},
        {"environment.agents": {"car": {"energy": 8}, "heater": {"device": "load"}}},
    ),
    "agent beside an overridden table": (
        {"utilities": {"file": "homes.csv"}, "environment": DAY | {"agents": HEATER}},
        {"overrides": {"utilities.file": "cars.csv"}},
        {"environment.agents": {"car": {"energy": 8}, "heater": {"device": "load"}}},
    ),
    "overridden table": (
        ON_PAIR | {"environment": DAY | {"agents": dict.fromkeys(CARS, CARS["car"])}},
        {"overrides": {"utilities.file": "cars.csv"}},
        {"environment.agents.van.energy": 12},
    ),
    "one of several devices": (
        DAY_TABLE | {"utilities": {"file": "homes.csv"}},
        {"overrides": {"environment.agents.car.0.depart": 2}},
        {"environment.agents.car": [{"depart": 2, "energy": 8}, {"device": "load"}]},
    ),
    "function": (
        own_scenario(
            "echo", expected=4, rules={"k": 1, "file": "a"}, links={"loss": 0.5}, eventually=[NEVER]
        ),
        {"agent": "echo", "rules": {"file": "b"}, "eventually": "holds_anyway"},
        {
            "mechanism.expected": 4,
            "mechanism.rules": {"k": 1, "file": "b"},
            "mechanism.links.loss": 0.5,
            "mechanism.eventually": [NEVER, HOLDS],
        },
    ),
    "given rule named like a distribution": (
        own_scenario("echo", rules={"k": 1, "choice": ["a"]}),
        {"agent": "echo", "rules": {"choice": ["b", "c"]}},
        {"mechanism.rules": {"k": 1, "choice": ["b", "c"]}},
    ),
    "stated rule named like a distribution": (
        own_scenario("echo", rules={"each": 2}),
        {"agent": "echo", "rules": {"k": 1}},
        {"mechanism.rules": {"k": 1, "each": 2}},
    ),
    "input named like a distribution": (
        own_scenario("echo", {"environment": {"values": {"0": {"choice": "a", "w": 2}, "1": 2}}}),
        {"environment": {"values": {0: {"choice": "b"}}}},
        {"environment.values.0": {"choice": "b", "w": 2}},
    ),
    "own row beside a table": (
        ON_PAIR
        | {"mechanism": {"name": "typed_rule:Rule"}, "utilities": {"file": "cars.csv"}}
        | {"environment": {"values": {"car": {"device": "bike"}}}},
        {},
        {"environment.values.car": {"device": "bike", "energy": 8}},
    ),
    "function without rules": (
        own_scenario("echo", rules={"k": 1}),
        {"agent": "echo"},
        {"mechanism.rules.k": 1},
    ),
    "same mechanism": (SUMMARY, {"agent": "summary"}, {"mechanism.payments": "vcg"}),
    "default mechanism": (
        CITIES | {"mechanism": {"payments": "vcg"}},
        {"agent": "private-goods"},
        {"mechanism.payments": "vcg"},
    ),
    "node's bound": (
        graph_with_bounds(),
        {"agent": "private-goods", "capacities": [9]},
        {"environment.ceilings": {"1": 4.0}},
    ),
    # These replace.
    "override": (
        DAY_LISTED,
        {"overrides": {"environment.limits": SOCKET}},
        {"environment.limits.cable": ABSENT},
    ),
    "empty table": (
        own_scenario("tell", {"faults": {"event": [CRASH]}}),
        {"faults": {}},
        {"faults.event": []},
    ),
    "empty rules": (
        own_scenario("echo", rules={"k": 1}),
        {"agent": "echo", "rules": {}},
        {"mechanism.rules.k": ABSENT},
    ),
    "list": (
        own_scenario("tell", {"faults": {"event": [CRASH]}}),
        {"faults": {"event": [CUT]}},
        {"faults.event": [CUT]},
    ),
    "daily profile": (
        ON_PAIR
        | {
            "environment": DAY
            | {"agents": CARS, "start": "2026-01-01T00:00Z", "tariff": {"00:00": 0.3, "01:00": 0.1}}
        },
        {"environment": {"tariff": {"00:00": 0.2, "02:00": 0.4}}},
        {"environment.tariff": [0.2, 0.2, 0.4]},
    ),
    "row of utilities": (
        ON_PAIR | {"environment": DAY | {"agents": CARS | {"car": CARS["car"] | {"depart": 2}}}},
        {"utilities": CARS},
        {"environment.agents.car.depart": ABSENT},
    ),
    "other device": (
        DAY_LISTED,
        {"environment": {"agents": {"car": {"device": "load", "power": 2}}}},
        {"environment.agents.car": {"device": "load", "energy": ABSENT}},
    ),
    "other family": (
        CITIES | {"utilities": {"file": "cities.csv", "agents": {"Bonn": {"family": "log", "w": 2}}}},
        {},
        {"utilities.agents": {"Bonn": {"family": "log", "theta": ABSENT}, "Koln": {"family": "quadratic"}}},
    ),
    "listed for drawn": (
        own_scenario("echo", {"environment": {"values": {"uniform": [0, 1]}}}),
        {"environment": {"values": {0: 1, 1: 2}}},
        {"environment.values": {"0": 1, "1": 2, "uniform": ABSENT}},
    ),
    "other mechanism": (SUMMARY, {"agent": "private-goods"}, {"mechanism.payments": ABSENT}),
}


def contains(value, part):
    """Return whether a resolved value has all that was stated. It also has defaults."""
    if isinstance(part, dict):
        return all(contains(value.get(key), x) for key, x in part.items())
    if isinstance(part, list):
        return len(value) == len(part) and all(map(contains, value, part))
    return value == part


@pytest.mark.parametrize("case", COMBINATIONS)
def test_a_later_source_wins_key_by_key(case):
    source, arguments, values = COMBINATIONS[case]
    loaded = load(source, **arguments)
    assert not list_unused(loaded.notes)
    for key, value in values.items():
        assert contains(read(loaded, key), value), key


@pytest.mark.parametrize(
    ("source", "arguments", "message"),
    [
        (
            PAIR,
            CLEARING | {"environment": DAY | {"agents": {"car": {"energy": 5}}}},
            r"agents.car.energy: utilities= and environment= give 8 and 5",
        ),
        (
            PAIR,
            CLEARING | {"capacities": {"cable": 12}, "environment": DAY},
            r"limits.cable.upper: capacities= and environment= give 12 and 10",
        ),
        (
            [(0, 1)],
            {"agent": "echo", "private": {0: 1, 1: 2}, "environment": {"values": {0: 5}}},
            r"values.0: private= and environment= give 1 and 5",
        ),
        (
            SUMMARY,
            {"agent": {"name": "summary", "variant": "balanced"}, "rules": {"variant": "plain"}},
            r'mechanism.variant: the mechanism\'s dict and rules= give "balanced" and "plain"',
        ),
        (
            own_scenario(
                "echo", {"environment": {"values": {"uniform": [0, 1]}}, "utilities": {"file": "numbers.csv"}}
            ),
            {},
            r"environment.values: .* beside utilities.file",
        ),
    ],
    ids=["utilities", "capacities", "private", "rules", "distribution"],
)
def test_two_values_for_one_key_are_refused(source, arguments, message):
    with pytest.raises(ScenarioError, match=message):
        load(source, **arguments)


@pytest.mark.parametrize("agent", ["echo", "consensus"])
def test_an_environment_that_is_no_dict_is_refused(agent):
    with pytest.raises(ScenarioError, match="environment: got 'consensus'; expected a dict"):
        load([(0, 1)], agent=agent, private={0: 1, 1: 2}, environment="consensus")


def test_a_given_function_must_meet_the_scenarios_answer(own):
    source = write(own_scenario("echo", {"environment": {"values": {"0": 1, "1": 4}}}, expected=4))
    result = vicinal.run(source, own.echo, lockstep=True, out=False)
    assert [check.name for check in result.checks if check.verdict == "fail"] == ["expected"]


@pytest.mark.parametrize(
    ("stated", "given", "combined"),
    [
        ({"k": 1}, {1: 2}, {"k": 1, 1: 2}),
        ({"k": 1, "j": 0}, {1: 2, "1": 3, "k": 4}, {"k": 4, "j": 0, 1: 2, "1": 3}),
        ({1: 1, (2, 3): 2}, {"k": 3}, {1: 1, (2, 3): 2, "k": 3}),
        ({1: 1, (2, 3): 2}, {1: 5, 7: 8}, {1: 5, (2, 3): 2, 7: 8}),
        ({"w": {"0": 1, "1": 2}}, {"w": {0: 3, 1: 4}}, {"w": {0: 3, 1: 4}}),
        *(({key: "a", "w": 1}, {key: "b"}, {key: "b", "w": 1}) for key in ("device", "file", "family")),
        ({"m": {"family": "a", "w": 1}}, {"m": {"family": "b"}}, {"m": {"family": "b", "w": 1}}),
    ],
    ids=str,
)
def test_rules_and_inputs_of_own_code_are_amended_whatever_their_keys(stated, given, combined):
    def read_all(config):
        yield vicinal.Say(0)
        return config.private, {key: x for key, x in config.rules.items() if key != "stopping"}

    source = own_scenario("echo", {"environment": {"values": {"0": stated, "1": 0}}}, rules=stated)
    arguments = {"rules": given, "environment": {"values": {0: given}}}
    result = vicinal.run(source, read_all, **arguments, lockstep=True, out=False)
    assert result.values[0] == (combined, combined)


def test_two_arguments_join_inputs_whose_keys_are_no_text(own):
    arguments = {"private": {0: {1: 1}, 1: 0}, "environment": {"values": {0: {2: 9}}}}
    assert vicinal.run([(0, 1)], own.echo, **arguments, lockstep=True, out=False).values[0] == {1: 1, 2: 9}


def test_a_key_that_the_new_function_cannot_have_is_refused():
    with pytest.raises(ScenarioError, match=r"mechanism\.links: unknown key"):
        load(own_scenario("echo", links={"loss": 0.5}), agent="tell")


def test_compared_mechanisms_do_not_inherit_the_settings_of_the_first():
    problem = {"utilities": SQUARES, "environment": {"capacities": [9]}}
    entries = {"vcg": {"name": "summary", "payments": "vcg"}, "market": "summary"}
    rows = vicinal.compare(PAIR, entries, **problem).set_index("mechanism")
    assert rows.payments["market"] == pytest.approx(0, abs=1e-5)
    assert abs(rows.payments["vcg"]) > 0.1


def test_an_agent_beside_a_table_is_planned_with_the_others():
    day = DAY | {"limits": {"cable": {"upper": 16}}, "agents": HEATER}
    result = vicinal.run(
        write({"utilities": {"file": "cars.csv"}, "environment": day}), lockstep=True, out=False
    )
    assert result.passed
    # The heater leaves 7 kW in each period for the cars' 20 kWh.
    assert np.sum(list(result.allocation.values()), axis=0) == pytest.approx([15, 16, 16], abs=1e-3)


@pytest.mark.parametrize("ceiling", [np.inf, np.nan, pd.NA, "plaster", True], ids=str)
def test_an_attribute_that_is_no_number_is_no_bound(ceiling):
    assert (
        load(graph_with_bounds(ceiling), agent="private-goods", capacities=[9]).spec.environment.ceilings
        is None
    )


def test_a_seed_replaces_an_overridden_one():
    loaded = load_scenario("star-9", {"seed": 3}, seed=4)
    assert (loaded.spec.seed, loaded.notes) == (4, ())


# Overrides beside utilities.file


def test_an_override_beside_a_table_makes_the_car_leave():
    overrides = ["environment.agents.car.depart=2"]
    result = vicinal.run(write(DAY_TABLE), overrides=overrides, lockstep=True, out=False, plot=False)
    # The cable leaves 20 kWh for the two cheaper periods, so the car would otherwise charge in the last one.
    assert result.passed
    assert result.allocation["car"][2] == pytest.approx(0, abs=1e-4)
    assert sum(result.allocation["car"]) == pytest.approx(8, abs=1e-4)


@pytest.mark.parametrize(
    "overrides",
    [{"utilities.agents": {"car": {"w": 3}, "van": {"w": 2}}}, {"utilities.agents.car": {"w": 3}}],
    ids=["table", "row"],
)
def test_overridden_rows_keep_the_scenarios_function(overrides):
    utilities = {"function": "root_tastes:root", "file": "weights.csv"}
    source = write(ON_PAIR | {"environment": {"capacities": [13]}, "utilities": utilities})
    result = vicinal.run(source, overrides=overrides, lockstep=True, out=False)
    # Roots share in proportion to the squares of their weights.
    assert result.allocation["car"] == pytest.approx([9], abs=1e-4)


VOTE = ON_PAIR | {"mechanism": {"name": "apex-voting"}, "environment": {"kind": "alternatives"}}
RING = {"topology": {"generator": "path", "agents": 2}, "utilities": {"file": "numbers.csv"}}


@pytest.mark.parametrize(
    ("sections", "overrides", "key", "value"),
    [
        (DAY_TABLE, {"environment.agents.van": CARS["car"]}, "environment.agents.van.energy", 8),
        (
            DAY_TABLE,
            {"environment.agents": dict.fromkeys(CARS, CARS["car"])},
            "environment.agents.van.energy",
            8,
        ),
        (
            DAY_TABLE,
            {"environment": DAY | {"agents": dict.fromkeys(CARS, CARS["car"])}},
            "environment.agents.van.energy",
            8,
        ),
        (
            DAY_TABLE,
            {"environment": DAY, "environment.agents.car.depart": 2},
            "environment.agents.van.energy",
            12,
        ),
        (
            CITIES,
            {"utilities.agents.Köln.sigma": 5.0},
            "utilities.agents.Koln",
            {"sigma": [5.0], "theta": [-0.5]},
        ),
        (
            VOTE | {"utilities": {"file": "scores.csv"}},
            ["environment.scores.car[1]=1"],
            "environment.scores.car",
            [9, 1],
        ),
        (own_scenario("echo", RING), {"environment.values.1": 5}, "environment.values", {"a00": 1, "a01": 5}),
        (own_scenario("echo", RING), {"environment.values": {1: 5}}, "environment.values.a00", None),
    ],
    ids=["row", "table", "section", "section without it", "name", "index", "node", "partial table"],
)
def test_overrides_win_over_the_file(sections, overrides, key, value):
    for loaded in (load_scenario(write(sections), overrides), load(sections, overrides=overrides)):
        assert contains(read(loaded, key), value)
        assert not list_unused(loaded.notes)


@pytest.mark.parametrize("sections", [own_scenario("echo"), {"environment": {"kind": "consensus"}}], ids=str)
@pytest.mark.parametrize("value", ["[5, 6]", "5"])
def test_an_override_of_all_rows_must_name_the_agents(sections, value):
    source = write(sections | RING)
    with pytest.raises(ScenarioError, match=rf"values: got {re.escape(value)} .*an entry for each agent"):
        load_scenario(source, [f"environment.values={value}"])
    loaded = load_scenario(source, ["environment.values={0=5, 1=6}"])
    assert np.ravel([*read(loaded, "environment.values").values()]).tolist() == [5, 6]


@pytest.mark.parametrize("source", ["scenario", "environment", "private"])
@pytest.mark.parametrize(("file", "whole"), [("scores.csv", [1, 6]), ("weights.csv", 5)])
def test_a_table_cannot_amend_a_row_that_has_no_names(source, file, whole):
    def read_car(entry):
        sections = own_scenario("echo", ON_PAIR | {"utilities": {"file": file}})
        given = (
            {"private": {"car": entry}}
            if source == "private"
            else {"environment": {"values": {"car": entry}}}
        )
        loaded = load(sections | given) if source == "scenario" else load(sections, **given)
        return read(loaded, "environment.values.car")

    with pytest.raises(
        ScenarioError, match=r'values\.car: got \{"p": 1\}.*expected the whole input in that form'
    ):
        read_car({"p": 1})
    assert read_car(whole) == whole


@pytest.mark.parametrize("utilities", [None, "cars.csv"])
@pytest.mark.parametrize("key", ["environment.agents.car.energy", "environment.agents.car.departure"])
def test_an_invalid_override_is_refused_by_its_own_name(key, utilities):
    with pytest.raises(ScenarioError, match=rf"{key}: .*\(from overrides=\)") as caught:
        load(DAY_TABLE, utilities=utilities, overrides={key: "much"})
    assert "line 2" not in str(caught.value)


# The values in environment=


@pytest.mark.parametrize("agent", ["echo", "tell"])
@pytest.mark.parametrize(
    "values",
    [{0: 1, 1: 2}, {0: [1, 2], 1: (3, 4)}, {0: np.arange(3.0), 1: np.eye(2)}, pd.Series([4.0, 5.0])],
    ids=["numbers", "lists", "arrays", "series"],
)
def test_values_in_the_environment_are_private_inputs(agent, values):
    loaded = load([(0, 1)], agent=agent, environment={"values": values})
    assert loaded.hash == load([(0, 1)], agent=agent, private=values).hash != load([(0, 1)], agent=agent).hash
    assert not list_unused(loaded.notes)


def test_agents_get_the_values_in_the_environment(own):
    values = {(0, 0): [1, 2], (0, 1): (3,)}
    options = {"lockstep": True, "out": False, "plot": False}
    assert (
        vicinal.run(nx.grid_2d_graph(1, 2), own.echo, environment={"values": values}, **options).values
        == values
    )


@pytest.mark.parametrize("values", [[1, 2], np.ones(2), {0: 1, 7: 2}, {0: object(), 1: 2}], ids=type)
def test_values_that_private_would_refuse_are_refused(values):
    with pytest.raises(ScenarioError, match=r"environment\.values.*expected"):
        load([(0, 1)], agent="echo", environment={"values": values})


# Keys in the wrong place


@pytest.mark.parametrize(
    ("line", "place", "key", "value"),
    [
        ("stopping.tolerance = 0.1", "[stopping]", "stopping.tolerance", 0.1),
        ("expected = 4", "[mechanism]", "mechanism.expected", 4),
        ("seed = 3", "the top of the file", "seed", 3),
    ],
)
def test_a_key_at_the_end_of_a_file_is_sent_to_its_place(line, place, key, value):
    top, mechanism = "topology.edges = [[0, 1]]\n", '[mechanism]\nagent = "dropping_agents:echo"\n'
    rules = "[mechanism.rules]\nstep = 0.3\n"
    Path("end.toml").write_text(top + mechanism + rules + line)
    with pytest.raises(ScenarioError, match=re.escape(f"move it to {place}")):
        load_scenario("end.toml")
    moved = {
        "[stopping]": f"{top}{mechanism}{rules}[stopping]\ntolerance = 0.1",
        "[mechanism]": f"{top}{mechanism}{line}\n{rules}",
        "the top of the file": f"{line}\n{top}{mechanism}{rules}",
    }
    Path("end.toml").write_text(moved[place])
    followed = load_scenario("end.toml")
    assert (read(followed, key), list_unused(followed.notes)) == (value, [])


@pytest.mark.parametrize(
    ("module", "use"),
    [
        ("names_it", "config.rules['seed']"),
        ("unpacks", "dict(**config.rules)"),
        ("sums", "sum(config.rules.values())"),
    ],
)
def test_a_rule_that_the_code_reads_may_be_named_like_a_key(module, use):
    Path(f"{module}.py").write_text(f"def agent(config):\n    yield\n    return {use}\n")
    mechanism = {"agent": f"{module}:agent", "rules": {"seed": 3}}
    assert load({"topology": {"edges": [[0, 1]]}, "mechanism": mechanism}).spec.mechanism.rules == {"seed": 3}


@pytest.mark.parametrize(
    ("second", "arrivals"), [({"delay": [0.1, 0.2]}, range(5, 50)), ({"loss": 0}, [200])]
)
def test_a_second_table_for_a_link_amends_the_first(second, arrivals):
    async def count(node):
        node.state["got"] = 0
        for k in range(200 * (node.id == 0)):
            node.send(1, k)
        async for _ in node:
            node.state["got"] += 1

    faults = {"link": [{"links": [[0, 1]], "loss": 0.9}, {"links": [[0, 1]], **second}]}
    result = vicinal.run([(0, 1)], count, faults=faults, duration=2, virtual=True, out=False)
    assert result.states[1]["got"] in arrivals


@pytest.mark.parametrize(
    ("wrong", "wording", "followed"),
    [
        (
            {"utilities": LOGS, "environment": FUSE | {"ceilings": {"Car": 1}}},
            r"environment.ceilings.Car: no such agent.*did you mean car",
            {"utilities": LOGS, "environment": FUSE | {"ceilings": {"car": 1}}},
        ),
        (
            {"utilities": LOGS, "environment": FUSE | {"valuations": {"s": 2.0}}},
            r"environment.valuations.s: has no effect.*move it into each",
            {"utilities": {agent: own | {"s": 2.0} for agent, own in LOGS.items()}, "environment": FUSE},
        ),
        (
            {"environment": FUSE | {"valuations": {"alpha": {"uniform": [2, 3]}}}},
            r"environment.valuations.alpha: has no effect.* a family that has it",
            {
                "environment": FUSE
                | {"valuations": {"alpha": {"uniform": [2, 3]}, "families": ["alpha-fair"]}}
            },
        ),
    ],
    ids=["bound", "beside a table", "family"],
)
def test_a_key_of_a_network_that_reaches_no_agent_is_refused(wrong, wording, followed):
    network = {"topology": {"links": "complete"}}
    with pytest.raises(ScenarioError, match=wording):
        load(network, agent="linear", **wrong)
    assert load(network, agent="linear", **followed).private.keys() == {"car", "van"}


def test_overridden_families_drop_the_parameters_that_they_lack():
    overrides = {"environment.valuations.families": ["square-root"]}
    loaded = load_scenario("network-wireless-8", overrides)
    assert {private["valuation"]["family"] for private in loaded.private.values()} == {"square-root"}
    with pytest.raises(ScenarioError, match=r"valuations\.alpha: has no effect"):
        load_scenario("network-wireless-8", {"environment.valuations.alpha": 3.0} | overrides)


@pytest.mark.extended("it loads every bundled scenario")
def test_no_bundled_scenario_drops_an_input():
    paths = sorted(SCENARIO_FOLDER.glob("*.toml"))
    assert len(paths) > 20
    assert [notice for path in paths for notice in list_unused(load_scenario(path).notes)] == []
