"""The key ``mechanism.agent`` names a user's function, and a run stores it under other keys."""

import json
import re
import sys
from pathlib import Path

import jsonschema
import networkx as nx
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.errors import UserError
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._authoring.schema import build_schema

CODE = """
import asyncio
import vicinal

def senders(config):
    heard = yield vicinal.Say([config.agent])
    return list(heard.broadcasts.values())

def degree(config):
    yield vicinal.Say()
    return len(config.in_neighbours)

async def greet(node):
    for _ in range(5):
        node.broadcast(node.id)
        await asyncio.sleep(0.1)
    return node.id

def wrapped(node):
    return greet(node)

class Greeter:
    def __init__(self, node):
        self.node = node

    async def run(self):
        return [repr(self.node), type(self.node).__name__, type(self.node.store).__name__]

async def hang_up(reader, writer):
    writer.write(b"12345678")
    writer.close()

async def read_once(node):
    await asyncio.start_server(hang_up, port=7000)
    await asyncio.sleep(0.1)
    reader, writer = await asyncio.open_connection(str(node.neighbours[0]), 7000)
    assert len(await reader.read(8)) == 8
    await asyncio.sleep(9)

def holds(net):
    return True
"""
TOPOLOGY = {"edges": [[2, 10], [10, 1], [1, 2]], "directed": True}
# Messages follow the arrows between integer nodes.
SENDERS = {2: [[1]], 10: [[2]], 1: [[10]]}


