"""Test that a print keeps its text and its stream, and leaves no copy of a progress display in a terminal."""

import contextlib
import io
import logging
import os
import re
import subprocess
import sys
import weakref

import pytest
from rich.console import Console

from vicinal._base.system.terminal import ERASE_PROGRESS, announce_progress, make_erasing
from vicinal._cli.standard_streams import guard_standard_streams
from vicinal._show.progress import RunProgressDisplay
from vicinal._show.progress_counter import ProgressCounter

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


def run_in_terminal(tmp_path, script, arguments=("study.py",), stdout=None):
    """Return all that Python writes to its terminal. The script is in study.py."""
    (tmp_path / "study.py").write_text(script)
    screen, terminal = os.openpty()
    streams = {"stdout": stdout or terminal, "stderr": terminal}
    environment = os.environ | {"TERM": "xterm", "PYTHONUNBUFFERED": ""}
    with subprocess.Popen([sys.executable, *arguments], cwd=tmp_path, env=environment, **streams):
        os.close(terminal)
        return read_to_end(screen)


def read_to_end(screen):
    data = b""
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
@pytest.mark.parametrize("way", CALLS)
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
    with open(terminal, "w") as plain, open(screen, "rb", buffering=0) as shown, announce_progress():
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


DISPLAYS = {
    "panel": lambda console: RunProgressDisplay(console, ["a", "b"]),
    "bar": lambda console: ProgressCounter(console, "runs", 2),
}
TEXTS = ["x[i] in [kW] :smile:", "reading [/data/a.csv]", "long " * 30 + "line"]


def create_display(kind):
    return DISPLAYS[kind](Console(stderr=True, width=60))


@contextlib.contextmanager
def open_terminal(monkeypatch, stdout=None):
    """Give this process a terminal. Yield a list that holds the lines of its screen after the block."""
    monkeypatch.setenv("TERM", "xterm")
    screen, terminal = os.openpty()
    lines = []
    with (
        open(terminal, "w", encoding="utf-8") as errors,
        open(os.dup(terminal), "w", encoding="utf-8") as output,
        contextlib.redirect_stderr(errors),
        contextlib.redirect_stdout(stdout or output),
    ):
        yield lines
    data = read_to_end(screen)
    assert re.search("phase|━", data)  # the progress was drawn
    lines += play_on_screen(data)


@pytest.mark.parametrize("is_command", [False, True])
@pytest.mark.parametrize("stream", ["stdout", "stderr"])
@pytest.mark.parametrize("kind", DISPLAYS)
def test_a_print_of_this_process_stands_on_the_screen_as_it_is(monkeypatch, kind, stream, is_command):
    guard = guard_standard_streams() if is_command else contextlib.nullcontext()
    with open_terminal(monkeypatch) as lines, guard:
        with create_display(kind) as display:
            for text in TEXTS:
                print("a", file=getattr(sys, stream))
                print(text, end="", flush=True, file=getattr(sys, stream))
                display.show_status("phase of a long name") if kind == "panel" else display.advance()
            print("not flushed", end="", file=getattr(sys, stream))
        print(" until the end", file=getattr(sys, stream))
    assert lines == [*(line for text in TEXTS for line in ("a", text)), "not flushed until the end"]


@pytest.mark.parametrize("kind", DISPLAYS)
def test_redirected_output_gets_its_prints_and_the_screen_the_others(monkeypatch, kind):
    file = io.StringIO()
    with open_terminal(monkeypatch, stdout=file) as lines, create_display(kind):
        print("[/a]", end="", flush=True)
        print("error", file=sys.stderr)
        print("b")
    assert (file.getvalue(), lines) == ("[/a]b\n", ["error"])


