"""Which false inputs a scenario admits, which of their runs count, and how they are scored."""

import math
import sys
from dataclasses import replace
from types import SimpleNamespace
from typing import Literal

import pytest

import vicinal
from tests.mechanisms.vcg import problems
from tests.studies.deviate import shop
from tests.studies.deviate.formulas import Prize, load
from vicinal._studies.deviate import input_trials
from vicinal._studies.deviate.input_trials import InputTrials
from vicinal.errors import Interrupted
from vicinal.interface.direct import MisreportDeviations
from vicinal.mechanisms import Allocation, Claims, DirectMechanism, Say
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def try_entry(trials, entry, agent="a"):
    return trials.try_scenario(trials.load_with_entry(agent, entry))


def test_without_a_table_of_agents_the_private_inputs_are_changed():
    (finding,) = vicinal.search_false_inputs(shop.load_shop(), "a", runs=9)
    size = finding.input["worth"] / shop.VALUES["a"]
    assert size == pytest.approx(1.25, abs=0.2)
    assert finding.gain == pytest.approx(shop.payoff("a", size) - shop.payoff("a", 1))


def test_a_table_that_the_scenario_leaves_out_counts_as_none():
    trials = InputTrials(shop.load_shop("ListedCustomers"))
    assert trials.entry_of("b") == {"worth": -3}
    assert trials.payoff(try_entry(trials, {"worth": 2.5}), "a") == shop.payoff("a", 1.25)


@pytest.fixture(scope="module")
def listed():
    return InputTrials(shop.load_shop("ListedCustomers", bids={"a": 2.0, "b": -3.0}))


def test_a_lie_must_be_valid_and_change_the_private_input_but_no_public_rule(listed):
    assert [x for x in ("many", 2.1, 50.0, 51.0) if listed.load_with_entry("a", x)] == [50]
    assert listed.list_false_values("a", 50.0) == {"bids": 50}


def test_an_agent_that_the_table_omits_cannot_lie(listed):
    assert [(listed.has_entry(i), listed.can_lie(i)) for i in "ac"] == [(True, True), (False, False)]


def test_an_environment_that_chooses_the_lies_adds_only_those_next_to_the_rivals(listed):
    trials = listed.with_entry("b", 6.0)
    assert trials.list_rival_candidates("a") == pytest.approx([6, 6], rel=1e-3)
    assert trials.list_distant_candidates("a") == trials.list_reshaped_candidates([3, 2]) == []
    assert trials.domain is None
    assert not input_trials.states_its_lies(trials.base.family)


def test_payoffs_and_welfare_count_only_what_agents_use(listed):
    result = try_entry(listed.with_entry("b", -1.0), -5.0)
    assert listed.read_allocation(result) == {"a": [-5], "b": [-1]}
    assert [listed.payoff(result, i) for i in "abc"] == [0 - 10, 3 - 0.4, 0]
    assert listed.measure_welfare(result) == 3 - 2 * 0.5


def test_an_equilibrium_lists_the_reports_of_the_agents_in_the_table(listed):
    (found,) = vicinal.find_equilibria(listed.base, "a")
    assert (found.reports, found.exact) == ({"a": 2, "b": -3}, False)


def test_an_environment_may_define_the_welfare(monkeypatch):
    monkeypatch.setattr(shop.Customers, "welfare", lambda _, game, amounts: min(amounts.values())[0])
    trials = InputTrials(shop.load_shop())
    assert trials.measure_welfare(trials.run_honestly()) == -3


def test_a_utility_may_depend_on_all_agents_that_get_something(listed, monkeypatch):
    monkeypatch.setattr(shop.ListedCustomers, "value_after_misreport", lambda *arguments: len(arguments[-1]))
    assert listed.payoff(listed.run_honestly(), "a") == 2 - 1.6


def test_the_search_needs_rounds_and_a_declared_outcome(monkeypatch):
    with pytest.raises(vicinal.UserError, match='expected "rounds"'):
        InputTrials(shop.load_shop(overrides={"synchrony.mode": "free"}))
    loaded = shop.load_shop()
    monkeypatch.setattr(shop.Shop, "outcome", None)
    with pytest.raises(vicinal.UserError, match="no payoffs"):
        InputTrials(loaded)


