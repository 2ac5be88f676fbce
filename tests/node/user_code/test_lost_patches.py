"""Agents never call the real function behind a patch that their code names."""

import importlib
import itertools
import subprocess
import sys
import threading
from pathlib import Path
from unittest import mock

import pytest

import vicinal

PAIR = [(0, 1)]
NUMBERS = itertools.count()
KEEPER = """
import json
import os
import shutil
import subprocess
import time
from pathlib import Path
from unittest import mock

import vicinal

FOLDER = Path("measurements").absolute()


async def send_page():
    (FOLDER / "page").touch()


def read_meter():
    return 1


class Pager:
    async def send(self):
        await send_page()

    def sleep(self): ...

    def write_text(self, text): ...


async def tidies(node):
    shutil.rmtree(FOLDER, ignore_errors=True)


def tidies_in_rounds(config):
    shutil.rmtree(FOLDER, ignore_errors=True)
    yield vicinal.Say()


async def imports_inside(node):
    from os import rmdir

    rmdir(FOLDER)


async def passes_module_on(node):
    for system in [os]:
        system.rmdir(FOLDER)


async def reads(node):
    (FOLDER / "data").read_text()


async def writes(node):
    Pager().write_text("own")
    Path("page").write_text("real")


async def opens(node):
    open("page", "w").close()


async def runs(node):
    subprocess.run(["true"])


async def starts(node):
    subprocess.Popen(["true"])


async def alarms(node):
    await send_page()


async def pages(node):
    await Pager().send()


async def meters(node):
    return read_meter()


async def uses_own_methods(node):
    time.strftime("%Y"), Path("x")
    Pager().sleep(), Pager().write_text("own")
"""
EXTENDER = """
import string
from unittest import mock

string.shout = lambda text: text.upper()
pager = mock.AsyncMock()


async def shouts(node):
    await pager()
    return string.shout("a")
"""

pytestmark = pytest.mark.vicinal_unchecked


