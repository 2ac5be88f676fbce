"""Test that scenarios, decisions and simulations give the same results as in versions 0.3.0 to 0.11.0."""

import json
import shutil
import sys
from pathlib import Path

import pytest

from tests.released.pinned_results import SEEDS, compute_decision, compute_digest, compute_outcome
from tests.released.pinned_results_0_4 import compute_bills, compute_exploration, compute_poll
from tests.released.pinned_results_0_5 import (
    compute_equilibria,
    compute_gains,
    compute_hold,
    compute_own_protocol,
)
from tests.released.pinned_results_0_6 import compute_array_run, compute_array_sweep, compute_interception
from tests.released.pinned_results_0_7 import compute_convergence, compute_tcp_search, compute_verdicts
from tests.released.pinned_results_0_8 import (
    MODES_WITH_PROCESSES,
    compute_ordinary_run,
    compute_ordinary_sweep,
    compute_placement,
    compute_tcp_digests,
)
from tests.released.pinned_results_0_9 import (
    REAL_MODES,
    compute_mqtt_digests,
    compute_stored_run,
    compute_stored_sweep,
)
from tests.released.pinned_results_0_10 import compute_exchange, compute_program_digests
from tests.released.pinned_results_0_11 import compute_native_digests, compute_native_run, sweep_over_data
from vicinal.topologies import load_scenario
from vicinal.topologies.catalog import bundled

PINNED = json.loads((Path(__file__).parent / "134be277/results.json").read_text())
PINNED |= json.loads((Path(__file__).parent / "5b867e62/results.json").read_text())
PINNED |= json.loads((Path(__file__).parent / "d58e437a/results.json").read_text())
PINNED |= json.loads((Path(__file__).parent / "10f8de35/results.json").read_text())
PINNED |= json.loads((Path(__file__).parent / "7dbc8e6f/results.json").read_text())
PINNED |= json.loads((Path(__file__).parent / "ccaf6640/results.json").read_text())
PINNED |= json.loads((Path(__file__).parent / "fc5f69a4/results.json").read_text())
PINNED |= json.loads((Path(__file__).parent / "322b1395/results.json").read_text())
PINNED |= json.loads((Path(__file__).parent / "f49c36e2/results.json").read_text())

# The last bits depend on the processor's BLAS kernels.
ROUNDING = 1e-9
# Convex agents solve their problems iteratively. Bills are in euros, so this is a hundredth of a cent.
BILL_TOLERANCE = 1e-4
# The numbers that some bundled mechanisms have gained since their keys were pinned.
ADDED_NUMBERS = {"at_default_capacity", "bids", "interior_agents", "late_allocation", "late_bids", "prices"}
ADDED_NUMBERS |= {"share_flaw", "tax_flaw", "tested_rounds"}
# The checks that bundled scenarios have gained, as their judges began to test what they had only recomputed.
ADDED_CHECKS = {"fair-unequal-3": ["prescribed-shares: pass"]}
# The names of the notices that bundled scenarios have.
BUNDLED_NOTICES = {
    "network-corn-strategic-5": ["mechanism-caveat"],  # it is there to show that these prices do not converge
    # Without a floor, some agents sell at the optimum, and a floor would change these results. The table of
    # the run has a row for this notice, so it is not printed as a warning.
    "bundles-12": ["negative-share"],
    "feeder-8": ["negative-share"],
    "log-cosh-tree-31": ["negative-share"],
    "star-9": ["negative-share"],
    "street-15": ["negative-share"],
    "summary-er-1023": ["negative-share"],
    "summary-tree-1023": ["negative-share"],
    # Random suppliers have the paper's capacity of 1, and some of them reach it.
    "two-sided-gossip-12": ["interpreted-input"],
    "two-sided-log-15": ["interpreted-input"],
}


def assert_same_outcome(found, pinned, tolerance):
    assert found["passed"] == pinned["passed"]
    for row, expected in zip(found["rows"], pinned["rows"], strict=True):
        assert {key: row[key] for key in list(row)[: len(expected)]} == {  # new columns come last
            key: pytest.approx(value, rel=tolerance, abs=tolerance) if isinstance(value, float) else value
            for key, value in expected.items()
        }


