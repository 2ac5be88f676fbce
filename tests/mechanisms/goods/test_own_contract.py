"""A subclass of the thesis' contract runs in the bundled mechanisms, and is judged only by measurements."""

import math

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.mechanisms.goods import PrivateGoods, PublicGoods
from vicinal.topologies import ScenarioError

EDGES = [("a", "b"), ("b", "c")]
# With the capacity 6, the shares are 0.5, 1.5 and 4 at the price 5.
UTILITIES = {agent: {"theta": -1, "sigma": sigma} for agent, sigma in zip("abc", (6, 8, 13), strict=True)}


class Unchanged(PrivateGoods):
    pass


class WithEntryFee(PrivateGoods):
    def bill(self, allocation, price):
        return super().bill(allocation, price) + 0.5


class WithSurcharge(PrivateGoods):
    """Its taxes still sum to zero, but the inherited demand is no best response to them."""

    def bill(self, allocation, price):
        return 1.2 * super().bill(allocation, price)


class WithKnownSurcharge(WithSurcharge):
    def demand(self, view):
        wanted = self.utility.demand(1.2 * self.price(view))
        return wanted - self.allocation(0.0, view)


class WithUnequalRights(PrivateGoods):
    """All of the good belongs to the agent a, so the others fare worse than with a free equal share."""

    def bill(self, allocation, price):
        right = 6.0 if self.routes.me == "a" else 0.0
        return (price * (allocation - right)).sum(axis=-1)


class PublicWithTransfer(PublicGoods):
    def bill(self, allocation, price):
        return super().bill(allocation, price) + {"a": 100.0, "b": -100.0, "c": 0.0}[self.routes.me]


class Sluggish(PrivateGoods):
    """Its price reacts a tenth as much to demand, so it converges far more slowly than the thesis' bound."""

    def price(self, view):
        return super().price(view) / 10


class PublicWithFee(PublicGoods):
    def bill(self, allocation, price):
        return super().bill(allocation, price) + 0.5


def run(contract, mechanism="private-goods", **options):
    problem = {"utilities": UTILITIES, "rules": {"contract": contract}, "lockstep": True, "plot": False}
    if mechanism == "private-goods":
        problem["capacities"] = [6]
    return vicinal.run(EDGES, mechanism, **problem | options)


def list_failed(result):
    return [check.name for check in result.checks if check.verdict == "fail"]


def test_a_changed_tax_is_charged_and_fails_the_balance():
    result = run(WithEntryFee)
    assert result.taxes == pytest.approx({"a": -7.0, "b": -2.0, "c": 10.5}, abs=1e-4)
    assert list_failed(result) == ["taxes"]


def test_the_tax_of_a_public_good_can_be_changed():
    result = run(PublicWithFee, "public-goods")
    assert result.tax_sum == pytest.approx(1.5, abs=1e-4)
    assert list_failed(result) == ["taxes"]


def test_a_tax_to_which_the_inherited_demand_is_no_best_response_fails_until_demand_is_overridden():
    result = run(WithSurcharge)
    assert list_failed(result) == ["best-deviation"]
    assert "override demand" in result.verdict
    mended = run(WithKnownSurcharge)
    assert mended.passed
    assert mended.prices["a"] == pytest.approx([5 / 1.2], rel=1e-5)


@pytest.mark.extended(but=["surcharge"])
@pytest.mark.parametrize(
    ("contract", "mechanism", "taxes"),
    [
        (WithKnownSurcharge, "private-goods", [-7.5, -2.5, 10]),
        (WithUnequalRights, "private-goods", [-27.5, 7.5, 20]),
        (PublicWithTransfer, "public-goods", [86.5, -104.5, 18]),  # the level is 4.5
    ],
    ids=["surcharge", "rights", "public"],
)
def test_a_variant_is_judged_by_its_own_bill(contract, mechanism, taxes, capsys):
    result = run(contract, mechanism)
    assert (result.passed, list(result.notices)) == (True, [])
    assert list(result.taxes.values()) == pytest.approx(taxes, abs=1e-3)
    assert main(["check", str(result.run_dir)]) == 0, capsys.readouterr().out


@pytest.mark.extended("checks a stored run")
def test_a_variant_with_a_wrong_best_response_fails_its_check(capsys):
    assert main(["check", str(run(WithSurcharge).run_dir)]) == 1
    assert "FAIL: best-deviation" in capsys.readouterr().out


@pytest.mark.extended(but=["Unchanged"])
@pytest.mark.parametrize("contract", [Unchanged, Sluggish])
def test_a_sound_variant_passes_and_claims_no_rate(contract, capsys):
    result = run(contract)
    assert (result.passed, result.guaranteed, result.contraction_bound) == (True, False, None)
    assert result.allocation["c"] == pytest.approx([4.0], abs=1e-5)
    assert main(["check", str(result.run_dir)]) == 0, capsys.readouterr().out


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        (
            {"rules": {"contract": PublicWithFee}},
            "expected a subclass of vicinal.mechanisms.goods.PrivateGoods",
        ),
        ({"rules": {"contract": Unchanged, "solver": "price-search"}}, "or no mechanism.contract"),
        ({"rules": {"contract": Unchanged, "payments": "vcg"}}, "mechanism.contract sets the tax"),
        (
            {"environment": {"at_most": True}},
            "no mechanism.contract, because only",
        ),
    ],
)
def test_what_would_bypass_the_contract_is_refused(options, cause):
    with pytest.raises((ScenarioError, vicinal.UserError), match=cause):
        run(Unchanged, **options)


def test_a_sweep_sets_a_variant_beside_the_thesis():
    agents = {"thesis": "private-goods", "ours": {"name": "private-goods", "contract": WithEntryFee}}
    problem = {"utilities": UTILITIES, "capacities": [6], "lockstep": True, "library": "pyarrow"}
    table = vicinal.sweep(EDGES, grid={"agent": agents}, **problem)
    assert table["tax_sum"].to_pylist() == pytest.approx([0, 1.5], abs=1e-4)
    assert [bound is None for bound in table["bound"].to_pylist()] == [False, True]


def test_a_variant_takes_utilities_that_are_functions():
    utilities = {agent: lambda x, w=w: w * math.log(1 + x) for agent, w in zip("abc", (2, 3, 4), strict=True)}
    result = run(WithEntryFee, utilities=utilities)
    assert result.allocation["c"] == pytest.approx([3.0], abs=1e-4)
    assert list_failed(result) == ["taxes"]
