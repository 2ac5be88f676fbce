"""Every input has its effect, or gets a notice that names it. The advice of each such notice is followed."""

import ast
import importlib
import re
import shlex
import sys
from pathlib import Path

import networkx as nx
import numpy as np
import pandas as pd
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._authoring.toml_format import format_value
from vicinal.topologies._python_api.from_python import scenario_from_arguments
from vicinal.topologies._sections.dropped_entries import look_up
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
    "numbers.csv": "agent,value\n0,1\n1,2\n",
    "cities.csv": "agent,theta,sigma\nKöln,-0.5,10\nBonn,-1,12\n",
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
RESTART = CRASH | {"agents": ["1"], "down": 1.0}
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


# The source, the arguments, what the notice says, and the values that the scenario has after its advice.
DROPS = {
    "limits": (
        DAY_LISTED,
        {"environment": {"limits": {"cable": {"upper": 12}}}},
        r"environment= replaces all of environment.limits, .* without socket.upper = 3",
        {"environment.limits.cable.upper": 12, "environment.limits.socket.upper": 3},
    ),
    "limits beside a tariff": (
        DAY_LISTED,
        {"environment": {"limits": {"cable": {"upper": 12}}, "tariff": [1, 2, 3]}},
        r"without socket.upper = 3.* in place of limits in environment=",
        {"environment.limits.socket.upper": 3, "environment.tariff": [1, 2, 3]},
    ),
    "agents": (
        ON_PAIR | {"environment": DAY | {"agents": CARS | {"car": CARS["car"] | {"depart": 2}}}},
        {"environment": {"agents": CARS | {"van": CARS["van"] | {"energy": 9}}}},
        r"environment= replaces all of environment.agents, .* without car.depart = 2",
        {"environment.agents.car.depart": 2, "environment.agents.van.energy": 9},
    ),
    "faults": (
        own_scenario("tell", {"faults": {"event": [CRASH]}}),
        {"faults": {"loss": 0.1}},
        r"faults= replaces all of faults, .* without event = .*crash",
        {"faults.loss": 0.1, "faults.event": [CRASH]},
    ),
    "events": (
        own_scenario("tell", {"faults": {"event": [CRASH]}}),
        {"faults": {"event": [CUT]}},
        r"faults= replaces all of faults, .* without event = .*crash",
        {"faults.event": [CRASH, CUT]},
    ),
    "second crash": (
        own_scenario("tell", {"faults": {"event": [RESTART, CRASH]}}),
        {"faults": {"event": [CRASH | {"agents": [0]}]}},
        r'faults= replaces all of faults, .* without event = .*\["1"\]',
        {"faults.event": [RESTART, CRASH]},
    ),
    "links": (
        own_scenario("echo", links={"loss": 0.5}),
        {"links": {"delay": 1}},
        r"links= replaces all of mechanism.links, .* without loss = 0.5",
        {"mechanism.links.loss": 0.5, "mechanism.links.delay": 1},
    ),
    "conditions": (
        own_scenario("echo", eventually=[NEVER]),
        {"eventually": "holds_anyway"},
        r"eventually= replaces all of mechanism.eventually, .* without .*never",
        {"mechanism.eventually": [NEVER, HOLDS]},
    ),
    "utilities": (
        PAIR,
        {"agent": "clearing", "utilities": CARS, "environment": DAY | LEAVING},
        r"utilities= replaces all of environment.agents, .* without car.depart = 2 from environment=",
        {"environment.agents.car.depart": 2, "environment.agents.car.energy": 8},
    ),
    "private": (
        [("New York", "Bonn")],
        {"agent": "echo", "private": {"New York": 1, "Bonn": 2}, "environment": {"values": {"New York": 5}}},
        r"private= replaces all of environment.values, .* = 5 from environment=",
        {"environment.values.New_York": 5, "environment.values.Bonn": 2},
    ),
    "omitted agent": (
        own_scenario("echo", {"environment": {"values": {"0": 1, "1": 2}}}),
        {"private": {0: 7}},
        r"private= replaces all of environment.values, .* without 1 = 2",
        {"environment.values": {"0": 7, "1": 2}},
    ),
    "capacities": (
        PAIR,
        {
            "agent": "clearing",
            "utilities": CARS,
            "capacities": {"cable": 12},
            "environment": DAY | {"limits": SOCKET},
        },
        r"capacities= replaces all of environment.limits, .* without socket.upper = 3",
        {"environment.limits.cable.upper": 12, "environment.limits.socket.upper": 3},
    ),
    "needs": (
        PAIR,
        {"agent": "maxmin", "capacities": {"x": 4, "y": 5}, "environment": {"needs": {"car": {"y": 0.25}}}},
        r"capacities= replaces all of environment.needs, .* without car",
        {"environment.needs.car": {"y": 0.25}, "environment.links": {"x": 4, "y": 5}},
    ),
    "file's entries": (
        DAY_TABLE | {"environment": DAY | LEAVING},
        {},
        r"utilities.file replaces all of environment.agents, .* without car.depart = 2;",
        {"environment.agents.car.depart": 2, "environment.agents.car.energy": 8},
    ),
    "file and private": (
        own_scenario("echo", {"utilities": {"file": "numbers.csv"}}),
        {"private": {0: 50, 1: 2}},
        r"utilities.file replaces all of environment.values, .* without 0 = 50 from private=",
        {"environment.values": {"0": 50, "1": 2}},
    ),
    "function": (
        own_scenario("echo", expected=4, rules={"k": 1, "step": 2}, links={"loss": 0.5}, eventually=[NEVER]),
        {"agent": "echo", "rules": {"k": 3}, "eventually": "holds_anyway"},
        r"all of \[mechanism\], .* without expected = 4, rules.step = 2, links.loss = 0.5, eventually",
        {
            "mechanism.expected": 4,
            "mechanism.rules": {"k": 3, "step": 2},
            "mechanism.links.loss": 0.5,
            "mechanism.eventually": [NEVER, HOLDS],
        },
    ),
    "payments": (
        CITIES | {"mechanism": {"name": "summary", "payments": "vcg"}},
        {"agent": "summary"},
        r'replaces all of \[mechanism\], .* without payments = "vcg"',
        {"mechanism.payments": "vcg"},
    ),
    "node's bound": (
        graph_with_bounds(),
        {"agent": "private-goods", "capacities": [9]},
        r"without ceilings.1 = 4.0 from the node attributes",
        {"environment.ceilings": {"1": 4.0}},
    ),
}


