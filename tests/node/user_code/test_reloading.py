"""Test when a module that a script has imported and configured is run again."""

import contextvars
import gc
import importlib
import importlib.util
import os
import py_compile
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType

import pytest

import vicinal
from vicinal.node._user_code.given_code import keep_given_code

SOURCE = """
from vicinal.mechanisms import Say
STEP = 1
def step(config):
    yield Say()
    return STEP
"""
LONG_AGO = 1_000_000_000


@pytest.fixture
def source(tmp_path, monkeypatch):
    """Return a module's file, whose bytecode Python does not replace."""
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.syspath_prepend(tmp_path)
    path = tmp_path / "stepping.py"
    edit(path, SOURCE, LONG_AGO)
    os.utime(py_compile.compile(str(path)), (LONG_AGO, LONG_AGO))
    yield path
    del sys.modules["stepping"]


def edit(path, text, seconds):
    Path(path).write_text(text)
    os.utime(path, (seconds, seconds))


def run_step():
    return vicinal.run([("a", "b")], agent={"agent": "stepping:step"}, lockstep=True, plot=False).values["a"]


def test_an_edit_before_the_import_leaves_the_scripts_setting(source):
    edit(source, SOURCE + "# a comment\n", LONG_AGO + 60)
    module = importlib.import_module("stepping")
    module.STEP = 2
    assert (run_step(), module.STEP) == (2, 2)


def test_an_edit_after_the_import_takes_effect(source):
    importlib.import_module("stepping")
    edit(source, SOURCE.replace("= 1", "= 3"), time.time())
    assert run_step() == 3


def test_a_quick_edit_that_python_has_missed_takes_effect(source):
    edit(source, SOURCE.replace("= 1", "= 3"), LONG_AGO + 0.5)
    assert importlib.import_module("stepping").STEP == 1
    assert run_step() == 3


def test_an_edited_function_takes_effect_where_python_writes_no_bytecode(source):
    Path(importlib.util.cache_from_source(source)).unlink()
    importlib.import_module("stepping")
    edit(source, SOURCE.replace("return STEP", "return 3 * STEP"), time.time())
    assert run_step() == 3


def test_a_file_that_the_module_writes_causes_no_reload(source):
    writing = "    __import__('pathlib').Path(__file__).with_name('steps.log').write_text(str(STEP))\n"
    edit(source, SOURCE.replace("    return", f"{writing}    return"), LONG_AGO + 60)
    module = importlib.import_module("stepping")
    for step in (2, 3, 4, 5):
        module.STEP = step
        assert run_step() == step


@pytest.mark.parametrize("is_before_first_run", [True, False])
@pytest.mark.parametrize("default", ["1", "abs(-1)"])
def test_an_edit_that_would_lose_an_assigned_value_is_refused_with_advice_that_works(
    source, default, is_before_first_run
):
    text = SOURCE.replace("= 1", f"= {default}")
    edit(source, text, LONG_AGO + 60)
    module = importlib.import_module("stepping")
    if is_before_first_run:
        module.STEP = 2
    run_step()
    if not is_before_first_run:
        module.STEP = 2
    edit(source, text.replace("return STEP", "return 10 * STEP"), time.time())
    for _ in range(2):
        with pytest.raises(vicinal.ScenarioError, match=r"stepping\.STEP.*importlib\.reload\(stepping\)"):
            run_step()
    assert module.STEP == 2
    importlib.reload(module)
    module.STEP = 2
    assert [run_step(), run_step()] == [20, 20]


def test_variables_that_the_module_changes_itself_allow_a_reload(source):
    own = """
SEEN = [0]
READY = False
def prepare():
    global READY
    READY = True
    SEEN.append(1)
"""
    edit(source, SOURCE + own, LONG_AGO + 60)
    module = importlib.import_module("stepping")
    run_step()
    module.prepare()
    edit(source, SOURCE.replace("= 1", "= 3") + own, time.time())
    assert (run_step(), module.STEP) == (3, 3)


@pytest.mark.parametrize(
    "own",
    [
        "import heapq\nCOSTS = [3, 1]\nheapq.heapify(COSTS)",
        "LINES = {'a': [1]}\nLINES['a'].append(2)",
        "CARS = [{'kw': 1}]\nfor car in CARS:\n    car['kwh'] = 2",
        "CARS = {'a': {'kw': 1}}\ndef prepare():\n    CARS['a']['kw'] = 2\nprepare()",
        "CARS = {'a': 1, 'b': 2}\ndel CARS['a']",
        "pi = 3\nfrom math import pi",
        "pi = 3\nfrom math import *",
    ],
)
def test_what_the_import_itself_changes_is_no_assigned_value(source, own):
    edit(source, SOURCE + own, LONG_AGO + 60)
    importlib.import_module("stepping")
    run_step()
    edit(source, SOURCE.replace("return STEP", "return 3 * STEP") + own, time.time())
    assert run_step() == 3


