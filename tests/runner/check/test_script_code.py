"""A run stores only the files of modules. Without the rest of the program, its verdict and record stay."""

import json
import subprocess
import sys

import pytest

import vicinal
from tests.released.stored import run_python

pytestmark = [pytest.mark.processes, pytest.mark.extended("starts other programs")]

LIBRARY = """
import functools, random, types
from dataclasses import dataclass

from vicinal import Say

random.seed(1)
SALT = random.SystemRandom().random()
CONFIG = types.SimpleNamespace(step=1, table=None)

SCALE = 1
OFFSET = 0
VERBOSE = False

class Settings:
    factor = 1

def configure(offset):
    global OFFSET
    OFFSET = offset

def scale(config):
    yield Say()
    return SCALE * Settings.factor + OFFSET

@dataclass
class Load:
    x: float

@functools.cache
def get_settings():
    return {"quorum": 2}

def read_config(config):
    yield Say()
    return CONFIG.step * get_settings()["quorum"] * config.private.x + random.random()

def look_up(config):
    yield Say()
    return CONFIG.table[0]

def draw(config):
    yield Say()
    return 1000 * SCALE if config.agent == 1 else random.SystemRandom().random()

def read_salt(config):
    yield Say()
    return SALT

async def draw_later(node):
    return SCALE * random.SystemRandom().random()

async def scale_later(node):
    return SCALE

def read_x(config):
    yield Say()
    return config.private.x

async def read_x_later(node):
    return node.private.x
"""
PROGRAM = """
import asyncio, contextlib
from dataclasses import dataclass

import library
import vicinal
from vicinal import Say
from vicinal.mechanisms import Allocation, Claims, DirectMechanism

@dataclass
class Point:
    x: float

class SecondPrice(DirectMechanism[float]):
    fee: float = 0.0
    claims = Claims("individual-rationality")

    def protocol(self, agent, bid, routes):
        (other,) = (yield Say(bid)).broadcasts.values()
        return Allocation([1.0], payment=other + self.fee) if bid > other else Allocation([0.0])

    def utility(self, value, allocation):
        return value * allocation[0]

def give_up(config):
    yield Say(record={"x": 5})
    yield Say(record={"x": 6})
    yield Say()
    raise ValueError("enough")

def overflow(config):
    yield Say()
    return 1e308 if config.agent == 1 else -1e308

async def count(node):
    for k in range(2):
        node.record(x=k)
        await asyncio.sleep(0.5)
    return 2

def agree(net):
    return len(set(net.results.values())) == 1

def differ(net):
    return not agree(net)

def run(name, agent, **options):
    with contextlib.suppress(vicinal.Failure, vicinal.RunFailed):
        vicinal.run([(1, 2)], agent, out=name, plot=False, **options)

def main():
    bids, points = {1: 1.0, 2: 3.0}, {1: Point(1), 2: Point(2)}
    run("auction", SecondPrice, private=bids, lockstep=True)
    run("dear-auction", SecondPrice, private=bids, rules={"fee": 9.0}, lockstep=True)
    run("rounds", library.scale, eventually=[agree], lockstep=True)
    run("wrong-rounds", library.scale, eventually=[differ], lockstep=True)
    run("processes", count, eventually=[agree])
    run("wrong-processes", count, eventually=[differ])
    run("points", library.read_x, private=points, lockstep=True)
    run("async-points", library.read_x_later, private=points, virtual=True)
    run("virtual", count, virtual=True, overrides={"synchrony.tick": 0.25})
    run("unfinished", give_up, lockstep=True)
    run("overflow", overflow, lockstep=True)
    loads = {1: library.Load(1), 2: library.Load(2)}
    library.get_settings()["quorum"] = 3
    run("cached", library.read_config, private=loads, lockstep=True)
    library.get_settings.cache_clear()
    library.CONFIG.step = 2
    run("inside", library.read_config, private=loads, lockstep=True)
    library.CONFIG.table = [1]
    run("raises", library.look_up, lockstep=True)
    run("salted", library.read_salt, lockstep=True)
    library.configure(2)
    run("configured", library.scale, expected=3, lockstep=True)
    library.configure(0)
    library.Settings.factor = 3
    run("class-attribute", library.scale, expected=3, lockstep=True)
    library.Settings.factor = 1
    library.VERBOSE = True
    run("verbose", library.scale, expected=1, lockstep=True)
    library.SCALE = 2
    run("assigned", library.scale, expected=2, lockstep=True)
    run("wrong-assigned", library.scale, expected=1, lockstep=True)
    run("async-assigned", library.scale_later, virtual=True)
    run("random", library.draw, lockstep=True)
    run("async-random", library.draw_later, virtual=True)

main()
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("script")
    (folder / "library.py").write_text(LIBRARY)
    (folder / "program.py").write_text(PROGRAM)
    run_python("program.py", folder=folder)
    return folder


@pytest.mark.parametrize(
    ("run", "failed", "unrepeated", "cause"),
    [
        ("auction", [], "outcome", "__main__:SecondPrice"),
        ("dear-auction", ["individual-rationality"], "outcome", "__main__:SecondPrice"),
        ("rounds", [], "agree", "__main__:agree"),
        ("wrong-rounds", ["differ"], "stored-result", "no other check fails"),
        ("processes", [], "agree", "__main__:agree"),
        ("wrong-processes", ["differ"], "stored-result", "no other check fails"),
        ("points", [], "replay", "__main__:Point"),
        ("async-points", [], "replay", "__main__:Point"),
        ("assigned", [], "outcome", "library.SCALE"),
        ("configured", [], "outcome", "library.OFFSET"),
        ("class-attribute", [], "outcome", "library.Settings.factor"),
        ("cached", [], "outcome", "library.get_settings"),
        ("inside", [], "outcome", "library.CONFIG"),
        ("raises", [], "outcome", "library.CONFIG"),
        ("async-assigned", [], "outcome", "library.SCALE"),
        ("random", ["replay"], "outcome", "library.SCALE"),
        ("async-random", ["replay"], "outcome", "library.SCALE"),
        ("salted", ["replay"], "outcome", "library.SALT"),
        ("wrong-assigned", ["expected"], "outcome", "library.SCALE"),
    ],
)
def test_check_keeps_the_verdict_and_says_what_it_cannot_repeat(folder, run, failed, unrepeated, cause):
    command = [sys.executable, "-m", "vicinal", "check", run, "--json"]
    done = subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, timeout=120)
    assert done.returncode == len(failed), done.stderr
    checks = {check["name"]: check for check in json.loads(done.stdout)["lines"]}
    assert [name for name, check in checks.items() if check["verdict"] == "fail"] == failed
    assert checks[unrepeated]["verdict"] == "not checked"
    assert cause in checks[unrepeated]["reason"]


def test_a_changed_variable_that_does_not_matter_leaves_nothing_unchecked(folder):
    assert json.loads((folder / "verbose" / "meta.json").read_text())["assigned"] == ["library.VERBOSE"]
    command = [sys.executable, "-m", "vicinal", "check", "verbose", "--json"]
    done = subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, timeout=120)
    verdicts = {check["name"]: check["verdict"] for check in json.loads(done.stdout)["lines"]}
    assert (done.returncode, verdicts["replay"], verdicts["stored-result"]) == (0, "pass", "pass")


def test_the_record_of_async_agents_is_in_seconds(folder):
    record = vicinal.open_run(folder / "virtual").to_frame("pyarrow", of="record")
    assert record.column_names == ["agent", "seconds", "time", "name", "value"]
    seconds = [row["seconds"] for row in record.to_pylist() if row["value"] == 1]
    assert 0.5 <= min(seconds) <= 0.75


def test_a_number_that_cannot_be_stored_fails_the_run(folder):
    assert "spread = inf" in vicinal.open_run(folder / "overflow").verdict


def test_an_unfinished_run_has_its_start(folder):
    record = vicinal.open_run(folder / "unfinished").to_frame("pyarrow", of="record", start=True)
    assert {(row["round"], row["value"]) for row in record.to_pylist()} == {(-1, 5), (0, 6)}
