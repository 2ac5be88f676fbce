"""Test that the folders in docs/examples work when copied elsewhere."""

from __future__ import annotations

import re
import shutil

import pytest

from tests.docs.blocks import DOCS
from tests.docs.sandbox import Sandbox

EXAMPLES = DOCS / "examples"
INDEX = (EXAMPLES / "index.md").read_text("utf-8")
# The linked file and the command of each row of the index.
COMMANDS = dict(re.findall(r"(?m)^\| \[.*?\]\((.*?)\) \|.*\| `(.*)` \|$", INDEX))
# SimBench is too large to install. tests/mechanisms/convex/test_examples.py runs this script on a small grid.
NEEDS_SIMBENCH = "convex/feeder.py"


def test_the_index_names_every_folder_of_examples():
    listed = {file.partition("/")[0] for file in COMMANDS} | set(re.findall(r"`([\w-]+)`", INDEX))
    assert {path.name for path in EXAMPLES.iterdir() if path.is_dir()} - listed == set()


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.processes
@pytest.mark.parametrize("file", [file for file in COMMANDS if file != NEEDS_SIMBENCH])
def test_the_command_of_an_example_works_in_its_folder(file, tmp_path, monkeypatch):
    reader = Sandbox(shutil.copytree((EXAMPLES / file).parent, tmp_path / "example"), monkeypatch, runs=True)
    reader._run(COMMANDS[file])
    assert reader.code == 0, reader.said


@pytest.mark.extended("starts another program")
def test_the_pool_runs_and_its_test_passes(tmp_path, monkeypatch):
    copy = shutil.copytree(EXAMPLES / "pool", tmp_path / "pool")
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
