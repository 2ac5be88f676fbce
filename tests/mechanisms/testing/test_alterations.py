"""Test that ``vicinal check`` detects altered fields in the recorded outcome of every built-in mechanism."""

from __future__ import annotations

import pytest

from tests.runner.check import tampering
from vicinal.interface import plugins
from vicinal.mechanisms.testing import round_number_case, undetected_alterations
from vicinal.runner import run

pytest.importorskip("cvxpy", reason="the convex program of `vicinal check`")

# Fields that may go unchecked: iteration counts, and the agents' own estimates of their accuracy.
DIAGNOSTICS = {"play_rounds", "stopped", "depth", "moves", "steps", "residual", "gap", "proved"}


def record(mechanism, tmp_path):
    overrides = {"mechanism.rounds": 12} if mechanism.startswith("apex") else {}
    scenario = round_number_case(mechanism).scenario(1.0, 1.0)
    run(scenario, overrides=overrides, lockstep=True, plot=False, out=tmp_path / "run")
    return tmp_path / "run"


@pytest.mark.parametrize("mechanism", plugins.mechanism_names())
def test_every_alteration_is_detected(mechanism, tmp_path):
    assert [str(one) for one in undetected_alterations(record(mechanism, tmp_path))] == []


@pytest.mark.parametrize("mechanism", plugins.mechanism_names())
def test_diagnostics_hide_no_outcome(mechanism):
    assert plugins.load_mechanism(mechanism).diagnostics <= DIAGNOSTICS


def test_unchecked_nested_field_is_found(tmp_path):
    directory = record("clarke", tmp_path)
    tampering.accounts(
        directory, lambda every: [a["result"].update(fee={"day": [100.0]}) for a in every.values()]
    )
    assert [str(one) for one in undetected_alterations(directory)] == [
        "fee['day'][0] = 101.0 at a1 and likewise at 3 more",
        "fee['day'][0] = 101.0 at a4",
        "fee['day'][0] = 0.0 at a1 and likewise at 3 more",
        "fee['day'][0] = 0.0 at a1",
    ]


def test_unknown_field_and_failing_run_are_refused(tmp_path):
    directory = record("clarke", tmp_path)
    with pytest.raises(ValueError, match=r"no agent reports \['taxes'\]"):
        undetected_alterations(directory, fields=["taxes"])
    tampering.accounts(directory, lambda accounts: accounts["a1"]["result"].update(satisfied=False))
    with pytest.raises(ValueError, match="the unaltered run fails"):
        undetected_alterations(directory)
