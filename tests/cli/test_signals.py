"""Tests that signals shut a command down cleanly, including its worker processes."""

import asyncio
import os
import signal
import subprocess
import sys
import threading

import pytest

from vicinal._cli import entry_point
from vicinal._cli.exit_handling import await_until_signal

PARENT = """
import multiprocessing, sys
from vicinal._caller.threads import pool_worker as workers

def work(queue):
    workers.initialise_pool_worker()
    queue.put(True)
    while True:
        pass

if __name__ == "__main__":
    context = multiprocessing.get_context("spawn")
    queue = context.Queue()
    context.Process(target=work, args=(queue,)).start()
    queue.get()
    print("plays", flush=True)
    sys.stdin.read()
"""


def test_sigterm_ends_a_command_as_ctrl_c_does(monkeypatch, capsys):
    cleaned = []

    def command(arguments):
        try:
            os.kill(os.getpid(), signal.SIGTERM)
            signal.sigtimedwait([], 60)
        finally:
            cleaned.append(True)

    monkeypatch.setattr(entry_point, "_run_show", command)
    monkeypatch.setattr(entry_point, "_build_parser", entry_point._build_parser.__wrapped__)
    assert entry_point.main(["show", "star-9"]) == 130
    assert cleaned == [True]
    assert "vicinal: ended by SIGTERM" in capsys.readouterr().err
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL


@pytest.fixture
def foreground():
    """Enable SIGINT, which is ignored when the tests run as a background job of a shell."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.mark.usefixtures("foreground")
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize("where", ["__del__", "__set_name__"])
def test_a_signal_ends_a_command_also_where_python_drops_or_wraps_errors(number, where, monkeypatch, capsys):
    struck = type("Struck", (), {where: lambda *_: signal.raise_signal(number)})

    def command(arguments):
        made = type("Made", (), {"field": struck()})
        del made.field
        threading.Event().wait(60)

    monkeypatch.setattr(entry_point, "_run_show", command)
    monkeypatch.setattr(entry_point, "_build_parser", entry_point._build_parser.__wrapped__)
    assert entry_point.main(["show", "star-9"]) == 130
    assert capsys.readouterr().err.count("\n") == 1


@pytest.mark.usefixtures("foreground")
def test_second_ctrl_c_is_ignored_and_the_third_reaches_the_caller(monkeypatch, capsys):
    async def work():
        signal.raise_signal(signal.SIGINT)
        await asyncio.Event().wait()

    def command(arguments):
        try:
            asyncio.run(await_until_signal(work()))
        finally:
            signal.raise_signal(signal.SIGINT)

    monkeypatch.setattr(entry_point, "_run_show", command)
    monkeypatch.setattr(entry_point, "_build_parser", entry_point._build_parser.__wrapped__)
    assert entry_point.main(["show", "star-9"]) == 130
    assert "ended by SIGINT" in capsys.readouterr().err
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler


def test_worker_ends_with_its_parent_process(tmp_path):
    (tmp_path / "parent.py").write_text(PARENT)
    # The worker inherits stdout, so the pipe reaches end of file only after the worker has exited.
    parent = subprocess.Popen(
        [sys.executable, str(tmp_path / "parent.py")],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    )
    assert parent.stdout is not None
    assert parent.stdout.readline() == b"plays\n"
    parent.kill()
    assert parent.communicate(timeout=60) == (b"", None)
