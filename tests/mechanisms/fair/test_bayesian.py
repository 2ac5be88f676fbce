"""Test Bayesian taxes against pinned values and another solver, and test their verification by agents."""

import itertools
import math
import random

import pytest
import scipy.optimize
from hypothesis import given, settings
from hypothesis import strategies as st

from vicinal import run
from vicinal.errors import UserError
from vicinal.mechanisms.fair._evaluation.inequality import (
    coefficient_of_variation,
    gini_index,
    sample_standard_deviation,
)
from vicinal.mechanisms.fair._protocol import (
    bayesian_taxes,
    correlated_taxes,
    difference_constraints,
    unique_taxes,
)
from vicinal.mechanisms.fair._protocol.agent import sharing
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type
from vicinal.mechanisms.fair._protocol.beliefs import (
    CommonPrior,
    multinomial_type_counts,
    others_count_distribution,
    type_count_distribution,
)
from vicinal.mechanisms.fair._protocol.interim import (
    counts_with_agent,
    smallest_misreport_externality,
    truthful_advantages,
)
from vicinal.mechanisms.fair._protocol.outcome_rules import clarke_outcome, posted_price_outcome
from vicinal.mechanisms.fair._protocol.reports import InvalidTaxTable
from vicinal.mechanisms.fair._protocol.tax_program import (
    TaxProgramUnsolved,
    TypeProfileGame,
    tabulate_type_profiles,
)
from vicinal.node.protocol import lockstep
from vicinal.topologies import ScenarioError, load_scenario

LAWS = settings(deadline=None, max_examples=25, derandomize=True)
GRID = SharingProblem("grid", (5.0, 15.0), cost=0.3, minimum=0.1)
TEN = CommonPrior((1.0,), ((0.9, 0.1),))
RULES = {
    "valuation": "grid",
    "types": [5.0, 15.0],
    "cost": 0.3,
    "minimum": 0.1,
    "capacity": 1.0,
    "weather": [1.0],
    "priors": [[0.9, 0.1]],
}


def by_agent(taxes, high=10, agents=100):
    return [taxes[1]] * high + [taxes[0]] * (agents - high)


def room(setting, beliefs=TEN, agents=100):
    return difference_constraints.largest_common_slack(truthful_advantages(setting, beliefs, agents))


@pytest.mark.parametrize(
    ("eps", "pinned"), [(0.0, "13.6628"), (0.025, "4.4119"), (0.1, "0.8713"), (0.19, "0.0483")]
)
def test_slack_of_the_incentive_constraints_keeps_its_values(eps, pinned):
    # ``room`` gives the slack in one type's incentive constraint. Double it, because the pinned number is
    # the sum over both types.
    assert f"{2 * room(GRID.with_fairness(eps)):.4f}" == pinned


def test_incentives_vanish_with_the_reaction_to_types():
    assert room(GRID.with_fairness(0.19988)) > 0.0
    assert room(GRID.with_fairness(0.19989)) == 0.0
    assert room(GRID.with_fairness(1.0)) == 0.0


def test_the_sufficient_condition_depends_on_whether_the_supplier_counts():
    def h(eps, *, supplier):
        return smallest_misreport_externality(GRID.with_fairness(eps), TEN, 100, supplier=supplier)

    assert (f"{h(0.025, supplier=False):.4f}", f"{h(0.026, supplier=False):.4f}") == ("0.0326", "-0.0207")
    assert min(h(eps, supplier=True) for eps in (0.0, 0.05, 0.1, 0.15, 0.1998)) > 0.0


@pytest.mark.parametrize(("eps", "pinned"), [(0.0, "1.8859"), (0.025, "0.6436"), (0.2, "0.0000")])
def test_the_least_taxes_are_the_canonical_ones(eps, pinned):
    assert (
        format(
            sample_standard_deviation(
                by_agent(bayesian_taxes.lowest_truthful_taxes(GRID.with_fairness(eps), TEN, 100, 0.0))
            ),
            ".4f",
        )
        == pinned
    )


