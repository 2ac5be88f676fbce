"""Test that the folders in docs/examples work when copied elsewhere."""

from __future__ import annotations

import shutil

import pytest

from tests.docs.blocks import DOCS
from tests.docs.sandbox import Sandbox


@pytest.mark.extended("starts another program")
def test_the_pool_runs_and_its_test_passes(tmp_path, monkeypatch):
    copy = shutil.copytree(DOCS / "examples" / "pool", tmp_path / "pool")
    reader = Sandbox(copy, monkeypatch, runs=True)
    for command in (
        "python -m pytest -q -p no:cacheprovider test_pool.py",
        "vicinal run pool.toml --virtual --out runs/pool --quiet",
        "vicinal check runs/pool",
        "vicinal deviate pool.toml --agent a02 --strategy exaggerate",
        "vicinal simulate pool.toml --seeds 0-1",
    ):
        reader._run(command)
        assert reader.code == 0, f"{command}\n{reader.said}"
