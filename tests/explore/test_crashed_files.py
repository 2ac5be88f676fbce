"""A crashed agent saves nothing while it unwinds."""

import asyncio
import builtins
import contextlib
import logging
import os
import shutil
import sys
import tempfile
from pathlib import Path
from unittest import mock

import pytest

import vicinal
from vicinal.agents import run_program

pytestmark = pytest.mark.vicinal_unchecked


def run_at_exit(clean_up):
    async def agent(node):
        try:
            await asyncio.sleep(100)
        finally:
            if node.id == "a":
                clean_up()

    return agent


def crash(agent, **options):
    with vicinal.Simulation([("a", "b")], agent, duration=2, **options) as simulation:
        simulation.advance(1)
        simulation.kill("a")


def list_files():
    return {str(x): (x.is_file() and x.read_text(), x.stat().st_mode) for x in Path().rglob("*")}


def replace_atomically():
    Path("new").write_text("new")
    os.replace("new", "saved")


def overwrite_in_place():
    with open("saved", "r+") as file:
        file.write("new")


def change_permissions():
    descriptor = os.open("saved", os.O_WRONLY)
    assert os.path.isfile(descriptor)  # never a device
    os.fchmod(descriptor, 0o400)
    os.close(descriptor)


CHANGES = {
    "write": lambda: Path("saved").write_text("new"),
    "replace": replace_atomically,
    "overwrite": overwrite_in_place,
    "fchmod": change_permissions,
    "touch": lambda: Path("clean").touch(),
    "unlink": lambda: Path("saved").unlink(),
    "rmtree": lambda: shutil.rmtree("folder"),
    "copy": lambda: shutil.copyfile("folder/old", "saved"),
    "link": lambda: os.link("saved", "published"),
    "truncate": lambda: os.truncate("saved", 0),
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_crashed_agent_changes_no_file(change, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("saved").write_text("old")
    Path("folder").mkdir()
    Path("folder/old").write_text("older")
    before, done = list_files(), []
    crash(run_at_exit(lambda: done.append(CHANGES[change]())))
    assert len(done) == 1
    assert list_files() == before


def test_a_crashed_program_changes_no_file(tmp_path):
    pytest.importorskip("greenlet")
    saved = tmp_path / "saved"
    (tmp_path / "saver.py").write_text(
        "import pathlib, sys, time\n"
        "try:\n    time.sleep(100)\n"
        f"finally:\n    pathlib.Path({str(saved)!r} + sys.argv[1]).write_text('new')\n"
    )

    async def agent(node):
        await run_program(tmp_path / "saver.py", [node.id])

    crash(agent, intercept=True)
    assert [x.name for x in tmp_path.glob("saved*")] == ["savedb"]


def test_appending_logging_tempfile_and_imports_keep_their_effects(tmp_path, monkeypatch):
    (tmp_path / "writes_on_import.py").write_text("open(__file__ + '.seen', 'w').close()")
    monkeypatch.syspath_prepend(tmp_path)

    def clean_up():
        with open(tmp_path / "journal", "a") as journal:
            journal.write("stopped")
        logging.FileHandler(tmp_path / "log", "w").close()
        tempfile.TemporaryDirectory(dir=tmp_path, prefix="scratch").cleanup()
        __import__("writes_on_import")

    crash(run_at_exit(clean_up))
    del sys.modules["writes_on_import"]
    assert (tmp_path / "journal").read_text() == "stopped"
    names = {x.name for x in tmp_path.iterdir() if x.name.startswith(("log", "scratch", "writes"))}
    assert names == {"log", "writes_on_import.py", "writes_on_import.py.seen"}


@pytest.mark.parametrize("ending", ["leave", "end of the run", "own cancellation"])
def test_other_endings_keep_their_effects(ending, tmp_path):
    saved = tmp_path / "saved"
    saves = run_at_exit(lambda: saved.write_text("new"))

    async def agent(node):
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(saves(node), 0.5 if ending == "own cancellation" else None)

    faults = {"event": [{"kind": "leave", "at": 0.5, "agents": ["a"]}]} if ending == "leave" else None
    vicinal.Simulation([("a", "b")], agent, duration=1, faults=faults).run()
    assert saved.read_text() == "new"


def test_a_patch_that_ends_with_the_crash_is_not_restored():
    real = builtins.open

    async def agent(node):
        with mock.patch("builtins.open") if node.id == "a" else contextlib.nullcontext():
            await asyncio.sleep(100)

    crash(agent)
    assert builtins.open is real


@pytest.mark.parametrize("knows_own_pid", [False, True])
def test_a_pid_file_must_count_as_stale_if_it_has_the_agents_own_pid(knows_own_pid, tmp_path):
    async def agent(node):
        file = tmp_path / node.id
        if file.exists() and not (knows_own_pid and int(file.read_text()) == os.getpid()):
            os.kill(int(file.read_text()), 0)  # this raises if the process has ended
            raise RuntimeError("already running")
        file.write_text(str(os.getpid()))
        try:
            await asyncio.sleep(100)
        finally:
            file.unlink()

    failure = contextlib.nullcontext() if knows_own_pid else pytest.raises(vicinal.Failure, match="already")
    with failure, vicinal.Simulation([("a", "b")], agent, duration=2) as simulation:
        simulation.advance(1)
        simulation.kill("a", down=0.5)
        simulation.run()
