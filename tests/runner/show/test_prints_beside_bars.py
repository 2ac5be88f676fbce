"""Test that an agent's print leaves no copy of a progress bar in a terminal."""

import contextlib
import io
import os
import re
import subprocess
import sys

import pytest
from rich.console import Console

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


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.parametrize("way", CALLS)
def test_only_the_prints_stay_on_the_screen(tmp_path, way):
    (tmp_path / "study.py").write_text(STUDY.format(call=CALLS[way]))
    screen, terminal = os.openpty()
    streams = {"stdout": terminal, "stderr": terminal}
    data = b""
    command = [sys.executable, "study.py"]
    with subprocess.Popen(command, cwd=tmp_path, env=os.environ | {"TERM": "xterm"}, **streams):
        os.close(terminal)
        with contextlib.suppress(OSError):  # which Linux raises at the end
            while more := os.read(screen, 65536):
                data += more
    os.close(screen)
    assert re.search("phase|━", data.decode())  # the progress was drawn
    lines = [line for line in play_on_screen(data.decode()) if not re.search("^starting: |not.checked", line)]
    assert lines == ["my [line]"] * (8 if way == "pool" else 4)


def test_a_pipe_gets_a_print_as_it_is(capsys):
    with ProgressCounter(Console(file=io.StringIO(), force_terminal=True), "runs", 2):
        print("my line")
    assert capsys.readouterr().out == "my line\n"