@pytest.mark.extended(
    only=[
        "apex-allocation-20",
        "apex-budgeting-4",
        "apex-voting-31",
        "binary-tree-31",
        "clarke-grid-100",
        "consensus-chebyshev-ring-100",
        "consensus-minimum-ring-100",
        "consensus-ratio-tree-31",
        "contribution-endless-ring-6",
        "contribution-ring-5",
        "erdos-renyi-31",
        "fair-bayesian-100",
        "fair-grid-100",
        "fair-linear-50",
        "fair-unequal-3",
        "feeder-8",
        "gossip-accelerated-15",
        "leaving-er-12",
        "log-cosh-tree-31",
        "network-abilene-18",
        "network-corn-strategic-5",
        "network-multicast-9",
        "network-nsfnet-24",
        "public-tree-31",
        "ring-12",
        "street-15",
        "summary-er-1023",
        "summary-feeder-1093",
        "summary-public-63",
        "summary-tree-1023",
        "trading-links-1000",
    ]
)
@pytest.mark.parametrize("scenario", sorted({*PINNED["outcomes"], *(name for name, _, _ in bundled())}))
def test_a_bundled_scenario_keeps_its_outcome_and_has_only_its_listed_notices(scenario):
    notices = []
    found = compute_outcome(scenario, notices)
    assert [notice.name for notice in notices] == BUNDLED_NOTICES.get(scenario, []), notices
    pinned = PINNED["outcomes"].get(scenario)
    if pinned is None:  # the scenario is newer than these results
        assert found["passed"]
        return
    spec = load_scenario(scenario).spec
    # Convex agents solve their problems iteratively, and promise no more than the run's tolerance.
    tolerance = spec.stopping.tolerance if spec.environment.kind == "convex" else ROUNDING
    assert_same_outcome(found, pinned, tolerance)


@pytest.mark.extended(but=["vote-total", "assign-total-ties", "match-total"])
@pytest.mark.parametrize("decision", PINNED["decisions"])
def test_a_decision_keeps_its_winners_for_each_seed(decision):
    assert [compute_decision(decision, seed) for seed in SEEDS] == PINNED["decisions"][decision]


@pytest.mark.extended(but=["storm"])
@pytest.mark.parametrize("faults", PINNED["digests"])
def test_a_simulation_keeps_its_digest_for_each_seed(faults):
    assert [compute_digest(faults, seed) for seed in SEEDS] == PINNED["digests"][faults]


@pytest.mark.extended(but=["row-of-units", "kinds-of-row"])
@pytest.mark.parametrize("street", PINNED["streets"])
def test_a_street_keeps_its_bills(street):
    assert_same_outcome(compute_bills(street), PINNED["streets"][street], BILL_TOLERANCE)


@pytest.mark.extended(but=["framadate"])
@pytest.mark.parametrize("poll", PINNED["polls"])
def test_a_poll_keeps_its_tally_and_winners(poll):
    assert compute_poll(poll) == PINNED["polls"][poll]


@pytest.mark.extended(but=["paxos-own-value"])
@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize("exploration", PINNED["explorations"])
def test_an_exploration_keeps_its_counts_or_its_shrunk_failure(exploration, caplog):
    assert compute_exploration(exploration) == PINNED["explorations"][exploration]
    is_short = exploration in ("flood-in-order", "push-sum")
    assert ("not checked: explore made fewer than 10 runs" in caplog.text) == is_short


@pytest.mark.extended(but=["lockstep", "virtual"])
@pytest.mark.parametrize(
    "mode",
    [
        "lockstep",
        "virtual",
        *(pytest.param(mode, marks=pytest.mark.processes) for mode in ("hosts", "processes")),
    ],
)
def test_an_own_protocol_keeps_its_values_in_each_mode(mode):
    assert compute_own_protocol(mode) == PINNED["own protocols"][mode]


@pytest.mark.extended(but=["paxos-own-value", "versions"])
@pytest.mark.parametrize("exploration", PINNED["holds"])
def test_an_exploration_with_hold_keeps_its_counts_or_its_shrunk_failure(exploration):
    assert compute_hold(exploration) == PINNED["holds"][exploration]


