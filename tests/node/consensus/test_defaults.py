"""Test the default stopping tolerance of averaging, the detection of stalls, and the check of the fields in
agents' results.
"""

from dataclasses import replace
from statistics import fmean

import pytest

from benchmarks.lossy import Lossy
from tests.twins import assert_goes_on_from_snapshots
from vicinal import run
from vicinal._studies.simulate.run_cases import run_seed
from vicinal.mechanisms.testing import undetected_alterations
from vicinal.node.consensus._primitives.catalogue import GOSSIP_AVERAGES, SCALAR_AVERAGES
from vicinal.node.consensus._runs.asynchronous_run import run_asynchronous_consensus
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies import load_scenario

RATES = [1.3, 2.7, 9.1, 4.4]


def solve(out, values, primitive, overrides=()):
    plain = {
        "topology": {"generator": "path", "agents": len(values)},
        "environment": {"kind": "consensus", "values": {f"a{k:02}": x for k, x in enumerate(values)}},
        "mechanism": {"name": "consensus", "primitive": primitive},
        "stopping": {"max_rounds": 20_000},
    }
    return run(plain, overrides=overrides, lockstep=True, plot=False, out=out)


@pytest.mark.extended(but=["values4-flow"])
@pytest.mark.parametrize("primitive", GOSSIP_AVERAGES)
@pytest.mark.parametrize(
    "values",
    [RATES, [1.0, -1.0, 3.0, -3.0], [0.1] * 3, [0.0] * 3, [1.0, 2.0], [1.7e12 + 1e3 * x for x in RATES]],
)
def test_the_default_tolerance_follows_the_range(tmp_path, values, primitive):
    rounds = set()
    for unit in (1e-9, 1e-5, 1e9):
        result = solve(tmp_path / str(unit), [x * unit for x in values], primitive)
        mean = pytest.approx(fmean(values), rel=1e-15, abs=1e-6 * (max(values) - min(values)))
        assert all(x / unit == mean for x in result.values.values())
        assert not verify_run_directory(tmp_path / str(unit)).failed
        if unit < 1:  # a range above 1 is averaged further
            rounds.add(result.play_rounds)
    assert len(rounds) == 1


@pytest.mark.extended(but=["flow-counters"])
@pytest.mark.parametrize("rule", ["counters", "windows"])
@pytest.mark.parametrize("primitive", SCALAR_AVERAGES)
def test_the_default_tolerance_is_also_absolute(tmp_path, primitive, rule):
    result = solve(tmp_path / "run", [1e6 * k for k in range(8)], primitive, [f"stopping.rule={rule}"])
    assert all(abs(x - 3.5e6) <= 1e-6 for x in result.values.values())


@pytest.mark.parametrize("rule", ["counters", "windows"])
def test_the_relative_tolerance_suffices_at_the_round_limit(tmp_path, rule):
    enough = solve(
        tmp_path / "small", [1e-3 * x for x in RATES], "ratio", [f"stopping.rule={rule}"]
    ).play_rounds
    overrides = [f"stopping.rule={rule}", f"stopping.max_rounds={enough}"]
    assert solve(tmp_path / "large", [1e6 * x for x in RATES], "ratio", overrides).passed


def test_a_given_tolerance_stays_absolute(tmp_path):
    result = solve(tmp_path / "run", [1e3 * x for x in RATES], "flow", ["stopping.tolerance=1e-6"])
    assert result.error <= result.tolerance == 1e-6
    assert "relative" not in load_scenario(tmp_path / "run" / "resolved.json").rules["stopping"]


def test_a_tolerance_below_rounding_stalls(tmp_path):
    result = solve(
        tmp_path / "run", [1.3e9, 2.7e9, 9.1e9, 4.4e9, 5.9e9, 7.2e9], "flow", ["stopping.tolerance=1e-9"]
    )
    assert "raise stopping.tolerance" in result.stalled
    assert not result.passed


@pytest.mark.extended("takes over a quarter of a second")
def test_a_slowly_damped_oscillation_is_no_stall(tmp_path):
    result = solve(
        tmp_path / "run", RATES, "metropolis", ["mechanism.rho=0.9999999", "stopping.max_rounds=2100"]
    )
    assert (result.play_rounds, result.stalled) == (2100, None)


def test_scale_and_stall_detection_resume_from_snapshots(monkeypatch):
    monkeypatch.setattr("vicinal.node.consensus._stall_detection.FIRST_INTERVAL_ROUNDS", 16)
    loaded = load_scenario("consensus-ratio-er-31", ["topology={generator='path',agents=2}", "stopping={}"])
    configs = {i: replace(config, tick=0.05) for i, config in loaded.parts("test").items()}
    for config in configs.values():
        config.rules["stopping"]["tolerance"] = 1e-13

    def network():
        lives = {i: run_asynchronous_consensus(config) for i, config in configs.items()}
        return Lossy(
            lives, {i: config.in_neighbours for i, config in configs.items()}, loss=0.2, seed=5, delay=2
        )

    assert (
        assert_goes_on_from_snapshots(
            network, lambda i, state: run_asynchronous_consensus(configs[i], state), every=3
        )
        > 10
    )


@pytest.mark.extended(but=["tree-more1"])
@pytest.mark.parametrize(
    ("primitive", "more"),
    [("flow", []), ("tree", []), ("trimmed", ["mechanism.f=0", "stopping.max_rounds=5"])],
)
def test_check_detects_every_altered_field(tmp_path, primitive, more):
    solve(tmp_path / "run", RATES, primitive, more)
    assert undetected_alterations(tmp_path / "run") == []


@pytest.mark.extended(but=["counters"])
@pytest.mark.parametrize("rule", ["counters", "windows"])
def test_the_default_tolerance_holds_under_simulated_faults(rule):
    overrides = [
        "topology={generator='path',agents=3}",
        "environment.values={uniform=[1e9,9e9]}",
        "synchrony.mode=free",
        f"stopping={{rule='{rule}'}}",
    ]
    assert run_seed(1, [load_scenario("consensus-ratio-er-31", overrides)]).violations == []
