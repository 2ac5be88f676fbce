"""Test that the private-goods mechanism passes ``check_mechanism``, and that each deliberately faulty variant
(mutant) fails only the expected checks.
"""

import numpy as np
import pytest

from tests.mechanisms.testing import mutants
from tests.mechanisms.testing.mutants import CAPACITY, builder
from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods
from vicinal.mechanisms.testing import BrokenLaw, Contraction, Shares, check_mechanism, samples
from vicinal.mechanisms.testing.contract_checks import CONTRACT_CHECKS
from vicinal.mechanisms.testing.equilibrium import find_nash
from vicinal.mechanisms.testing.instance import Instance

ONE_WAY = samples.one_way_ring(4)
TREE = samples.binary_tree(5)
PATH = samples.binary_tree(3)


def instance(build, in_neighbours, goods=1, seed=0):
    utilities = samples.quadratics(in_neighbours, goods, eta=5.0, seed=seed)
    problem = Shares([CAPACITY, -3.0][:goods])
    found = Instance(
        build, in_neighbours, utilities, problem, None, seed, None, build(in_neighbours, utilities)
    )
    return found, find_nash(found)[0]


def check(contract, in_neighbours=TREE, goods=1, **options):
    build = options.pop("build", builder(contract))
    utilities = samples.quadratics(in_neighbours, goods, eta=5.0)
    return check_mechanism(build, in_neighbours, utilities, Shares([CAPACITY, -3.0][:goods]), **options)


@pytest.mark.extended(but=["complete-2"])
@pytest.mark.parametrize("goods", [1, 2])
@pytest.mark.parametrize(
    "in_neighbours",
    [TREE, samples.ring(5), samples.star(4), samples.complete(3), ONE_WAY],
    ids=["tree", "ring", "star", "complete", "one-way"],
)
def test_private_goods_pass_all_checks(in_neighbours, goods):
    report = check(PrivateGoods, in_neighbours, goods)
    report.raise_if_broken()
    assert report.unchecked == ("contraction",)


BROKEN = {
    # The checks that each mutant must fail.
    mutants.TaxIsAnArray: {"well formed"},
    mutants.PriceHasTwoAxes: {"well formed"},
    mutants.Float32Response: {"well formed"},
    mutants.RandomResponse: {"deterministic"},
    mutants.CallCountingTax: {"deterministic"},
    mutants.WritesIntoWhatItHears: {"messages untouched"},
    mutants.WritesIntoItsMessage: {"messages untouched"},
    mutants.OverwritesItsView: {"messages untouched"},
    mutants.RefusesZeros: {"accepts its own messages"},
    mutants.AcceptsAnything: {"refuses other bodies"},
    mutants.AcceptsAnyNumberType: {"refuses other bodies"},
    mutants.RaisesOnOddBodies: {"refuses other bodies"},
    mutants.ReadsNonNeighbour: {"distributed"},
    mutants.ReadsItsOwnMessage: {"distributed"},
    mutants.SharesState: {"distributed"},
    mutants.RemembersItsMessage: {"distributed"},
    mutants.ShowsAnOwnPrice: {"own price"},
    mutants.NonConvexTax: {"concave"},
    mutants.LooksAtDemandOnly: {"residual"},
    mutants.NeverAtRest: {"residual"},
    mutants.SizeIsASquare: {"residual"},
    mutants.TrustsItsMemory: {"spread"},
    mutants.AsksForAStranger: {"spread"},
    mutants.SpreadIsASquare: {"spread"},
    mutants.Fee: {"budget balance"},
    mutants.LargeTransfer: {"individual rationality"},
    mutants.EqualSplit: {"efficient"},
}


