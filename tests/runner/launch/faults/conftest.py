"""Fixtures for tests that inject faults into real processes."""

import pytest

from tests.broker.conftest import Client
from tests.runner.launch.stage import strike_in_rounds

__all__ = ["Client"]


@pytest.fixture(autouse=True)
def _in_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    """Schedule faults by round: a fault with ``at = 20`` occurs once round 20 is reached, not after 20
    seconds.
    """
    strike_in_rounds(monkeypatch)
