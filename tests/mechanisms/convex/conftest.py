"""Fixtures for the tests of agents whose preferences are convex programs."""

import pytest

from vicinal.mechanisms.convex.mechanism import Clearing


@pytest.fixture(autouse=True)
def _in_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def earlier_search(monkeypatch):
    """Give the agents the rules of version 0.18, under which a search ends before its prices have settled."""
    rules = Clearing.rules

    def list_earlier_rules(self, spec):
        later = ("settled_prices", "price_units")
        return {key: value for key, value in rules(self, spec).items() if key not in later}

    monkeypatch.setattr(Clearing, "rules", list_earlier_rules)
