"""Test that a failed run shows and stores where the user's code has failed, or is waiting."""

import asyncio
import bdb
import dataclasses
import inspect
import json
import traceback
from pathlib import Path

import pytest

import vicinal
from vicinal import Failure, Simulation
from vicinal._cli import entry_point
from vicinal.mechanisms import Say
from vicinal.node._process import report_format
from vicinal.node._user_code.source_files import ModuleChanged
from vicinal.node.protocol._exceptions.user_traceback import MAX_TRACEBACK_CHARACTERS, format_user_traceback
from vicinal.topologies import ScenarioError

PAIR = [("a", "b")]
IN_PROCESSES = [pytest.mark.processes, pytest.mark.extended("starts real processes")]


@pytest.fixture(autouse=True)
def _work_alone(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))  # a dependency also installs `tests`


def row(rows, k):
    return rows[k]


def average(config):
    yield Say(1.0)
    row([1.0], 0)
    row([1.0], 2 if config.agent == "b" else 0)
    yield Say(1.0)


async def look_up(node):
    row([1.0], 2 if node.id == "b" else 0)


def quit_debugger(config):
    yield Say(1.0)
    raise bdb.BdbQuit  # as `breakpoint()` does without a terminal


def assert_shows_both_calls(text):
    caller, callee = text.index("row([1.0], 2 if "), text.index("return rows[k]")
    assert caller < callee < text.index("IndexError: list index out of range", callee)


@pytest.mark.parametrize("flag", ["--lockstep", "--virtual", pytest.param("--quiet", marks=IN_PROCESSES)])
def test_the_command_prints_and_stores_the_traceback(flag, capsys):
    function = f"{__name__}:average"
    scenario = {"topology": {"edges": PAIR}, "mechanism": {"name": "protocol", "agent": function}}
    Path("wrong.json").write_text(json.dumps(scenario))
    assert entry_point.main(["run", "wrong.json", flag, "--out=run"]) == 1
    stored = json.loads(Path("run/failed.json").read_text())
    assert_shows_both_calls(stored["traceback"])
    assert stored["traceback"].count('File "') == 2, "vicinal's own frames are left out"
    assert "Traceback" not in stored["error"]
    assert f"{stored['traceback']}\nvicinal: {stored['error']}\n" in capsys.readouterr().err


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_python_shows_the_traceback_of_an_async_agent_in_a_process():
    with pytest.raises(vicinal.RunFailed) as raised:
        vicinal.run(PAIR, look_up)
    assert_shows_both_calls("".join(traceback.format_exception(raised.value)))


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_a_breakpoint_in_a_process_advises_lockstep():
    with pytest.raises(vicinal.RunFailed, match=r"use breakpoint\(\) in lockstep"):
        vicinal.run(PAIR, quit_debugger)


def test_the_traceback_has_the_users_chain_and_fits_into_a_report():
    def fail():
        try:
            row([], 0)
        except IndexError as error:
            raise ValueError("x" * 10**6) from error

    with pytest.raises(ValueError, match="x") as raised:
        fail()
    text = format_user_traceback(raised.value)
    assert text.index("return rows[k]") < text.index("direct cause") < text.index("ValueError: xxx")
    assert len(text) < MAX_TRACEBACK_CHARACTERS + 10
    payload = report_format.encode_report(report_format.FAILED, {"error": "", "traceback": text})
    assert report_format.decode_report(payload, "a")[1]["traceback"] == text


def list_frames(error):
    return [frame.name for frame in traceback.extract_tb(error.__traceback__)]


def run_average(**options):
    vicinal.run(PAIR, average, **options)


def simulate_look_up():
    Simulation(PAIR, look_up).run()


@pytest.mark.parametrize(
    ("call", "options", "agent"),
    [
        (run_average, {"lockstep": True}, "average"),
        (run_average, {"virtual": True}, "average"),
        (simulate_look_up, {}, "look_up"),
    ],
)
def test_an_agents_error_fits_on_a_screen_and_ends_where_a_debugger_should_open(call, options, agent):
    with pytest.raises((vicinal.RunFailed, Failure)) as raised:
        call(**options)
    assert list_frames(raised.value)[1:] == [call.__name__, agent, "row"]
    assert raised.traceback[-1].locals["k"] == 2
    cause = raised.value
    while cause.__cause__ is not None:
        cause = cause.__cause__
    assert (type(cause), list_frames(cause)) == (IndexError, [agent, "row"])
    assert "".join(traceback.format_exception(raised.value)).count(str(Path(vicinal.__file__).parent)) == 0


