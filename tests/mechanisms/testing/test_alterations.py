"""Test that ``vicinal check`` detects altered fields in the recorded outcome of every built-in mechanism."""

import pytest

from tests.runner.check import tampering
from vicinal import run
from vicinal.interface import plugins
from vicinal.mechanisms.testing import round_number_case, undetected_alterations

pytest.importorskip("cvxpy", reason="the convex program of `vicinal check`")

# Fields that may go unchecked: iteration counts, and the agents' own estimates of their accuracy.
DIAGNOSTICS = {"play_rounds", "stopped", "depth", "moves", "steps", "residual", "gap", "proved"}


def record(mechanism, tmp_path):
    overrides = {"mechanism.rounds": 12} if mechanism.startswith("apex") else {}
    scenario = round_number_case(mechanism).scenario(1.0, 1.0)
    run(scenario, overrides=overrides, lockstep=True, plot=False, out=tmp_path / "run")
    return tmp_path / "run"


@pytest.mark.extended(but=["clearing", "fair", "fair-bayesian", "clarke", "peak-price", "maxmin"])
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


def test_each_kind_of_value_is_shifted_and_zeroed_on_its_own_scale(tmp_path):
    extra = {
        "count": [3, 5, 7, 0],
        "debt": [-400.0, 9000, 0.5],
        "noise": 1e-9,
        "pair": [True, "x"],
        "small": 50.0,
        "unset": None,
    }
    directory = record("clarke", tmp_path)
    tampering.accounts(directory, lambda every: every["a1"]["result"].update(extra, both=1))
    tampering.accounts(directory, lambda every: every["a2"]["result"].update(both=0))
    found = undetected_alterations(directory, fields=["both", *extra])
    assert [(*one.keys, *one.values.values()) for one in found] == [
        ("both", 2, 1),
        ("both", 1),
        ("both", 0),
        ("count", 0, 4),
        ("count", 0, 0),
        ("count", 3, 1),
        ("debt", 0, -396.0),
        ("debt", 0, 0.0),
        ("debt", 2, 4.5),  # zeroing it would be a smaller change than the shift
        ("noise", 4 + 1e-9),  # on the scale of the largest field
        ("pair", 0, False),
        ("pair", 1, "x0"),
        ("small", 50.5),
        ("small", 0.0),
    ]
