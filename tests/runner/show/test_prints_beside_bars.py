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
import sys, vicinal

def agent(config):
    print("my [/line]", flush=True)
    yield vicinal.Say(1)

if __name__ == "__main__":
    vicinal.sweep([(0, 1)], agent, seeds=2, lockstep=True, progress=True, jobs=int(sys.argv[1]))
"""


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.parametrize("jobs", ["1", "2"])
def test_a_print_replaces_the_bar_of_a_sweep(tmp_path, jobs):
    (tmp_path / "study.py").write_text(STUDY)
    screen, terminal = os.openpty()
    streams = {"stdout": terminal, "stderr": terminal}
    data = b""
    command = [sys.executable, "study.py", jobs]
    with subprocess.Popen(command, cwd=tmp_path, env=os.environ | {"TERM": "xterm"}, **streams):
        os.close(terminal)
        with contextlib.suppress(OSError):  # which Linux raises at the end
            while more := os.read(screen, 65536):
                data += more
    os.close(screen)
    assert "0/2" in data.decode()
    since_erasing = (line.split("\x1b[2K")[-1] for line in data.decode().split("\r\n"))
    lines = [re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", line) for line in since_erasing]
    assert [line for line in lines if "my" in line] == ["my [/line]"] * 4


def test_a_pipe_gets_a_print_as_it_is(capsys):
    with ProgressCounter(Console(file=io.StringIO(), force_terminal=True), "runs", 2):
        print("my line")
    assert capsys.readouterr().out == "my line\n"
