"""Test that the bundled mechanisms keep their claims, and explain the properties that they do not claim."""

import json

import pytest

from vicinal.interface import plugins
from vicinal.interface.claims import KIT_CLAIMS
from vicinal.mechanisms.testing import SHAPES, check_claims, round_number_case
from vicinal.topologies import load_scenario

QUICK = ("private-goods", "clarke", "maxmin", "consensus")
CASES = [
    pytest.param(name, shape, marks=() if name in QUICK and shape == "ties" else pytest.mark.slow)
    for name in plugins.mechanism_names()
    for shape in SHAPES
]


@pytest.mark.parametrize("name", plugins.mechanism_names())
def test_each_property_is_claimed_or_disclaimed(name):
    claims = plugins.load_mechanism(name).claims
    assert claims.names | claims.disclaimed.keys() >= set(KIT_CLAIMS) - {"solver-independence"}


@pytest.mark.parametrize(("name", "shape"), CASES)
def test_the_kit_finds_no_counterexample(name, shape, tmp_path):
    path = tmp_path / "scenario.json"
    path.write_text(json.dumps(round_number_case(name, shape).scenario(1.0, 1.0)))
    loaded = load_scenario(path)
    report = check_claims(loaded, amount=1.0, money=1.0)  # the cases have numbers of order 1
    report.raise_if_broken()
    if len(loaded.agents) > 2:  # two agents have only one graph, which may leave nothing to check
        assert set(KIT_CLAIMS) - set(report.unchecked)
