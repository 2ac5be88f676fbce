"""Helpers that run ``vicinal`` in its own process group and capture its output in files."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Self

from tests.runner.launch import table

if TYPE_CHECKING:
    from pathlib import Path

FEW_SECONDS = 6.0
# This option skips the plot, which takes as long as a small run.
NO_PLOT = "--set=record.plot=false"

# These options make a run take hours. They select mechanism parameters that provably converge for all utility
# curvatures from 1/1000 to 1000, and such parameters converge very slowly.
ENDLESS = (
    "--set=mechanism.parameters=proof",
    "--set=environment.eta=1000.0",
    "--set=stopping.tolerance=1e-9",
)


@dataclass(frozen=True)
class Finished:
    """The exit code (negative for a signal), stdout and stderr of a finished command."""

    code: int
    out: str
    err: str

    def json(self) -> dict[str, Any]:
        """Parse stdout as a JSON object."""
        found: dict[str, Any] = json.loads(self.out)
        return found


class Command:
    """A running ``vicinal`` command."""

    def __init__(self, folder: Path, arguments: tuple[object, ...], options: dict[str, Any]) -> None:
        self._out, self._err = folder / "stdout", folder / "stderr"
        with self._out.open("wb") as out, self._err.open("wb") as err:
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", "vicinal", *map(str, arguments)],
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
                cwd=folder.parent,
                # Use a new process group, as a shell does for each job.
                process_group=0,
                **options,
            )
        self.pid = self._process.pid
        self._began = time.monotonic()

    @property
    def few_seconds(self) -> float:
        """The seconds that a test allows for the command to shut down, which takes 0.5 s on an idle machine.

        It grows with the command's elapsed time, to allow for a loaded machine.
        """
        return max(FEW_SECONDS, 2.0 * (time.monotonic() - self._began))

    @property
    def ended(self) -> bool:
        return self._process.poll() is not None

    @property
    def err(self) -> str:
        return self._err.read_text()

    def until(self, condition: Any, what: str, within: float = table.WAIT) -> None:
        """Wait until the condition holds, and fail if the command exits first."""
        table.until(lambda: self.ended or condition(), what, within)
        assert not self.ended, f"ended before: {what}\n{self._out.read_text()}\n{self.err}"

    def until_roles(self, **counts: int) -> dict[str, list[int]]:
        """Wait until exactly the given number of processes runs in each role, as in ``broker=1``, and return
        the pids by role. Write ``fork_server`` for the role ``fork-server``.
        """
        wanted = {role.replace("_", "-"): count for role, count in counts.items()}
        self.until(
            lambda: all(len(table.by_role().get(role, ())) == count for role, count in wanted.items()),
            f"running processes: {wanted}",
        )
        return table.by_role()

    def press_ctrl_c(self) -> None:
        """Send SIGINT to the command's process group, as a terminal does on Ctrl-C."""
        os.killpg(self.pid, signal.SIGINT)

    def wait(self, within: float = table.WAIT) -> Finished:
        """Wait for the command to exit, and return its exit code and output."""
        code = self._process.wait(within)
        return Finished(code, self._out.read_text(), self.err)

    def kill(self) -> None:
        """Kill the command if it is still running."""
        with contextlib.suppress(ProcessLookupError):
            self._process.kill()
        self._process.wait()


class Commands:
    """Context manager that starts commands and kills any that are still running on exit."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._started: list[Command] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for command in self._started:
            command.kill()

    def start(self, *arguments: object, **options: Any) -> Command:
        """Start ``vicinal ARGUMENTS...``; options are those of ``subprocess.Popen``."""
        folder = self.folder / f"command-{len(self._started)}"
        folder.mkdir()
        self._started.append(Command(folder, arguments, options))
        return self._started[-1]

    def __call__(self, *arguments: object, **options: Any) -> Finished:
        """Run a command to completion."""
        return self.start(*arguments, **options).wait(100.0)
