"""A user's subclass may depart from the optimum on purpose, and is then judged by its own tolerance."""

from dataclasses import replace

import vicinal
from vicinal.mechanisms.goods._protocol.agent import allocate
from vicinal.mechanisms.goods.mechanism import PrivateGoodsMechanism


def allocate_tenths(config, resume=None):
    result = yield from allocate(config)
    return replace(result, allocation=tuple(round(share, 1) for share in result.allocation))


class AnyName(PrivateGoodsMechanism.section):
    name: str


class Tenths(PrivateGoodsMechanism):
    section = AnyName
    protocols = {"rounds": f"{__name__}:allocate_tenths"}  # noqa: RUF012

    def judge(self, run):
        return super().judge(run) | {"tolerance": 0.05}

    def verify(self, evidence):
        return iter(())


def test_a_subclass_that_rounds_its_shares_passes_quietly():
    agents = {"a": (-1.0, 12.0), "b": (-0.5, 15.0), "c": (-2.0, 18.0)}
    scenario = {
        "topology": {"edges": [["a", "b"], ["b", "c"]]},
        "environment": {"capacities": [10.0]},
        "utilities": {
            "agents": {i: {"theta": theta, "sigma": sigma} for i, (theta, sigma) in agents.items()}
        },
    }
    result = vicinal.run(scenario, agent=Tenths, lockstep=True, plot=False, out=False)
    assert result.allocation_error > 1e-3
    assert (result.passed, result.notices) == (True, [])
