"""Test what the manual says of pandapower and PyTorch. ``make test-large-libraries`` installs them."""

import pytest

import vicinal
from tests.docs.blocks import DOCS, blocks

pytestmark = [pytest.mark.extended("imports a large library"), pytest.mark.broker, pytest.mark.processes]


def run_in_both_modes(graph, folder, **options):
    for mode in ("lockstep", "processes"):
        yield vicinal.run(graph, lockstep=mode == "lockstep", plot=False, out=folder / mode, **options)


def test_a_pandapower_feeder_ends_like_the_guides_in_both_modes(worlds, user_module, tmp_path):
    pytest.importorskip("pandapower", reason="`make test-large-libraries` installs pandapower")
    (module,) = (block for block in blocks(DOCS / "guides/plant.md") if block.file == "plant.py")
    inverter = user_module(module.text).inverter

    options = {"agent": inverter, "world": worlds.feeder}
    lockstep, processes = run_in_both_modes([(1, 2)], tmp_path, **options)
    assert lockstep.values == processes.values
    assert list(lockstep.world["voltages"]) == list(processes.world["voltages"])
    # The guide prints these for the same grid in PYPOWER.
    assert [round(voltage, 3) for voltage in lockstep.world["voltages"]] == [1.0, 1.021, 1.05]
    assert lockstep.notices == processes.notices == []


def test_a_pytorch_layer_gets_the_same_bits_in_both_modes(worlds, tmp_path):
    pytest.importorskip("torch", reason="`make test-large-libraries` installs PyTorch")
    options = {"agent": worlds.train, "private": {"a": 1, "b": 2, "c": 3}}
    lockstep, processes = run_in_both_modes([("a", "b"), ("b", "c")], tmp_path, **options)
    assert lockstep.values == processes.values
    assert lockstep.values["a"] != lockstep.values["c"], "the agents start from their own weights"
    assert lockstep.notices == processes.notices == []
