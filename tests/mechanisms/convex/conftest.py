"""Fixtures for the tests of agents whose preferences are convex programs."""

import pytest


@pytest.fixture(autouse=True)
def _in_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