def test_the_baselines_keep_their_values():
    taxes = clarke_outcome(RULES, (90, 10)).taxes
    assert [f"{t:.5f}" for t in taxes] == ["1.42592", "21.00774"]
    every = by_agent(taxes)
    assert [
        f"{x:.5f}"
        for x in (
            sample_standard_deviation(every),
            coefficient_of_variation(every),
            gini_index(every, corrected=True),
        )
    ] == [
        "5.90414",
        "1.74467",
        "0.52604",
    ]
    spread = [
        p * sample_standard_deviation(by_agent(clarke_outcome(RULES, n).taxes, n[1]))
        for n, p in multinomial_type_counts((0.9, 0.1), 100).items()
    ]
    assert f"{math.fsum(spread):.4f}" == "6.0156"
    bought = posted_price_outcome(RULES, (90, 10))
    assert f"{bought.taxes[1] / bought.shares[1]:.5f}" == "14.00531"
    assert f"{sample_standard_deviation(by_agent(bought.taxes)):.4f}" == "8.4007"


def test_single_agent_imposes_no_cost_on_others():
    linear = {**RULES, "valuation": "linear", "cost": 0.0, "minimum": 0.0}
    assert clarke_outcome(linear, (1, 0)).taxes == (0.0, 0.0)


@st.composite
def games(draw):
    form = draw(st.sampled_from(("grid", "linear", "corn")))
    types = (1.0, 1.0 + draw(st.floats(0.2, 2.0)))
    eps = draw(st.floats(0.0, 0.3)) / types[1] ** 2
    cost = {"cost": draw(st.floats(0.05, 0.5)), "minimum": 0.1} if form == "grid" else {}
    p = draw(st.floats(0.1, 0.9))
    return (
        SharingProblem(form, types, eps, **cost),
        CommonPrior((1.0,), ((1.0 - p, p),)),
        draw(st.integers(2, 9)),
    )


@LAWS
@given(games(), st.sampled_from(("balanced", "least", "ex-post", "interim")))
def test_no_selection_of_taxes_rewards_a_misreport(game, selection):
    """Test that no type gains in expectation by misreporting, under each rule for choosing the taxes."""
    setting, beliefs, agents = game
    if room(setting, beliefs, agents) < 0.0:
        return

    def taxes(counts):
        if selection == "balanced":
            return bayesian_taxes.solve_balanced_taxes(setting, beliefs, counts)
        if selection == "least":
            return bayesian_taxes.lowest_truthful_taxes(setting, beliefs, agents, 0.5)
        return bayesian_taxes.highest_truthful_taxes(
            setting, beliefs, counts, afterwards=selection == "ex-post"
        )

    def paid(own, said):
        return math.fsum(
            p
            * (
                setting.value(fair_shares_by_type(setting, counts_with_agent(n, said))[said], own)
                - taxes(counts_with_agent(n, said))[said]
            )
            for n, p in others_count_distribution(beliefs, agents, own).items()
        )

    try:
        honest = [paid(k, k) for k in (0, 1)]
    except bayesian_taxes.NoTruthfulTaxes:
        return  # Skip this case, because the high type would report truthfully only under negative taxes.
    assert honest[0] >= paid(0, 1) - 1e-9
    assert honest[1] >= paid(1, 0) - 1e-9
    every = [(n, p, taxes(n)) for n, p in type_count_distribution(beliefs, agents).items()]
    total = math.fsum(p * m * t for n, p, paying in every for m, t in zip(n, paying, strict=True))
    if selection == "balanced":
        for n, _, paying in every:
            assert math.fsum(m * t for m, t in zip(n, paying, strict=True)) == pytest.approx(0.0, abs=1e-9)
    else:
        assert min(t for n, _, paying in every for m, t in zip(n, paying, strict=True) if m) >= -1e-9
    if selection == "least":
        cost = math.fsum(
            p
            * setting.supply_cost(
                math.fsum(m * x for m, x in zip(n, fair_shares_by_type(setting, n), strict=True))
            )
            for n, p, _ in every
        )
        assert total >= cost + 0.5 - 1e-9
    if selection in ("ex-post", "interim"):
        assert min(honest) >= -1e-9


