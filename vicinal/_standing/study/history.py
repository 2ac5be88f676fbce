"""Read a study's ledgers into arrays over time."""

import itertools
import math
from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal._standing.service.outcomes import extract_outcome
from vicinal._standing.service.statement import LedgerStatement, open_ledgers
from vicinal._standing.study.chargers import ChargingRecord, simulate_charger

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal._standing.member.decision import Decision
    from vicinal._standing.study.simulation import StudyResult


class StudyHistory:
    """The contents of a simulated network's ledgers, as arrays over time. The first index of each array is
    the time interval, and NaN marks a missing value.

    Attributes:
        statement: the totals and the comparison of the ledgers.
        confirmed: whether each member confirmed each decision.
        prices: each resource's price. If the network was split, it is the highest price of any component.
            It is missing if the participants held none of the resource.
        outcomes: without fallback shares, each member's value of each named outcome.
        reasons: the reasons why a member did not confirm a decision, by interval.
        errors: the largest error bound of any verdict, relative to members x step.
        imbalances: the largest difference between the sum of a decision's payments and its ``imbalance``,
            relative to the price of members x step.
        infeasible: whether a rolling horizon had no feasible plan.
        shortfalls: for each member with a car, the largest energy that it could not get in time.
        chargers: the simulated chargers, if the network has a price cap or the table has minimum powers.
        missing: a description of each confirmed decision that a participant's ledger lacks.
    """

    def __init__(self, study: StudyResult) -> None:
        self._step, self._pooled = study.network.config.step, study.network.config.resource_count > 0
        count, self._columns = len(study.numbers), {member: k for k, member in enumerate(study.members)}
        self.confirmed = np.zeros((count, len(self._columns)), dtype=bool)
        self.prices = np.full((count, study.network.config.resource_count), np.nan)
        self.outcomes: dict[str, NDArray[np.float64]] = defaultdict(
            lambda: np.full(self.confirmed.shape, np.nan)
        )
        self.reasons: dict[int, Counter[str]] = defaultdict(Counter)
        self.errors, self.imbalances = np.full(count, np.nan), np.full(count, np.nan)
        self.infeasible = np.zeros(count, dtype=bool)
        self.shortfalls: dict[str, float] = {}
        self.missing: list[str] = []
        with open_ledgers([study.folder / member for member in study.members]) as ledgers:
            self.statement = LedgerStatement(ledgers)
            for number, entries in itertools.groupby(self.statement.read(), lambda entry: entry[1].number):
                self._add_interval(number - study.numbers.start, dict(entries))
        self.chargers: dict[str, ChargingRecord] = {}
        capped = self._pooled and study.network.adapter.price_cap is not None
        if capped or any(change.min_power is not None for change in study.table.changes):
            for member, column in self._columns.items():
                if record := simulate_charger(study, member, self.confirmed[:, column].tolist()):
                    self.chargers[member] = record
                    if capped and study.network.adapter.time_keys:
                        self.shortfalls[member] = record.shortfall

    def _add_interval(self, k: int, entries: Mapping[str, Decision]) -> None:
        by_id: dict[str | None, list[Decision]] = defaultdict(list)
        for member, decision in entries.items():
            by_id[decision.id].append(decision)
            self.confirmed[k, self._columns[member]] = decision.status == "confirmed"
            if decision.status != "confirmed":
                self.reasons[k][str(decision.reason)] += 1
            elif not self._pooled:
                for name, value in extract_outcome(decision).items():
                    self.outcomes[name][k, self._columns[member]] = value
            if self._pooled and (shortfall := (decision.result or {}).get("shortfall")) is not None:
                self.shortfalls[member] = max(self.shortfalls.get(member, 0.0), shortfall)
        for voters in by_id.values():
            if witness := next((decision for decision in voters if decision.status == "confirmed"), None):
                self._add_confirmed_decision(k, witness, voters)

    def _add_confirmed_decision(self, k: int, witness: Decision, voters: list[Decision]) -> None:
        """Record one confirmed decision of time interval ``k``. ``voters`` holds every member's ledger
        entry for that decision, and ``witness`` is one of those entries with the status "confirmed".
        """
        if len(voters) != witness.members:
            self.missing.append(f"decision {witness.id} is in {len(voters)} of {witness.members} ledgers")
        verdict, allowed = witness.verdict or {}, witness.members * self._step
        self.infeasible[k] |= not verdict.get("feasible", True)
        if "error" in verdict:
            _keep_largest(self.errors, k, verdict["error"] / allowed)
        if self._pooled:
            price = np.max([decision.price for decision in voters], axis=0)
            # If the voters pool nothing, as before the first start, the price only shows their highest bid.
            traded = np.any(
                [amounts for decision in voters for amounts in (decision.fallback, decision.share)], axis=0
            )
            traded_price = np.where(traded, price, np.nan)
            _keep_largest(self.prices, k, traded_price)
            paid = abs(math.fsum(decision.payment or 0.0 for decision in voters) - witness.imbalance)
            # VCG payments are not 0 at a price of 0, so their sum also needs room for rounding.
            rounding = 1e-12 * math.fsum(abs(decision.payment or 0.0) for decision in voters)
            tolerance = allowed * float(price.sum()) + rounding
            _keep_largest(self.imbalances, k, paid / tolerance if tolerance else paid and math.inf)


def _keep_largest(values: NDArray[np.float64], k: int, new: NDArray[np.float64] | float) -> None:
    """Raise ``values[k]`` to ``new`` where it is smaller or missing."""
    earlier = values[k]
    largest = np.fmax(earlier, new)
    values[k] = largest
