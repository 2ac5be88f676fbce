"""Call a function in a process that has only the packages that a reader was told to install.

Importing vicinal takes longer than most pages, so one server does that, and forks a process for each call.
"""

import gc
import json
import os
import signal
import subprocess
import sys
import warnings
from pathlib import Path

from tests.docs.blocks import ROOT
from tests.docs.installation import describe_hidden_packages, list_told_requirements

# What the server itself imports. A call loses those of them that its reader lacks.
_SERVER_REQUIREMENTS = [".[page]", "pytest", "pyyaml"]


class Reader:
    """Calls functions of ``tests.docs.readings``, each in a new process."""

    def __init__(self) -> None:
        self._server: subprocess.Popen[str] | None = None

    def follow(self, text: str, folder: Path, function: str, *arguments: object) -> None:
        """Call ``function(*arguments)`` in an empty folder below ``folder``, with the packages of the reader
        of ``text``.

        Raises:
            AssertionError: if the function raises or warns, with what its process printed.
        """
        told = list_told_requirements(text)
        (folder / "reader").mkdir()
        request = json.dumps([describe_hidden_packages(told), str(folder), function, arguments])
        server = self._server = self._server or _start_server()
        try:
            print(request, file=server.stdin, flush=True)
            code = int(server.stdout.readline())
        except BaseException:  # also the test's time limit
            self.close()
            raise
        assert code == 0, f"after pip install {' '.join(told)}:\n{(folder / 'output').read_text('utf-8')}"

    def close(self) -> None:
        """End the server, and any call that still runs."""
        if self._server is not None:
            with self._server:
                os.killpg(self._server.pid, signal.SIGKILL)
            self._server = None


def _start_server() -> subprocess.Popen[str]:
    environment = {key: value for key, value in os.environ.items() if not key.startswith("PYTEST")}
    environment["PYTHONPATH"] = os.pathsep.join([str(Path(__file__).with_name("hiding")), str(ROOT)])
    return subprocess.Popen(
        [sys.executable, "-P", "-m", __name__],
        env=environment | describe_hidden_packages(_SERVER_REQUIREMENTS),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )


def _serve() -> None:
    """Answer each request on stdin with the exit code of a process that has carried it out."""
    from tests.docs import readings

    readings.import_common_modules()
    gc.freeze()
    for line in sys.stdin:
        hidden, folder, function, arguments = json.loads(line)
        with warnings.catch_warnings(
            action="ignore", category=DeprecationWarning
        ):  # Arrow has an idle thread
            child = os.fork()
        if child == 0:
            _become_reader(hidden, Path(folder))
            getattr(readings, function)(*arguments)
            return
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)


def _become_reader(hidden: dict[str, str], folder: Path) -> None:
    with open(os.devnull) as nothing, (folder / "output").open("w") as output:
        os.dup2(nothing.fileno(), 0)
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)
    os.chdir(folder / "reader")
    os.environ.update(hidden)
    absent = set(hidden["HIDDEN_MODULES"].split())
    for name in [name for name in sys.modules if name.partition(".")[0] in absent]:
        del sys.modules[name]
    warnings.simplefilter("error")


if __name__ == "__main__":
    _serve()