CORN = {
    (2, (1.0, 2.0)): (0.0833, 0.0686, 0.0515, 0.0319),
    (3, (1.0, 2.0)): (0.203, 0.163, 0.125, 0.090),
    (3, (1.0, 2.0, 3.0)): (0.0797, 0.0588, 0.0352, 0.0077),
}


@pytest.mark.parametrize(("agents", "types"), CORN)
def test_budget_balance_keeps_the_incentive_margin_with_independent_types(agents, types):
    """Test the margin by which a truthful report pays more than a lie, when taxes are budget-balanced. A
    closed-form expression and a linear program must both give the pinned value.
    """
    beliefs = CommonPrior((1.0,), ((1.0 / len(types),) * len(types),))
    for eps, pinned in zip((0.0, 0.05, 0.1, 0.15), CORN[agents, types], strict=True):
        setting = SharingProblem("corn", types, eps)
        closed = room(setting, beliefs, agents)
        assert closed == pytest.approx(pinned, abs=6e-5 if len(f"{pinned:g}") > 5 else 6e-4)
        assert tabulate_type_profiles(setting, beliefs, agents).solve_balanced_taxes()[0] == pytest.approx(
            closed, abs=1e-9
        )


def joint(agents, prior):
    """Return a fair-sharing game in which all agents have the same ``prior`` over type profiles.

    The types are 1 and 3, the fairness weight is 0.05, and the valuation function is the one named "corn".
    """
    game = tabulate_type_profiles(
        SharingProblem("corn", (1.0, 3.0), 0.05), CommonPrior((1.0,), ((0.5, 0.5),)), agents
    )
    common = dict(zip(game.profiles, prior, strict=True))
    return TypeProfileGame(game.types, game.worth, [common] * agents)


def test_the_conditions_suffice_and_are_not_necessary():
    apart = joint(2, (0.35, 0.15, 0.15, 0.35))
    assert not apart.satisfies_condition_b()
    found, taxes = apart.solve_balanced_taxes()
    assert f"{found:.4f}" == "0.2281"
    assert max(abs(sum(paid)) for paid in taxes.values()) < 1e-9


def test_random_priors_are_identifiable_for_three_agents_but_not_two():
    rng = random.Random(1)
    for agents, holds in ((2, False), (3, True)):
        for _ in range(12):
            drawn_ = [rng.uniform(0.05, 1.0) for _ in range(2**agents)]
            total = math.fsum(drawn_)
            assert joint(agents, [p / total for p in drawn_]).satisfies_condition_b() is holds


def test_tax_table_is_equivalent_to_a_named_tax_rule():
    """Test that anonymous taxes give symmetric agents as strong an incentive to be truthful as agent-specific
    taxes do. Anonymous taxes depend on how many agents report each type.
    """
    setting, beliefs = (
        SharingProblem("corn", (1.0, 3.0), 0.05),
        CommonPrior((0.6, 0.4), ((0.8, 0.2), (0.3, 0.7))),
    )
    table = correlated_taxes.solve_tax_table(setting, beliefs, 4)
    assert correlated_taxes.why_table_is_invalid(setting, beliefs, 4, table) is None
    for eps in (0.05, 0.3):
        tried = setting.with_fairness(eps)
        by_name = tabulate_type_profiles(tried, beliefs, 4).solve_balanced_taxes(
            *correlated_taxes.tax_and_margin_limits(tried, 4)
        )[0]
        left = correlated_taxes.smallest_misreport_loss(
            tried, beliefs, 4, correlated_taxes.solve_tax_table(tried, beliefs, 4)
        )
        assert left == pytest.approx(by_name, abs=1e-6)
    higher = [0.5 * t + 0.01 for t in table]
    assert "add up to" in correlated_taxes.why_table_is_invalid(setting, beliefs, 4, tuple(higher))
    assert "expected at most" in correlated_taxes.why_table_is_invalid(
        setting, beliefs, 4, tuple(100.0 * t for t in table)
    )
    assert "a misreport pays" in correlated_taxes.why_table_is_invalid(
        setting, beliefs, 4, tuple(-t for t in table)
    )