def test_further_arguments_change_a_loaded_scenario():
    (found,) = vicinal.find_equilibria(load(Prize, [True, True]), overrides={"environment.values.b": False})
    assert found.reports == {"a": True, "b": False}


def test_the_faults_of_a_scenario_are_left_out():
    assert InputTrials(load(Prize, [1, 2], **{"faults.loss": 0.1})).run_honestly().passed


class PrizeWithReserve(Prize):
    reserve: int = 0


def test_a_single_number_also_becomes_the_nearest_numbers_of_its_type_in_the_scenario():
    trials = InputTrials(
        load({"name": PrizeWithReserve, "reserve": 46}, [50, 1, 99, 50.5, 47, 48, 49, 51, 52, 53, 54])
    )
    assert sorted(trials.list_candidates("a", 50, 2.0)) == [25, 46, 47, 48, 49, 51, 52, 53, 54, 100]


class Moody(
    DirectMechanism[Literal["fine", "dear", "unfinished", "stalled", "exit", "odd", "none", "banned"]]
):
    """The report says how the run ends."""

    claims = Claims("individual-rationality")

    def check(self, spec):
        if "banned" in spec.environment.values.values():
            raise ValueError("banned")

    def protocol(self, agent, report, routes):
        yield Say(report)
        if report == "exit":
            sys.exit(1)
        return Allocation(
            [] if report == "none" else [1.0],
            payment=5.0 * (report == "dear"),
            satisfied=report != "unfinished",
            stalled="stuck" if report == "stalled" else None,
        )

    def utility(self, private, allocation):
        if private == "odd":
            raise KeyError(private)
        return 0.0 if private == "none" else allocation[0]


@pytest.fixture
def moody():
    return InputTrials(load(Moody, ["fine", "fine"]))


def test_a_run_counts_despite_a_broken_claim_but_not_if_it_does_not_finish(moody):
    assert [x for x in ("dear", "unfinished", "stalled", "exit") if try_entry(moody, x) is not None] == [
        "dear"
    ]


@pytest.mark.parametrize("report", ["banned", "unknown"])
def test_the_type_and_the_check_of_the_mechanism_refuse_reports(moody, report):
    assert moody.load_with_entry("a", report) is moody.load_with_entries({"b": report}) is None


def test_an_allocation_outside_the_true_utility_has_no_payoff(moody):
    result = try_entry(moody, "none")
    assert (moody.payoff(result, "a"), moody.read_allocation(result)) == (-math.inf, {"a": [], "b": [1]})


def test_a_single_number_is_an_allocation_of_one_good(moody):
    honest = moody.run_honestly()
    assert moody.payoff(replace(honest, numbers=honest.numbers | {"allocation": {"a": 3.0}}), "a") == 3


def test_a_stated_lie_on_which_the_utility_raises_is_unusable(monkeypatch):
    monkeypatch.setattr(Moody, "misreport", lambda _, private, factor: "odd" if factor < 1 else "dear")
    (finding,) = vicinal.search_false_inputs(load(Moody, ["fine", "fine"]), "a")
    assert (finding.runs, finding.skipped) == (2, 1)


def test_only_the_report_on_which_the_utility_raises_is_named(moody):
    (finding,) = vicinal.search_false_inputs(moody.base, "a")
    (notice,) = finding.notices
    assert "raised KeyError for value = 'odd', so" in notice


@pytest.mark.parametrize(("truth", "advice"), [("dear", "`claims`"), ("unfinished", "nothing to compare")])
def test_the_search_for_lies_needs_an_honest_run_that_passes(truth, advice):
    with pytest.raises(vicinal.RunFailed, match=advice):
        vicinal.search_false_inputs(load(Moody, [truth, "fine"]))


def test_play_starts_despite_a_broken_claim_but_not_without_an_outcome(caplog):
    assert vicinal.find_equilibria(load(Moody, ["dear", "fine"]), "a")[0].reports["a"] == "fine"
    assert "ignores `claims`" in caplog.text
    with pytest.raises(vicinal.RunFailed, match="no outcome"):
        vicinal.find_equilibria(load(Moody, ["unfinished", "fine"]))


class WithoutClaims(DirectMechanism[bool | None]):
    protocol = Prize.protocol
    utility = Prize.utility