def test_a_changed_entry_of_a_table_that_the_import_reads_is_not_lost(source):
    text = SOURCE + "LIMITS = {'kw': 1}\nCOUNT = len(LIMITS)"
    edit(source, text, LONG_AGO + 60)
    module = importlib.import_module("stepping")
    run_step()
    module.LIMITS["kw"] = 2
    edit(source, text + "\n# a comment", time.time())
    with pytest.raises(vicinal.ScenarioError, match=r"stepping\.LIMITS"):
        run_step()


@pytest.mark.parametrize("is_assigned", [False, True])
def test_an_edit_after_the_programs_own_reload_is_refused_only_for_an_assigned_value(source, is_assigned):
    module = importlib.import_module("stepping")
    run_step()
    text = SOURCE.replace("= 1", "= 20")
    edit(source, text, LONG_AGO + 60)
    importlib.reload(module)
    edit(source, text.replace("return STEP", "return 3 * STEP"), time.time())
    if is_assigned:
        module.STEP = 5
        with pytest.raises(vicinal.ScenarioError, match=r"reset stepping\.STEP, which"):
            run_step()
    else:
        assert run_step() == 60


@pytest.mark.parametrize("mistake", ["(22", "1 / 0"])
def test_a_module_with_an_error_stays_as_it_was_until_it_is_mended(source, mistake):
    module = importlib.import_module("stepping")
    run_step()
    edit(source, SOURCE.replace("= 1", f"= {mistake}"), time.time())
    for _ in range(2):
        with pytest.raises(vicinal.ScenarioError, match="importing it raised"):
            run_step()
    assert module.STEP == 1
    edit(source, SOURCE.replace("= 1", "= 333"), time.time())
    assert vicinal.run([(0, 1)], module.step, lockstep=True).values[0] == 333
    assert importlib.reload(module).STEP == 333


WAITING = """
import threading
import vicinal
STEP = 1
halfway, go_on = threading.Event(), threading.Event()
def step(config):
    yield vicinal.Say()
    if config.rules.get("waits"):
        halfway.set()
        assert go_on.wait(200)
    return STEP
"""


def test_a_call_keeps_its_code_while_another_one_uses_the_edited_module(source):
    edit(source, WAITING, LONG_AGO + 60)
    module = importlib.import_module("stepping")
    with ThreadPoolExecutor() as pool:
        first = pool.submit(vicinal.run, [(0, 1)], module.step, rules={"waits": True}, lockstep=True)
        go_on = module.go_on
        try:
            assert module.halfway.wait(200)
            edit(source, WAITING.replace("= 1", "= 100"), time.time())
            assert vicinal.run([(0, 1)], module.step, lockstep=True).values[0] == 100
        finally:
            go_on.set()
        assert first.result().values == {0: 1, 1: 1}
    assert (run_step(), module.STEP) == (100, 100)
    module.STEP = 7
    assert run_step() == 7


def import_without_bytecode(source, text=SOURCE):
    Path(importlib.util.cache_from_source(source)).unlink()
    edit(source, text, time.time())
    return importlib.import_module("stepping")


@pytest.mark.parametrize("constant", ["3", "6 // 2"])
def test_a_constant_that_is_edited_without_a_trace_is_not_taken_for_an_assigned_value(source, constant):
    module = import_without_bytecode(source)
    edit(source, SOURCE.replace("= 1", f"= {constant}"), time.time())
    for _ in range(2):
        with pytest.raises(vicinal.ScenarioError, match=r"stepping\.STEP.*importlib\.reload\(stepping\)"):
            run_step()
    importlib.reload(module)
    assert run_step() == 3


def test_an_edited_method_takes_effect_where_python_writes_no_bytecode(source):
    text = SOURCE.replace("return STEP", "return Rule().apply()") + "class Rule:\n def apply(self): return 1"
    import_without_bytecode(source, text)
    edit(source, text.replace("return 1", "return 3"), time.time())
    assert run_step() == 3


