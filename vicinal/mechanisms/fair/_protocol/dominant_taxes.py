"""Taxes that make truthful reporting a dominant strategy, for two types.

See section 5.3 of Sinha's thesis. The other reports determine the shares that an agent gets by reporting high
or low. No constraint links the taxes of different agents, so each tax is computed separately.
"""

import functools
from dataclasses import dataclass

from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type
from vicinal.mechanisms.fair._protocol.valuations import marginal_value, value

LOW, HIGH = 0, 1
# The relative rounding error allowed when checking that no type gains by misreporting.
INCENTIVE_TOLERANCE = 1e-12
# The number of trial values in the search for the largest usable fairness parameter eps. The search tries
# these values in turn. At the first one for which no taxes keep agents truthful, it switches to bisection.
EPS_SCAN_STEPS = 64


@dataclass(frozen=True, slots=True)
class ReportOptions:
    """What an agent gets by reporting the low or the high type, with the other agents' reports fixed.

    Attributes:
        amounts: the share for each report.
        worth: ``worth[report][type]``, the value of that share to each type.
    """

    amounts: tuple[float, float]
    worth: tuple[tuple[float, float], tuple[float, float]]

    @property
    def min_surcharge(self) -> float:
        """The smallest extra tax for reporting the high type that deters a low-type agent from doing so."""
        return self.worth[HIGH][LOW] - self.worth[LOW][LOW]

    @property
    def max_surcharge(self) -> float:
        """The largest extra tax for reporting the high type that a high-type agent is willing to pay."""
        return self.worth[HIGH][HIGH] - self.worth[LOW][HIGH]

    @property
    def surcharge_range_width(self) -> float:
        """The width of the range of surcharges that keep both types truthful. The surcharge is the extra tax
        for reporting the high type.

        The gap (Delta) is negative if there is no such tax.
        """
        return self.max_surcharge - self.min_surcharge

    @property
    def admits_truthful_taxes(self) -> bool:
        """Whether some taxes make truthful reporting optimal for both types, up to rounding error."""
        return self.surcharge_range_width >= -INCENTIVE_TOLERANCE * max(
            map(abs, (*self.worth[LOW], *self.worth[HIGH]))
        )

    def highest_truthful_taxes(self, *, strict: bool = False) -> tuple[float, float]:
        """Return the taxes for reporting the low and the high type. They are the highest at which neither
        type gains by misreporting or loses by taking part.

        Args:
            strict: whether to use the middle of the surcharge range, so that both types lose by misreporting.
                Otherwise the surcharge is maximal and the high type is indifferent.

        Raises:
            ValueError: if no truthful taxes exist.
        """
        if not self.admits_truthful_taxes:
            raise ValueError(
                f"no taxes make truthful reporting optimal: Delta = {self.surcharge_range_width:.6g}, "
                "expected >= 0"
            )
        surcharge = 0.5 * (self.min_surcharge + self.max_surcharge) if strict else self.max_surcharge
        low = min(self.worth[LOW][LOW], self.worth[HIGH][HIGH] - surcharge)
        return low, low + surcharge


def report_options(setting: SharingProblem, agents: int, high: int) -> ReportOptions:
    """Return what an agent would get by reporting the low or the high type: its share, and the value of that
    share. ``high`` is the number of other agents that report the high type.

    Raises:
        ValueError: unless there are two types.
    """
    if len(setting.types) != 2:
        raise ValueError(f"{len(setting.types)} types; expected two")
    as_low = fair_shares_by_type(setting, (agents - high, high))[LOW]
    as_high = fair_shares_by_type(setting, (agents - high - 1, high + 1))[HIGH]

    def worth(x: float) -> tuple[float, float]:
        return setting.value(x, LOW), setting.value(x, HIGH)

    return ReportOptions((as_low, as_high), (worth(as_low), worth(as_high)))


@functools.lru_cache(maxsize=1 << 12)
def find_untruthful_case(setting: SharingProblem, agents: int) -> int | None:
    """Find a case in which no taxes make an agent report truthfully. Return the number of other agents that
    report the high type in that case, or None if there is no such case.
    """
    return next(
        (k for k in range(agents) if not report_options(setting, agents, k).admits_truthful_taxes), None
    )


@functools.lru_cache(maxsize=256)
def largest_truthful_eps(setting: SharingProblem, agents: int) -> float | None:
    """Return the largest fairness parameter eps up to which taxes can make truthful reporting dominant.

    Return None if there is no limit. That can happen with a minimum share: for large eps all agents get the
    minimum, and reports no longer matter.
    """
    saturating_eps = _eps_forcing_minimum_shares(setting, agents)
    end = 0.5 / setting.value(setting.largest_share, HIGH)
    while find_untruthful_case(setting.with_fairness(end), agents) is None:
        if saturating_eps is not None and end >= saturating_eps:
            break
        end *= 2.0
    below = 0.0
    for step in range(1, EPS_SCAN_STEPS + 1):
        above = end * step / EPS_SCAN_STEPS
        if find_untruthful_case(setting.with_fairness(above), agents) is not None:
            break
        below = above
    else:
        return None
    while below < (middle := 0.5 * (below + above)) < above:
        if find_untruthful_case(setting.with_fairness(middle), agents) is None:
            below = middle
        else:
            above = middle
    return below


def _eps_forcing_minimum_shares(problem: SharingProblem, agents: int) -> float | None:
    """Return the fairness parameter eps above which every agent gets the minimum share, whatever types are
    reported. Return None if the minimum is 0.
    """
    minimum = problem.minimum
    if minimum == 0.0:
        return None
    price = 2.0 * problem.cost * agents * minimum
    limits = [
        0.5
        * (1.0 - price / marginal_value(problem.form, minimum, theta))
        / value(problem.form, minimum, theta)
        for theta in problem.types
        if marginal_value(problem.form, minimum, theta) > 0.0
    ]
    return max(limits, default=0.0)
