"""Test the taxes of the bundled fair-sharing mechanisms by the judge's own sums.

A tax depends on the shares that other reports would give. Those come from the agents' solver, and count only
after they have met the conditions of ``share_conditions``.
"""

import itertools
import math
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE
from vicinal.mechanisms.fair._evaluation.share_conditions import (
    ROUNDING,
    compute_values,
    describe_unfair_type_shares,
)
from vicinal.mechanisms.fair._protocol.allocation import fair_shares_by_type
from vicinal.mechanisms.fair._protocol.dominant_taxes import HIGH, LOW
from vicinal.mechanisms.fair._protocol.outcome_rules import (
    bayesian_taxes_by_type,
    build_common_prior,
    build_problem_with_reserve,
    build_sharing_problem,
)
from vicinal.mechanisms.fair._protocol.posted_price import profit_maximising_price

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.mechanisms.fair._protocol.beliefs import Counts
    from vicinal.mechanisms.fair._protocol.correlated_taxes import TaxTable
    from vicinal.mechanisms.fair._protocol.outcome_rules import SharingRule
    from vicinal.mechanisms.fair._protocol.schema import FairSharingRules
    from vicinal.node.protocol.numbers import Matrix, Vector

    CountRows = NDArray[np.int64]

# What agents allow a table of taxes, as a fraction of the highest value of a share.
_TABLE_TOLERANCE = 1e-9


class _Violation(Exception):
    """A condition does not hold. The message says which."""


def describe_wrong_taxes(
    rules: FairSharingRules, counts: Counts, outcome: SharingRule, table: TaxTable
) -> str | None:
    """Describe why the taxes in ``outcome``, or those in ``table`` if there is one, are not as promised.
    Return None if they are.
    """
    try:
        if rules["mechanism"] == "peak-price":
            # The judge has tested this price, together with the shares.
            prior = build_common_prior(rules).prior
            price = profit_maximising_price(build_sharing_problem(rules), prior, sum(counts))
            _require_equal(rules, counts, outcome, price * np.array(outcome.shares), "price times amount")
        elif rules["mechanism"] == "clarke":
            _require_equal(rules, counts, outcome, _find_others_losses(rules, counts), "the others' loss")
        elif rules["mechanism"] == "fair":
            expected = _find_dominant_taxes(rules, counts)
            _require_equal(rules, counts, outcome, expected, f"the {rules['taxes']} truthful tax")
        else:
            _require_bayesian_taxes(rules, counts, outcome, table)
    except _Violation as violation:
        return str(violation)
    return None


def _tabulate_verified_shares(rules: FairSharingRules, rows: CountRows) -> Matrix:
    """Return each type's share for each row of type counts."""
    problem = build_problem_with_reserve(rules, int(rows[0].sum()))
    shares = np.array([fair_shares_by_type(problem, tuple(row)) for row in rows.tolist()])
    if flaw := describe_unfair_type_shares(rules, rows, shares):
        raise _Violation(f"the taxes rest on wrong shares: {flaw}")
    return shares


def _measure_rounding(rules: FairSharingRules, counts: Counts) -> float:
    """Return the rounding error of a tax, which is a difference of sums of the agents' values."""
    most = rules["capacity"] if rules["valuation"] == "linear" else math.inf
    highest = compute_values(rules["valuation"], most, rules["types"])
    if rules["mechanism"] in ("fair", "fair-bayesian"):  # these taxes also depend on types that nobody has
        return ROUNDING * sum(counts) * float(highest.max())
    return ROUNDING * float(highest @ counts)


def _require_equal(
    rules: FairSharingRules, counts: Counts, outcome: SharingRule, expected: Vector, meaning: str
) -> None:
    """Require the tax of each type that occurs to be as expected, within a thousandth of the largest."""
    present = np.flatnonzero(counts)
    allowed = max(OWN_SIZE_TOLERANCE * np.abs(expected[present]).max(), _measure_rounding(rules, counts))
    for k in present:
        if not abs(outcome.taxes[k] - expected[k]) <= allowed:
            raise _Violation(
                f"type {rules['types'][k]:g} pays {outcome.taxes[k]:.6g}, but {meaning} is {expected[k]:.6g}"
            )


