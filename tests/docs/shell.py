"""Run the shell commands of a page. ``vicinal`` runs in this process, which saves its start-up time."""

import asyncio
import contextlib
import glob
import io
import os
import re
import shlex
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING

from tests.docs.blocks import ROOT
from vicinal._cli import entry_point
from vicinal._show.page import server
from vicinal._show.page.page_process import PageProcess

if TYPE_CHECKING:
    import pytest

# Commands that need root, a Docker engine or a cluster, or that install and build the checkout itself.
_NOT_RUNNABLE = re.compile(
    r"(^|&& *|\$\()(sudo|docker|kubectl|pip|python3 -m venv|source|make(?! demo$)|sh \S*play\.sh)\b"
)
_FILE_COMMANDS = {"cat", "cp", "echo", "head", "ls", "mkdir", "mv", "printf", "rm", "sed"}
_DEMO = re.search(r"^demo:.*\n\t\$\(BIN\)/(.*)", (ROOT / "Makefile").read_text("utf-8"), re.MULTILINE)[1]
_serve_until_cancelled = server.serve_until_cancelled


def can_run(line: str) -> bool:
    return _NOT_RUNNABLE.search(line) is None


def run(line: str, monkeypatch: pytest.MonkeyPatch, *, virtual: bool = False) -> tuple[int, str]:
    """Run a command line in the working directory, and return its exit code and everything that it printed.

    The line may use ``&&``, a final ``> FILE`` and ``*`` in paths. A web page is opened once and then closed,
    as if the reader had pressed Ctrl-C.

    Args:
        line: the command line.
        monkeypatch: restores the working directory after the test.
        virtual: whether to add ``--virtual`` to ``vicinal run``.
    """
    code, printed = 0, io.StringIO()
    for command in (_DEMO if line == "make demo" else line).split(" && "):
        words = [name for word in shlex.split(command) for name in sorted(glob.glob(word)) or [word]]
        words[0] = words[0].removeprefix(".venv/bin/")
        if virtual and words[:2] == ["vicinal", "run"]:
            words.insert(2, "--virtual")
        if words[-2:-1] == [">"]:
            with Path(words[-1]).open("w", encoding="utf-8") as file:
                code = _run_command(words[:-2], file, printed, monkeypatch)
        else:
            code = _run_command(words, printed, printed, monkeypatch)
        if code != 0:
            break
    return code, printed.getvalue()


def _run_command(words, out, errors, monkeypatch) -> int:
    match words:
        case ["vicinal", *arguments]:
            with contextlib.redirect_stdout(out), contextlib.redirect_stderr(errors):
                return _run_vicinal(arguments, monkeypatch)
        case ["cd", name]:
            monkeypatch.chdir(name)
            monkeypatch.syspath_prepend(str(Path.cwd()))
            return 0
        case ["python", *arguments]:
            words = [sys.executable, *arguments]
        case ["pytest", *_]:
            words = [sys.executable, "-m", *words]
        case [name, *_]:
            assert name in _FILE_COMMANDS, f"{name} cannot be run here; mark the block unrun, with a reason"
    environment = {key: value for key, value in os.environ.items() if not key.startswith("PYTEST")}
    environment.setdefault("PYTHONPATH", str(ROOT))  # that of a reader's process also hides packages
    done = subprocess.run(words, env=environment, capture_output=True, text=True, check=False)
    out.write(done.stdout)
    errors.write(done.stderr)
    return done.returncode


def _run_vicinal(arguments, monkeypatch) -> int:
    if arguments[0] == "page" or (arguments[0] == "run" and "--page" in arguments):
        arguments = [arguments[0], "--port", "0", *arguments[1:]]
        monkeypatch.setattr(server, "serve_until_cancelled", _serve_one_reader)
        monkeypatch.setattr(PageProcess, "serve_until_interrupt", lambda page: _open_page(page.url))
    try:
        return entry_point.main(arguments)
    except SystemExit as left:
        return int(left.code or 0)


async def _serve_one_reader(shown, sock, ready) -> None:
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(_serve_until_cancelled(shown, sock, ready, "token"))
        await asyncio.to_thread(_open_page, server.socket_url(sock, "token"))
        serving.cancel()


def _open_page(url: str) -> None:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=60) as response:
        assert b"<html" in response.read()
