"""Test that all agents stop together and report the reason when best-response dynamics cannot converge."""

import pytest

from vicinal.interface.registry import block_of, protocol_of
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

TRIANGLE = ('topology={generator="complete", agents=3}', "utilities={theta=-1.0}")
# These settings make a run stall, because rounding errors exceed the requested tolerance. The numbers in
# messages are near 1, but they are computed from shares near 333,333, whose rounding errors are much larger.
BELOW_ROUNDING = (
    "environment.capacities=[1e6]",
    "utilities.sigma={uniform=[666666.0, 666667.0]}",
    "stopping={scale=1.0, tolerance=1e-12}",
)
MECHANISMS = {"tables": "xi=0.9", "summary": 'name="summary", variant="plain"'}


def configure(name, mode, delta, *settings):
    mechanism = f'mechanism={{{MECHANISMS[name]}, parameters="explicit", delta={delta}}}'
    overrides = [*TRIANGLE, mechanism, f"synchrony.mode={mode}", *settings]
    return load_scenario("binary-tree-31", overrides, 0).parts("run")


def observe(round_, messages):
    assert round_ < 5000, "the agents do not stop"


def run_agents(configs):

    protocols = {i: protocol_of(config) for i, config in configs.items()}
    return lockstep.run(
        protocols, {i: config.in_neighbours for i, config in configs.items()}, observe
    ).results


def assert_stalled(results, text):
    ((satisfied, reason, _),) = {
        (r.satisfied, r.stalled, r.stopped or r.play_rounds) for r in results.values()
    }
    assert not satisfied
    assert text in reason


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("mode", ["rounds", "free"])
@pytest.mark.parametrize("name", MECHANISMS)
def test_a_tolerance_below_rounding_stalls(name, mode):
    parts = configure(name, mode, 0.85, *BELOW_ROUNDING)
    results = run_agents(parts)
    assert_stalled(results, "raise stopping.tolerance")
    if mode == "rounds":
        assert lockstep.run_block(block_of(parts), observe).results == results


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("name", "delta"), [("tables", 0.5), ("summary", 4 / (1 + 33**0.5))])
def test_an_asynchronous_cycle_stalls(name, delta):
    # With this price scale ``delta``, the best-response map has an eigenvalue of modulus 1, so the agents'
    # messages oscillate.
    parts = configure(name, "free", delta, "mechanism.unguaranteed=true")
    assert_stalled(run_agents(parts), "oscillate")
