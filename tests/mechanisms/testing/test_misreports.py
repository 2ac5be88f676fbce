"""Test the number of the finding about lies, and what it says has been tried."""

import re
import signal
from typing import Literal, TypedDict
from unittest import mock

import pytest

from tests.results.judge.altered_runs import build_scenario
from tests.studies.deviate.test_declared_domain import load
from vicinal.errors import Interrupted
from vicinal.mechanisms import Allocation, DirectMechanism, Say
from vicinal.mechanisms.testing._misreports import check_no_lie_pays
from vicinal.topologies._python_api.from_python import scenario_from_arguments


class Shop(DirectMechanism[float]):
    """Sells an item for a fraction of the bid. The only lies are multiples of the true value."""

    fraction: float = 0.0
    lowest: float = 0.0
    highest: float = 100.0

    def protocol(self, agent, bid, routes):
        if not self.lowest <= bid <= self.highest:
            raise ValueError("out of range")
        yield Say()
        return Allocation([1.0], payment=self.fraction * bid)

    def utility(self, value, allocation):
        return value * allocation[0]

    def misreport(self, value, factor):
        return value * factor


class Gift(DirectMechanism[Literal["red", "green", "blue"]]):
    def protocol(self, agent, colour, routes):
        yield Say()
        return Allocation([1.0])

    def utility(self, value, allocation):
        return 0.0


class Order(TypedDict):
    price: float
    size: float
    owner: str


class GiftForAnOrder(DirectMechanism[Order]):
    protocol = Gift.protocol
    utility = Gift.utility


class Subsidy(DirectMechanism[float]):
    """Charges nothing for a bid that is lower than any of the default sizes."""

    def protocol(self, agent, bid, routes):
        yield Say()
        return Allocation([1.0], payment=float(bid > 3.0))

    utility = Shop.utility


def check_shop(**rules):
    return check_no_lie_pays(load({"name": Shop, **rules}, [10.0, 10.0]))


def test_a_gain_is_relative_to_the_payoffs():
    # Bidding 4 saves 3, and both the honest payoff and the payment are 5.
    assert check_shop(fraction=0.5).number == pytest.approx(3 / 5)


def test_a_pass_counts_the_lies_that_were_tried_and_those_that_were_refused():
    # Both strategies have nine false sizes, of which 1.5 and 2 exceed the limit.
    finding = check_shop(highest=13.0)
    assert (finding.number, re.findall(r"\d+", finding.reason)[:2]) == (0, ["14", "4"])
    assert "scale, exaggerate" in finding.reason


@pytest.mark.vicinal_unchecked
def test_nothing_is_checked_if_every_lie_is_refused(caplog):
    reason = check_shop(lowest=10.0, highest=10.0).reason
    assert re.match("not checked: .*out of range", reason)
    assert reason in caplog.text


@pytest.mark.extended(only=["a middle size"])
@pytest.mark.parametrize("at", [0.4, 0.7], ids=["an extreme size", "a middle size"])
def test_an_interrupt_is_not_taken_for_a_refused_lie(monkeypatch, at):
    pending = [Interrupted(signal.SIGTERM)]

    def misreport(self, value, factor):
        if factor == at and pending:
            raise pending.pop()
        return value * factor

    monkeypatch.setattr(Shop, "misreport", misreport)
    with pytest.raises(Interrupted):
        check_shop()


def test_the_honest_size_is_no_lie_although_it_changes_the_type_of_an_input(monkeypatch):
    monkeypatch.setattr(Shop, "misreport", lambda self, value, factor: round(value * factor))
    assert re.findall(r"\d+", check_shop().reason) == ["18"]


def test_a_pass_is_exact_after_every_other_declared_word():
    finding = check_no_lie_pays(load(Gift, ["red", "red"]))
    assert (finding.number, re.findall(r"\d+|exact", finding.reason)) == (0, ["2", "exact"])


@pytest.mark.parametrize(("mechanism", "mode"), [("consensus", "rounds"), ("private-goods", "free")])
def test_lies_need_a_deviation_model_and_rounds(mechanism, mode):
    loaded = scenario_from_arguments(build_scenario(mechanism), overrides={"synchrony.mode": mode})
    assert check_no_lie_pays(loaded).number is None


def test_a_bundled_mechanism_is_tried_with_its_own_strategies():
    finding = check_no_lie_pays(scenario_from_arguments(build_scenario("clarke")))
    assert not finding.broken
    assert "a1 lied" in finding.reason
    assert "false inputs" not in finding.reason


def test_every_false_size_counts_if_it_changes_the_payoff():
    loaded = scenario_from_arguments(build_scenario("proportional"))
    strategies = loaded.family.deviations.strategies.values()
    lies = sum(size != strategy.honest for strategy in strategies for size in strategy.sizes)
    assert f" {lies} " in check_no_lie_pays(loaded).reason


def test_a_record_without_a_gain_passes_with_a_notice_of_what_was_not_varied(caplog):
    finding = check_no_lie_pays(load(GiftForAnOrder, [Order(price=1.0, size=2.0, owner="x")] * 2))
    assert "holds" in str(finding)
    assert "owner" in caplog.text


def test_an_environment_that_varies_inputs_in_its_own_way_is_searched(monkeypatch):
    loaded = load(Subsidy, [10.0, 10.0])
    environment = type(loaded.environment)
    vary_entry = environment.vary_entry
    monkeypatch.setattr(environment, "vary_entry", lambda *arguments: vary_entry(*arguments))
    assert check_no_lie_pays(loaded).number == pytest.approx(1 / 9)


def test_an_error_in_a_deviation_model_is_not_taken_for_a_refused_lie(monkeypatch):
    measure = mock.Mock(side_effect=[ZeroDivisionError])
    monkeypatch.setattr("vicinal._studies.deviate.experiment.measure_deviation_gains", measure)
    with pytest.raises(ZeroDivisionError):
        check_no_lie_pays(scenario_from_arguments(build_scenario("clarke")))