@pytest.mark.parametrize(
    "call",
    [
        lambda: vicinal.run(PAIR, average, private={"c": 1}),
        lambda: vicinal.run(PAIR, average, tolerance=1),
        lambda: vicinal.sweep("star-9", jobs=0),
        lambda: vicinal.compare("star-9", ["none"]),
        lambda: vicinal.run(PAIR, look_up, duration=-1),
        lambda: Simulation(PAIR, look_up, duration=-1),
    ],
)
def test_a_refused_argument_shows_only_the_call(call):
    with pytest.raises((ScenarioError, vicinal.UserError, TypeError, ValueError)) as raised:
        call()
    assert list_frames(raised.value)[1:] == ["<lambda>"]


@pytest.mark.parametrize("broken", ["runner.api.conclude_run", "_functions.function_agent.start_protocol"])
def test_a_bug_of_vicinal_keeps_its_whole_traceback(broken, monkeypatch):
    def idle(config):
        yield Say()

    monkeypatch.setattr(f"vicinal.{broken}", None)  # vicinal's own line then raises a TypeError
    with pytest.raises((TypeError, vicinal.RunFailed), match=r"(not|must be) callable") as raised:
        vicinal.run(PAIR, idle, lockstep=True)
    assert "run_blocking" in list_frames(raised.value)


@dataclasses.dataclass(frozen=True)
class Overload(Exception):
    amperes: int


def test_an_exception_that_refuses_assignments_stays_the_cause():
    async def overload(node):
        raise Overload(17)

    with pytest.raises(Failure, match="raised Overload: 17") as raised:
        Simulation(PAIR, overload).run()
    assert list_frames(raised.value.__cause__) == ["overload"]


@pytest.mark.parametrize("function", [vicinal.run, vicinal.compare, Simulation])
def test_short_tracebacks_hide_no_arguments(function):
    assert "private" in inspect.getfullargspec(function).kwonlyargs


def test_advice_on_a_condition_follows_the_time_of_its_error():
    async def idle(node):
        node.state["x"] = 1

    with pytest.raises(AttributeError, match=r"raised this at [\d.]+ s\.\nSnapshot has the attributes"):
        Simulation(PAIR, idle, always=[lambda net: net.values]).run()


def test_the_switch_shows_every_frame(monkeypatch, capsys):
    monkeypatch.setenv("VICINAL_TRACEBACK", "full")
    with pytest.raises(vicinal.RunFailed) as raised:
        run_average(lockstep=True)
    assert "run_blocking" in list_frames(raised.value)
    assert "run_agent" in format_user_traceback(raised.value)
    assert entry_point.main(["run", "missing.toml"]) == 2
    assert "in _dispatch_command" in capsys.readouterr().err


def test_a_refusal_inside_an_agent_prints_no_traceback(capsys):
    function = f"{__name__}:import_edited_module"
    scenario = {"topology": {"edges": PAIR}, "mechanism": {"name": "protocol", "agent": function}}
    Path("edited.json").write_text(json.dumps(scenario))
    assert entry_point.main(["run", "edited.json", "--virtual", "--quiet"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert "helper.py changed during the run" in line


def import_edited_module(config):
    yield Say()
    raise ModuleChanged("helper.py changed during the run")


async def await_reply(node):
    await node.receive()


async def deadlock(node):
    if node.id == "c":
        await asyncio.Event().wait()
    if node.id != "d":
        await await_reply(node)


def all_done(net):
    return len(net.results) == 4


PATH = [("a", "b"), ("b", "c"), ("c", "d")]
FIRST = deadlock.__code__.co_firstlineno
AWAIT_REPLY = f"await_reply ({__file__}, line {await_reply.__code__.co_firstlineno + 1})"
WAITS = [
    f"agents a and b wait in {AWAIT_REPLY}, called from deadlock ({__file__}, line {FIRST + 4})",
    f"agent c waits in deadlock ({__file__}, line {FIRST + 2})",
]


@pytest.mark.parametrize(
    "run",
    [
        pytest.param(lambda *given, **more: Simulation(*given, **more).run(), id="simulation"),
        pytest.param(vicinal.run, id="processes", marks=IN_PROCESSES),
    ],
)
def test_a_failed_eventually_says_where_each_unfinished_agent_waits(run):
    with pytest.raises(Failure) as raised:
        run(PATH, deadlock, duration=0.5, eventually=[all_done])
    assert [line for line in str(raised.value).splitlines() if " wait" in line] == WAITS
    assert " wait" not in raised.value.reason, "the reason does not depend on where the files lie"


def test_a_scenario_gives_the_waits_as_notices():
    mechanism = {"name": "async", "agent": f"{__name__}:deadlock", "duration": 0.5}
    scenario = {
        "topology": {"edges": PATH},
        "mechanism": mechanism | {"eventually": [f"{__name__}:all_done"]},
    }
    result = vicinal.run(scenario, virtual=True, plot=False)
    assert not result.passed
    assert [notice for notice in result.notices if " wait" in notice] == WAITS