def _find_others_losses(rules: FairSharingRules, counts: Counts) -> Vector:
    """Return, for each type, the welfare that the others and the supplier lose by one such agent."""
    form, types, cost = rules["valuation"], rules["types"], rules["cost"]
    (shares,) = _tabulate_verified_shares(rules, np.array([counts]))
    losses = np.zeros(len(counts))
    for k in np.flatnonzero(counts):
        others = np.array(counts)
        others[k] -= 1
        without = _tabulate_verified_shares(rules, others[None])[0] if others.any() else shares
        lost_value = others @ (compute_values(form, without, types) - compute_values(form, shares, types))
        losses[k] = lost_value + cost * ((counts @ shares) ** 2 - (others @ without) ** 2)
    return losses


def _find_dominant_taxes(rules: FairSharingRules, counts: Counts) -> Vector:
    """Return the taxes at which the incentive constraint and a participation constraint bind. Under
    ``strict``, the extra tax of the high type is halfway between the two incentive constraints.
    """
    taxes = np.zeros(2)
    for k in np.flatnonzero(counts):
        others = counts - np.eye(2, dtype=np.int64)[k]
        share_by_report = _tabulate_verified_shares(rules, others + np.eye(2, dtype=np.int64)).diagonal()
        worth = compute_values(rules["valuation"], share_by_report[:, None], rules["types"])  # [report, type]
        gains = worth[HIGH] - worth[LOW]
        surcharge = gains.mean() if rules["taxes"] == "strict" else gains[HIGH]
        extra = np.array([0.0, surcharge])
        taxes[k] = (worth.diagonal() - extra).min() + extra[k]
    return taxes


class _Expectations:
    """All type counts of a Bayesian game, with their shares and probabilities.

    Attributes:
        rows: the type counts, in ascending order.
        chances: the probability of each row.
        worth: ``[row, report, true type]``, the value of a share.
    """

    def __init__(self, rules: FairSharingRules, agents: int) -> None:
        kinds = len(rules["types"])
        # Each choice of places for the dividers between types gives one row.
        dividers = np.array(list(itertools.combinations(range(agents + kinds - 1), kinds - 1)))
        self.rows = np.diff(dividers, prepend=-1, append=agents + kinds - 1) - 1
        self.shares = _tabulate_verified_shares(rules, self.rows)
        self.worth = compute_values(rules["valuation"], self.shares[:, :, None], rules["types"])

        weather, priors = np.array(rules["weather"]), np.array(rules["priors"])
        log_factorials = np.array([math.lgamma(n + 1) for n in range(agents + 1)])
        log_orders = log_factorials[agents] - log_factorials[self.rows].sum(axis=1)
        by_state = np.exp(log_orders + np.log(priors) @ self.rows.T)
        self.chances = weather @ by_state
        posterior = weather[:, None] * priors / (weather @ priors)
        # The chance that the others complete a row, for an agent of some true type that makes some report.
        self._weights = np.einsum("wt,wn,nr,wr->nrt", posterior, by_state, self.rows / agents, 1.0 / priors)

    def average(self, amounts: Matrix) -> Matrix:
        """Return the expectation ``[report, true type]`` of amounts that are laid out like ``worth``."""
        return np.asarray((self._weights * amounts).sum(axis=0))


def _require_bayesian_taxes(
    rules: FairSharingRules, counts: Counts, outcome: SharingRule, table: TaxTable
) -> None:
    game = _Expectations(rules, sum(counts))
    if table:
        _require_valid_table(rules, counts, outcome, game, np.array(table))
        return
    worth = game.average(game.worth)
    if rules["taxes"] == "balanced":
        _require_largest_margin(rules, counts, outcome, worth)
        return
    gains = worth[HIGH] - worth[LOW]  # both types are truthful if the high one's extra tax is between these
    if rules["taxes"] == "least":
        extra = np.array([0.0, np.clip(0.0, gains[LOW], gains[HIGH])])
        cost = rules["cost"] * game.chances @ (game.rows * game.shares).sum(axis=1) ** 2
        needed = (cost + rules["margin"]) / sum(counts)
        expected = extra + max(needed - extra @ rules["priors"][0], -extra.min())
    else:
        rent = max(0.0, worth[LOW, HIGH] - worth[LOW, LOW])
        actual_worth = compute_values(rules["valuation"], outcome.shares, rules["types"])
        expected = (actual_worth if rules["rationality"] == "ex-post" else worth.diagonal()) - [0.0, rent]
    _require_equal(rules, counts, outcome, expected, f"the {rules['taxes']} that keeps it truthful")