def test_agent_with_a_wrong_solution_is_named_by_all(monkeypatch):
    configs = load_scenario("fair-weather-9").parts("r")
    monkeypatch.setattr(
        correlated_taxes, "solve_tax_table", lambda s, b, n: (0.0,) * len(correlated_taxes.tax_indices(2, n))
    )
    protocols = {i: sharing(config) for i, config in configs.items()}
    with pytest.raises(InvalidTaxTable, match="agent a00 solved for taxes under which a misreport pays"):
        lockstep.run(protocols, {i: config.in_neighbours for i, config in configs.items()})


def test_misreport_does_not_pay_in_expectation(tmp_path):
    """Test that misreporting loses in expectation, by running the protocol for every type profile and
    weighting the liar's gains by their probabilities.
    """
    path = tmp_path / "four.toml"
    path.write_text(
        '[topology]\ngenerator = "ring"\nagents = 4\n[environment]\nkind = "types"\nvaluation = "corn"\n'
        'types = [1.0, 2.0]\nprior = [0.3, 0.7]\n[mechanism]\nname = "fair-bayesian"\neps = 0.05\n'
    )

    def payoff(types, said):
        """Return the payoff of a00 when its type is ``types[0]`` and it reports ``said``."""
        given_ = ", ".join(f"a0{k} = {theta}" for k, theta in enumerate((said, *types[1:])))
        scenario = load_scenario(path, [f"environment.values={{{given_}}}"])
        configs = scenario.parts("r")
        ended = lockstep.run(
            {i: sharing(p) for i, p in configs.items()}, {i: p.in_neighbours for i, p in configs.items()}
        )
        mine = ended.results["a00"]
        own = {**scenario.private["a00"], "theta": types[0]}
        return scenario.environment.value(own, mine.allocation) - mine.tax

    chance = {1.0: 0.3, 2.0: 0.7}
    once = []
    for own, lie in ((1.0, 2.0), (2.0, 1.0)):
        gain = 0.0
        for rest in itertools.product((1.0, 2.0), repeat=3):
            more = payoff((own, *rest), lie) - payoff((own, *rest), own)
            gain += math.prod(chance[theta] for theta in rest) * more
            once.append(more)
        assert gain < 0.0
    assert len(once) == 16


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        (
            ["mechanism.taxes=least"],
            r'mechanism\.taxes: got "least".*; expected "balanced"\. The other taxes need',
        ),
        (
            ["mechanism.margin=1.0"],
            r'mechanism\.margin: .*no such key, because mechanism\.taxes = "balanced"',
        ),
        (["environment.prior=[0.5, 0.5]"], r"environment\.prior: .*no such key beside environment\.weather"),
        (
            ["environment.weather=[{likely=0.5, prior=[0.5, 0.5]}]"],
            r"environment\.weather: .*probabilities that sum to 1",
        ),
        (
            ["environment.weather=[{likely=1.0, prior=[1.0]}]"],
            r"environment\.weather: .*2 numbers in each prior",
        ),
    ],
)
def test_incompatible_settings_are_refused_by_name(overrides, message):
    with pytest.raises(ScenarioError, match=message):
        load_scenario("fair-weather-9", overrides)


UNIQUE = {
    (2, (1.0, 2.0)): (0.0694, 0.0592, 0.0462, 0.0299),
    (3, (1.0, 2.0)): (0.142, 0.123, 0.101, 0.075),
    (3, (1.0, 2.0, 3.0)): (0.0392, 0.0347, 0.0190, None),
}


