"""Every row of the page on the papers names something that runs."""

import re
import shlex

import pytest

from tests.docs.blocks import DOCS
from vicinal._cli.entry_point import main
from vicinal.topologies import bundled

TABLE = (DOCS / "mechanisms/papers.md").read_text("utf-8").partition("\n## ")[0]
ROWS = [line.split("|")[1:-1] for line in TABLE.splitlines() if line.startswith("|")][2:]
EXAMPLES = [example for row in ROWS for example in re.findall(r"`(.+?)`", row[3])]
# tests/runner/test_bundled_scenarios.py runs every bundled scenario as it is.
BUNDLED = {name for name, _, _ in bundled()}


def test_every_row_has_an_example():
    assert ROWS
    assert [row for row in ROWS if "`" not in row[3]] == []


@pytest.mark.extended("runs whole scenarios")
@pytest.mark.parametrize("example", [example for example in EXAMPLES if example not in BUNDLED])
def test_an_example_with_settings_passes(example):
    assert main(["run", *shlex.split(example), "--lockstep", "--set=record.plot=false"]) == 0
