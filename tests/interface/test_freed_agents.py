"""A run in the caller's process keeps nothing of its agents."""

import gc
import weakref

import numpy as np
import pytest

import vicinal

HELD = []


def hold_arrays(config):
    config.private["model"] = np.zeros(3)
    HELD.append(weakref.ref(config.private["model"]))
    while not config.all_settled(True):
        heard = yield vicinal.Say(np.ones(3))
    HELD.extend(map(weakref.ref, heard.broadcasts.values()))


@pytest.mark.extended("a full garbage collection")
@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_inputs_and_last_messages_are_freed(tmp_path, mode):
    HELD.clear()
    problem = {"agent": hold_arrays, "private": {0: {}, 1: {}}}
    vicinal.run([(0, 1)], **problem, **{mode: True}, plot=False, out=tmp_path / "run")
    gc.collect()
    assert [reference() is None for reference in HELD] == [True] * 4
