"""Fixtures for tests with real processes, including a check that no process outlives its test."""

import os
import secrets
import signal
import sys
from typing import TYPE_CHECKING

import pytest

from tests.runner.launch import table
from tests.runner.launch.commands import Commands
from tests.runner.launch.live import Spy

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


def _leave_none(before: set[int]) -> None:
    try:
        table.until(lambda: not set(table.family()) - before, "all processes have ended")
    except AssertionError:
        left = [process for pid, process in table.family().items() if pid not in before]
        for process in left:
            os.kill(process.pid, signal.SIGKILL)
        lines = "\n".join(f"{p.pid} {p.role}: {' '.join(p.command)}" for p in left)
        pytest.fail(f"left behind {table.WAIT:g} s after the test:\n{lines}")
    finally:
        table.reap_orphans()


@pytest.fixture(scope="package", autouse=True)
def _adoption() -> Iterator[None]:
    os.environ[table.MARKER] = secrets.token_hex(8)
    table.adopt_orphans(True)
    yield
    table.adopt_orphans(False)
    del os.environ[table.MARKER]


@pytest.fixture(scope="module", autouse=True)
def _no_process_outlives_the_module(_adoption: None) -> Iterator[None]:
    before = set(table.family())
    yield
    _leave_none(before)


@pytest.fixture(autouse=True)
def _no_process_outlives_its_test(_adoption: None) -> Iterator[None]:
    before = set(table.family())
    yield
    _leave_none(before)


@pytest.fixture(params=["fork", "spawn"])
def launcher(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """Run the test with each launcher. Request this before any fixture that starts a run."""
    monkeypatch.setenv("VICINAL_START", request.param)
    return str(request.param)


@pytest.fixture
def vicinal(tmp_path: Path) -> Iterator[Commands]:
    """Start ``vicinal`` as a user would, in ``tmp_path``."""
    with Commands(tmp_path) as commands:
        yield commands


@pytest.fixture(scope="module")
def vicinal_of_module(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Commands]:
    """A module-scoped ``vicinal`` fixture, for runs that several tests share."""
    with Commands(tmp_path_factory.mktemp("vicinal")) as commands:
        yield commands


@pytest.fixture
def spy(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Spy:
    """A ``Spy`` that captures the internals of runs started in this process."""
    monkeypatch.chdir(tmp_path)
    return Spy(monkeypatch)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the tests in this folder as needing processes and a broker, and skip them outside Linux."""
    for item in items:
        if "tests/runner/launch" in item.path.as_posix():
            item.add_marker(pytest.mark.processes)
            item.add_marker(pytest.mark.broker)
            if not sys.platform.startswith("linux"):
                item.add_marker(pytest.mark.skip(reason="reads /proc"))
