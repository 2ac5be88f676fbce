"""Fixtures for the tests of agents whose preferences are convex programs."""

import pytest

from vicinal.mechanisms.convex.mechanism import Clearing


@pytest.fixture(autouse=True)
def _in_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def _leave_out_rules(monkeypatch, *later):
    rules = Clearing.rules

    def list_earlier_rules(self, spec):
        coarser = rules(self, spec) | {"settled_prices": True}
        return {key: value for key, value in coarser.items() if key not in later}

    monkeypatch.setattr(Clearing, "rules", list_earlier_rules)


@pytest.fixture
def earlier_search(monkeypatch):
    """Give the agents the rules of version 0.18, under which a search ends before its prices have settled."""
    _leave_out_rules(monkeypatch, "settled_prices", "price_units", "tied_prices")


@pytest.fixture
def earlier_choice(monkeypatch):
    """Give the agents the rules of version 0.19, under which their choice misses some smaller prices."""
    _leave_out_rules(monkeypatch, "tied_prices")


@pytest.fixture
def earlier_accuracy(monkeypatch):
    """Give the agents the rules of version 0.20, under which small agents may be far off."""
    _leave_out_rules(monkeypatch)
