"""Fixtures for tests that inject faults into real processes. As in ``tests.runner.launch``, they check that
no process outlives a test.
"""

from __future__ import annotations

import sys

import pytest

from tests.broker.conftest import Client
from tests.runner.launch.conftest import _adoption, _no_process_outlives_its_test, launcher, spy
from tests.runner.launch.stage import strike_in_rounds

__all__ = ["Client", "_adoption", "_no_process_outlives_its_test", "launcher", "spy"]


@pytest.fixture(autouse=True)
def _in_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    """Schedule faults by round: a fault with ``at = 20`` occurs once round 20 is reached, not after 20
    seconds.
    """
    strike_in_rounds(monkeypatch)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the tests that start processes and need Linux's process table."""
    for item in items:
        path = item.path.as_posix()
        if "tests/runner/faults" in path and "test_packets" not in path:
            item.add_marker(pytest.mark.broker)
            item.add_marker(pytest.mark.processes)
            if not sys.platform.startswith("linux"):
                item.add_marker(pytest.mark.skip(reason="reads /proc"))