@pytest.mark.extended(but=["average-cost"])
@pytest.mark.parametrize("game", PINNED["gains"])
def test_the_search_for_lies_loses_no_gain(game):
    found = compute_gains(game)
    assert found.keys() == PINNED["gains"][game].keys()
    for agent, gain in PINNED["gains"][game].items():
        assert found[agent] >= gain - ROUNDING


@pytest.mark.extended("takes over a second")
@pytest.mark.parametrize("game", PINNED["equilibria"])
def test_a_game_keeps_its_equilibria(game):
    pinned = [pytest.approx(reports, rel=ROUNDING) for reports in PINNED["equilibria"][game]]
    assert compute_equilibria(game) == pinned


@pytest.mark.parametrize(
    "mode", ["lockstep", "virtual", pytest.param("processes", marks=pytest.mark.processes)]
)
@pytest.mark.parametrize("setting", PINNED["array sweeps"])
@pytest.mark.extended(but=["plain-lockstep"])
def test_a_run_with_arrays_keeps_its_lists_and_its_hash(setting, mode):
    assert compute_array_run(setting, mode) == PINNED["array runs"][f"{setting} {mode}"]


@pytest.mark.extended(but=["plain"])
@pytest.mark.parametrize("setting", PINNED["array sweeps"])
def test_a_sweep_with_arrays_keeps_its_folder_and_its_rows(setting):
    assert compute_array_sweep(setting) == PINNED["array sweeps"][setting]


@pytest.mark.parametrize("interception", PINNED["interceptions"])
@pytest.mark.extended(but=["once"])
def test_intercepted_agents_keep_their_digests(interception):
    assert compute_interception(interception) == PINNED["interceptions"][interception]


@pytest.mark.extended(but=["number"])
@pytest.mark.parametrize("recording", PINNED["convergence"])
def test_agents_that_record_alike_keep_their_numbers_and_curves(recording):
    found, pinned = compute_convergence(recording), PINNED["convergence"][recording]
    assert found["curves"] == pinned["curves"]
    # Only the rate comes from a fit, which uses BLAS.
    rate = pinned["numbers"]["observed_rate"]
    if rate is not None:
        rate = pytest.approx(rate, rel=ROUNDING)
    assert found["numbers"] == pinned["numbers"] | {"observed_rate": rate}


@pytest.mark.extended(but=["star-9"])
@pytest.mark.parametrize("scenario", PINNED["verdicts"])
def test_a_complete_run_keeps_its_verdicts(scenario):
    found, pinned = compute_verdicts(scenario), PINNED["verdicts"][scenario]
    found["numbers"] = [
        key for key in found["numbers"] if key in pinned["numbers"] or key not in ADDED_NUMBERS
    ]
    for check in ADDED_CHECKS.get(scenario, ()):
        found["run"].remove(check)
        found["check"].remove(check)
    assert found == pinned


@pytest.mark.skipif(sys.version_info >= (3, 12), reason="asyncio's streams take other steps than in 3.11")
@pytest.mark.extended("further scenarios of the pinned digests over TCP")
@pytest.mark.parametrize("search", PINNED["tcp searches"])
def test_agents_over_tcp_keep_their_digests(search):
    assert compute_tcp_search(search) == PINNED["tcp searches"][search]


def allow_rounding(value):
    """Return nested data that equals ``value`` if only the last bits of its floats differ."""
    if isinstance(value, dict):
        return {key: allow_rounding(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(allow_rounding, value))
    return pytest.approx(value, rel=ROUNDING, abs=1e-12, nan_ok=True) if isinstance(value, float) else value


@pytest.mark.extended(but=["average lockstep", "average virtual", "poll exact", "average shared"])
@pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, marks=[pytest.mark.processes] if case.endswith(MODES_WITH_PROCESSES) else [])
        for case in PINNED["ordinary runs"]
    ],
)
def test_a_run_keeps_the_numbers_notices_and_bytes_of_0_8(case):
    assert compute_ordinary_run(*case.split()) == allow_rounding(PINNED["ordinary runs"][case])


@pytest.mark.extended(but=["lockstep"])
@pytest.mark.parametrize("mode", PINNED["ordinary sweeps"])
def test_a_sweep_keeps_the_folder_columns_and_notices_of_0_8(mode, caplog):
    assert compute_ordinary_sweep(mode) == allow_rounding(PINNED["ordinary sweeps"][mode])
    assert caplog.messages == []


