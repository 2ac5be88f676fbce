"""Test that an agent's print leaves no copy of a progress bar in a terminal."""

import contextlib
import io
import os
import re
import subprocess
import sys

import pytest
from rich.console import Console

from vicinal.broker._system.terminal import ERASE_PROGRESS, make_erasing
from vicinal.runner._show.progress_counter import ProgressCounter

STUDY = """
import vicinal

def agent(config):
    for _ in range(2):
        print("my [line]")
        yield vicinal.Say(1)

if __name__ == "__main__":
    {call}
"""
CALLS = {
    "sweep": "vicinal.sweep([(0, 1)], agent, lockstep=True, progress=True)",
    "pool": "vicinal.sweep([(0, 1)], agent, seeds=2, lockstep=True, progress=True, jobs=2)",
    "lockstep": "vicinal.run([(0, 1)], agent, lockstep=True, progress=True, plot=False)",
    "processes": "vicinal.run([(0, 1)], agent, progress=True, plot=False)",
}


def play_on_screen(data):
    """Return the lines that a terminal shows in the end. It knows the codes that progress displays use."""
    lines, row, column = [""], 0, 0
    for token in re.findall(r"\x1b\[[0-9;?]*[A-Za-z]|.|\n", data):
        if token == "\n":
            row += 1
            lines += [""] * (row + 1 - len(lines))
        elif token in ("\r", "\x1b[G"):
            column = 0
        elif token == "\x1b[2K":
            lines[row] = ""
        elif token == "\x1b[J":
            lines[row:] = [lines[row][:column]]
        elif moved := re.fullmatch(r"\x1b\[(\d+)A", token):
            row -= int(moved[1])
        elif len(token) == 1:
            lines[row] = lines[row][:column].ljust(column) + token + lines[row][column + 1 :]
            column += 1
    return [line.rstrip() for line in lines if line.strip()]


def run_in_terminal(tmp_path, script):
    """Return all that a script writes to its terminal."""
    (tmp_path / "study.py").write_text(script)
    screen, terminal = os.openpty()
    streams = {"stdout": terminal, "stderr": terminal}
    data = b""
    command = [sys.executable, "study.py"]
    environment = os.environ | {"TERM": "xterm", "PYTHONUNBUFFERED": ""}
    with subprocess.Popen(command, cwd=tmp_path, env=environment, **streams):
        os.close(terminal)
        with contextlib.suppress(OSError):  # which Linux raises at the end
            while more := os.read(screen, 65536):
                data += more
    os.close(screen)
    return data.decode()


def list_own_lines(data):
    return [line for line in play_on_screen(data) if not re.search("^starting: |not.checked", line)]


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.parametrize("way", CALLS)
def test_only_the_prints_stay_on_the_screen(tmp_path, way):
    data = run_in_terminal(tmp_path, STUDY.format(call=CALLS[way]))
    assert re.search("phase|━", data)  # the progress was drawn
    assert list_own_lines(data) == ["my [line]"] * (8 if way == "pool" else 4)


OTHER_HABITS = """
import io, os, sys, tempfile, vicinal

def agent(config):
    print("unfinished", end=";", flush=True)
    yield vicinal.Say(1)
    sys.stdout.writelines(["in ", "parts;\\n"])
    sys.stdout.buffer.write(b"bytes;")
    print()
    terminal = os.dup(1)
    with tempfile.TemporaryFile() as file:
        os.dup2(file.fileno(), 1)
        print(42.5, flush=True)
        os.dup2(terminal, 1)
        file.seek(0)
        assert file.read() == b"42.5\\n"
    assert isinstance(sys.stdout, io.TextIOWrapper)
    assert (sys.stdout.mode, type(sys.stdout.buffer.raw)) == ("w", io.FileIO)

if __name__ == "__main__":
    {call}
"""


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.parametrize("progress", [True, False])
@pytest.mark.parametrize("way", ["sweep", "pool", "processes"])
def test_no_way_of_printing_loses_a_word(tmp_path, way, progress):
    call = CALLS[way].replace("progress=True", f"progress={progress}")
    data = run_in_terminal(tmp_path, OTHER_HABITS.format(call=call))
    assert ("\x1b[J" in data) == progress
    shown = "".join(list_own_lines(data)).replace("in parts;", "parts;").split(";")[:-1]
    assert sorted(shown) == sorted(["unfinished", "parts", "bytes"] * (4 if way == "pool" else 2))


def test_a_pipe_gets_a_print_as_it_is(capsys):
    with ProgressCounter(Console(file=io.StringIO(), force_terminal=True), "runs", 2):
        print("my line")
    assert capsys.readouterr().out == "my line\n"


def test_a_print_of_several_lines_gets_no_further_line_break(monkeypatch):
    monkeypatch.setenv("TERM", "xterm")
    screen, terminal = os.openpty()
    with open(terminal, "w") as plain, open(screen, "rb", buffering=0) as shown:
        print("one\ntwo", "three", file=make_erasing(plain))
        data = b""
        while not data.endswith(b"three\r\n"):
            data += shown.read(1000)
    assert data.decode().replace(ERASE_PROGRESS, "") == "one\r\ntwo three\r\n"


OWN_STREAM = """
import io, sys, vicinal

def agent(config):
    if config.agent == 0:
        sys.stdout = io.TextIOWrapper({buffer}, encoding="utf-8", line_buffering=True)
        for step in range(3):
            print(f"\\rstep {{step}}", end="", flush=True)
        print()
    yield vicinal.Say(1)

{call}
print("the end")
"""


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.parametrize("buffer", ["sys.stdout.buffer", "sys.stdout.detach()"])
def test_an_agents_own_stream_and_the_last_state_of_its_bar_survive_a_sweep(tmp_path, buffer):
    data = run_in_terminal(tmp_path, OWN_STREAM.format(buffer=buffer, call=CALLS["sweep"]))
    assert list_own_lines(data) == ["step 2", "the end"]
