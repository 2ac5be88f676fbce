"""Test nudges, the auxiliary messages that agents send in fair sharing besides their types. The tests cover
the bound on a nudge, its effect on misreporting, and its quantisation.
"""

import itertools
import math

import pytest

from tests.mechanisms.fair.equilibria import find_pure_equilibria
from vicinal import run
from vicinal.errors import UserError
from vicinal.mechanisms.fair._protocol.agent import sharing
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem
from vicinal.mechanisms.fair._protocol.beliefs import CommonPrior
from vicinal.mechanisms.fair._protocol.interim import truthful_advantages
from vicinal.mechanisms.fair._protocol.nudges import (
    is_truth_unique_equilibrium,
    largest_allowed_nudge,
    reserve_for_nudges,
)
from vicinal.mechanisms.fair._protocol.reports import BrokenTypeCommitment
from vicinal.node.protocol import lockstep
from vicinal.topologies import ScenarioError, load_scenario

EVEN = CommonPrior((1.0,), ((0.5, 0.5),))
CORN = SharingProblem("corn", (1.0, 2.0))


@pytest.mark.parametrize(("eps", "pinned"), [(0.0, "0.100"), (0.1, "0.058")])
def test_the_bound_keeps_its_value(eps, pinned):
    found = largest_allowed_nudge(CORN.with_fairness(eps), EVEN, 2)
    assert f"{found:.3f}" == pinned
    assert is_truth_unique_equilibrium(CORN.with_fairness(eps), EVEN, 2, 0.99 * found)
    assert not is_truth_unique_equilibrium(CORN.with_fairness(eps), EVEN, 2, 1.01 * found)


def test_reserved_capacity_changes_the_required_taxes():
    (_, up), (down, _) = truthful_advantages(reserve_for_nudges(CORN, 2, 0.02), EVEN, 2)
    assert (f"{-up:.4f}", f"{down:.4f}") == ("0.1803", "0.3605")
    (_, up), (down, _) = truthful_advantages(CORN, EVEN, 2)
    assert (-up, down) == pytest.approx((1 / 6, 1 / 3))


@pytest.mark.parametrize(
    ("tax", "most", "steps", "expected"),
    [
        (0.30, 0.02, 1, ["the truth"]),
        (0.30, 0.02, 2, ["all say low", "the truth"]),
        (0.30, 0.02, 4, ["all say low", "the truth"]),
        (0.25, 0.03, 4, ["the truth"]),
        (0.25, 0.04, 4, ["all say high", "the truth"]),
        # Untruthful equilibria appear if the tax is too high or too low. These cases lie just above and just
        # below each of the two thresholds. The agents' auxiliary messages (nudges) are limited to 1e-9, so
        # their effect is negligible.
        (0.2777, 1e-9, 1, ["the truth"]),
        (0.2778, 1e-9, 1, ["all say low", "the truth"]),
        (0.1945, 1e-9, 1, ["the truth"]),
        (0.1944, 1e-9, 1, ["all say high", "the truth"]),
    ],
)
def test_quantised_auxiliary_messages_bring_back_bad_equilibria(tax, most, steps, expected):
    assert find_pure_equilibria(tax, most, steps) == expected


def played(*overrides):
    scenario = load_scenario("fair-nudges-6", overrides)
    configs = scenario.parts("r")
    found = lockstep.run(
        {i: sharing(p) for i, p in configs.items()}, {i: p.in_neighbours for i, p in configs.items()}
    )
    return scenario, dict(found.results.items())


def test_agent_that_asks_for_more_compensates_the_others():
    scenario = load_scenario("fair-nudges-6")
    kind = scenario.family.deviations.strategies["nudge"]
    configs = scenario.parts("r")
    for size in (0.5, 1.0):
        protocols = {i: sharing(p, None, kind(size) if i == "a01" else None) for i, p in configs.items()}
        found = lockstep.run(protocols, {i: p.in_neighbours for i, p in configs.items()}).results
        honest = played()[1]
        assert found["a01"].allocation[0] == pytest.approx(honest["a01"].allocation[0] + size * 0.005)
        assert math.fsum(r.tax for r in found.values()) == pytest.approx(0.0, abs=1e-9)
        assert (found["a01"].tax > 1.0) == (size == 1.0)


def test_no_misreport_pays_with_its_best_auxiliary_message():
    for types in itertools.product((1.0, 2.0), repeat=2):
        given = f"a00 = {types[0]}, a01 = {types[1]}, " + ", ".join(f"a0{k} = 1.0" for k in range(2, 6))
        scenario, results = played(f"environment.values={{{given}}}")
        plain = {i: {"kind": r.kind, "counts": r.counts, "table": ()} for i, r in results.items()}
        paid = scenario.family.deviations.unilateral_payoffs(scenario.game(), plain, ["a00"])["a00"]
        strategies = scenario.family.deviations.strategies
        honest = paid(strategies["misreport"](0.0), 0)
        lie = 1.0 if types[0] == 1.0 else -1.0
        assert paid(strategies["misreport"](lie), 0) < honest
        assert paid(strategies["nudge"](0.5), 0) < honest
        assert paid(strategies["nudge"](-0.5), 0) < honest


def test_auxiliary_message_beyond_its_bound_is_refused(tmp_path):
    with pytest.raises(UserError, match=r"mechanism\.nudge: got 0\.2; expected less than 0\.05"):
        run("fair-nudges-6", overrides=["mechanism.nudge=0.2"], lockstep=True, out=tmp_path / "run")
    with pytest.raises(ScenarioError, match=r"mechanism\.nudge: .*no such key, because nudges need"):
        load_scenario("fair-nudges-6", ["environment.valuation=linear"])
    with pytest.raises(ScenarioError, match=r"mechanism\.nudge: .*no such key, because mechanism\.taxes"):
        load_scenario("fair-nudges-6", ["mechanism.taxes=least"])


def test_agent_that_exceeds_its_allowed_request_is_named():
    scenario = load_scenario("fair-nudges-6")
    greedy = scenario.family.deviations.strategies["nudge"](1.0)
    greedy.size = 2.0
    configs = scenario.parts("r")
    protocols = {i: sharing(p, None, greedy if i == "a01" else None) for i, p in configs.items()}
    with pytest.raises(
        BrokenTypeCommitment, match=r"agent a01 committed to \(., 0\.01\), .*a nudge of at most 0\.005"
    ):
        lockstep.run(protocols, {i: p.in_neighbours for i, p in configs.items()})
