"""Test that the tutorial's market mechanism passes the conformance checks."""

import runpy
import sys
from pathlib import Path

import pytest

DOCS = Path(__file__).parents[3] / "docs"
FLATS = DOCS / "examples" / "flats"


@pytest.fixture(autouse=True)
def flats(monkeypatch):
    """Make the example's modules importable during the test, and unload them afterwards."""
    monkeypatch.syspath_prepend(str(FLATS))
    for name in ("market", "test_market"):
        monkeypatch.delitem(sys.modules, name, raising=False)
    yield
    for name in ("market", "test_market"):
        sys.modules.pop(name, None)


def test_the_market_passes_its_test():
    runpy.run_path(str(FLATS / "test_market.py"))["test_the_market_keeps_the_laws"]()
