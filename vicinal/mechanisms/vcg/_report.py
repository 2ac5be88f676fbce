"""The sentences and checks that describe a run's VCG payments."""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from vicinal._base.amounts import format_amount
from vicinal.interface._judging.coarse_answers import (
    CENTRAL_ACCURACY,
    OWN_SIZE_TOLERANCE,
    Tolerance,
    advise_tolerance,
    describe_coarse_answer,
)
from vicinal.interface._judging.comparison import relative_error
from vicinal.interface._lookup.payment_rules import VCG_MECHANISMS
from vicinal.interface.checks import TAXES, measured, unchecked
from vicinal.interface.errors import format_for_error, format_got, format_name_list, invalid

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.checks import Check
    from vicinal.interface.errors import Invalid
    from vicinal.topologies.model import Scenario

PAYOFF_CHECK = "vcg-payoffs"
NOBODY_PAYS = "nobody pays, because the run found no outcome or no VCG taxes"
# Sums of taxes differ only by rounding.
_ROUNDING_TOLERANCE = 1e-10


@dataclass(frozen=True)
class Stakes:
    """What a solved market is worth to its agents.

    Attributes:
        utilities: agent -> the utility of its allocation, or minus its cost.
        scale: the positive amount of money to which ``stopping.tolerance`` refers for taxes.
        highest_price: the largest magnitude of a market price, in the unit of ``price_cap``.
        optimal_utilities: the utilities at the optimum, if that is unique. By default, ``utilities``.
        noise: the error in money that a centrally computed tax may have.
        exact_taxes: the VCG taxes, if a formula gives more digits of them than a difference of welfares.
    """

    utilities: Mapping[str, float]
    scale: float
    highest_price: float = 0.0
    optimal_utilities: Mapping[str, float] | None = None
    noise: float = 0.0
    exact_taxes: Mapping[str, float] | None = None


def unsupported_mechanism(scenario: Scenario) -> Invalid:
    """Return the error for VCG payments with a mechanism that has none."""
    expected = (
        f'"market" with {format_for_error(scenario.mechanism.name)}; VCG payments exist for {VCG_MECHANISMS}'
    )
    return invalid("mechanism.payments", format_got(scenario.mechanism.payments), expected)


def summarise_payments(rules: Mapping[str, Any], imbalance: float, stakes: Stakes) -> list[str]:
    """Return a sentence on the deficit or surplus, and a warning if a market price exceeds the cap."""
    # Round away the error of the taxes, which may also have the wrong sign.
    size = abs(imbalance) if abs(imbalance) > rules["stopping"]["tolerance"] * stakes.scale else 0.0
    balance_text = f"a {'deficit' if imbalance < 0 else 'surplus'} of {format_amount(size, 5)}"
    if not size:
        lines = ["the VCG taxes leave neither a deficit nor a surplus"]
    elif rules["payments"] == "vcg-balanced":
        share_text = (
            f"{'pays' if imbalance < 0 else 'gets back'} {format_amount(size / len(stakes.utilities), 5)}"
        )
        lines = [f"{balance_text} is shared equally: each agent {share_text}, which is included in its tax"]
    elif imbalance < 0:
        lines = [f"{balance_text} must be paid from outside"]
    else:
        lines = [f"{balance_text} must go to someone outside; a refund would reward false inputs"]
    if stakes.highest_price > (cap := rules.get("price_cap", stakes.highest_price)):
        lines.append(
            f"warning: a market price of {format_amount(stakes.highest_price)} exceeds "
            f"environment.price_cap = {format_amount(cap)}, so an agent may be worse off than with its "
            "endowment"
        )
    return lines


def describe_coarse_taxes(
    taxes: Mapping[str, float], best_without: Mapping[str, float], stakes: Stakes, tolerance: float
) -> str | None:
    """Return a sentence if the taxes are off by over a thousandth of the largest, or if that holds among the
    agents that are tiny beside the scale of money. ``best_without`` has the others' best welfare.
    """
    utilities = stakes.optimal_utilities or stakes.utilities
    promised = stakes.exact_taxes or {i: best - sum_others(utilities, i) for i, best in best_without.items()}
    tiny = [i for i in promised if abs(utilities[i]) + abs(promised[i]) < OWN_SIZE_TOLERANCE * stakes.scale]
    for quantity, agents in (("a VCG tax", list(promised)), ("the VCG tax of a small agent", tiny)):
        size = max((abs(promised[i]) for i in agents), default=0.0)
        needed = min(1e-4 * size / stakes.scale, 1e-2 * tolerance)  # for four digits of these taxes
        if sentence := describe_coarse_answer(
            quantity,
            [taxes[i] for i in agents],
            [promised[i] for i in agents],
            Tolerance(tolerance, tolerance * stakes.scale),
            cure=advise_tolerance(max(needed, CENTRAL_ACCURACY), current=tolerance),
            rounding=stakes.noise,
            noise=stakes.noise,
        ):
            return sentence
    return None


def sum_others(utilities: Mapping[str, float], agent: str) -> float:
    """Return the total utility of all other agents."""
    return math.fsum(utility for i, utility in utilities.items() if i != agent)


def list_payment_checks(result: Result) -> Iterator[Check]:
    """Yield the comparison of the taxes with central solves, and the check of their sum."""
    group, scale = "VCG payments", result.numbers.get("payment_scale", 0.0)
    if (error := result.numbers.get("payment_error")) is None:
        reason = "the central solver found no optimum" if scale else "the run has no complete outcome"
        yield unchecked(PAYOFF_CHECK, reason)
    else:
        tolerance = max(result.payment_tolerance, CENTRAL_ACCURACY)
        count = f"{result.payment_agents:,} of {len(result.taxes):,} agents"
        size = format_amount(scale, 3)
        reason = f"largest distance from a central solve without the agent, relative to {size}; {count}"
        scope = "" if result.payment_agents == len(result.taxes) else f" of {count}"
        flaw = None if error <= tolerance else f"the tax of {result.payment_error_agent} is not its VCG tax"
        statement = f"the taxes{scope} are the central VCG taxes"
        yield measured(PAYOFF_CHECK, error, tolerance, reason, flaw, group=group, statement=statement)
        if unsolved := result.numbers.get("payment_unsolved"):
            reason = f"no central solve succeeded for the tax of {format_name_list(unsolved)}"
            yield replace(unchecked("vcg-unsolved", reason), group=group)
    balanced, summary = result.payment_rule == "vcg-balanced", "".join(result.payment_summary[:1])
    error = relative_error(result.tax_sum - (0.0 if balanced else result.imbalance), result.tax_scale, scale)
    if balanced:
        value = f"{result.tax_sum:.1e}"
        yield measured(TAXES, error, _ROUNDING_TOLERANCE, f"their sum; {summary}", value=value, group=group)
    else:
        value = format_amount(result.imbalance, 5)
        yield measured("imbalance", error, _ROUNDING_TOLERANCE, summary, value=value, group=group)
