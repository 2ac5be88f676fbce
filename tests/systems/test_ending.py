"""Test that what agents write and print is kept, however their run ends, on every system and Python."""

import gzip
import json
import shutil
import sys
import zipfile
from pathlib import Path

import pytest

SCENARIO = """
topology = { edges = [["a", "b"], ["b", "c"]] }
record = { every = 0, plot = false }
mechanism = { agent = "writers:keep_writing" }
"""
GROUP = ("--hosts=1", "--set=broker.connections=group")
MODES = {
    "processes": (),
    "spawned": (),
    "hosts": ("--hosts=2",),
    "group": GROUP,
    "lockstep": ("--lockstep",),
    "virtual": ("--virtual",),
}
WORDS = ["one", "two", "finally", "handler"]
needs_signals = pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot interrupt another process")


@pytest.fixture
def writer(user, monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    monkeypatch.delenv("PYTHONFAULTHANDLER", raising=False)
    shutil.copy(Path(__file__).with_name("writers.py"), user.folder)
    (user.folder / "s.toml").write_text(SCENARIO)
    return user


@pytest.fixture
def mode(request, monkeypatch):
    if request.param == "spawned":
        monkeypatch.setenv("VICINAL_START", "spawn")
    return MODES[request.param]


def start(user, *options):
    return user.start("vicinal", "run", "s.toml", "--quiet", "--json", *options)


def assert_whole(user, words=WORDS, agents="abc"):
    for agent in agents:
        stem = user.folder / "written" / agent
        assert stem.with_suffix(".csv").read_text().split() == words
        assert stem.with_suffix(".log").read_text().split() == words
        assert gzip.decompress(stem.with_suffix(".gz").read_bytes()).decode().split() == words
        with zipfile.ZipFile(stem.with_suffix(".zip")) as archive:
            assert archive.namelist() == words


def line_of(text):
    lines = Path(__file__).with_name("writers.py").read_text().splitlines()
    return f"writers.py, line {next(k for k, line in enumerate(lines, 1) if text in line)})"


@pytest.mark.parametrize("mode", MODES, indirect=True)
def test_files_are_whole_and_prints_stay_out_of_the_json(writer, mode):
    program = start(writer, *mode)
    assert program.wait() == 0, program.err
    assert_whole(writer)
    assert "run_dir" in json.loads(program.out)
    assert program.err.count(" wrote ") == 6


@pytest.mark.parametrize("mode", MODES, indirect=True)
def test_unfinished_agents_run_their_finally_blocks_after_a_failure(writer, mode):
    program = start(writer, *mode, "--set=mechanism.rules.how=raise")
    assert program.wait(traceback=True) == 1
    assert "no such column" in program.err
    assert_whole(writer)


def test_unfinished_async_agents_run_their_finally_blocks(writer):
    mechanism = '{agent = "writers:keep_waiting", duration = 0.5}'
    program = start(writer, f"--set=mechanism={mechanism}")
    assert program.wait() == 0, program.err
    assert_whole(writer)


@pytest.mark.parametrize("mode", ["processes", "group"], indirect=True)
def test_sys_exit_names_the_agent_and_its_line(writer, mode):
    program = start(writer, *mode, "--set=mechanism.rules.how=exit")
    assert program.wait(traceback=True) == 1
    error = program.err.splitlines()[-1]
    assert error.startswith("vicinal: agent b, round 4: SystemExit: no such column")
    assert line_of("sys.exit(") in error
    assert "asyncio" not in program.err
    assert_whole(writer)


@pytest.mark.parametrize("mode", ["processes", "spawned"], indirect=True)
def test_a_crash_keeps_the_prints_and_names_the_line(writer, mode):
    program = writer.start("vicinal", "run", "s.toml", "--quiet", "--set=mechanism.rules.how=crash")
    assert program.wait() == 1
    assert "b wrote one\n" in program.out
    assert "b wrote two\n" in program.out
    error = program.err.splitlines()[-1]
    assert "the process of agent b was killed" in error
    assert line_of("ctypes.string_at") in error
    if sys.platform != "win32":  # there, a pipe has the code page's encoding
        assert f"{writer.folder.name}/writers.py" in error
    assert_whole(writer, agents="ac")


def test_files_are_whole_after_ctrl_c(writer):
    program = start(writer, "--set=mechanism.rules.how=spin")
    program.until((writer.folder / "written" / "spins").exists)
    program.press_ctrl_c()
    assert program.wait() == 130
    assert "the process of agent b still ran a step" in program.err
    assert_whole(writer, agents="ac" if sys.platform == "win32" else "abc")


@needs_signals
def test_an_endless_thread_or_exit_handler_is_named_and_ended(writer):
    program = start(writer, "--set=mechanism.agent=writers:hang_at_exit")
    assert program.wait(traceback=True) == 1
    assert "the process of agent a, b, c still ran" in program.err
    assert program.err.count("vicinal: interrupted never_return (") == 4
    assert_whole(writer)


def test_a_step_may_use_processes_threads_and_temporary_folders(writer):
    own = '--set=variables={"use_processes.folder" = "own", "use_processes.pool" = "own"}'
    program = start(writer, "--set=mechanism.agent=writers:use_processes", own, "--out=run")
    assert (program.wait(), program.err) == (0, "")
    assert program.out.count('"sum": 3') >= 3
    assert len(list(writer.folder.glob("tmp*"))) == 3
    assert_whole(writer, ["thread"])


CLEANS_UP_AT_IMPORT = """
import atexit, os, weakref
from writers import FOLDER, keep_writing

def note(what):
    with open(FOLDER / "cleanups", "a") as file:
        file.write(what + " ")

atexit.register(note, "handler")
weakref.finalize(note, note, "finalizer")
"""


def test_only_the_caller_runs_the_cleanup_that_a_module_registers_at_import(writer):
    (writer.folder / "tidy.py").write_text(CLEANS_UP_AT_IMPORT)
    program = start(writer, "--set=mechanism.agent=tidy:keep_writing")
    assert program.wait() == 0, program.err
    assert sorted((writer.folder / "written" / "cleanups").read_text().split()) == ["finalizer", "handler"]
    assert " ".join(program.err.split()).count("register it inside the function") == 1
    assert_whole(writer)


# The README's script, with three files that it never closes.
SCRIPT = """
import csv, functools, gzip, logging, os, sys
import vicinal
from vicinal.mechanisms import Say

FOLDER = os.path.abspath("written")

@functools.cache
def files(agent):
    log = logging.Logger(agent)
    log.addHandler(logging.FileHandler(f"{FOLDER}/{agent}.log"))
    table = csv.writer(open(f"{FOLDER}/{agent}.csv", "a", newline=""))
    return table, gzip.open(f"{FOLDER}/{agent}.gz", "at"), log

def largest(config):
    table, packed, log = files(config.agent)
    x = config.private
    for _ in range(2):
        heard = yield Say(x)
        x = max(x, *heard.messages.values())
        table.writerow([x])
        print(x, file=packed)
        log.warning(x)
    return x

os.mkdir(FOLDER)
graph = [("a", "b"), ("b", "c")]
vicinal.CALL(graph, largest, private={"a": 3, "b": 1, "c": 8}, expected=8, OPTIONS)
"""
CALLS = {
    "processes": ("run", "plot=False"),
    "hosts": ("run", "plot=False, hosts=2"),
    "lockstep": ("run", "plot=False, lockstep=True"),
    "virtual": ("run", "plot=False, virtual=True"),
    "sweep": ("sweep", "seeds=2, jobs=1"),
    "workers": ("sweep", "seeds=2, jobs=2"),
}


@pytest.mark.parametrize("name", CALLS)
def test_the_script_of_the_readme_leaves_its_files_whole(writer, name):
    call, options = CALLS[name]
    (writer.folder / "study.py").write_text(SCRIPT.replace("CALL", call).replace("OPTIONS", options))
    writer.run("python", "study.py")
    runs = 2 if call == "sweep" else 1
    for agent, values in {"a": ["3", "8"], "b": ["8", "8"], "c": ["8", "8"]}.items():
        stem = writer.folder / "written" / agent
        assert sorted(stem.with_suffix(".csv").read_text().split()) == sorted(values * runs)
        assert sorted(stem.with_suffix(".log").read_text().split()) == sorted(values * runs)
        packed = gzip.decompress(stem.with_suffix(".gz").read_bytes())
        assert sorted(packed.decode().split()) == sorted(values * runs)


WRITES_UNTIL_THE_END = """
import atexit, gzip, vicinal
from vicinal.mechanisms import Say

def greet(config):
    yield Say(0)

diary = gzip.open("diary.gz", "wt")
atexit.register(diary.write, "handler")
vicinal.run([("a", "b")], greet, lockstep=True, plot=False)
"""


def test_the_callers_own_exit_handler_can_still_write_to_its_archive(writer):
    (writer.folder / "study.py").write_text(WRITES_UNTIL_THE_END)
    writer.run("python", "study.py")
    assert gzip.decompress((writer.folder / "diary.gz").read_bytes()) == b"handler"
