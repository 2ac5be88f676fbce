"""Test the search of the values that an input's type declares, and what it says about the rest."""

import random
from dataclasses import replace

import pytest

import vicinal
from benchmarks import random_game_rules as rules
from benchmarks import random_games
from tests.studies.deviate import declared
from vicinal._caller.request import limits as _limits
from vicinal._cli.deviate_search import format_findings
from vicinal._studies.deviate.declared_domain import DeclaredDomain
from vicinal.errors import UserError
from vicinal.mechanisms.testing import check_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

ROUTES = ["up", "down"]


def load(mechanism, inputs):
    private = dict(zip("abcd", inputs, strict=False))
    return scenario_from_arguments([("a", i) for i in private if i != "a"], agent=mechanism, private=private)


def check(mechanism, inputs):
    return check_scenario(load(mechanism, inputs), storms=0)["no profitable misreport"]


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", [kind for kind in random_games.KINDS if kind.startswith("finite")])
def test_no_report_refutes_an_equilibrium_of_a_random_finite_game(kind):
    counts = random_games.count_outcomes(kind, seed=0, games=4)
    assert counts["exact"] == counts["equilibria"] > 0
    assert counts["refuted"] == counts["not checked"] == 0


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", ["fixed cost, 1 market", "budget, 2 goods"])
def test_scipy_refutes_no_equilibrium_of_a_random_game(kind):
    counts = random_games.count_outcomes(kind, seed=0, games=1)
    assert (counts["equilibria"], counts["refuted"], counts["not checked"]) == (1, 0, 0)


@pytest.mark.extended("hundreds of runs; the core follows budgets whose payoffs are formulas")
@pytest.mark.parametrize("kind", ["budget with prices", "quadratic budget", "budget with fees"])
def test_the_search_follows_the_edge_of_a_budget_to_the_reply_that_scipy_finds(kind):
    game = random_games.KINDS[kind](random.Random(0))
    loaded = load(game.mechanism, game.private.values())
    (found,) = vicinal.find_equilibria(loaded, ["a"])
    payoff = rules.TradingPost().utility(game.private["a"], found.allocation["a"]) - found.payment["a"]
    assert payoff == pytest.approx(game.best_payoff("a", game.private["b"]), rel=random_games.TOLERANCE)


@pytest.mark.extended("takes over a quarter of a second")
def test_the_generators_refute_a_search_without_the_declared_values(monkeypatch):
    monkeypatch.setattr(DeclaredDomain, "list_declared_entries", lambda self, entry: [])
    assert random_games.count_outcomes("finite, words", seed=0, games=12)["refuted"]


@pytest.mark.extended(only=["Braess"])
@pytest.mark.parametrize("mechanism", [declared.Braess, declared.BraessWithEnum])
def test_every_declared_word_is_tried_and_the_result_is_exact(mechanism, caplog):
    loaded = load(mechanism, ROUTES)
    (equilibrium,) = vicinal.find_equilibria(loaded, starts=2)
    assert (equilibrium.reports, equilibrium.exact) == ({"a": "bridge", "b": "bridge"}, True)
    findings = vicinal.search_false_inputs(loaded)
    assert [one.gain for one in findings] == pytest.approx([0.1, 0.1])
    assert format_findings(findings, loaded)[-1].startswith("This is exact")
    assert not caplog.text


@pytest.mark.extended("repeats the search of every declared word, through the kit")
def test_the_kit_fails_on_a_declared_word_that_nobody_holds():
    finding = check(declared.Braess, ["up", "up"])
    assert (finding.broken, finding.reason[:11]) == (True, "a gains 0.6")


@pytest.mark.vicinal_unchecked
def test_plain_text_is_not_checked(caplog):
    loaded = load(declared.BraessWithText, ROUTES)
    found = vicinal.find_equilibria(loaded)
    (gap,) = found.not_checked
    assert "Literal" in gap
    assert not found[0].exact
    assert vicinal.search_false_inputs(loaded)[0].not_checked == [gap]
    assert check(declared.BraessWithText, ROUTES).reason == f"not checked: {gap}"
    assert caplog.text.count(f"not checked: {gap}") == 3


