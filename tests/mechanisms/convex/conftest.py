"""Fixtures for the tests of agents whose preferences are convex programs."""

from dataclasses import replace

import pytest

from vicinal.mechanisms.convex import mechanism
from vicinal.mechanisms.convex._protocol.price_search import PriceSearchTask


@pytest.fixture(autouse=True)
def _in_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def weaken_search(monkeypatch, **changes):
    """Switch off refinements of the price search, so that a test gets a coarse answer to judge."""
    build = PriceSearchTask.from_input
    monkeypatch.setattr(
        PriceSearchTask, "from_input", lambda *given, **keys: replace(build(*given, **keys), **changes)
    )


@pytest.fixture
def earlier_search(monkeypatch):
    """Let a search end before its prices have settled."""
    weaken_search(monkeypatch, settles=False, is_fine=False, resolves_ties=False)
    monkeypatch.setattr(mechanism, "_state_settling", lambda limits: {})


@pytest.fixture
def earlier_choice(monkeypatch):
    """Let the agents' choice miss some smaller prices."""
    weaken_search(monkeypatch, is_fine=False, resolves_ties=False)


@pytest.fixture
def earlier_accuracy(monkeypatch):
    """Let a search end while small agents may be far off."""
    weaken_search(monkeypatch, is_fine=False)
