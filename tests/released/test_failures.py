"""Test that the list of faults of a failure, which a release's search has found, still replays."""

import json

import pytest

from tests.released.stored import HERE, copy_stored, run_python

SERVICE = '[("client", "server")]'
HOUSE = '{"mqtt.lab.test": ["sensor", "panel"]}'
# The stored output of a search -> the module of its agent, and the arguments of its simulation.
SEARCHES = {
    "d58e437a/failed/explore.json": (
        "versions",
        '[("writer", "reader")], copy_versions, duration=2, always=[never_goes_back]',
    ),
    "10f8de35/failed/explore.json": (
        "services",
        f"{SERVICE}, ping_once, duration=2, intercept=True, datagram_kind=name_kind, eventually=[was_pinged]",
    ),
    "7dbc8e6f/failed/explore.json": (
        "streams",
        f"{SERVICE}, ask_once, duration=5, intercept=True, eventually=[was_answered]",
    ),
    "ccaf6640/failed/stall.json": ("races", '[("a", "b")], borrow, duration=3, always=[keeps_token]'),
    "ccaf6640/failed/short-reads.json": (
        "races",
        f'{SERVICE}, greet, duration=3, always=[hears_whole], intercept=True, rules={{"whole": False}}',
    ),
    "fc5f69a4/failed/mqtt.json": (
        "devices",
        f'{HOUSE}, door, rules={{"retain": False}}, duration=20, intercept=True, eventually=[shows_open]',
    ),
    "322b1395/failed/program.json": (
        "devices",
        '{"broker": ["fan"]}, house, rules={"args": []}, duration=30, intercept=True, eventually=[obeys]',
    ),
    "f244ea45/failed/explore.json": ("devices", "[(10, 2)], hurry, duration=1, always=[never_late]"),
    # This search was long enough for runs that end early, and its failure depends on the order of a set.
    "719a6b7d/failed/explore.json": ("clocks", "[(10, 2)], pick, duration=60, always=[zero_is_not_last]"),
}
REPLAY = """
import json
import vicinal
from {module} import *

try:
    vicinal.Simulation({arguments}, seed={seed}, faults={faults}).run()
except vicinal.Failure as failure:
    print(json.dumps([failure.check, failure.time]))
"""


@pytest.mark.extended("starts another program")
@pytest.mark.parametrize("search", SEARCHES)
def test_a_stored_failure_replays(search, tmp_path):
    stored = json.loads((HERE / search).read_text())["failure"]
    module, arguments = SEARCHES[search]
    copy_stored(f"{search.partition('/')[0]}/inputs", tmp_path)
    code = REPLAY.format(module=module, arguments=arguments, seed=stored["seed"], faults=stored["faults"])
    check, time = json.loads(run_python("-c", code, folder=tmp_path).splitlines()[-1])
    assert check == stored["check"]
    assert time == stored["time"]