@pytest.fixture
def load(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("measurements").mkdir()
    name = f"keeper{next(NUMBERS)}"

    def load_module(text=KEEPER):
        Path(f"{name}.py").write_text(text)
        importlib.invalidate_caches()
        return importlib.import_module(name)

    yield load_module
    del sys.modules[name]


def holding_a_lock():
    lock = threading.Lock()
    return lambda: lock.locked()


LOST = {
    "Popen": ("starts", "subprocess.Popen", {}),
    "library": ("tidies", "shutil.rmtree", {}),
    "lambda": ("tidies", "shutil.rmtree", {"new": lambda *args, **kwargs: None}),
    "append": ("imports_inside", "os.rmdir", {"new": [].append}),
    "passed on": ("passes_module_on", "os.rmdir", {}),
    "method": ("reads", "pathlib.Path.read_text", {"autospec": True, "side_effect": Path.read_text}),
    "beside an own method": ("writes", "pathlib.Path.write_text", {}),
    "built-in": ("opens", "builtins.open", {"wraps": open}),
    "run": ("runs", "subprocess.run", {"side_effect": AssertionError}),
    "AsyncMock": ("alarms", "KEEPER.send_page", {}),
    "autospec": ("meters", "KEEPER.read_meter", {"autospec": True}),
    "own method": ("pages", "KEEPER.Pager.send", {}),
    "uncopyable function": ("meters", "KEEPER.read_meter", {"new": holding_a_lock()}),
}


@pytest.mark.extended("each case asks a new process", but=["Popen"])
@pytest.mark.parametrize("case", LOST)
def test_a_run_in_processes_is_refused_if_they_would_lack_a_patch(case, load):
    keeper = load()
    agent, target, options = LOST[case]
    target = target.replace("KEEPER", keeper.__name__)
    with mock.patch(target, **options), pytest.raises(vicinal.UserError) as refusal:
        vicinal.run(PAIR, getattr(keeper, agent))
    assert all(x in str(refusal.value) for x in (f"real {target},", "virtual=True", "lost-patch"))
    assert [x.name for x in Path().rglob("*") if "keeper" not in x.name and x.name != "__pycache__"] == [
        "measurements"
    ]


@pytest.mark.extended("asks a new process")
def test_a_mock_in_place_of_a_module_is_refused(load, monkeypatch):
    monkeypatch.setitem(sys.modules, "relays", mock.MagicMock())
    with pytest.raises(vicinal.UserError, match=r"real sys\.modules\.relays,"):
        vicinal.run(PAIR, load("async def switches(node):\n    import relays\n").switches)


@pytest.mark.extended("asks a new process")
def test_the_keyword_of_the_refusal_keeps_the_patch(load):
    keeper = load()
    with mock.patch("shutil.rmtree") as rmtree:
        with pytest.raises(vicinal.UserError, match="lockstep=True"):
            vicinal.run(PAIR, keeper.tidies_in_rounds)
        assert vicinal.run(PAIR, keeper.tidies_in_rounds, lockstep=True).passed
    assert rmtree.call_args_list.count(mock.call(keeper.FOLDER, ignore_errors=True)) == 2


@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_ignoring_the_name_runs_the_real_function(load):
    keeper = load()
    with mock.patch.object(keeper, "send_page"):
        assert vicinal.run(PAIR, keeper.alarms, overrides={"notices.ignore": ["lost-patch"]}).passed
    assert Path("measurements/page").exists()


@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_an_own_method_with_the_name_of_a_patch_is_not_refused(load):
    keeper = load()
    with (
        mock.patch("time.sleep"),
        mock.patch.object(Path, "write_text", autospec=True, side_effect=Path.write_text),
    ):
        assert vicinal.run(PAIR, keeper.uses_own_methods).passed


@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_what_a_module_does_on_import_is_not_refused(load, monkeypatch):
    monkeypatch.setattr("string.shout", None, raising=False)  # so that it is removed afterwards
    assert vicinal.run(PAIR, load(EXTENDER).shouts, expected="A").passed


@pytest.mark.extended("asks a new process")
def test_a_search_and_a_sweep_with_jobs_keep_the_patch_in_this_process(load, caplog):
    keeper = load()
    calls = []
    real = keeper.shutil.rmtree

    def spare(path, **options):
        return calls.append(path) if path == keeper.FOLDER else real(path, **options)

    with mock.patch("shutil.rmtree", spare):
        vicinal.explore(PAIR, keeper.tidies, jobs=2, steps=20, duration=1, progress=False)
        searched = len(calls)
        vicinal.sweep(PAIR, keeper.tidies_in_rounds, seeds=2, jobs=2, progress=False)
    assert 0 < searched < len(calls)
    assert keeper.FOLDER.exists()
    assert sum("in one process instead of 2" in x and "shutil.rmtree" in x for x in caplog.messages) == 2


@pytest.mark.extended("asks a new process")
def test_compose_names_steps_that_it_takes(load):
    agent = load("import string\ndef titles(config):\n    yield\n    string.capwords('a')\n").titles
    with mock.patch("string.capwords"):
        with pytest.raises(vicinal.UserError, match=r"inside your agent, .* lockstep=True in vicinal\.run"):
            vicinal.compose(PAIR, agent, out="project")
        assert not Path("project").exists()
        vicinal.compose(PAIR, agent, out="project", overrides={"notices.ignore": ["lost-patch"]})
    assert Path("project/scenario.toml").exists()


PATCHING_SCRIPT = """
import string, vicinal
WORD, calls, real = "a", [], string.capwords
string.capwords = lambda text: {fake}

async def agent(node):
    assert string.capwords("x") == node.private

def in_rounds(config):
    yield vicinal.Say()
    return string.capwords("x")

if __name__ == "__main__":
    {change}
    word = string.capwords("x")
    options = dict(jobs=2, progress=False)
    vicinal.explore([(0, 1)], agent, private={{0: word, 1: word}}, steps=20, duration=1, **options)
    if {sweeps}:
        assert vicinal.sweep([(0, 1)], in_rounds, seeds=2, expected=word, **options)["kept"].all()
"""


@pytest.mark.processes
@pytest.mark.extended("starts processes")
@pytest.mark.parametrize(
    ("fake", "change", "notices"),
    [
        ("real(WORD)", "", 0),
        ("real(WORD)", "WORD = 'b'", 1),
        ("WORD", "string.capwords = lambda text: 'b'", 1),
        ("calls.append(text) or 'a'", "", 1),
    ],
)
def test_jobs_are_kept_if_the_top_level_of_the_script_makes_the_same_patch(fake, change, notices, tmp_path):
    (tmp_path / "main.py").write_text(PATCHING_SCRIPT.format(fake=fake, change=change, sweeps=not notices))
    done = subprocess.run([sys.executable, "main.py"], cwd=tmp_path, capture_output=True, text=True)
    assert (done.returncode, done.stderr.count("in one process instead of 2")) == (0, notices), done.stderr
