"""The search for regrets in several steps at once gives the bits of a search for one step at a time."""

import itertools
import math

import numpy as np
import pytest

import vicinal
from tests.mechanisms.network import instances
from tests.mechanisms.network.central_run import run_centrally
from tests.mechanisms.network.profiles import vectorised_payoff_function
from vicinal.mechanisms.network._evaluation import iteration_metrics
from vicinal.mechanisms.network._protocol.contracts.contract import group_quotes_by_link
from vicinal.mechanisms.network._protocol.contracts.links import LinkConstraint
from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract
from vicinal.mechanisms.network._protocol.prices import best_response
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.payoff_scan import (
    payoff_function_of_views,
)
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.node.utilities._fitted_slope import Undefined
from vicinal.node.utilities._valuations import LogValuation

DRAWS = {
    "unicast": instances.random_unicast,
    "weak-unicast": lambda seed: instances.random_unicast(seed, strong=False),
    "multicast": instances.random_multicast,
    "linear": instances.random_linear,
    "weak-linear": lambda seed: instances.random_linear(seed, balance="weak"),
}


def draw_profiles(contracts, seed):
    """Return the quotes of three steps, and those of the last with some, all but one, and all demands at 0.

    Such demands shorten an agent's first grid, and change the formula for a link with a single demand.
    """
    takers = {i: create_taker(c, PriceDynamics("fast")) for i, c in contracts.items()}
    profiles = [step.tables for step in itertools.islice(run_centrally(takers), 0, 7, 3)]
    agents = np.random.default_rng(seed).permutation(sorted(contracts)).tolist()
    for idle in (agents[::2], agents[1:], agents):
        profiles.append(
            {
                name: {i: (contracts[i].lowest, *q[1:]) if i in idle else q for i, q in table.items()}
                for name, table in profiles[2].items()
            }
        )
    return profiles


def list_views(contracts, agent, profiles):
    return [
        best_response.view_of_agent(
            contracts[agent], tables, best_response.scaling_limits_by_link(contracts, tables)
        )
        for tables in profiles
    ]


@pytest.mark.extended(but=[f"{kind}-0" for kind in ("unicast", "multicast", "linear")])
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("kind", DRAWS)
def test_a_joint_search_finds_the_responses_of_single_searches(kind, seed):
    contracts = DRAWS[kind](seed)
    profiles = draw_profiles(contracts, seed)
    gains = []
    for agent, contract in contracts.items():
        views = list_views(contracts, agent, profiles)
        single = [best_response.search_best_response(contract, *view) for view in views]
        assert repr(best_response.search_best_responses(contract, views)) == repr(single)
        gains.append([response.gain for response in single])

        # These payoffs only guide the search, so a slightly wrong one need not show in a response.
        demands = np.geomspace(1e-2, 20.0, 9)
        payoffs = payoff_function_of_views(contract, views)(np.tile(demands, (len(views), 1)))
        assert payoffs.tolist() == [vectorised_payoff_function(contract, *v)(demands).tolist() for v in views]
    regrets = np.max(gains, axis=0).tolist()
    assert iteration_metrics.largest_regrets(contracts, profiles) == regrets
    assert min(regrets[:3]) > 0.0


@pytest.mark.extended("whole runs", but=["unicast"])
@pytest.mark.parametrize("mechanism", ["unicast", "multicast", "linear"])
def test_a_run_has_the_same_regrets_however_many_steps_are_searched_jointly(mechanism, monkeypatch, tmp_path):
    # The first agent gets nothing, so its demand is 0 in most steps.
    utilities = {i: lambda x, w=w: w * math.log(1 + x) for i, w in enumerate([0.1, 2.0, 3.0])}
    regrets = []
    for steps in (1, 3):
        monkeypatch.setattr(iteration_metrics, "_JOINT_STEPS", steps)
        problem = {"utilities": utilities, "capacities": [2.0], "out": tmp_path / f"by-{steps}"}
        regrets.append(vicinal.run([(0, 1), (1, 2)], mechanism, **problem, lockstep=True, plot=False).regrets)
    assert regrets[0] == regrets[1]
    assert len(set(regrets[0].values())) > 3


def test_a_failing_function_is_reported_for_the_earliest_step():
    class FailsAtOneAmount(LogValuation):
        def value(self, x):
            if x == pytest.approx(self.w, rel=1e-9):
                raise Undefined(f"fails at {self.w}")
            return super().value(x)

    # Demands that fill the link are the allocations. Agent a fails in the second step, and b in the first.
    link = LinkConstraint("l", 1.0, {"a": 1.0, "b": 1.0})
    contracts = {i: UnicastContract(i, FailsAtOneAmount(w), [link]) for i, w in (("a", 0.37), ("b", 0.29))}
    profiles = [
        group_quotes_by_link({"a": {"l": (y, 1.0, 1.0)}, "b": {"l": (1.0 - y, 1.0, 1.0)}})
        for y in (0.71, 0.37)
    ]
    with pytest.raises(Undefined, match=r"fails at 0\.29"):
        iteration_metrics.largest_regrets(contracts, profiles)


def test_a_failure_that_does_not_recur_is_reported_too():
    failures = []

    class FailsOnce(LogValuation):
        def value(self, x):
            if failures:
                raise failures.pop()
            return super().value(x)

    link = LinkConstraint("l", 1.0, {"a": 1.0, "b": 1.0})
    contracts = {i: UnicastContract(i, FailsOnce(1.0), [link]) for i in "ab"}
    profile = {"l": dict.fromkeys("ab", (0.5, 1.0, 1.0))}
    failures.append(Undefined("timed out"))
    with pytest.raises(Undefined, match="timed out"):
        iteration_metrics.largest_regrets(contracts, [profile])
