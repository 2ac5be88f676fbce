"""Test vicinal's commands on simulated macOS and Windows. The simulation hides the standard library
features that are unavailable on those systems.
"""

import io
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from vicinal._base.system.portability import is_file_locked, is_running, lock_file
from vicinal._cli import standard_streams

COMMANDS = """
import contextlib, io, json, sys, warnings
warnings.filterwarnings("error", category=EncodingWarning, module="vicinal")
from vicinal._cli.entry_point import main
results = {}
for line in sys.argv[1:]:
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()) as errors:
        results[line] = main(line.split()), errors.getvalue()
print(json.dumps(results))
"""
IMPORT_ALL = """
import importlib, pathlib, vicinal
root = pathlib.Path(vicinal.__file__).parent
for package in root.glob("*/__init__.py"):
    for path in package.parent.rglob("*.py"):
        name = ".".join(("vicinal", *path.relative_to(root).with_suffix("").parts))
        if any(word in path.read_text("utf-8") for word in ("os.", "signal", "resource", "fcntl", "pwd")):
            if not name.endswith("compose.entrypoints"):  # runs only in Linux containers
                print(importlib.import_module(name.removesuffix(".__init__")).__name__)
"""
STORE = """
import pathlib
from vicinal.node._driver.store import DiskStore, StoredState
store = DiskStore(pathlib.Path("store"), "r/a", sync=True)
store.begin(0)
store.reset(StoredState(0, 9, b"saved state"))
store.close()
"""
SWEEP = "sweep star-9 --seeds 0-0 --lockstep --out sweep"


@pytest.fixture
def python(tmp_path):
    def run(system, *arguments, code=0):
        path = [str(Path(__file__).with_name("hidden")), *filter(None, [os.environ.get("PYTHONPATH")])]
        ended = subprocess.run(
            [sys.executable, "-X", "warn_default_encoding", *arguments],
            env={**os.environ, "PYTHONPATH": os.pathsep.join(path), "PRETEND_SYSTEM": system},
            cwd=tmp_path,
            capture_output=True,
            text=True,
            check=False,
        )
        assert ended.returncode == code, ended.stderr
        assert "Error in sitecustomize" not in ended.stderr
        return ended.stderr if code else ended.stdout

    return run


@pytest.mark.extended("starts another program")
@pytest.mark.parametrize(
    ("system", "commands"),
    [
        ("macos", ["run star-9 --hosts 2 --set recovery.durable=round --set record.every=0"]),
        (
            "windows",
            [
                "doctor",
                "show star-9",
                "run star-9 --hosts 1 --set recovery.durable=round --set record.plot=false",
                "run star-9 --lockstep --set record.every=0",
                "run star-9 --virtual --set record.plot=false --out run",
                "show run",
                "export run",
                "page run --save page.html",
                "simulate --seeds 0-0",
                SWEEP,
            ],
        ),
    ],
)
def test_supported_commands_succeed(python, system, commands):
    results = json.loads(python(system, "-c", COMMANDS, *commands))
    assert {line: code for line, (code, _) in results.items()} == dict.fromkeys(commands, 0), results


@pytest.mark.extended("starts another program")
def test_windows_refuses_the_rest_in_one_line(python, tmp_path):
    commands = [
        "run star-9 --set broker.client=aiomqtt",
        "run star-9 --set broker.server=mosquitto",
        "run star-9 --set faults.slow.a01=2.0",
        'run star-9 --set faults.event=[{kind="pause",at=0,agents=["a00"],lasts=1.0}]',
        "run star-9 --workers local",
        "sweep star-9 --workers local --seeds 0",
        "network digest network.toml",
    ]
    results = json.loads(python("windows", "-c", COMMANDS, *commands))
    results["node"] = 2, python("windows", "-m", "vicinal.node", "--part", "part.json", code=2)
    for line, (code, errors) in results.items():
        (error,) = [text for text in errors.splitlines() if not text.startswith("starting: ")]
        assert code == 2, line
        assert "needs Linux or macOS (on Windows, use WSL), because " in error
    assert list(tmp_path.iterdir()) == []


@pytest.mark.extended("starts another program")
def test_modules_import_on_windows(python):
    assert "vicinal.runner._launch.launchers.fork_server" in python("windows", "-c", IMPORT_ALL).split()


@pytest.mark.extended("starts another program")
def test_a_store_is_written_on_windows(python, tmp_path):
    python("windows", "-c", STORE)
    assert b"saved state" in (tmp_path / "store" / "snapshot").read_bytes()


@pytest.mark.parametrize("posix", [True, False])
def test_a_file_lock_is_exclusive_until_released(posix, tmp_path, monkeypatch):
    if not posix:
        monkeypatch.delattr(os, "fork")
    for _ in range(2):
        assert not is_file_locked(tmp_path / "file")
        with lock_file(tmp_path / "file"):
            assert is_file_locked(tmp_path / "file")
            with pytest.raises(BlockingIOError), lock_file(tmp_path / "file"):
                pass


def test_a_process_that_has_exited_is_not_running_even_before_it_is_reaped():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        assert is_running(process.pid)
        process.kill()
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        assert not is_running(process.pid)
    assert not is_running(process.pid)


@pytest.mark.parametrize(("encoding", "kept"), [("cp1252", "€"), ("cp1251", "Ж"), ("cp437", "é")])
def test_output_keeps_what_a_windows_code_page_can_show(encoding, kept, monkeypatch):
    stream = io.TextIOWrapper(io.BytesIO(), encoding, write_through=True)
    monkeypatch.setattr(sys, "stdout", stream)
    with standard_streams.guard_standard_streams():
        sys.stdout.write(f"{kept} ✓ ø")
    assert stream.buffer.getvalue().decode(encoding).startswith(f"{kept} ")