def test_a_module_that_was_just_written_keeps_the_callers_values(source, monkeypatch):
    module = import_without_bytecode(source, SOURCE.replace("return STEP", "return STEP * N") + "N = 1")
    module.STEP = 2
    monkeypatch.setattr(module, "N", 5)
    assert run_step() == 10


def test_a_name_that_the_program_only_looks_up_is_no_assigned_value(source):
    module = importlib.import_module("stepping")
    assert hasattr(module, "step")
    assert getattr(module, "Say", None)
    assert run_step() == 1
    edit(source, SOURCE.replace("= 1", "= 3"), time.time())
    assert run_step() == 3


def test_an_assignment_before_the_programs_own_reload_is_forgotten(source):
    text = SOURCE.replace("= 1", "= abs(-1)")
    edit(source, text, LONG_AGO + 60)
    module = importlib.import_module("stepping")
    module.STEP = module.STEP + 2
    assert run_step() == 3
    importlib.reload(module)
    assert run_step() == 1
    edit(source, text.replace("return STEP", "return 10 * STEP"), time.time())
    assert run_step() == 10


def test_the_advice_works_for_a_value_that_the_calling_code_does_not_show(source):
    module = import_without_bytecode(source)
    vars(module).update(STEP=2)
    with pytest.raises(vicinal.ScenarioError, match=r"importlib\.reload\(stepping\)"):
        run_step()
    vars(importlib.reload(module)).update(STEP=2)
    assert [run_step(), run_step()] == [2, 2]


def test_a_value_that_is_assigned_and_an_edit_before_the_first_run_are_both_kept(source):
    module = importlib.import_module("stepping")
    module.STEP = 2
    edit(source, SOURCE.replace("return STEP", "return 10 * STEP"), time.time())
    for _ in range(2):
        with pytest.raises(vicinal.ScenarioError, match=r"reset stepping\.STEP"):
            run_step()
    importlib.reload(module)
    module.STEP = 2
    assert run_step() == 20


@pytest.mark.extended("starts IPython")
def test_a_value_that_an_earlier_cell_has_assigned_is_not_lost(source):
    importlib.import_module("stepping")
    edit(source, SOURCE.replace("= 1", "= abs(-1)"), LONG_AGO + 60)
    run = "print(vicinal.run([(0, 1)], model.step, lockstep=True, out=False).values)"
    append = f"open({str(source)!r}, 'a').write('#')"
    cells = ["import vicinal, stepping as model", "model.STEP = 2", run, append, run]
    program = f"import IPython\nfor x in {cells}: IPython.InteractiveShell.instance().run_cell(x, True)"
    variables = os.environ | {"IPYTHONDIR": str(source.parent), "PYTHONPATH": str(source.parent)}
    shown = subprocess.check_output([sys.executable, "-B", "-c", program], env=variables, text=True)
    assert "{0: 2, 1: 2}" in shown
    assert "would reset stepping.STEP" in shown


def test_another_function_of_a_reloaded_module_causes_no_second_reload(source):
    text = SOURCE + "def other(config):\n    return (yield from step(config))\n"
    edit(source, text, LONG_AGO + 60)
    module = importlib.import_module("stepping")
    vicinal.run([(0, 1)], module.other, lockstep=True)
    edit(source, text.replace("= 1", "= 3"), time.time())
    assert run_step() == 3
    module.STEP = 5
    assert vicinal.run([(0, 1)], module.other, lockstep=True).values[0] == 5


TICKING = f"""{SOURCE}
import asyncio
async def tick(node):
    while True:
        node.state["step"] = STEP
        await asyncio.sleep(1)
"""


@pytest.fixture
def ticking(source):
    edit(source, TICKING, LONG_AGO + 60)
    module = importlib.import_module("stepping")
    run_step()
    return module


def test_a_paused_simulation_keeps_its_code_within_its_block(source, ticking):
    with vicinal.Simulation([(0, 1)], ticking.tick) as sim:
        sim.advance(2)
        edit(source, TICKING.replace("= 1", "= 100"), time.time())
        assert run_step() == 100
        sim.advance(2)
        assert sim.states[0] == {"step": 1}
    assert (run_step(), ticking.STEP) == (100, 100)


def test_a_paused_simulation_without_a_block_names_the_reload(source, ticking):
    sim = vicinal.Simulation([(0, 1)], ticking.tick)
    sim.advance(2)
    edit(source, TICKING.replace("= 1", "= 100"), time.time())
    assert (run_step(), ticking.STEP) == (100, 100)
    with pytest.raises(RuntimeError, match="reloaded stepping after an edit"):
        sim.advance(2)


