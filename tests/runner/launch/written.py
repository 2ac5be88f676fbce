"""Run the agents of ``tests/systems/writers.py``, which never close their files, and read those files."""

import gzip
import itertools
import shutil
import zipfile
from pathlib import Path

SCENARIO = """
topology.edges = [["a", "b"]]
record = { every = 0, plot = false }
mechanism = { agent = "writers:keep_writing" }
"""
WORDS = ["one", "two", "finally", "handler"]
_NUMBERS = itertools.count()


def write_scenario(folder):
    """Write the module and a scenario. Wherever a copy of the module runs, it writes into this folder."""
    name = f"writers{next(_NUMBERS)}"  # the test process imports each
    module = Path(shutil.copy(Path(__file__).parents[2] / "systems" / "writers.py", folder / f"{name}.py"))
    place = f"Path({str(folder / 'written')!r})"
    module.write_text(module.read_text().replace('Path(__file__).with_name("written")', place))
    (folder / "writers.toml").write_text(SCENARIO.replace("writers", name))
    return folder / "writers.toml"


def assert_whole(folder, agents="ab"):
    for agent in agents:
        stem = folder / "written" / agent
        assert stem.with_suffix(".csv").read_text().split() == WORDS
        assert stem.with_suffix(".log").read_text().split() == WORDS
        assert gzip.decompress(stem.with_suffix(".gz").read_bytes()).decode().split() == WORDS
        with zipfile.ZipFile(stem.with_suffix(".zip")) as archive:
            assert archive.namelist() == WORDS
