"""A study with every kind of input file, and the property that edits never give stale or mixed rows."""

import itertools
import random
import sys
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import pyarrow.parquet as pq
import pytest

import vicinal
from vicinal._studies.sweep.storing.finished_cells import FinishedCells
from vicinal.errors import UserError

SCENARIO = """
include = ["gain.txt", "extras"]
topology.file = "first.csv"
utilities.file = "values.csv"
record.plot = false

[mechanism]
agent = "edited_mean:average"
expected = "edited_mean:mean"
rules = { step = 0.1VERSION }
"""
MODULE = """
from pathlib import Path

from vicinal.mechanisms import Say

HERE = Path(__file__).parent


def average(config):
    import edited_helper

    gain = 1.0VERSION * edited_helper.GAIN * float((HERE / "gain.txt").read_text())
    gain += len(list(HERE.glob("extras/*.txt"))) / 100
    x = config.private
    for _ in range(3):
        heard = yield Say(x)
        x += gain * config.rules["step"] * sum(theirs - x for theirs in heard.messages.values())
    return x


def mean(inputs):
    return sum(inputs.values()) / len(inputs)
"""
# The files that a sweep keeps, and those whose edits stop it. All versions of a file have the same size.
KEPT = {
    "study.toml": SCENARIO,
    "first.csv": "from,to\nn0,n1\nn1,n2\nn2,n3\nnVERSION,n4\n",
    "second.csv": "from,to\nn0,n1\nn0,n2\nn0,n3\nnVERSION,n4\n",
    "values.csv": "agent,value\nn0,1\nn1,2\nn2,4\nn3,7\nn4,3VERSION\n",
}
WATCHED = {
    "edited_mean.py": MODULE,
    "edited_helper.py": "GAIN = 1.0VERSION",
    "gain.txt": "1.0VERSION",
    "extras/VERSION.txt": "",
}
FILES = KEPT | WATCHED
GRID = {"topology.file": ["first.csv", "second.csv"]}
SEEDS = 3  # so that two jobs or three workers start some runs only after the first row
# Other processes get data, modules and included files in different ways. See ``draw_edits`` for the form.
EDITS_OF_EACH_KIND = [
    ("values.csv", 1, 1),
    ("edited_helper.py", 1, 1),
    ("second.csv", 1, 0),
    ("edited_mean.py", 1, 0),
    ("gain.txt", 1, 0),
]


def write(name, version):
    Path(name.replace("VERSION", str(version))).write_text(FILES[name].replace("VERSION", str(version)))


@pytest.fixture
def study(tmp_path, monkeypatch):
    """Write version 0 of each file to a new working folder."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    Path("extras").mkdir()
    for name in FILES:
        write(name, 0)
    yield
    for module in ("edited_mean", "edited_helper"):
        sys.modules.pop(module, None)


def sweep(grid=GRID, seeds=SEEDS, **options):
    return list_rows(
        vicinal.sweep("study.toml", grid, seeds=seeds, lockstep=True, library="pyarrow", **options)
    )


def list_rows(table):
    return table.drop_columns("cpu_seconds").to_pylist()


@contextmanager
def after_rows(count, action):
    """Call ``action`` when a sweep has stored this many rows."""
    add = FinishedCells.add

    def add_and_act(finished, cell, row):
        add(finished, cell, row)
        if len(finished.done) == count:
            action()

    with patch.object(FinishedCells, "add", add_and_act):
        yield


def draw_edits(seed):
    """Return an edit of each file before a sweep and one during a sweep, in a random order. An edit is the
    file, its new version and the number of rows that are stored by then.
    """
    generator = random.Random(seed)
    edits = [
        (name, version, rows)
        for name in FILES
        for version, rows in zip(generator.sample([1, 2, 3], 2), (0, generator.randint(1, 2)), strict=True)
    ]
    generator.shuffle(edits)
    return edits


def check_edits(edits, seeds=SEEDS, **options):
    """Make the edits, and compare all that sweeps with these options report with fresh local sweeps."""
    folders = (f"out-{number}" for number in itertools.count())
    before = sweep(seeds=seeds)
    for name, version, rows in edits:
        if rows:
            with after_rows(rows, lambda name=name, version=version: write(name, version)):
                _check_edit_during_sweep(name, rows, before, seeds=seeds, out=next(folders), **options)
        else:
            write(name, version)
        fresh = sweep(seeds=seeds, out=next(folders))
        assert [row["error"] for row in fresh] == [None] * len(fresh)
        assert [row["distance"] for row in fresh] != [row["distance"] for row in before], name
        assert sweep(seeds=seeds, **({} if rows else options)) == fresh, name
        before = fresh


def _check_edit_during_sweep(name, rows, before, out, **options):
    if name in KEPT:
        assert sweep(out=out, **options) == before, name
    else:
        with pytest.raises(UserError, match=name.replace("VERSION", r"\d") + " changed during the sweep"):
            sweep(out=out, **options)
        saved = list_rows(pq.read_table(f"{out}/sweep.parquet"))
        assert len(saved) == rows
        assert saved == [before[row["cell"]] for row in saved], name
    with pytest.raises(UserError, match="contains a sweep that differs"):
        sweep(out=out, resume=True)