def contains(value, part):
    """Return whether a resolved value has all that was stated. It also has defaults."""
    if isinstance(part, dict):
        return all(contains(value.get(key), x) for key, x in part.items())
    if isinstance(part, list):
        return len(value) == len(part) and all(map(contains, value, part))
    return value == part


@pytest.mark.parametrize("case", DROPS)
def test_a_dropped_input_is_named_and_the_advice_keeps_it(case):
    source, arguments, wording, values = DROPS[case]
    [notice] = list_unused(load(source, **arguments).notes)
    assert re.search(wording, notice)

    advice = re.search(r"overrides=(\{.*\})(?: in place of (?:(\w+) in )?(\w+)=)?$", notice)
    if key := advice[2]:
        arguments = arguments | {advice[3]: {k: x for k, x in arguments[advice[3]].items() if k != key}}
    else:
        arguments = {name: x for name, x in arguments.items() if name != advice[3]}
    followed = load(source, **arguments, overrides=ast.literal_eval(advice[1]))
    assert not list_unused(followed.notes)
    for key, value in values.items():
        assert contains(read(followed, key), value), key


@pytest.mark.vicinal_unchecked  # a run may end before its scenario's crash
@pytest.mark.extended(but=["faults", "function"])
@pytest.mark.parametrize("case", DROPS)
def test_a_sweep_gives_the_notice_once(case, caplog):
    source, arguments, wording, _ = DROPS[case]
    source, arguments = prepare(source, arguments)
    given = {key: value for key, value in arguments.items() if value is not None}
    mode = "virtual" if "faults" in given else "lockstep"
    vicinal.sweep(source, **given, **{mode: True}, seeds=[1, 2], jobs=1, out=False, progress=False)
    assert len(re.findall(wording, caplog.text)) == 1


