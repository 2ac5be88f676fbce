"""Test that agents of version 0.16, and standing networks, keep the fallback to the price rule "proved".

That version wrote ``network_fallback_0_16.txt``. It holds the configurations of three flows on links in two
units, their snapshots ten steps before they stalled under the fallback, and their steps, amounts and taxes.
"""

import ast
from pathlib import Path

import pytest

from tests.standing.adapters.support import make_network
from vicinal.mechanisms.network._protocol.agent.protocol import run_network_agent
from vicinal.node.protocol import AgentConfig, lockstep

STORED = ast.literal_eval((Path(__file__).parent / "network_fallback_0_16.txt").read_text(encoding="ascii"))


@pytest.mark.extended(only=["start"])
@pytest.mark.parametrize("snapshots", [STORED["snapshots"], {}], ids=["snapshot", "start"])
def test_agents_that_version_0_16_launched_end_as_they_did(snapshots):
    configs = {i: AgentConfig.from_dict(config) for i, config in STORED["configs"].items()}
    protocols = {i: run_network_agent(config, snapshots.get(i)) for i, config in configs.items()}
    results = lockstep.run(protocols, {i: config.hears for i, config in configs.items()}).results
    for i, result in results.items():
        # The margin is for the logarithms of other systems.
        assert (result.steps, result.allocation, result.tax) == pytest.approx(STORED["results"][i], rel=1e-9)


@pytest.mark.parametrize(("fallback", "digest"), [({"a": 6, "b": 6}, "6fb1943103fb"), (None, "51b3252a2bd0")])
def test_a_standing_network_has_the_digest_of_version_0_16(fallback, digest):
    """Members with different digests refuse to decide together."""
    links = {"kind": "network", "links": {"x": {"capacity": 12, "agents": ["a", "b"]}}}
    assert make_network(links, "unicast", fallback, members="ab").config.digest() == digest