def test_an_overridden_misreport_limits_the_lies():
    assert not check(declared.BraessWithoutBridge, ROUTES).broken
    (found,) = vicinal.find_equilibria(load(declared.BraessWithoutBridge, ["up", "up"]))
    assert (sorted(found.reports.values()), found.exact) == (["down", "up"], False)


def test_an_exception_only_discards_its_candidate():
    (found,) = vicinal.search_false_inputs(load(declared.BrokenBridge, ROUTES), ["a"])
    assert (found.runs, found.skipped, found.pays) == (2, 1, False)


@pytest.mark.vicinal_unchecked
def test_a_limit_that_leaves_out_a_declared_word_is_not_checked(caplog):
    (found,) = vicinal.search_false_inputs(load(declared.Braess, ROUTES), ["a"], runs=1)
    assert (found.runs, found.exact) == (1, False)
    assert "not checked: the limit of runs left too few" in caplog.text


def test_a_report_of_zero_avoids_a_fee():
    (found,) = vicinal.search_false_inputs(load(declared.EntryFee, [3.0, 7.0]), ["a"])
    assert (found.gain, found.input) == (5, {"value": 0})


@pytest.mark.extended("takes over a quarter of a second")
def test_declared_bounds_are_tried_even_with_another_sign():
    (found,) = vicinal.find_equilibria(load(declared.PrizeAtTheBound, [1.0, 1.5]))
    assert found.reports == pytest.approx({"a": -7.5, "b": 900})


@pytest.mark.parametrize(
    ("mechanism", "private_input", "gain"),
    [(declared.FeeUnlessZero, {"bid": 7.0, "nanoseconds": 17 * 10**17}, 2), (declared.PrizeForLeaving, 1, 1)],
    ids=["beside a huge number", "in a union of literals"],
)
def test_a_gain_is_taken_neither_for_rounding_nor_for_a_role(mechanism, private_input, gain):
    (finding,) = vicinal.search_false_inputs(load(mechanism, [private_input] * 2), ["a"])
    assert (finding.pays, finding.gain) == (True, gain)


def test_rounding_at_a_large_bound_is_no_gain():
    assert 1e12 + 5.4 - 1e12 > 5.4 + 2e-5
    assert not check(declared.Pivotal, [6.1, 5.4]).broken


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.vicinal_unchecked
def test_a_full_budget_is_rearranged_in_the_search_and_in_the_kit(caplog):
    post = {"name": rules.TradingPost, "prices": [1.0, 1.0]}
    (found,) = vicinal.search_false_inputs(load(post, [[5.0, 5.0], [9.0, 1.0]]), ["a"])
    best = max(5 * x / (x + 9.5) + 5 * (10 - x) / (11.5 - x) for x in (k / 1000 for k in range(10_000)))
    assert found.gain == pytest.approx(best - 25 / 14.5 - 25 / 6.5, rel=1e-3)
    assert f"a gains {found.gain:.3g}" in check(post, [[5.0, 5.0], [9.0, 1.0]]).reason
    assert "not checked: a gains" in caplog.text