@pytest.mark.parametrize("first_to_end", [0, 1])
@pytest.mark.parametrize("kinds", [("panel", "bar"), ("bar", "panel"), ("panel", "panel")], ids="-".join)
def test_displays_that_overlap_restore_both_streams(monkeypatch, kinds, first_to_end):
    with open_terminal(monkeypatch) as lines:
        streams = sys.stdout, sys.stderr
        displays = [create_display(kind).__enter__() for kind in kinds]
        print("both")
        displays.pop(first_to_end).__exit__(None, None, None)
        print("one", file=sys.stderr)
        displays.pop().__exit__(None, None, None)
        assert (sys.stdout, sys.stderr) == streams
        print("none")
    assert lines == ["both", "one", "none"]


def test_a_handler_that_an_agent_has_made_erases_nothing_after_the_run(monkeypatch):
    with open_terminal(monkeypatch) as lines:
        with create_display("panel"):
            handler = logging.StreamHandler()
            handler.emit(logging.makeLogRecord({"msg": "during"}))
        print("saving: ", end="", flush=True)
        handler.emit(logging.makeLogRecord({"msg": "done"}))
    assert lines == ["during", "saving: done"]


@pytest.mark.parametrize("is_command", [False, True])
def test_another_threads_print_can_go_on_after_the_display_has_ended(monkeypatch, is_command):
    guard = guard_standard_streams() if is_command else contextlib.nullcontext()
    with open_terminal(monkeypatch) as lines, guard:
        with create_display("panel"):
            stream = weakref.ref(sys.stdout)  # like `print`, which does not keep its stream alive
            stream().write("begun")
        stream().write(" and ended\n")
    assert lines == ["begun and ended"]


def test_the_end_of_a_display_flushes_all_bytes(monkeypatch):
    with open_terminal(monkeypatch) as lines:
        with create_display("panel"):
            sys.stdout.buffer.write(b"one\ntwo")
        print(" three")
    assert lines == ["one", "two three"]


@pytest.mark.parametrize("kind", DISPLAYS)
def test_on_windows_rich_places_only_the_terminals_prints_and_reads_no_markup(monkeypatch, kind):
    file = io.StringIO()
    with open_terminal(monkeypatch, stdout=file) as lines, monkeypatch.context() as patch:
        patch.setattr("vicinal._show.progress_panel.sys", WindowsSys())
        patch.setattr("vicinal._base.system.terminal.sys", WindowsSys())
        with create_display(kind):
            print("to the file")
            print("[/data/a.csv]", end="", flush=True, file=sys.stderr)
    assert (file.getvalue(), lines) == ("to the file\n", ["[/data/a.csv]"])


class WindowsSys:
    platform = "win32"

    def __getattr__(self, name):
        return getattr(sys, name)


PRINTING_AGENT = """
import sys, vicinal

def agent(config):
    for _ in range(2):
        print("row")
        print("[/data/a.csv]", end="", flush=True, file=sys.stderr)
        yield vicinal.Say(1)
"""
SCENARIO = """
topology = {nodes = ["a", "b"], edges = [["a", "b"]]}
mechanism.agent = "study:agent"
record.plot = false
"""


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.parametrize(
    ("options", "is_redirected"),
    [([], False), ([], True), (["--json"], True)],
    ids=["screen", "file", "json"],
)
def test_the_command_sends_each_print_to_its_stream(tmp_path, options, is_redirected):
    (tmp_path / "s.toml").write_text(SCENARIO)
    arguments = ["-m", "vicinal", "run", "s.toml", "--lockstep", *options]
    with open(tmp_path / "log.txt", "w") as file:
        data = run_in_terminal(tmp_path, PRINTING_AGENT, arguments, file if is_redirected else None)
    lines, log = list_own_lines(data), (tmp_path / "log.txt").read_text()
    assert "phase" in data
    assert not [line for line in lines if re.search("phase|in one process,", line)]
    if is_redirected and not options:
        assert (lines, log[:16]) == (["[/data/a.csv]"] * 4, "row\n" * 4)
    else:
        assert lines[:8] == ["row", "[/data/a.csv]"] * 4
        assert log[:1] == ("{" if options else "")