@pytest.mark.extended("it starts a process")
@pytest.mark.processes
def test_compose_gives_the_notice_and_writes_the_override(tmp_path):
    said = []
    source = write(DAY_TABLE | {"environment": DAY | LEAVING})
    overrides = {"environment.agents.van.energy": 9}
    vicinal.compose(source, overrides=overrides, out=tmp_path / "project", page=False, warn=said.append)
    [notice] = list_unused(said)
    assert "without car.depart = 2;" in notice
    assert read(load_scenario(tmp_path / "project" / "scenario.toml"), "environment.agents.van.energy") == 9


def test_the_command_advises_flags_that_work(capsys):
    source = write(DAY_TABLE | {"environment": DAY | {"agents": {"car": {"energy": 5.5, "depart": 2}}}})
    assert main(["show", source]) == 0
    flags = shlex.split(re.search(r"add (--set.*) \[unused-input\]", capsys.readouterr().err)[1])
    assert main(["show", source, *flags]) == 0
    assert "unused-input" not in capsys.readouterr().err
    car = read(load_scenario(source, flags[1::2]), "environment.agents.car")
    assert (car["energy"], car["depart"]) == (5.5, 2)


def test_the_command_advises_a_table_in_toml(capsys):
    tables = [{"links": [["0", "1"]], "loss": 0.9}, {"links": [["0", "1"]], "duplicate": 0.5}]
    source = write(own_scenario("tell", {"faults": {"link": tables}}))
    assert main(["show", source]) == 0
    table = re.search(r"such as (.*) \[unused-input\]", capsys.readouterr().err)[1]
    [joined] = load_scenario(source, f"faults.link=[{table}]").spec.faults.link
    assert (joined.loss, joined.duplicate) == (0.9, 0.5)


RIGHT_CALLS = {
    "changed limit": (DAY_LISTED, {"environment": {"limits": SOCKET | {"cable": {"upper": 12}}}}),
    "overridden table": (DAY_LISTED, {"overrides": {"environment.limits": SOCKET}}),
    "other devices": (DAY_LISTED, {"utilities": CARS | {"car": {"device": "load", "power": 2}}}),
    "other device": (DAY_LISTED, {"environment": {"agents": CARS | {"car": {"device": "load", "power": 2}}}}),
    "equal twice": (PAIR, {"agent": "clearing", "utilities": CARS, "environment": DAY | {"agents": CARS}}),
    "overridden file": (DAY_LISTED, {"overrides": {"utilities.file": "cars.csv"}}),
    "no faults": (own_scenario("tell", {"faults": {"loss": 0.5}}), {"faults": {}}),
    "changed rate": (
        own_scenario("tell", {"faults": {"loss": 0.5, "reorder": 0}}),
        {"faults": {"loss": 0.1}},
    ),
    "later crash": (
        own_scenario("tell", {"faults": {"event": [CRASH]}}),
        {"faults": {"event": [CRASH | {"at": 2}]}},
    ),
    "no delay": (own_scenario("tell", {"faults": {"delay": [0, 0]}}), {"faults": {"loss": 0.1}}),
    "link by its nodes": (
        own_scenario("tell", {"faults": {"link": [{"links": [["0", "1"]], "loss": 0.5}]}}),
        {"faults": {"link": [{"links": [[0, 1]], "loss": 0.1}]}},
    ),
    "one of several devices": (
        DAY_TABLE | {"utilities": {"file": "homes.csv"}},
        {"overrides": {"environment.agents.car.0.depart": 2}},
    ),
    "infinite ceiling": (graph_with_bounds(np.inf), {"agent": "private-goods", "capacities": [9]}),
    "empty ceiling": (graph_with_bounds(np.nan), {"agent": "private-goods", "capacities": [9]}),
    "pandas' empty ceiling": (graph_with_bounds(pd.NA), {"agent": "private-goods", "capacities": [9]}),
    "ceiling of a room": (graph_with_bounds("plaster"), {"agent": "private-goods", "capacities": [9]}),
    "no rules": (own_scenario("echo", rules={"k": 1}), {"agent": "echo", "rules": {}}),
    "repeated keys": (own_scenario("echo", expected=4), {"agent": "echo", "expected": 5}),
    "listed for drawn": (
        own_scenario("echo", {"environment": {"values": {"uniform": [0, 1]}}}),
        {"environment": {"values": {0: 1, 1: 2}}},
    ),
    "other mechanism": (
        CITIES | {"mechanism": {"name": "summary", "variant": "plain"}},
        {"agent": "private-goods"},
    ),
    "exception for one link": (
        [(0, 1)],
        {
            "agent": "tell",
            "faults": {"link": [{"links": [[0, 1], [1, 0]], "loss": 0.1}, {"links": [[0, 1]], "loss": 0.9}]},
        },
    ),
    "bandwidth beside rates": (
        [(0, 1)],
        {
            "agent": "tell",
            "faults": {"link": [{"links": [[0, 1]], "loss": 0.1}, {"links": [[0, 1]], "bandwidth": 99}]},
        },
    ),
}