@pytest.mark.parametrize(("agents", "types"), UNIQUE)
def test_unique_truthful_equilibrium_leaves_the_pinned_margin(agents, types):
    """Test the taxes that make truthful reporting the only equilibrium. Under them, a truthful report must
    beat a lie by the pinned margin.
    """
    beliefs = CommonPrior((1.0,), ((1.0 / len(types),) * len(types),))
    for eps, pinned in zip((0.0, 0.05, 0.1, 0.15), UNIQUE[agents, types], strict=True):
        setting = SharingProblem("corn", types, eps)
        table = unique_taxes.solve_tax_table(setting, beliefs, agents)
        left = unique_taxes.smallest_misreport_loss(setting, beliefs, agents, table)
        if pinned is None:
            assert left < 0.0
            assert "a misreport pays" in unique_taxes.why_table_is_invalid(setting, beliefs, agents, table)
        else:
            assert left == pytest.approx(pinned, abs=6e-5 if len(f"{pinned:g}") > 5 else 6e-4)
            assert unique_taxes.why_table_is_invalid(setting, beliefs, agents, table) is None


def test_the_truth_is_the_only_equilibrium_of_three():
    """Test that truthful reporting is the only pure equilibrium of three agents, by trying all strategies."""
    setting, beliefs, agents = SharingProblem("corn", (1.0, 2.0), 0.05), CommonPrior((1.0,), ((0.5, 0.5),)), 3
    table = unique_taxes.solve_tax_table(setting, beliefs, agents)
    # A strategy is a tuple that holds the reported type for each true type.
    strategies = list(itertools.product((0, 1), repeat=2))

    def payoff(agent, own, said, played):
        others_ = [i for i in range(agents) if i != agent]
        paid = []
        for kinds in itertools.product((0, 1), repeat=agents - 1):
            reports = dict(zip(others_, kinds, strict=True))
            profile = tuple(said if i == agent else played[i][reports[i]] for i in range(agents))
            share = fair_shares_by_type(setting, (profile.count(0), profile.count(1)))[said]
            paid.append(setting.value(share, own) - table[unique_taxes.tax_index(2, profile, agent)])
        return math.fsum(paid) / len(paid)

    found = [
        played
        for played in itertools.product(strategies, repeat=agents)
        if all(
            payoff(i, own, played[i][own], played) >= payoff(i, own, 1 - played[i][own], played) - 1e-12
            for i in range(agents)
            for own in (0, 1)
        )
    ]
    assert found == [((0, 1),) * agents]


def test_named_tax_rules_work_in_a_distributed_run(tmp_path):
    found = run("fair-unique-6", lockstep=True, out=tmp_path / "run", plot=False)
    assert found.passed
    assert found.tax_sum == pytest.approx(0.0, abs=1e-9)
    with pytest.raises(ScenarioError, match=r'mechanism\.taxes: got "unique" for 12 agents of 2 types'):
        load_scenario("fair-unique-6", ["topology.agents=12"])


def test_unimplementable_allocation_is_refused_naming_the_types(tmp_path):
    fair = 'mechanism={name="fair-bayesian", eps=16.0}'
    expected_ = r"mechanism\.eps: got 16: not implementable: no taxes .* for types 0\.75 and 1: one of them"
    with pytest.raises(UserError, match=expected_):
        run("fair-linear-50", overrides=[fair], lockstep=True, out=tmp_path / "run")


def test_a_faulty_linear_program_does_not_prove_condition_b(monkeypatch):
    faulty = scipy.optimize.linprog([1], A_eq=[[1e16]], b_eq=[1])
    assert faulty.status == 2  # as for an infeasible one
    monkeypatch.setattr(scipy.optimize, "linprog", lambda *arguments, **options: faulty)
    with pytest.raises(TaxProgramUnsolved, match="not decided"):
        joint(2, [0.1, 0.2, 0.3, 0.4]).satisfies_condition_b()
