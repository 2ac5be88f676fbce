"""Test that a network scenario is refused, in any unit of money, if ``mechanism.eta`` destroys the
equilibrium. Eta weights the tax term for a link's unused capacity.
"""

import dataclasses
import io
import re

import pytest
from rich.console import Console

from vicinal import run
from vicinal._cli.show_command import format_scenario
from vicinal._results.judge import precheck as guarantee
from vicinal._show.result_table import print_result
from vicinal.errors import UserError
from vicinal.mechanisms.network._evaluation import precheck
from vicinal.topologies import load_scenario

ABILENE = "network-abilene-18"
NETWORKS = [
    "network-corn-5",
    ABILENE,
    "network-nsfnet-24",
    "network-multicast-9",
    "network-wireless-8",
    "network-microgrid-7",
]


def scaled_utilities_override(factor: float) -> str:
    """Return a ``key=value`` scenario setting that multiplies every agent's utility in the Abilene scenario
    by ``factor``.
    """
    return f"environment.valuations.w={{uniform=[{5.0 * factor!r}, {20.0 * factor!r}]}}"


def refused(name: str, *overrides: str) -> str:
    with pytest.raises(UserError) as seen:
        guarantee.require_solvable(load_scenario(name, overrides), pytest.fail)
    return str(seen.value)


@pytest.mark.parametrize("name", NETWORKS)
def test_bundled_networks_have_the_equilibrium_that_they_claim(name):
    assert precheck.find_precheck_problem(load_scenario(name)) is None


@pytest.mark.extended(but=["overrides2-mechanism.eta: is 50.0-film-2"])
@pytest.mark.parametrize(
    ("overrides", "named", "agent"),
    [
        (
            ("mechanism.eta=50.0", "mechanism.xi=50.0"),
            "mechanism.eta: is 50.0 and mechanism.xi = 50.0",
            "game-3",
        ),
        (("mechanism.xi=50.0",), "mechanism.xi: is 50.0", "game-3"),
        (("mechanism.eta=50.0",), "mechanism.eta: is 50.0", "film-2"),
    ],
)
def test_multicast_refuses_weights_that_are_too_large_and_names_those_to_blame(overrides, named, agent):
    said = refused("network-multicast-9", *overrides)
    assert f"network-multicast-9.toml: {named}, with which agent {agent} gains " in said


@pytest.mark.extended("takes over a quarter of a second")
def test_an_absolute_eta_is_refused_in_a_smaller_unit_of_money_and_the_one_named_is_good():
    assert precheck.find_precheck_problem(load_scenario(ABILENE, [scaled_utilities_override(1e3)])) is None
    said = refused(ABILENE, scaled_utilities_override(1e3), "mechanism.eta=0.02")
    assert re.search(r"mechanism.eta: is 0.02, with which agent f\d\d gains 13[56]\d\d by deviating", said)
    largest = float(re.search(r"expected at most ([0-9.e-]+), found by a search", said)[1])
    assert (
        precheck.find_precheck_problem(
            load_scenario(ABILENE, [scaled_utilities_override(1e3), f"mechanism.eta={largest}"])
        )
        is None
    )
    assert "gains" in refused(ABILENE, scaled_utilities_override(1e3), f"mechanism.eta={1.2 * largest}")


@pytest.mark.extended("takes over a quarter of a second")
def test_largest_eta_scales_with_the_root_of_the_money_unit():
    # Eta weights the tax on unused capacity. The effect of that tax grows with (eta * price)^2, and must be
    # outweighed by the utilities' concavity, which grows only with the price. Multiplying all utilities by
    # 10,000 must therefore divide the largest valid eta by 100.
    def largest(factor: float) -> float:
        return float(
            re.search(
                r"at most ([0-9.e-]+),",
                refused(ABILENE, scaled_utilities_override(factor), "mechanism.eta=99.0"),
            )[1]
        )

    assert largest(1.0) / largest(1e4) == pytest.approx(1e2, rel=0.1)