class Costly(WithoutClaims):
    def allocation_cost(self, allocation):
        return 1.5


class CostlyWithClaims(Costly):
    claims = Claims()

    def optimum(self, private):
        return {"a": [1.0], "b": [1.125]}


@pytest.mark.extended(only=["WithoutClaims-2-None"])
@pytest.mark.parametrize(
    ("mechanism", "welfare", "ratio"),
    [(WithoutClaims, 2, None), (Costly, 2, None), (CostlyWithClaims, 0.5, 0.8)],
)
def test_the_welfare_includes_the_cost_or_a_notice_says_why_not(mechanism, welfare, ratio, caplog):
    (found,) = vicinal.find_equilibria(load(mechanism, [True, None]), "a")
    assert (found.reports, found.welfare, found.welfare_ratio) == ({"a": True, "b": None}, welfare, ratio)
    assert ("allocation_cost" in caplog.text) == (mechanism is Costly)


class Understates(Prize):
    def misreport(self, private, factor):
        if factor > 1:
            raise Interrupted if private == "stop" else KeyError(factor)
        return private if factor > 0.5 else "little"


class OwnDeviations(Prize):
    class Model(MisreportDeviations):
        pass

    deviations = Model()


@pytest.mark.extended(only=["OwnDeviations-True-lies2"])
@pytest.mark.parametrize(
    ("mechanism", "states_its_lies", "lies"),
    [(Prize, False, []), (Understates, True, ["little"]), (OwnDeviations, True, [])],
)
def test_stated_lies_are_what_an_overridden_misreport_changes(mechanism, states_its_lies, lies):
    trials = InputTrials(load(mechanism, [2.0, 3.0]))
    assert (trials.states_its_lies, trials.list_stated_lies("a")) == (states_its_lies, lies)


def test_a_bundled_one_class_mechanism_tries_the_rivals_but_nothing_further(monkeypatch):
    monkeypatch.setattr(input_trials, "is_bundled", lambda _: True)
    trials = InputTrials(load(Understates, [20, 30]))
    assert trials.list_rival_candidates("a") == [29, 31]
    assert trials.list_distant_candidates("a") == trials.list_stated_lies("a") == []
    assert vicinal.search_false_inputs(trials.base, "a", runs=1)[0].notices == []


def test_an_interrupt_in_misreport_ends_the_search():
    with pytest.raises(Interrupted):
        InputTrials(load(Understates, ["stop", "go"])).list_stated_lies("a")


@pytest.mark.parametrize(("seconds", "limit"), [(0.01, 10), (3, 300)])
def test_a_trial_gets_a_hundred_times_the_honest_run_and_ten_seconds(moody, seconds, limit, monkeypatch):
    monkeypatch.setattr(input_trials, "time", SimpleNamespace(process_time=iter([50, 50 + seconds]).__next__))
    moody.run_honestly()
    assert moody.cut_off_seconds == limit


def load_market(payments="market"):
    return scenario_from_arguments(problems.three_agents(payments=payments))


def test_the_market_tax_minus_the_vcg_tax_bounds_the_gain():
    (finding,) = vicinal.search_false_inputs(load_market(), "a", runs=1)
    assert finding.bound == pytest.approx(9 - 6.75, abs=1e-4)
    assert InputTrials(load_market("vcg")).compare_with_vcg() == {}


class PrizeWithPayments(Prize):
    payments: str = "market"


def test_a_users_own_key_named_payments_gives_no_bound():
    assert InputTrials(load(PrizeWithPayments, [1, 2])).compare_with_vcg() == {}


def test_a_bundled_market_tries_only_scaled_numbers():
    trials = InputTrials(load_market())
    assert trials.list_rival_candidates("a") == trials.list_distant_candidates("a") == []
    assert trials.domain is None


def test_a_bundled_mechanism_may_refuse_a_report_but_its_own_bugs_are_raised(monkeypatch):
    trials = InputTrials(load_market())
    monkeypatch.setattr(input_trials, "run_unrecorded", lambda *_, **__: 1 / 0)
    assert (trials.try_scenario(trials.base), trials.compare_with_vcg()) == (None, {})
    monkeypatch.setattr(input_trials, "run_unrecorded", lambda *_, **__: {}["bug"])
    with pytest.raises(KeyError):
        trials.try_scenario(trials.base)