@pytest.fixture(autouse=True)
def write(tmp_path, monkeypatch):
    """Return a function that writes the scenario ring.toml with these lines in ``[mechanism]``."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "ring_agents.py").write_text(CODE)

    def write_scenario(*lines):
        head = f"topology = {{ edges = {TOPOLOGY['edges']}, directed = true }}\nrecord.plot = false"
        (tmp_path / "ring.toml").write_text("\n".join([head, "[mechanism]", *lines]))
        return "ring.toml"

    yield write_scenario
    sys.modules.pop("ring_agents", None)


@pytest.mark.parametrize(("function", "name"), [("senders", "protocol"), ("greet", "async")])
def test_a_run_stores_other_keys_and_reads_them_again(write, function, name):
    loaded = load_scenario(write(f'agent = "ring_agents:{function}"'))
    stored = {"name": name, "function": f"ring_agents:{function}", "native": True, "keep_arrays": True}
    assert stored.items() <= loaded.resolved()["mechanism"].items()
    Path("resolved.json").write_text(json.dumps(loaded.resolved()))
    assert load_scenario("resolved.json").hash == loaded.hash


@pytest.mark.parametrize("key", ["function", "native", "keep_arrays"])
def test_a_user_may_not_write_the_stored_keys(write, key):
    section = {"agent": "ring_agents:senders"}
    value = "ring_agents:senders" if key == "function" else True
    calls = [
        lambda: load_scenario(write('agent = "ring_agents:senders"', f"{key} = {json.dumps(value)}")),
        lambda: load_scenario(write('agent = "ring_agents:senders"'), {f"mechanism.{key}": value}),
        lambda: vicinal.run({"topology": TOPOLOGY, "mechanism": section | {key: value}}),
        lambda: vicinal.run(TOPOLOGY["edges"], section | {key: value}),
    ]
    for call in calls:
        with pytest.raises(ScenarioError, match=rf"mechanism\.{key}: unknown key.*agent = "):
            call()


def test_every_way_to_name_the_agent_gives_its_options(write):
    section = {"agent": "ring_agents:senders"}
    override = {"mechanism.agent": "ring_agents:senders"}

    def run(source, *agent, **options):
        return vicinal.run(source, *agent, lockstep=True, plot=False, **options).values

    assert run(write('agent = "ring_agents:senders"'), expected=SENDERS) == SENDERS
    assert run({"topology": TOPOLOGY, "mechanism": section}) == SENDERS
    assert run(nx.DiGraph(TOPOLOGY["edges"]), section) == SENDERS
    assert run(write(), overrides=override) == SENDERS
    assert run(write('agent = "missing:agent"'), overrides=override) == SENDERS
    assert run(write('name = "async"', 'agent = "ring_agents:greet"'), overrides=override) == SENDERS


def test_a_class_is_an_async_agent_whose_node_has_its_public_name(write):
    result = vicinal.run(write('agent = "ring_agents:Greeter"'), virtual=True)
    assert result.values[10] == ["<Node 10>", "Node", "Store"]


def test_the_scenarios_own_options_win(write):
    scenario = write('agent = "ring_agents:senders"')
    assert not load_scenario(scenario, "synchrony.exact=false").spec.synchrony.exact


def test_a_function_of_neither_kind_is_async_if_it_has_a_duration(write):
    assert (
        load_scenario(write('agent = "ring_agents:wrapped"', "duration = 1")).spec.mechanism.name == "async"
    )


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        (['agent = "ring_agents:sender"'], "mechanism.agent: "),
        (["agent = 3"], "mechanism.agent: got 3"),
        (['name = "async"'], "mechanism.agent: missing"),
        (['agent = "ring_agents:degree"', "rule = 1"], "mechanism.rule: unknown key"),
    ],
)
def test_mistakes_name_no_stored_key(write, lines, message):
    with pytest.raises(ScenarioError, match=re.escape(message)) as caught:
        load_scenario(write(*lines))
    assert not re.search(r"native|mechanism\.function", str(caught.value))


def test_show_prints_the_key_as_it_was_written(write, capsys):
    assert main(["show", write('agent = "ring_agents:senders"')]) == 0
    shown = capsys.readouterr().out
    assert 'agent = "ring_agents:senders"' in shown
    assert "native" not in shown


@pytest.mark.extended("loads every mechanism")
def test_the_schema_checks_the_keys_beside_it():
    validator = jsonschema.Draft202012Validator(build_schema())

    def is_valid(**section):
        return validator.is_valid({"topology": TOPOLOGY, "mechanism": section})

    assert is_valid(agent="a:b", rules={"step": 1})
    assert is_valid(agent="a:b", duration=1)
    assert not is_valid(name="protocol", function="a:b")
    assert not is_valid(agent="a:b", native=True)
    assert not is_valid(agent="a:b", duraton=1)
    assert not is_valid(name="async")


@pytest.mark.extended("repeats a seed in another process")
@pytest.mark.parametrize(("without", "struck"), [("loss", {"hold", "stall"}), ("delay,pause", set())])
def test_exploring_holds_and_stalls_unless_they_are_left_out(write, capsys, without, struck):
    scenario = write('agent = "ring_agents:greet"', "duration = 1", 'always = ["ring_agents:holds"]')
    assert main(["simulate", scenario, "--explore", "--steps=3000", f"--without={without}", "--json"]) == 0
    faults = json.loads(capsys.readouterr().out)["faults"]
    assert {kind for kind in ("hold", "stall") if faults.get(kind)} == struck


@pytest.mark.extended("repeats a seed in another process")
def test_exploring_intercepted_sockets_tries_short_reads(write, capsys):
    scenario = write('agent = "ring_agents:read_once"', "duration = 1", "intercept = true")
    words = ["--explore", "--steps=3000", "--without=loss,delay,crash,pause", "--set=topology.directed=false"]
    assert main(["simulate", scenario, *words]) == 1
    assert "short read of" in capsys.readouterr().out


def test_errors_name_arguments_in_python_and_flags_on_the_command_line(write, capsys):
    scenario = write('agent = "ring_agents:greet"')
    assert main(["run", scenario, "--lockstep"]) == 2
    assert main(["run", scenario, "--set", "mechanism.fifo=--virtual"]) == 2
    printed = " ".join(capsys.readouterr().err.split())
    assert "expected --virtual" in printed
    assert "(from --set mechanism.fifo)" in printed
    with pytest.raises(UserError, match=r"^lockstep=True: .* expected virtual=True$"):
        vicinal.run(scenario, lockstep=True)
    with pytest.raises(ScenarioError, match=re.escape('got "--virtual" (from overrides=)')):
        vicinal.run(scenario, overrides={"mechanism.fifo": "--virtual"})
    with pytest.raises(ScenarioError, match=re.escape("got -1 (from duration=)")):
        vicinal.run(scenario, duration=-1)
