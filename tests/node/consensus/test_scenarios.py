"""Test the results and round counts of the consensus scenarios that ship with vicinal."""

import statistics
from typing import Any

import pytest

from benchmarks.consensus_rounds import SEEDS, SPEC, own_estimate
from vicinal import run
from vicinal.node.consensus._analysis.reference_results import ConsensusProblem
from vicinal.node.consensus._runs.synchronous_run import run_consensus
from vicinal.node.protocol import Say, lockstep
from vicinal.topologies import bundled, load_scenario

# The expected results of each scenario, as (graph diameter, rounds of the whole run, consensus rounds,
# consensus rounds until all estimates are within 1e-9 of the mean).
PINNED = {
    "consensus-chebyshev-ring-100": (50, 602, 499, 408),
    "consensus-chebyshev-tree-31": (8, 178, 159, 146),
    "consensus-flow-tree-31": (8, 482, 464, 432),
    "consensus-metropolis-er-31": (3, 92, 83, 78),
    "consensus-minimum-ring-100": (50, 152, 50, None),
    "consensus-ratio-er-31": (3, 47, 39, 32),
    "consensus-ratio-tree-31": (8, 1322, 1304, 1245),
    "consensus-set-er-31": (3, 11, 3, None),
    "consensus-tree-path-31": (30, 152, 90, None),
    "consensus-trimmed-12": (1, 65, 60, None),
}


def play(name: str, *overrides: str) -> tuple[Any, lockstep.LockstepResult, int | None, int | None]:
    """Simulate a scenario without a network. Return the loaded scenario, its result, and two counts of the
    rounds that the estimates took to converge.

    The counts run until the sent estimates, and the local estimates of flow updating, are first within 1e-9.
    """
    loaded = load_scenario(name, overrides)
    configs = loaded.parts("r")
    mean = ConsensusProblem({i: p.private["value"] for i, p in configs.items()}).mean[0]
    first: dict[str, int] = {}

    def observe(round_: int, says: Any) -> None:
        estimates = [e for say in says.values() if (e := (say.record or {}).get("estimate")) is not None]
        if estimates and max(abs(estimate - mean) for estimate in estimates) <= 1e-9:
            first.setdefault("said", round_)
        if all(say.kind.startswith("flow") for say in says.values()):
            own = [
                own_estimate(configs[i].private["value"][0], Say(snapshot=say.snapshot[0]))
                for i, say in says.items()
            ]
            if max(abs(estimate - mean) for estimate in own) <= 1e-9:
                first.setdefault("own", round_)

    ended = lockstep.run(
        {i: run_consensus(p) for i, p in configs.items()},
        {i: p.in_neighbours for i, p in configs.items()},
        observe,
    )
    before = ended.rounds - ended.results[loaded.agents[0]].rounds
    converged = {key: round_ - before for key, round_ in first.items()}
    return loaded, ended, converged.get("said"), converged.get("own")


def test_every_bundled_consensus_scenario_is_pinned():
    assert set(PINNED) == {name for name, _, _ in bundled() if name.startswith("consensus-")}


@pytest.mark.extended(but=["consensus-tree-path-31"])
@pytest.mark.parametrize("name", PINNED)
def test_bundled_scenarios_give_the_right_result_in_the_pinned_rounds(name):
    loaded, ended, converged, _ = play(name)
    truth = ConsensusProblem({i: u["value"] for i, u in loaded.private.items()})
    first = ended.results[loaded.agents[0]]
    for result in ended.results.values():
        error = truth.max_error(first.primitive, result.value, result.diameter)
        assert error == 0.0 if result.exact else error <= 1e-9
        assert result.satisfied
    if first.primitive == "trimmed":
        converged = None  # trimmed averaging does not converge to the mean
    assert (first.diameter, ended.rounds, first.rounds, converged) == PINNED[name]


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("name", "primitive", "graph"),
    [
        ("consensus-ratio-er-31", "ratio", "er"),
        ("consensus-metropolis-er-31", "metropolis", "er"),
        ("consensus-chebyshev-tree-31", "chebyshev", "tree"),
        # The test above pins the rounds of one seed of this scenario.
        pytest.param("consensus-flow-tree-31", "flow", "tree", marks=pytest.mark.slow),
    ],
)
def test_medians_over_the_seeds_of_the_values_are_the_specified_rounds(name, primitive, graph):
    found = []
    for seed in range(SEEDS[graph]):
        _, _, said, own = play(name, f"environment.seed={seed}")
        found.append(own if primitive == "flow" else said)
    # Allow half a round, because the median of ten round counts may be a half-integer.
    assert abs(statistics.median(found) - SPEC[primitive][graph][0]) <= 0.5, found


def test_exact_primitives_take_the_specified_rounds():
    assert PINNED["consensus-minimum-ring-100"][2] == SPEC["minimum"]["ring"][0]
    diameter, _, rounds, _ = PINNED["consensus-set-er-31"]
    assert rounds <= diameter
    height, _, rounds, _ = PINNED["consensus-tree-path-31"]
    assert 3 * height <= rounds <= 3 * height + 1


@pytest.mark.extended("takes over a quarter of a second")
def test_run_reports_the_round_when_all_estimates_were_correct(tmp_path):
    result = run("consensus-ratio-er-31", virtual=True, plot=False, out=tmp_path / "run")
    assert result.rounds_to_tolerance == PINNED["consensus-ratio-er-31"][3]
    result = run("consensus-set-er-31", virtual=True, plot=False, out=tmp_path / "set")
    assert result.rounds_to_tolerance is None


@pytest.mark.parametrize("primitive", ["metropolis", "ratio", "flow"])
def test_an_agent_that_is_left_alone_stops_with_its_own_value(primitive):
    cut_off = {"kind": "partition", "at": 0.0, "groups": [["c"]], "lasts": 3600.0}
    scenario = {
        "topology": {"edges": [["a", "b"], ["b", "c"]]},
        "environment": {"kind": "consensus", "values": {"a": 4.0, "b": 4.0, "c": 9.0}},
        "mechanism": {"name": "consensus", "primitive": primitive},
        "recovery": {"on_down": "continue", "grace": 1.0},
        "faults": {"latency": 0.01, "event": [cut_off]},
    }
    result = run(scenario, virtual=True, plot=False)
    assert result.passed
    assert result.values == {"a": 4.0, "b": 4.0, "c": 9.0}
