"""Fixtures for the tests of agents whose preferences are convex programs."""

from dataclasses import replace

import pytest

from vicinal.mechanisms.convex import mechanism
from vicinal.mechanisms.convex._protocol import price_search, smallest_prices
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
def earlier_search(monkeypatch, earlier_accuracy):
    """Let a search, and the choice among its prices, end before these have settled."""
    weaken_search(monkeypatch, settles=False, resolves_ties=False)
    monkeypatch.setattr(smallest_prices, "is_small_move", lambda *move: True)
    monkeypatch.setattr(mechanism, "_state_price_units", lambda limits: {})


@pytest.fixture
def earlier_choice(monkeypatch, earlier_accuracy):
    """Let the agents' choice miss some smaller prices."""
    weaken_search(monkeypatch, resolves_ties=False)


@pytest.fixture
def earlier_accuracy(monkeypatch):
    """Let a search end while small agents may be far off."""
    monkeypatch.setattr(price_search, "_SETTLED_GAP", 1e100)
    monkeypatch.setattr(smallest_prices, "_SLACK_MARGIN", 1e100)
    monkeypatch.setattr(smallest_prices, "_FINEST_CHOICE", 1e100)
