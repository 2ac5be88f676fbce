"""Run every bundled scenario as it is."""

import pytest

import vicinal
from vicinal.topologies import bundled, load_scenario

# The names of the notices that bundled scenarios have.
BUNDLED_NOTICES = {
    "network-corn-strategic-5": ["mechanism-caveat"],  # it is there to show that these prices do not converge
}
MEANT_TO_FAIL = {"network-corn-strategic-5"}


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
@pytest.mark.parametrize("scenario", [name for name, _, _ in bundled()])
def test_a_bundled_scenario_passes_with_only_its_listed_notices(scenario):
    spec = load_scenario(scenario).spec
    mode = "lockstep" if spec.faults is None and spec.synchrony.mode == "rounds" else "virtual"
    result = vicinal.run(scenario, **{mode: True}, plot=False, warn=lambda text: None)
    assert result.passed == (scenario not in MEANT_TO_FAIL)
    assert [notice.name for notice in result.notices] == BUNDLED_NOTICES.get(scenario, []), result.notices