@pytest.mark.extended(
    but=[
        "TaxIsAnArray",
        "PriceHasTwoAxes",
        "Float32Response",
        "WritesIntoWhatItHears",
        "WritesIntoItsMessage",
        "OverwritesItsView",
        "RaisesOnOddBodies",
        "RemembersItsMessage",
        "NeverAtRest",
        "TrustsItsMemory",
        "AsksForAStranger",
        "EqualSplit",
    ]
)
@pytest.mark.parametrize("contract", BROKEN, ids=lambda contract: contract.__name__)
def test_each_mutant_fails_only_its_own_check(contract):
    needs_strangers = contract in (mutants.ReadsNonNeighbour, mutants.SharesState)
    assert set(check(contract, TREE if needs_strangers else PATH).broken) == BROKEN[contract]


def test_reading_hidden_state_is_distinguished_from_nondeterminism():
    assert check(mutants.SharesState, PATH)["deterministic"].number == 0
    assert check(mutants.RandomResponse, PATH).unchecked == ("distributed", "contraction")


def test_best_response_correct_only_at_equilibrium_is_caught_by_random_messages():
    _, nash = instance(builder(xi=0.99), PATH)

    def build(in_neighbours, utilities):
        built = builder(mutants.BiasedResponse, xi=0.99)(in_neighbours, utilities)
        for i, contract in built.items():
            contract.nash = nash[i]
        return built

    report = check(None, PATH, build=build, nash=nash)
    assert report.broken == ("best response is best",)


def test_a_prize_at_the_nash_message_only_is_caught_there():
    honest, nash = instance(builder(), PATH)

    def build(in_neighbours, utilities):
        built = builder(mutants.PaysForSilence)(in_neighbours, utilities)
        for i, contract in built.items():
            contract.quiet_at = honest.view(i, nash)
        return built

    report = check(None, PATH, build=build, nash=nash)
    assert report.broken == ("no profitable deviation",)
    assert "1e+06 " in report["no profitable deviation"].reason
    assert "a message of zeros" in report["no profitable deviation"].reason


@pytest.mark.extended("a further wrong Nash message; the core has one")
def test_nash_message_wrong_in_an_unread_field_is_not_a_fixed_point():
    _, nash = instance(builder(), TREE)
    # Corrupt agent n03's copy of n04's demand. No agent reads that copy, because n03 is a leaf. The
    # allocations and the other agents' best responses therefore stay the same.
    wrong = {**nash, "n03": nash["n03"].copy()}
    wrong["n03"][1 + 4] += 1e-6
    report = check(PrivateGoods, nash=wrong)
    assert report.broken == ("fixed point", "residual")  # both detect the corrupted equilibrium message
    assert "n03" in report["fixed point"].reason


@pytest.mark.extended(but=["nan"])
@pytest.mark.parametrize("wrong", [0.5, np.nan])
def test_a_given_nash_message_that_is_wrong_is_found_out(wrong):
    _, nash = instance(builder(), PATH)
    assert "fixed point" in check(PrivateGoods, PATH, nash={**nash, "n00": nash["n00"] + wrong}).broken


@pytest.mark.extended("a further mutant; the core has others")
def test_overallocation_is_infeasible():
    report = check(PrivateGoods, build=builder(capacity=CAPACITY + 1))
    assert report.broken == ("feasible",)


def certificate(in_neighbours, xi, goods=1):
    """Return the theoretical bound on the contraction factor of best responses in the private-goods
    mechanism.

    The bound is in the maximum norm, and assumes one good and known curvatures.
    """
    routes, utilities = samples.routes(in_neighbours), samples.quadratics(in_neighbours, goods, eta=5.0)
    a = {i: float(1 / u.curvature[0][0]) for i, u in utilities.items()}
    n, delta = len(in_neighbours), 1.02 * len(in_neighbours) * max(a.values()) / 2
    rows = [
        (xi ** -r.exponents()).sum() * abs(1 / (n - 1) - a[i] / delta) + xi**-r.echo * a[i] / delta
        for i, r in routes.items()
    ]
    return max(xi, *map(float, rows))