def _require_largest_margin(
    rules: FairSharingRules, counts: Counts, outcome: SharingRule, worth: Matrix
) -> None:
    """Require that no other balanced taxes would raise the smallest expected loss from a misreport.

    Taxes cancel along a cycle of misreports. So it is enough that those with the smallest loss form a cycle.
    """
    agents = sum(counts)
    taxes = np.where(counts, outcome.taxes, bayesian_taxes_by_type(rules, counts))
    # The other agents share an agent's payment, so taxes differ by N / (N - 1) times as much as payments.
    payoffs = worth - (taxes * (agents - 1) / agents)[:, None]
    losses = payoffs.diagonal() - payoffs + np.diag(np.full(len(counts), math.inf))
    allowed = max(OWN_SIZE_TOLERANCE * np.ptp(taxes), _measure_rounding(rules, counts))
    is_smallest = losses <= losses.min() + 2.0 * allowed
    if not np.linalg.matrix_power(is_smallest, len(counts)).any():
        raise _Violation(
            f"a misreport loses {losses.min():.6g} in expectation, and other taxes make that more"
        )


def _require_valid_table(
    rules: FairSharingRules, counts: Counts, outcome: SharingRule, game: _Expectations, table: Vector
) -> None:
    """Require that a table's taxes sum to zero for all reports, and that no misreport pays."""
    if rules["taxes"] == "unique":
        totals = table.reshape(-1, sum(counts)).sum(axis=1)
        gain = _find_largest_gain_in_turn(rules, game, table)
    else:
        taxes = np.zeros(game.rows.shape)
        taxes[game.rows > 0] = table
        _require_equal(rules, counts, outcome, taxes[game.rows.tolist().index([*counts])], "the table's tax")
        totals = (game.rows * taxes).sum(axis=1)
        payoffs = game.average(game.worth - taxes[:, :, None])
        gain = (payoffs - payoffs.diagonal()).max()
    allowed = max(_TABLE_TOLERANCE * game.worth.max(), OWN_SIZE_TOLERANCE * np.abs(table).max())
    if not np.abs(totals).max() <= allowed:
        raise _Violation(
            f"for some reports, the sum of the table's taxes is {np.abs(totals).max():.6g} from 0"
        )
    if not gain <= allowed:
        raise _Violation(f"under the table's taxes, a misreport gains {gain:.6g} in expectation")


def _find_largest_gain_in_turn(rules: FairSharingRules, game: _Expectations, table: Vector) -> float:
    """Return the most that an agent can expect from a misreport, if the agents before it are truthful and
    those after it report anything.
    """
    kinds, agents = game.rows.shape[1], game.rows[0].sum()
    profiles = np.array(list(itertools.product(range(kinds), repeat=agents)))
    row_numbers = {tuple(row): number for number, row in enumerate(game.rows.tolist())}
    rows = [row_numbers[tuple(map(profile.count, range(kinds)))] for profile in profiles.tolist()]
    chances_of_earlier, largest = np.ones(1), 0.0
    for i, taxes in enumerate(table.reshape(-1, agents).T):
        payoffs = game.worth[rows, profiles[:, i]] - taxes[:, None]
        by_position = payoffs.reshape(kinds**i, kinds, -1, kinds)  # [earlier, report, later, true type]
        expected = np.tensordot(chances_of_earlier, by_position, 1)
        largest = max(largest, float((expected - expected.diagonal(axis1=0, axis2=2)).max()))
        chances_of_earlier = np.outer(chances_of_earlier, rules["priors"][0]).ravel()
    return largest
