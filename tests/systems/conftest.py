"""Run the installed ``vicinal`` command as a user would, on Linux, macOS or Windows."""

import json
import shutil
import subprocess
import sys
import sysconfig
import threading
import time
from pathlib import Path

import pytest

HERE = Path(__file__).parent
VICINAL = shutil.which("vicinal", path=sysconfig.get_path("scripts"))
# This only catches hangs. Under Wine on a busy machine, a run takes a minute or two.
TIMEOUT = 600.0


class Program:
    """A program in a terminal of its own.

    Every process that vicinal starts inherits standard error, except the broker, whose guard waits for it. So
    the end of that stream shows that no process is left.
    """

    def __init__(self, command, folder):
        options = {"creationflags": subprocess.CREATE_NO_WINDOW} if sys.platform == "win32" else {}
        self._terminal = subprocess.Popen(
            [sys.executable, HERE / "terminal.py", *map(str, command)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd=folder,
            **options,
        )
        self.out = self.err = ""
        self._readers = [
            threading.Thread(target=self._read, args=(name,), daemon=True) for name in ("out", "err")
        ]
        for reader in self._readers:
            reader.start()

    def _read(self, name):
        with getattr(self._terminal, f"std{name}") as stream:
            for line in stream:
                setattr(self, name, getattr(self, name) + line.decode(errors="replace").replace("\r\n", "\n"))

    def until(self, condition):
        """Wait until a condition has a true value while the program runs, and return the value."""
        deadline = time.monotonic() + TIMEOUT
        while not (value := condition()):
            assert self._terminal.poll() is None, self.err
            assert time.monotonic() < deadline, self.err
            time.sleep(0.1)
        return value

    def press_ctrl_c(self):
        self._terminal.stdin.write(b"\n")
        self._terminal.stdin.flush()

    def wait(self, *, traceback=False):
        """Wait until the program and all processes that it has started have ended. Return its exit code."""
        code = self._terminal.wait(TIMEOUT)
        for reader in self._readers:
            reader.join(TIMEOUT / 10)
            assert not reader.is_alive(), f"a process is left\n{self.err}"
        assert traceback or "Traceback" not in self.err
        return code

    def close(self):
        self._terminal.stdin.close()
        self._terminal.wait(TIMEOUT)


class User:
    """Somebody who works in a folder that has spaces and umlauts in its name."""

    def __init__(self, parent):
        self.folder = parent / "Jürgens Läufe"
        self.folder.mkdir()
        shutil.copy(HERE / "users_code.py", self.folder)
        self.programs = []

    def start(self, *command):
        """Start a program. ``vicinal`` and ``python`` are those of the environment under test."""
        program = {"vicinal": VICINAL, "python": sys.executable}.get(command[0], command[0])
        self.programs.append(Program([program, *command[1:]], self.folder))
        return self.programs[-1]

    def run(self, *command, code=0):
        """Run a program, which must exit with ``code``."""
        program = self.start(*command)
        assert program.wait() == code, program.out + program.err
        return program

    def result_of(self, *arguments):
        """Return the result of ``vicinal run``, without a plot."""
        program = self.run("vicinal", "run", *arguments, "--json", "--quiet", "--set=record.plot=false")
        return json.loads(program.out)


def _work_in(parent):
    user = User(parent)
    yield user
    for program in user.programs:
        program.close()


@pytest.fixture
def user(tmp_path):
    yield from _work_in(tmp_path)


@pytest.fixture(scope="session")
def demo_user(tmp_path_factory):
    yield from _work_in(tmp_path_factory.mktemp("demo"))