@pytest.mark.extended(only=["tree"])
@pytest.mark.parametrize("in_neighbours", [TREE, ONE_WAY], ids=["tree", "one-way"])
def test_the_proved_bound_is_kept_and_met_and_a_smaller_one_is_refuted(in_neighbours):
    bound = certificate(in_neighbours, 0.995)
    assert bound < 1
    build = builder(xi=0.995)
    report = check(None, in_neighbours, build=build, contraction=Contraction(bound))
    report.raise_if_broken()
    # The check finds the direction that contracts least, so the measured factor equals the theoretical bound.
    assert report["contraction"].number == pytest.approx(bound, rel=1e-9)
    report = check(None, in_neighbours, build=build, contraction=Contraction(bound * (1 - 1e-6)))
    assert report.broken == ("contraction",)


def test_too_small_a_price_scale_does_not_contract():
    report = check(None, PATH, build=builder(xi=0.995, margin=0.9), contraction=Contraction(0.9999))
    assert report.broken == ("contraction",)


def test_a_bound_of_one_is_no_claim_of_contraction():
    assert check(PrivateGoods, PATH, contraction=Contraction(1.0)).broken == ("contraction",)


def test_weights_of_the_norm_are_used():
    """Test that the contraction check applies the norm's weights.

    Dividing agent i's proxy for agent r's demand by xi^distance(i, r) cancels the parameter xi, so the
    contraction factor must be exactly 1.
    """
    xi, routes = 0.9, samples.routes(PATH)
    agents = sorted(PATH)
    weights = {i: np.array([1.0, *(xi ** max(1, routes[i].distance[r]) for r in agents)]) for i in agents}
    report = check(None, PATH, build=builder(xi=xi), contraction=Contraction(1 - 1e-12, weights))
    assert report["contraction"].number == pytest.approx(1.0, rel=1e-9)
    plain = check(None, PATH, build=builder(xi=xi), contraction=Contraction(1 - 1e-12))
    assert plain["contraction"].number > 1.02


@pytest.mark.extended("takes over a quarter of a second")
def test_block_norm_of_two_goods_is_measured_in_its_worst_direction():
    """Test that the Euclidean norm over goods (``block=True``) and the maximum norm give the same contraction
    factor if the two goods do not interact.
    """
    numbers = []
    for block in (False, True):
        claim = Contraction(0.99999, block=block)
        numbers.append(check(None, goods=2, build=builder(xi=0.995), contraction=claim)["contraction"].number)
    # With separable quadratic utilities the goods do not interact, so the good that contracts least
    # determines the factor in both norms.
    assert numbers[1] == pytest.approx(numbers[0], rel=1e-9)


# Errata and other defects that fail several checks -------------------------------------------------------


def test_e1_exponent_one_is_caught_on_a_directed_graph_and_harmless_on_an_undirected_one():
    assert check(mutants.EchoOfOne, ONE_WAY).broken == ("efficient", "budget balance")
    assert check(mutants.EchoOfOne, PATH).broken == ()


def test_e3_missing_share_is_caught_with_and_without_the_nash_message():
    assert "best response is best" in check(mutants.NoEqualShare, PATH).broken
    nash = instance(builder(), PATH)[1]
    assert check(mutants.NoEqualShare, PATH, nash=nash).broken == (
        "best response is best",
        "fixed point",
        "residual",
    )


def test_flipped_signs_of_the_tax_are_caught():
    assert set(check(mutants.RewardsWrongProxies, PATH).broken) == {
        "concave",
        "best response is best",
        "no profitable deviation",
    }
    broken = check(mutants.PaysForDemand, PATH).broken
    assert {"best response is best", "no profitable deviation"} <= set(broken)
    assert "concave" not in broken


def test_a_price_that_contains_the_own_message_is_caught():
    broken = set(check(mutants.PaysAnOwnPrice, PATH).broken)
    assert {"own price", "best response is best", "no profitable deviation"} <= broken


def test_a_price_taking_market_is_not_strategy_proof():
    report = check(mutants.PriceTakersMarket, samples.complete(4))
    assert {"own price", "best response is best", "no profitable deviation"} <= set(report.broken)
    assert "efficient" not in report.broken


@pytest.mark.extended("a further mutant; the core has others")
def test_discount_for_one_agent_breaks_efficiency_and_budget_balance():
    assert check(mutants.DiscountsFirstAgent, PATH).broken == ("efficient", "budget balance")