@pytest.mark.vicinal_unchecked
def test_a_gain_from_another_role_is_named_but_does_not_count(caplog):
    sides = {"sell": (20.0, 1.0, 2.0), "buy": (12.0,)}
    orders = [{"side": side, "price": x, "owner": "x"} for side, prices in sides.items() for x in prices]
    # As a buyer, the first seller would outbid the only other one and pay 12.
    (found,) = vicinal.search_false_inputs(load(declared.TradeReduction, orders), ["a"])
    assert (found.pays, found.doubtful_gain, found.doubtful_input) == (False, 8, {"side": "buy"})
    assert "the search did not vary owner" in caplog.text
    assert "not checked: the search did not vary" not in caplog.text
    finding = check(declared.TradeReduction, orders)
    assert not finding.broken
    assert finding.reason.startswith("not checked: a gains 8 with side = buy")


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("mechanism", "inputs"),
    [
        (declared.SellerWithoutNumber, [2.0, None]),
        (declared.SellerWithAsk, [{"bid": 2.0}, {"ask": 2.0}]),
        (declared.SellerInList, [[False, 2.0], [True, 2.0]]),
    ],
)
@pytest.mark.vicinal_unchecked
def test_a_role_outside_a_record_does_not_count_either(mechanism, inputs, caplog):
    (found,) = vicinal.search_false_inputs(load(mechanism, inputs), ["a"])
    assert (found.pays, found.doubtful_gain) == (False, 1)
    assert not check(mechanism, inputs).broken
    assert "not checked: a gains 1 with" in caplog.text


@pytest.mark.vicinal_unchecked
def test_a_record_of_choices_alone_is_searched_but_fails_no_check(caplog):
    tickets = [{"student": False}] * 2
    assert vicinal.search_false_inputs(load(declared.Discount, tickets))[0].gain == 1
    assert not check(declared.Discount, tickets).broken
    assert "not checked: a gains 1 with student = True" in caplog.text


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.vicinal_unchecked
def test_a_comparison_has_no_gain_if_every_lie_of_an_agent_fails(caplog):
    arguments = {"utilities": {"a": 3.0, "b": 7.0}, "lockstep": True, "library": "pandas"}
    table = vicinal.compare([("a", "b")], [declared.FirstCannotLie], gain=True, **arguments)
    assert table["gain"].isna().all()
    assert "not checked: the gain of a, whose" in caplog.text


@pytest.mark.vicinal_unchecked
def test_changes_of_role_do_not_decide_whether_a_gain_was_measured(caplog):
    arguments = {"utilities": {"a": 3.0, "b": None}, "lockstep": True, "library": "pandas"}
    assert vicinal.compare([("a", "b")], [declared.NeedsItsSeller], gain=True, **arguments)["gain"][0] == 0
    assert "the gain of" not in caplog.text
    (found,) = vicinal.search_false_inputs(load(declared.BrokenPrices, [[True, 2.0]] * 2), ["a"])
    (gap,) = found.not_checked
    assert gap.startswith("the gain of a, whose")
    assert gap in caplog.text


@pytest.mark.vicinal_unchecked
def test_agents_with_only_declared_choices_displace_no_other(caplog):
    private = {f"a{k:02}": ["x"] for k in range(12)} | {"last": ["x", "y"]}
    star = [("last", i) for i in private if i != "last"]
    findings = vicinal.search_false_inputs(star, declared.PrizeForY, runs=1, private=private)
    assert (findings[0].agent, findings[0].gain) == ("last", 1)
    assert "not checked: the limit of runs left too few" in caplog.text


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.vicinal_unchecked
def test_a_kink_among_several_numbers_is_named(caplog):
    loaded = load(declared.Complements, [{"x": 250.0, "y": 250.0}] * 2)
    found = vicinal.find_equilibria(loaded, ["a"])
    assert found[0].reports["a"] == {"x": 1000, "y": 1000}
    assert "a's report at once: the payoff has a kink or a jump in x" in found.not_checked[0]
    assert found.not_checked[0] in caplog.text


def test_the_search_refuses_a_loaded_scenario_that_exceeds_the_memory(monkeypatch):
    loaded = load(declared.Braess, ROUTES)
    estimate = _limits.estimate_run_memory
    monkeypatch.setenv("VICINAL_MEMORY", "100G")
    monkeypatch.setattr(_limits, "estimate_run_memory", lambda *args: replace(estimate(*args), least=1 << 40))
    with pytest.raises(UserError, match="of memory"):
        vicinal.search_false_inputs(loaded, ["a"])