@pytest.mark.parametrize("graph", PINNED["placements"])
def test_agents_keep_their_hosts_of_0_8(graph):
    assert compute_placement(graph) == PINNED["placements"][graph]


@pytest.mark.skipif(sys.version_info >= (3, 12), reason="asyncio's streams take other steps than in 3.11")
@pytest.mark.parametrize("faults", PINNED["tcp digests"])
def test_a_reused_connection_keeps_the_digests_of_0_8(faults):
    assert compute_tcp_digests(faults) == PINNED["tcp digests"][faults]


@pytest.mark.extended(but=["average lockstep", "average crash", "add_inputs virtual"])
@pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, marks=[pytest.mark.processes] if case.endswith(REAL_MODES) else [])
        for case in PINNED["stored runs"]
    ],
)
def test_a_run_keeps_the_values_counts_hash_and_files_of_0_9(case):
    found, pinned = compute_stored_run(*case.split()), PINNED["stored runs"][case]
    assert found["values"] == pinned["values"]
    assert found == allow_rounding(pinned)


@pytest.mark.extended(but=["lockstep"])
@pytest.mark.parametrize("mode", PINNED["stored sweeps"])
def test_a_sweep_keeps_the_folder_and_columns_of_0_9(mode):
    assert compute_stored_sweep(mode) == allow_rounding(PINNED["stored sweeps"][mode])


@pytest.mark.skipif(sys.version_info >= (3, 12), reason="asyncio takes other steps than in 3.11")
@pytest.mark.extended(but=["lossy"])
@pytest.mark.parametrize("setting", PINNED["mqtt digests"])
def test_mqtt_clients_keep_the_digests_of_0_9(setting):
    assert compute_mqtt_digests(setting) == PINNED["mqtt digests"][setting]


@pytest.mark.extended(but=["two-sided-gossip-12", "apex-voting-31", "bundles-12", "transformer-8"])
@pytest.mark.parametrize("scenario", PINNED["hashes"])
def test_a_bundled_scenario_keeps_the_hash_of_0_9(scenario):
    assert load_scenario(scenario).hash == PINNED["hashes"][scenario]


@pytest.mark.extended(but=["world lockstep", "world lossy", "async virtual"])
@pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, marks=[pytest.mark.processes] if case.endswith(REAL_MODES) else [])
        for case in PINNED["exchanges"]
    ],
)
def test_a_world_and_async_agents_keep_the_values_counts_and_hash_of_0_10(case):
    found, pinned = compute_exchange(*case.split()), PINNED["exchanges"][case]
    assert found["values"] == pinned["values"]
    assert found == allow_rounding(pinned)


@pytest.mark.skipif(sys.version_info >= (3, 12), reason="asyncio takes other steps than in 3.11")
@pytest.mark.extended(but=["crash"])
@pytest.mark.parametrize("faults", PINNED["program digests"])
def test_a_whole_program_keeps_the_digests_of_0_10(faults):
    assert compute_program_digests(faults) == PINNED["program digests"][faults]


@pytest.mark.extended(but=["arrows lockstep", "arrows lossy", "grid virtual"])
@pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, marks=[pytest.mark.processes] if case.endswith(REAL_MODES) else [])
        for case in PINNED["native runs"]
    ],
)
def test_a_native_run_keeps_the_values_counts_and_hash_of_0_11(case):
    assert compute_native_run(*case.split()) == PINNED["native runs"][case]


@pytest.mark.parametrize("graph", PINNED["native digests"])
def test_native_async_agents_keep_the_digests_of_0_11(graph):
    assert compute_native_digests(graph) == PINNED["native digests"][graph]


def test_a_sweep_of_0_11_over_tuples_dicts_and_arrays_plays_only_its_missing_runs(tmp_path):
    folder = shutil.copytree(Path(__file__).parent / "f49c36e2/data-sweep", tmp_path / "sweep")
    before = (folder / "cells.jsonl").read_text()
    assert sweep_over_data(folder) == PINNED["native sweeps"]["data"]
    assert (folder / "cells.jsonl").read_text().startswith(before)