@pytest.mark.parametrize("case", RIGHT_CALLS)
def test_a_call_that_drops_nothing_gets_no_notice(case):
    source, arguments = RIGHT_CALLS[case]
    assert not list_unused(load(source, **arguments).notes)


def test_nothing_is_merged_so_only_the_notice_fails_a_strict_run():
    source = write(own_scenario("echo", {"notices": {"strict": True}}, expected=4))
    result = vicinal.run(source, sys.modules["dropping_agents"].echo, lockstep=True, out=False, plot=False)
    assert result.verdict == "notices given, notices.strict forbids unused-input"
    assert "without expected = 4" in list_unused(result.notices)[0]


def test_a_long_table_gets_a_short_notice():
    given = {"values": dict.fromkeys(range(200), [0.5] * 100)}
    loaded = load(nx.path_graph(200), agent="echo", private=dict.fromkeys(range(200), 1), environment=given)
    [notice] = list_unused(loaded.notes)
    assert "and 196 more" in notice
    assert len(notice) < 800


@pytest.mark.parametrize(
    ("agent", "dropped"), [("tell", "cannot have links"), ("consensus", "cannot have expected or links")]
)
def test_a_key_that_the_new_agent_lacks_is_named_but_not_advised(agent, dropped):
    scenario = own_scenario(
        "echo", {"environment": {"values": {"0": 1, "1": 2}}}, expected=4, links={"loss": 0.5}
    )
    kind = {"environment": {"kind": "consensus"}} if agent == "consensus" else {}
    [notice] = list_unused(load(scenario, agent=agent, **kind).notes)
    assert dropped in notice
    assert "mechanism.links" not in notice


def test_an_argument_that_only_leaves_entries_out_is_advised_away():
    [notice] = list_unused(load(DAY_LISTED, environment={"limits": DAY["limits"]}).notes)
    assert "leave out limits in environment=" in notice
    assert read(load(DAY_LISTED), "environment.limits").keys() == {"cable", "socket"}


def test_a_rate_that_a_links_new_table_lacks_is_named():
    link = {"links": [["0", "1"]], "loss": 0.5}
    scenario = own_scenario("tell", {"faults": {"link": [link | {"duplicate": 0.2}]}})
    [notice] = list_unused(load(scenario, faults={"link": [link | {"loss": 0.1}]}).notes)
    advice = ast.literal_eval(re.search(r"overrides=(\{.*\})", notice)[1])
    [table] = load(scenario, overrides=advice).spec.faults.link
    assert (table.loss, table.duplicate) == (0.1, 0.2)


def test_conditions_of_a_script_are_advised_as_an_argument(own):
    source = write(own_scenario("echo", eventually=[NEVER]))
    conditions = [lambda net: True]
    loaded = scenario_from_arguments(source, eventually=conditions)
    assert list_unused(loaded.notes)[0].endswith("list them all in eventually=")
    followed = scenario_from_arguments(source, eventually=[own.never, *conditions])
    assert not list_unused(followed.notes)


def test_rules_that_replace_a_key_of_the_mechanism_are_named():
    problem = {"capacities": [7], "utilities": "cities.csv", "rules": {"variant": "plain"}}
    agent = {"name": "summary", "variant": "balanced"}
    [notice] = list_unused(load([("Köln", "Bonn")], agent=agent, **problem).notes)
    assert 'without variant = "balanced" from the mechanism\'s dict' in notice
    assert not list_unused(load([("Köln", "Bonn")], agent={"name": "summary"}, **problem).notes)


