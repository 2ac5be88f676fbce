"""Stored sweeps hash the text of a scenario, so it must stay that of the module ``json``."""

import json
import random
from pathlib import Path

from vicinal.topologies._python_api.indented_json import dump_indented

LEAVES = [None, True, 1, -0.0, 1e-7, float("inf"), "", 'a, "b"\né', Path("file")]


def draw_value(rng, depth):
    if not depth or rng.random() < 0.2:
        return rng.choice(LEAVES)
    items = [draw_value(rng, depth - 1) for _ in range(rng.randrange(4))]
    keys = rng.sample(["a", "b\n", "é", "", 1], len(items))
    return rng.choice([items, items, tuple(items), dict(zip(keys, items, strict=True))])


def test_the_text_is_that_of_the_module_json():
    rng = random.Random(0)
    for _ in range(300):
        value = {"section": draw_value(rng, 3)}
        assert dump_indented(value) == json.dumps(value, indent=2, default=str)
