"""Do what a message advises, as far as possible in its own words, and see that the fault is gone."""

import ast
import logging
import random
import re
from math import log
from pathlib import Path

import networkx as nx
import numpy as np
import pandas as pd
import pytest

import vicinal
from vicinal._base.spelling import choose_spelling, inherit_spelling, spell_options_as_flags
from vicinal._caller.request.named_keys import explain_named_keys
from vicinal._cli.entry_point import main
from vicinal.errors import UserError
from vicinal.topologies import ScenarioError

PAIR = [(0, 1)]
PATH = [(0, 1), (1, 2)]
HUB = {"topology": {"links": "hub"}}
MEAN = {"private": {0: 1.0, 1: 2.0, 2: 9.0}}  # the mean is 4
ONE_WAY = pd.DataFrame({"source": [0, 1, 1, 2], "target": [1, 0, 2, 0]})
VEHICLE = {"device": "vehicle", "energy": 8.0, "power": 7.0}
DAY = {"periods": 3, "tariff": [0.3, 0.1, 0.2], "limits": {"cable": {"upper": 10}}}


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def read_terminal(monkeypatch, capsys):
    """Give the logger no handler, as in a script, and return a function that reads what it has written."""
    monkeypatch.setattr(logging.getLogger("vicinal"), "parent", None)
    return lambda: capsys.readouterr().err


def run(*arguments, **keywords):
    return vicinal.run(*arguments, **{"lockstep": "virtual" not in keywords, "out": False} | keywords)


def read_error(call, *arguments, **keywords):
    with pytest.raises((ScenarioError, UserError, TypeError)) as caught:
        call(*arguments, **keywords)
    return str(caught.value)


def read_overrides(text):
    return ast.literal_eval(re.search(r"overrides=(\{.*?\})", text)[1])


def crash_for_ever(agent):
    event = {"kind": "crash", "at": 0.05, "agents": [agent], "down": "forever"}
    return {"faults": {"event": [event]}, "virtual": True}


def list_listeners(config):
    yield vicinal.Say(1)
    return config.out_neighbours


async def greet(node):
    node.broadcast(1)
    await node.receive()
    return 1


# Where a key goes


def test_a_logged_key_is_shown_in_overrides_that_work(read_terminal):
    first = run(ONE_WAY, list_listeners)
    shown = read_terminal()
    assert shown.endswith(" [interpreted-input]\n")
    assert "overrides" not in first.notices[0]
    second = run(ONE_WAY, list_listeners, overrides=read_overrides(shown))
    assert (second.values, read_terminal()) == ({0: (1,), 1: (0, 2), 2: (0,)}, "")


@pytest.mark.parametrize(
    ("notice", "overrides"),
    [
        ("few are recorded; to record all, set record.agents = 1001", '{"record.agents": 1001}'),
        ("it is coarse. Set stopping.tolerance = 1e-09.", '{"stopping.tolerance": 1e-09}'),
        ("it is coarse; set stopping.scale to the size that matters", '{"stopping.scale": ...}'),
        ('it is odd; set topology.columns = ["a", "b"] for those', '{"topology.columns": ["a", "b"]}'),
        ("it is large; set mechanism.max_message_mib = 3 or more", '{"mechanism.max_message_mib": 3}'),
        (
            'it is odd; set mechanism.primitive = "metropolis" and mechanism.accelerate = true',
            '{"mechanism.primitive": "metropolis", "mechanism.accelerate": True}',
        ),
        ("it is large; set record.agents = 1,001", '{"record.agents": ...}'),
        ("stopping.max_rounds = 3 has no effect; remove it", '{"stopping.max_rounds": 3}'),
        ("record.every = 5 is coarse, so perhaps record.every = 1", '{"record.every": 1}'),
        ("it is odd; the quotes depend on mechanism.prices", '{"mechanism.prices": ...}'),
        ("it is lost; set record.parquet aside", None),
        ("it is lost; set mechanism.py aside, or set config.private = 1", None),
        ('it is long; pass overrides={"record.every": 5}', None),
    ],
)
def test_the_keys_of_a_scenario_are_explained_whatever_the_words(notice, overrides):
    sentence = explain_named_keys(notice)
    assert (sentence.partition("overrides=")[2] if sentence else None) == overrides
    with spell_options_as_flags():
        assert explain_named_keys(notice) == ""


def test_a_handler_gets_the_text_of_the_result(caplog):
    assert run(ONE_WAY, list_listeners).notices == caplog.messages != []


def test_an_error_names_the_bare_key():
    message = read_error(run, PATH, "consensus", **MEAN, **crash_for_ever(2))
    assert ("recovery.on_down" in message, "overrides" in message) == (True, False)


def test_a_key_given_as_a_keyword_is_told_where_it_belongs():
    message = read_error(run, PATH, "consensus", **MEAN, primitive="tree")
    assert "private" not in message
    (key,) = read_overrides(message)
    assert run(PATH, "consensus", **MEAN, overrides={key: "tree"}).values[0] == 12


