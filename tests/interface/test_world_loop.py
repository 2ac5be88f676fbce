"""With a world, the loop for functions in lockstep shows exactly what the general block shows."""

import copy
from functools import partial
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.interface.drawn_functions import describe, observe_run
from tests.interface.drawn_worlds import draw_world_case
from tests.interface.test_one_loop import list_later_rows, round_kinds  # noqa: F401 (a fixture)
from vicinal import Say
from vicinal.interface import registry

observe_world = partial(observe_run, draw=draw_world_case)
# What is sent, and what arrives.
BODIES = {
    "float32": (np.array([0.1, 2], np.float32), np.array([0.1, 2], np.float32)),
    "float32 scalar": (np.float32(0.1), np.float32(0.1)),
    "matrix": (np.arange(6.0).reshape(2, 3).T, np.array([[0.0, 3], [1, 4], [2, 5]])),
    "list": ([np.float64(0.5)] * 20, [0.5] * 20),
    "nested": ((1, (2.0, [np.ones(2)])), (1, (2.0, [np.ones(2)]))),
    "table": ({"seen": [1.0], "done": False}, {"seen": [1.0], "done": False}),
}


@pytest.mark.extended("more drawn worlds", but=["0"])
@pytest.mark.parametrize("first_seed", range(0, 300, 30))
def test_the_loop_equals_the_general_block(first_seed, tmp_path, monkeypatch, round_kinds):  # noqa: F811
    seeds = range(first_seed, first_seed + 30)
    in_loop = {seed: observe_world(seed, tmp_path / f"loop{seed}", lockstep=True) for seed in seeds}
    assert set(round_kinds) == {None, "", "<all_settled>", "<act>", "<read>"}
    assert 0 < sum("error" in shown for shown in in_loop.values()) < 0.7 * len(seeds)
    assert any(shown["costs"] and shown["record"] for shown in in_loop.values())
    round_kinds.clear()
    monkeypatch.setattr(registry, "fits_one_loop", lambda configs: False)
    for seed in seeds:
        assert in_loop[seed] == observe_world(seed, tmp_path / f"general{seed}", lockstep=True), seed
    assert not round_kinds


@pytest.mark.extended("the general block is compared in the core")
def test_the_loop_equals_virtual_time(tmp_path):
    compared = 0
    for seed in range(20):
        in_loop = observe_world(seed, tmp_path / f"loop{seed}", lockstep=True)
        if "error" in in_loop:
            continue
        simulated = observe_world(seed, tmp_path / f"virtual{seed}", virtual=True)
        for name in ("values", "rounds", "sent_messages", "sent_bytes", "costs"):
            assert in_loop[name] == simulated[name], (seed, name)
        assert list_later_rows(in_loop) == list_later_rows(simulated), seed
        compared += 1
    assert compared > 5


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_host_group_with_a_world_equals_lockstep(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))  # a dependency also installs `tests`
    _, function, options = draw_world_case(0)
    options["rules"] |= {"bad_role": None, "mistake_step": -1, "settles": False, "unusual_reading": 0.1}
    options["links"] = {"loss": 0.2, "up": 0.7, "delay": [0, 2]}
    run = partial(vicinal.run, nx.lollipop_graph(3, 2), function, **options)
    grouped = run(hosts=1, overrides={"broker.connections": "group"})
    alone = run(lockstep=True)
    for name in ("values", "world", "sent_messages", "sent_bytes"):
        assert getattr(grouped, name) == getattr(alone, name)


@pytest.mark.parametrize("name", BODIES)
def test_usual_bodies_keep_their_types_in_plain_rounds(name, round_kinds):  # noqa: F811
    sent, arriving = BODIES[name]
    seen = []

    def plant(actions):
        seen.extend(map(describe, actions.values()))
        return dict.fromkeys(actions, sent)

    def control(config):
        for _ in range(3):
            heard = yield Say(sent)
            seen.extend(map(describe, heard.messages.values()))
            seen.append(describe((yield from config.world.act(sent))))

    vicinal.run([(0, 1)], control, world=plant, lockstep=True)
    assert seen == [describe(arriving)] * 18
    assert round_kinds == {None: 2, "": 3, "<act>": 3, "<read>": 3}  # only the first and last are general


def test_the_world_of_a_config_can_be_copied_between_actions():
    def count(config):
        step = 0
        while True:
            yield dict.fromkeys(config.agents, step)
            step += 1

    def keep_copies(config):
        copies = []
        for _ in range(3):
            yield from config.world.act(np.ones(2))
            copies.append(copy.deepcopy(config.world))
        return [world.reading for world in copies]

    assert vicinal.run([(0, 1)], keep_copies, world=count, lockstep=True).values[0] == [1, 2, 3]
