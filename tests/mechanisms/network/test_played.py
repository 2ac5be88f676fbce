"""Test that an agent's record of a finished iteration is unchanged after being saved in a snapshot and
restored.
"""

from __future__ import annotations

import copy
import dataclasses

from tests.mechanisms.network import instances
from vicinal.mechanisms.network.agent.step import CompletedStep, judged, packed_step, restored
from vicinal.mechanisms.network.contracts.contract import Share
from vicinal.mechanisms.network.contracts.valuations import Log
from vicinal.mechanisms.network.prices.taker import GapContribution


def test_a_step_comes_back_from_a_snapshot_with_the_claim_that_was_made():
    contract = copy.copy(instances.corn()["a1"])
    # Make the agent misreport its valuation.
    contract.valuation = Log(7.0)
    # Agents shrink their shares slightly to guard against rounding errors, here from 0.5000000000005 to 0.5.
    # An agent's contribution to the duality gap uses the share before it was shrunk.
    claim = GapContribution(contract.valuation, 2.0, 0.7, contract.highest, 0.5000000000005)
    step = CompletedStep(Share(0.5, 0.1), 0.6, {"corn": (0.6, 2.0, 1.0, 1.0, 0.3)}, 0.9, claim, 0.01, 1e-12)
    known = judged(step, 0.25, True)
    assert known == dataclasses.replace(step, gap=0.25, proved=True)
    back = restored(contract, (3, "kept", packed_step(known), packed_step(None)))
    assert back == (3, "kept", known, None)