@pytest.mark.parametrize(("typed", "meant"), [("capacity", "capacities"), ("rule", "rules")])
def test_the_singular_of_a_keyword_is_a_misspelling_although_it_is_a_key(typed, meant):
    assert f"did you mean {meant}?" in read_error(run, PATH, "consensus", **{typed: 1})


# Only what this run accepts


def draw(expression, **names):
    generator = eval(expression, {"random": random, "np": np, "seed": 1, **names})
    if generator in (random, np.random):
        generator.seed()
    return generator.random()


def draw_in_rounds(config):
    yield vicinal.Say(draw(config.rules["agents"], config=config))


async def draw_in_node(node):
    node.broadcast(draw(node.rules["agents"], node=node))


def draw_in_world(config):
    while True:
        yield dict.fromkeys((0, 1), draw(config.rules["world"], config=config))


@pytest.mark.parametrize("module", ["random", "np.random"])
@pytest.mark.parametrize(
    ("agent", "keywords"),
    [(draw_in_rounds, {}), (draw_in_node, {"virtual": True}), (draw_in_rounds, {"world": draw_in_world})],
    ids=["rounds", "async", "world"],
)
def test_agents_and_worlds_may_seed_a_global_generator(agent, keywords, module):
    result = run(PAIR, agent, rules={"agents": module, "world": module}, **keywords)
    assert (result.passed, result.notices) == (True, [])


FLOWS = {
    "utilities": dict.fromkeys("abc", lambda x: log(1 + x)),
    "environment": {"links": {"line": {"capacity": 9, "agents": list("abc")}}},
}


@pytest.mark.parametrize(
    ("arguments", "keywords", "victim", "can_continue"),
    [
        ((PATH, "consensus"), MEAN, 2, True),
        ((PATH, list_listeners), {}, 2, True),
        ((nx.cycle_graph(3, nx.DiGraph), "consensus"), MEAN, 2, False),
        ((nx.cycle_graph(3, nx.DiGraph), list_listeners), {}, 2, False),
        ((PAIR, list_listeners), {"world": draw_in_world}, 1, False),
        ((HUB, "unicast"), FLOWS, "c", False),
    ],
    ids=["mechanism", "function", "directed mechanism", "directed function", "world", "flows"],
)
def test_continue_is_advised_just_where_it_is_accepted(arguments, keywords, victim, can_continue):
    keywords = keywords | crash_for_ever(victim)
    assert ('"continue"' in read_error(run, *arguments, **keywords)) == can_continue
    keywords["overrides"] = {"recovery.on_down": "continue"}
    if can_continue:
        assert run(*arguments, **keywords, warn=lambda text: None).passed
    else:
        assert read_error(run, *arguments, **keywords)


@pytest.mark.parametrize(
    ("agent", "keywords", "mode"),
    [
        (list_listeners, {}, "lockstep"),
        (list_listeners, {"faults": {"loss": 0.1}}, "virtual"),
        (greet, {}, "virtual"),
    ],
)
def test_the_mode_that_needs_less_memory_takes_these_agents(agent, keywords, mode, monkeypatch):
    monkeypatch.setenv("VICINAL_MEMORY", "200M")
    assert f"or use {mode}=True" in read_error(vicinal.run, nx.path_graph(100), agent, **keywords)
    monkeypatch.setenv("VICINAL_MEMORY", "unlimited")
    assert run(PATH, agent, **keywords, **{mode: True}).passed


def test_a_mechanism_with_links_is_sent_to_faults_in_a_mode_that_has_them():
    assert "faults=, as with virtual=True" in read_error(run, PATH, "consensus", **MEAN, links={"loss": 0.1})
    assert run(PATH, "consensus", **MEAN, faults={"loss": 0.1}, virtual=True).passed


def test_summary_is_advised_with_the_kind_of_a_public_good(monkeypatch):
    utility = {"theta": -1, "sigma": 8}  # its peak is at 4
    monkeypatch.setenv("VICINAL_MEMORY", "200M")
    crowd = dict.fromkeys(range(2000), utility)
    message = read_error(run, nx.star_graph(1999), "public-goods", utilities=crowd)
    name, kind = re.search(r'mechanism.name = "(.*?)".*environment.kind = "(.*?)"', message).groups()
    result = run(PATH, name, utilities=dict.fromkeys(range(3), utility), environment={"kind": kind})
    assert result.allocation[0] == pytest.approx([4], rel=1e-5)


def test_a_failed_certificate_keeps_the_rule_of_the_vote():
    ballots = [[1, 0, 0]] * 3 + [[0, 1, 0]] * 2 + [[0, 0, 1]]
    environment = {"alternatives": list("xyz"), "scores": dict(enumerate(ballots))}

    def vote(rounds):
        section = {"name": "apex-voting", "rule": "steady", "max_gain": 0.02, "rounds": rounds}
        return run(nx.star_graph(5), section, environment=environment)

    verdict = vote(50).verdict
    assert ("raise mechanism.rounds" in verdict, "rule" in verdict) == (True, False)
    assert vote(150).passed