def test_a_seed_that_replaces_an_overridden_one_is_named():
    [notice] = list_unused(load_scenario("star-9", {"seed": 3}, seed=4).notes)
    assert "without seed = 3 from overrides=" in notice
    followed = load_scenario("star-9", seed=3)
    assert (followed.spec.seed, list_unused(followed.notes)) == (3, [])
    assert not list_unused(load_scenario("star-9", {"seed": 3}).notes)


# Overrides beside utilities.file


def test_an_override_beside_a_table_makes_the_car_leave():
    overrides = ["environment.agents.car.depart=2"]
    result = vicinal.run(write(DAY_TABLE), overrides=overrides, lockstep=True, out=False, plot=False)
    # The cable leaves 20 kWh for the two cheaper periods, so the car would otherwise charge in the last one.
    assert result.passed
    assert result.allocation["car"][2] == pytest.approx(0, abs=1e-4)
    assert sum(result.allocation["car"]) == pytest.approx(8, abs=1e-4)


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
    [notice] = list_unused(load_scenario("end.toml").notes)
    assert notice.endswith(f"move it to {place}")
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
def test_a_rule_that_the_code_reads_gets_no_notice(module, use):
    Path(f"{module}.py").write_text(f"def agent(config):\n    yield\n    return {use}\n")
    mechanism = {"agent": f"{module}:agent", "rules": {"seed": 3}}
    assert not list_unused(load({"topology": {"edges": [[0, 1]]}, "mechanism": mechanism}).notes)


@pytest.mark.parametrize(
    ("second", "rates"), [({"delay": [0.1, 0.2]}, (0.9, (0.1, 0.2))), ({"loss": 0.1}, (0.1, None))]
)
def test_a_second_table_for_a_link_is_advised_to_join_the_first(second, rates):
    tables = [{"links": [[0, 1]], "loss": 0.9}, {"links": [[0, 1]], **second}]
    [notice] = list_unused(load([(0, 1)], agent="tell", faults={"link": tables}).notes)
    assert "for 0 -> 1, so the scenario runs without loss = 0.9 from faults.link[0]" in notice
    followed = load(
        [(0, 1)], agent="tell", faults={"link": [ast.literal_eval(notice.partition("such as ")[2])]}
    )
    [table] = followed.spec.faults.link
    assert ((table.loss, table.delay), list_unused(followed.notes)) == (rates, [])


@pytest.mark.parametrize(
    ("wrong", "wording", "followed"),
    [
        (
            {"utilities": LOGS, "environment": FUSE | {"ceilings": {"Car": 1}}},
            r"without Car = 1.0 from environment.ceilings; .*did you mean car",
            {"utilities": LOGS, "environment": FUSE | {"ceilings": {"car": 1}}},
        ),
        (
            {"utilities": LOGS, "environment": FUSE | {"valuations": {"s": 2.0}}},
            r"without s = 2.0 from environment.valuations; .*move it into each",
            {"utilities": {agent: own | {"s": 2.0} for agent, own in LOGS.items()}, "environment": FUSE},
        ),
        (
            {"environment": FUSE | {"valuations": {"alpha": {"uniform": [2, 3]}}}},
            r"without alpha = .* list a family that has it",
            {
                "environment": FUSE
                | {"valuations": {"alpha": {"uniform": [2, 3]}, "families": ["alpha-fair"]}}
            },
        ),
    ],
    ids=["bound", "beside a table", "family"],
)
def test_a_key_of_a_network_that_reaches_no_agent_is_named(wrong, wording, followed):
    network = {"topology": {"links": "complete"}}
    before, after = (load(network, agent="linear", **arguments) for arguments in (wrong, followed))
    [notice] = list_unused(before.notes)
    assert re.search(wording, notice)
    assert not list_unused(after.notes)
    assert before.private != after.private


@pytest.mark.extended("it loads every bundled scenario")
def test_no_bundled_scenario_drops_an_input():
    paths = sorted(SCENARIO_FOLDER.glob("*.toml"))
    assert len(paths) > 20
    assert [notice for path in paths for notice in list_unused(load_scenario(path).notes)] == []
