"""Test that the user's own text stays as it is, while vicinal's words call agents by their nodes."""

import asyncio

import pytest

import vicinal
from vicinal import Failure, Simulation
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError

BUSES = [("Bus 1", "Bus 2")]  # with the ids Bus_1 and Bus_2
TEXT = "no column Bus_1 in the table"
IN_PROCESSES = [pytest.mark.processes, pytest.mark.extended("starts processes")]


def run(protocol, **options):
    return vicinal.run(BUSES, protocol, **options)


MODULE = """
from vicinal import Say

def in_rounds(config):
    yield Say()
    if config.agent == "Bus 1":
        raise ValueError(config.rules["text"])

async def at_once(node):
    if node.id == "Bus 1":
        raise ValueError(node.rules["text"])
"""
SCENARIO = """
topology.edges = [["Bus 1", "Bus 2"]]
mechanism = {{ agent = "raising:{function}", rules.text = "{text}" }}
"""


async def raise_at_once(node):
    if node.id == "Bus 1":
        raise ValueError(node.rules["text"])


@pytest.mark.parametrize(
    ("function", "mode", "text"),
    [
        ("in_rounds", {"lockstep": True}, TEXT),
        ("in_rounds", {"lockstep": True}, "Bus_1"),
        ("in_rounds", {"virtual": True}, TEXT),
        ("at_once", {"virtual": True}, TEXT),
        pytest.param("in_rounds", {}, TEXT, marks=IN_PROCESSES),
    ],
)
def test_an_exception_keeps_its_text(function, mode, text, tmp_path):
    (tmp_path / "raising.py").write_text(MODULE)
    (tmp_path / "buses.toml").write_text(SCENARIO.format(function=function, text=text))
    with pytest.raises(vicinal.RunFailed, match=f"agent Bus 1.*ValueError: {text} "):
        vicinal.run(tmp_path / "buses.toml", **mode)


@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_an_exception_keeps_its_text_in_async_processes():
    with pytest.raises(vicinal.RunFailed, match=f"agent Bus 1.*ValueError: {TEXT}"):
        run(raise_at_once, rules={"text": TEXT}, duration=5)


def return_text(config):
    yield vicinal.Say()
    return TEXT


def complain(*_):
    raise AssertionError(TEXT)


def test_a_condition_keeps_its_text_in_the_result_and_in_a_check(tmp_path, capsys):
    overrides = {"mechanism.eventually": [f"{__name__}:complain"]}
    result = run(return_text, lockstep=True, overrides=overrides, out=tmp_path / "run")
    assert [(check.flaw, type(check.flaw)) for check in result.checks if check.flaw] == [(TEXT, str)]
    assert main(["check", str(tmp_path / "run")]) == 1
    assert "Bus_1" in capsys.readouterr().out


def test_a_wrong_value_keeps_its_text():
    result = run(return_text, lockstep=True, expected={"Bus 1": "other", "Bus 2": TEXT})
    assert "agent Bus 1" in repr(result)
    assert TEXT in repr(result)


def test_the_function_for_the_answer_keeps_its_text():
    with pytest.raises(ScenarioError, match=TEXT):
        run(return_text, lockstep=True, expected=complain)


def test_a_diagram_keeps_messages_and_names_the_nodes_of_faults():
    async def agent(node):
        await asyncio.sleep(0.1)
        node.broadcast(f"{node.id} to Bus_1 now")
        await asyncio.sleep(1)

    simulation = Simulation([("Узел A", "Bus 1")], agent, eventually=[complain])
    simulation.hold("Узел A", "Bus 1")
    with pytest.raises(Failure) as caught:
        simulation.run()
    assert caught.value.reason == TEXT
    assert "hold 'Узел A to Bus_1 now' to Bus 1" in caught.value.diagram
    assert "'Bus 1 to Bus_1 now'" in caught.value.diagram