PAUSED_SCRIPT = """
import asyncio, importlib, stepping, vicinal
from stepping import read_step

async def count(node):
    {first}
    for node.state["count"] in range(9):
        await asyncio.sleep(1)

sim = vicinal.Simulation([(0, 1)], count, {options})
sim.advance(2)
{then}
"""


def pause_across_reload(source, monkeypatch, first="", options="", then=""):
    """Return a script's paused simulation, after a run has reloaded a module that the script imports."""
    text = f"{SOURCE}def read_step(*arguments):\n    return STEP > 0\n"
    edit(source, text, LONG_AGO + 60)
    run_step()
    monkeypatch.setitem(sys.modules, "__main__", script := ModuleType("__main__"))
    exec(PAUSED_SCRIPT.format(first=first, options=options, then=then), vars(script))
    edit(source, text.replace("= 1", "= 100"), time.time())
    assert (run_step(), script.stepping.STEP) == (100, 100)
    return script.sim


def test_a_paused_simulation_goes_on_after_the_reload_of_a_module_that_it_does_not_use(source, monkeypatch):
    sim = pause_across_reload(source, monkeypatch)
    sim.advance(2)
    importlib.reload(sys.modules["stepping"])
    assert sim.run().states[0] == {"count": 8}


@pytest.mark.parametrize(
    "use",
    [
        {"first": "stepping.STEP"},
        {"first": "read_step()"},
        {"first": "from stepping import STEP"},
        {"first": "kept = importlib.import_module('stepping')"},
        {"options": "always=[read_step]"},
        {"options": "eventually=[lambda snapshot: stepping.STEP > 0]"},
        {"then": "sim.states[0]['rule'] = read_step"},
    ],
    ids=str,
)
def test_a_paused_simulation_names_the_reload_of_a_module_that_it_reaches(source, monkeypatch, use):
    with pytest.raises(RuntimeError, match="reloaded stepping after an edit"):
        pause_across_reload(source, monkeypatch, **use).advance(2)


def test_a_value_that_is_assigned_while_a_copy_is_in_use_is_not_ignored(source, ticking):
    with vicinal.Simulation([(0, 1)], ticking.tick) as sim:
        sim.advance(2)
        edit(source, TICKING.replace("return STEP", "return 10 * STEP"), time.time())
        assert run_step() == 10
        ticking.STEP = 2
        for _ in range(2):
            with pytest.raises(vicinal.ScenarioError, match=r"reset stepping\.STEP"):
                run_step()
        importlib.reload(ticking)
        ticking.STEP = 2
        assert run_step() == 20


def test_a_value_that_is_assigned_to_the_copy_is_used(source, ticking):
    with vicinal.Simulation([(0, 1)], ticking.tick) as sim:
        sim.advance(2)
        edit(source, TICKING.replace("return STEP", "return 10 * STEP"), time.time())
        run_step()
    importlib.import_module("stepping").STEP = 2
    assert run_step() == 20


def test_a_run_keeps_its_code_although_its_agent_starts_another_run_after_an_edit(source):
    nesting = """
def outer(config):
    yield Say()
    return [between(), STEP]
def between():
    import pathlib, vicinal
    file = pathlib.Path(__file__)
    file.write_text(file.read_text().replace("STEP = " + "1", "STEP = 33"))
    return vicinal.run([(0, 1)], step, lockstep=True, out=False).values[0]
"""
    edit(source, SOURCE + nesting, LONG_AGO + 60)
    module = importlib.import_module("stepping")
    assert vicinal.run([(0, 1)], module.outer, lockstep=True, out=False).values == {0: [33, 1], 1: [33, 1]}


def test_a_sweep_after_an_edit_reloads_the_programs_own_module(source, ticking):
    edit(source, TICKING.replace("= 1", "= 100"), time.time())
    vicinal.sweep([(0, 1)], ticking.step, seeds=1, lockstep=True, out=False)
    assert ticking.STEP == 100


def test_an_abandoned_call_does_not_count_as_running(source, ticking):
    class Pause:
        def __await__(self):
            yield

    async def call():
        with keep_given_code():
            await Pause()

    gc.disable()
    try:
        cycle = [call()]
        cycle.append(cycle)
        contextvars.copy_context().run(cycle[0].send, None)
        del cycle
        edit(source, TICKING.replace("= 1", "= 100"), time.time())
        assert (run_step(), ticking.STEP) == (100, 100)
    finally:
        gc.enable()