def test_a_vote_that_is_cut_short_names_only_that_limit():
    environment = {"alternatives": list("xyz"), "scores": {i: [i % 3, (i + 1) % 3, 0.5] for i in range(5)}}
    cut = {"stopping.max_rounds": 10}
    verdict = run(nx.cycle_graph(5), "apex-voting", environment=environment, overrides=cut).verdict
    assert verdict.startswith("certificate")
    assert ("stopping.max_rounds" in verdict, "mechanism.rounds" in verdict) == (True, False)


def test_a_capacity_beside_the_cost_lets_a_supplier_trade():
    def trade(**capacity):
        supplier = {"cost": lambda s: s**2 / 2, **capacity}
        players = {"a": lambda d: 20 * d**0.5, "b": lambda d: 15 * d, "m": supplier, "n": supplier}
        return run(HUB, "proportional", utilities=players)

    with pytest.raises(vicinal.ScenarioError, match=r"m\.capacity: missing"):
        trade()
    result = trade(capacity=50)
    assert (result.passed, result.notices, result.allocation["m"][0] > 1) == (True, [], True)


def test_the_advised_relay_of_a_clearing_goes_beside_the_other_devices():
    devices = {0: VEHICLE, 2: VEHICLE}
    message = read_error(run, PATH, "clearing", utilities=devices, environment=DAY)
    assert "in utilities=" in message
    relay = ast.literal_eval(message.partition("a relay is ")[2])
    assert run(PATH, "clearing", utilities=devices | {1: relay}, environment=DAY).passed


def average_of_the_first_two(inputs):
    return (inputs[0] + inputs[1]) / 2


def average(config):
    x = config.private
    for _ in range(30):
        heard = yield vicinal.Say(x)
        x += sum(y - x for y in heard.broadcasts.values()) / 3
    return x


def test_an_expected_answer_may_skip_a_departed_agent():
    leave = {"event": [{"kind": "leave", "at": 0.01, "agents": [2]}]}
    keywords = {**MEAN, "expected": average_of_the_first_two, "faults": leave, "virtual": True}
    result = run(PATH, average, **keywords)
    assert (result.passed, result.not_judged) == (True, [2])


# The caller's language


def test_a_command_that_a_call_starts_speaks_the_language_of_that_call(monkeypatch):
    with spell_options_as_flags():
        of_command = inherit_spelling()
    for environment, expected in ((inherit_spelling(), "python"), (of_command, "command")):
        monkeypatch.setattr("os.environ", environment)
        with spell_options_as_flags():
            assert choose_spelling(command="command", python="python") == expected


@pytest.mark.extended("each call starts a process")
@pytest.mark.parametrize(
    ("keywords", "advice"),
    [
        ({"out": "taken"}, "another out="),
        ({"faults": {"drift": 0.1}}, "vicinal.run(..., virtual=True)"),
        ({"faults": {"event": [{"kind": "broker-kill", "at": 0.1}]}}, "use vicinal.run"),
        ({"requirements": ["-e ."]}, "requirements in "),
    ],
    ids=["out", "drift", "broker", "requirements"],
)
def test_compose_advises_no_flags(keywords, advice):
    Path("taken").mkdir()
    Path("taken/compose.yaml").write_text("services: {}\n")
    Path("greeter.py").write_text("async def greet(node):\n    node.broadcast(1)\n")
    Path("s.toml").write_text("topology.edges = [[0, 1]]\nmechanism.agent = 'greeter:greet'\n")
    message = read_error(vicinal.compose, "s.toml", **{"out": "project"} | keywords)
    assert advice in message
    assert not re.search(r"(?<![\w-])--[a-z]", message)


def test_the_command_advises_a_relay_in_toml(capsys):
    scenario = """
        topology.edges = [["a", "b"], ["b", "c"]]
        environment.capacities = [6.0]
        record.plot = false
        [utilities.agents]
        a = { theta = -1, sigma = 8 }
        c = { theta = -1, sigma = 12 }
    """
    Path("s.toml").write_text(scenario)
    assert main(["run", "s.toml", "--lockstep"]) == 2
    relay = re.search(r"a relay is (\{.*?\})", " ".join(capsys.readouterr().err.split()))[1]
    Path("s.toml").write_text(f"{scenario}b = {relay}")
    bounds = ["--set", "environment.floors.b=0", "--set", "environment.ceilings.b=0"]
    assert main(["run", "s.toml", "--lockstep", *bounds]) == 0


@pytest.mark.extended("two searches")
def test_the_command_advises_a_flag_that_works(capsys):
    Path("timed.py").write_text(
        "import time\nasync def agent(node):\n    node.broadcast(time.perf_counter())\n"
        "def holds(net):\n    return True\n"
    )
    agent = "agent = 'timed:agent', always = ['timed:holds']"
    Path("s.toml").write_text(f"topology.edges = [[0, 1]]\nmechanism = {{ {agent}, duration = 1 }}\n")
    search = ["simulate", "s.toml", "--explore", "--steps", "500"]
    assert main(search) != 0
    advice = re.search(r"with (--set) (\S+),", " ".join(capsys.readouterr().err.split()))
    assert main([*search, *advice.groups()]) == 0