def test_everywhere_balance_refuses_an_eta_that_breaks_individual_rationality():
    said = refused("network-wireless-8", "mechanism.eta=10.0")
    assert "mechanism.eta: is 10.0, with which agent t3 loses 7.22 by taking part in the equilibrium" in said
    # If the budget must balance only at equilibrium, no taxes are redistributed, so any eta is valid.
    other = load_scenario("network-wireless-8", ["mechanism.eta=10.0", "mechanism.balance=equilibrium"])
    assert precheck.find_precheck_problem(other.game()) is None


def test_on_one_link_every_eta_is_good():
    assert (
        precheck.find_precheck_problem(load_scenario("network-corn-5", ["mechanism.eta=1000.0"]).game())
        is None
    )


@pytest.mark.extended("takes over a quarter of a second")
def test_show_says_whether_there_is_an_equilibrium():
    assert "[forecast]  none of the 9 agents was found" in format_scenario(
        load_scenario("network-multicast-9")
    )
    bad = load_scenario("network-multicast-9", ["mechanism.xi=50.0"])
    assert "[forecast]  cannot run: mechanism.xi: is 50.0" in format_scenario(bad)


@pytest.mark.extended("takes over a quarter of a second")
def test_run_without_an_equilibrium_fails_its_guarantee_and_is_marked(tmp_path, monkeypatch):
    # Disable the pre-run search for profitable deviations.
    monkeypatch.setattr(precheck, "find_precheck_problem", lambda game: None)
    for name, chosen, row, words in (
        (
            "network-multicast-9",
            ("mechanism.eta=50.0", "mechanism.xi=50.0"),
            "best-deviation",
            "best-deviation ",
        ),
        (
            "network-wireless-8",
            ("mechanism.eta=10.0",),
            "individual-rationality",
            "individual-rationality -7.22",
        ),
    ):
        out = tmp_path / name
        result = run(name, overrides=(*chosen, "record.every=0"), lockstep=True, plot=False, out=out)
        assert result.allocation_error <= result.tolerance
        assert not result.passed
        assert words in result.verdict
        text = io.StringIO()
        print_result(result, Console(file=text, width=200))
        (line,) = (line for line in text.getvalue().splitlines() if line.strip()[1:].strip().startswith(row))
        assert line.strip().startswith("✗")


@pytest.mark.extended(but=["network-corn-5"])
@pytest.mark.parametrize("name", ["network-corn-5", "network-wireless-8", "network-microgrid-7"])
def test_regret_after_an_early_stop_is_explained_by_the_distance(tmp_path, name):
    chosen = ("stopping.tolerance=0.3", "record.every=0")
    result = run(name, overrides=chosen, lockstep=True, plot=False, out=tmp_path / "run")
    assert result.passed, result.verdict
    assert result.temptation <= 1e-9
    # ``temptation`` is the relative payoff that an agent could gain by deviating, not counting gains that are
    # due to incomplete convergence. A value of 1e-6 must make the run fail.
    assert not dataclasses.replace(result, numbers={**result.numbers, "temptation": 1e-6}).passed
    assert not dataclasses.replace(result, numbers={**result.numbers, "loss": 1.0}).passed


def test_accuracy_below_rounding_error_is_refused_naming_the_minimum():
    said = refused("network-corn-5", "stopping.tolerance=1e-30")
    assert "stopping.tolerance: is 1e-30, which rounding error makes unprovable for agent a3's share" in said
    least = float(re.search(r"expected at least ([0-9.e-]+), or", said)[1])
    assert 1e-8 < least < 1e-6
    # The error message names the smallest usable tolerance. With a slightly larger tolerance, the agents must
    # be able to prove that their result meets it. Smaller tolerances are accepted if ``stopping.max_rounds``
    # or ``stopping.rule=observed`` is set.
    found = run(
        "network-corn-5", overrides=(f"stopping.tolerance={1.5 * least}", "record.every=0"), virtual=True
    )
    assert found.proved
    for other in ("stopping.max_rounds=9", "stopping.rule=observed"):
        assert (
            precheck.find_precheck_problem(
                load_scenario("network-corn-5", ["stopping.tolerance=1e-9", other])
            )
            is None
        )