# Tests of check_mechanism itself -------------------------------------------------------------------------


def test_the_report_is_an_assertion_with_the_whole_table():
    report = check(mutants.Fee, PATH)
    with pytest.raises(BrokenLaw, match="budget balance") as error:
        report.raise_if_broken()
    assert isinstance(error.value, AssertionError)
    text = str(error.value)
    assert text == str(report)
    assert "1 of 17 checks failed" in text
    assert [report[line[9:33].strip()].law for line in text.splitlines()[1:]] == list(CONTRACT_CHECKS)
    assert "taxes sum to 0.03" in text


def test_the_report_is_a_function_of_its_arguments():
    reports = [str(check(mutants.PriceTaking, PATH, seed=seed)) for seed in (0, 0, 1)]
    assert reports[0] == reports[1] != reports[2]


def test_unclaimed_property_is_not_checked():
    report = check(mutants.Fee, PATH, without=["budget balance"])
    report.raise_if_broken()
    assert set(report.unchecked) == {"budget balance", "contraction"}
    with pytest.raises(ValueError, match="kindness"):
        check(PrivateGoods, without=["kindness"])
    with pytest.raises(KeyError, match="kindness"):
        _ = report["kindness"]


@pytest.mark.extended(but=["refuses other bodies"])
@pytest.mark.parametrize("name", ["refuses other bodies", "rejects invalid messages"])
def test_a_finding_is_selected_by_its_name_or_its_printed_label(name):
    finding = check(mutants.AcceptsAnything, PATH, without=[name])[name]
    assert (finding.law, finding.number) == ("refuses other bodies", None)
    assert "rejects invalid messages" in str(finding)


def test_without_a_problem_welfare_is_not_judged():
    utilities = samples.quadratics(PATH, eta=5.0)
    report = check_mechanism(builder(), PATH, utilities)
    assert set(report.unchecked) == {"feasible", "efficient", "individual rationality", "contraction"}


def test_contracts_of_other_agents_are_refused():
    with pytest.raises(ValueError, match="n04"):
        check_mechanism(builder(), samples.binary_tree(3), samples.quadratics(TREE), Shares([5.0]))


def test_an_equilibrium_that_play_does_not_find_is_solved_for():
    """Test that Newton's method finds the equilibrium when best responses diverge.

    They diverge because delta is far below its stable value, N a / 2 for N agents with inverse curvature a.
    """
    found, nash = instance(builder(margin=0.2), TREE)
    _, how = find_nash(found)
    assert how == "Newton's method"
    assert nash is not None
    check(None, build=builder(margin=0.2)).raise_if_broken()


def test_no_equilibrium_is_reported_as_such():
    class Chases(mutants.EqualSplit):
        def best_response(self, view):
            return 1.0 + sum(view) / len(view)

    report = check(Chases)
    assert "fixed point" in report.broken
    assert "neither" in report["fixed point"].reason
    assert {"efficient", "no profitable deviation", "budget balance"} <= set(report.unchecked)


def test_custom_message_space_needs_a_sampler():
    class Positive(mutants.EqualSplit):
        """A mechanism that accepts only non-negative messages. The best message is 0."""

        def accepts(self, body, src):
            return super().accepts(body, src) and bool((body >= 0).all())

    with pytest.raises(ValueError, match="draw"):
        check(Positive)
    report = check(Positive, draw=lambda agent, rng: rng.uniform(0, 3, (1, 1)))
    assert report.broken == ("efficient",)


def test_incomplete_contract_error_names_what_is_missing():
    class Lacks(mutants.Mutant):
        residual = spread = None

    report = check(Lacks, PATH)
    assert report.broken == ("residual", "spread")
    assert "no method residual" in report["residual"].reason


def test_what_a_contract_raises_is_not_hidden():
    class Raises(mutants.Mutant):
        def outcome(self, message, view):
            raise ZeroDivisionError("of my own")

    with pytest.raises(ZeroDivisionError, match="of my own"):
        check(Raises)
