"""Test that the examples work when copied elsewhere, with only the packages that the index names."""

import re

import pytest

from tests.docs.blocks import DOCS

EXAMPLES = DOCS / "examples"
INDEX = (EXAMPLES / "index.md").read_text("utf-8")
INTRODUCTION = INDEX.partition("##")[0]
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
def test_the_command_of_an_example_works_in_its_folder(file, reader, tmp_path):
    (row,) = (line for line in INDEX.splitlines() if f"]({file})" in line)
    reader.follow(
        INTRODUCTION + row, tmp_path, "run_in_copy", str((EXAMPLES / file).parent), [COMMANDS[file]]
    )


@pytest.mark.extended("starts another program")
def test_the_pool_runs_and_its_test_passes(reader, tmp_path):
    commands = [
        "python -m pytest -q -p no:cacheprovider test_pool.py",
        "vicinal run pool.toml --virtual --out runs/pool --quiet",
        "vicinal check runs/pool",
        "vicinal deviate pool.toml --agent a02 --strategy exaggerate",
        "vicinal simulate pool.toml --seeds 0-1",
    ]
    guide = (DOCS / "guides/adding-a-mechanism.md").read_text("utf-8")
    reader.follow(INTRODUCTION + guide, tmp_path, "run_in_copy", str(EXAMPLES / "pool"), commands)
