"""The configuration that all members of a standing (long-running) network share."""

import hashlib
import json
import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from vicinal._base.spelling import format_count
from vicinal._standing.member.holding import Holding
from vicinal.node.utilities._exact_fit import measure_room

if TYPE_CHECKING:
    from vicinal._standing.member.holding import Turn
    from vicinal._standing.member.mechanism_interface import Vector

# The relative error tolerated when an amount is divided by ``step``, the rounding unit of shares. For
# example, 0.3 / 0.1 is just below 3 in floating point, but must count as 3.
_STEP_COUNT_TOLERANCE = 1e-14
# The largest allowed ratio of a capacity to ``step``, the rounding unit of shares. Up to this ratio, the
# tolerated rounding error is far below one unit.
_MAX_STEPS = 1e12


@dataclass(frozen=True, slots=True)
class NetworkConfig:
    """The contents of a network file that a member needs. Vectors have one entry for each resource that
    the members share.

    Attributes:
        name: the first level of every topic.
        rules: the mechanism's public rules, as JSON data.
        neighbours: each member's neighbours.
        fallback: what each member may use without a decision; None if the network pools no resource.
        capacity: the bound on the sum of the fallback shares.
        interval: seconds per decision. Decision k applies from Unix time ``k * interval``.
        guard: seconds between the start of an interval, when limits fall, and the time when they rise.
        grace: seconds to wait for a silent neighbour.
        step: shares are multiples of this amount.
        resources: the names of the pooled resources.
        first_decision: the number of the first decision to which this configuration applies.
        keys: each member's public key; None if messages are not encrypted.
        turns: the turn of each member that holds the sum of its group's fallback shares in rotation.
        revision: the number of edits that the operator has made to the file.
        declared_series: the ``series`` that the operator's commands have given the file, if any.
        names: the graph's name of each member whose id differs from it. Names are only shown, never sent.
    Raises:
        ValueError: naming the key of the network file that is invalid.
    """

    name: str
    rules: Mapping[str, Any]
    neighbours: Mapping[str, tuple[str, ...]]
    fallback: Mapping[str, Vector] | None
    capacity: Vector
    interval: float
    guard: float
    grace: float = 1.0
    step: float = 0.001
    resources: tuple[str, ...] = ()
    first_decision: int = 0
    keys: Mapping[str, str] | None = None
    turns: Mapping[str, Turn] = field(default_factory=dict)
    revision: int = 0
    declared_series: int | None = None
    names: Mapping[str, str] = field(default_factory=dict)
    _holdings_hash: int = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        for key in ("interval", "guard", "grace", "step"):
            value = getattr(self, key)
            if not 0 < value < math.inf:
                raise ValueError(f"decisions.{key}: got {value:g}; expected a positive number")
            if key in ("guard", "grace") and value >= self.interval:
                raise ValueError(
                    f"decisions.{key}: got {value:g}; expected less than the interval of {self.interval:g} s"
                )
        for member, neighbours in self.neighbours.items():
            for other in neighbours:
                if other == member or member not in self.neighbours.get(other, ()):
                    raise ValueError(
                        f"topology.edges: got {member} -> {other}; "
                        "expected an undirected edge between two different members"
                    )
        if self.keys is not None and (keyless := self.neighbours.keys() - self.keys.keys()):
            raise ValueError(f"keys.{min(keyless)}: missing; every member needs a public key")
        if self.fallback is not None:
            self._check_fallback(self.fallback)
        object.__setattr__(self, "_holdings_hash", sum(map(self.hash_holding, self.fallback or ())))

    def _check_fallback(self, fallback: Mapping[str, Vector]) -> None:
        if unknown := fallback.keys() - self.neighbours.keys():
            raise ValueError(f"fallback.{min(unknown)}: not a member; add it to the topology or remove it")
        if missing := self.neighbours.keys() - fallback.keys():
            raise ValueError(f"fallback.{min(missing)}: missing; every member needs a share, which may be 0")
        if (smallest := max(self.capacity, default=0.0) / _MAX_STEPS) > self.step:
            raise ValueError(
                f"decisions.step: got {self.step:g}; expected at least {smallest:g} for this capacity"
            )
        for member, share in fallback.items():
            if len(share) != len(self.capacity):
                raise ValueError(
                    f"fallback.{member}: got {format_count(len(share), 'number')}; "
                    f"expected {len(self.capacity)}, one for each capacity"
                )
            for amount in share:
                if not 0 <= amount / self.step < math.inf or not math.isclose(
                    self.count_steps(amount) * self.step, amount, rel_tol=_STEP_COUNT_TOLERANCE
                ):
                    raise ValueError(
                        f"fallback.{member}: got {amount!r}; "
                        f"expected 0 or a positive multiple of decisions.step ({self.step:g})"
                    )
        if excess := self.describe_excess(tuple(map(math.fsum, zip(*fallback.values(), strict=True)))):
            raise ValueError(f"fallback: {excess}")

    @property
    def resource_count(self) -> int:
        """The number of resources that the members share."""
        return 0 if self.fallback is None else len(self.capacity)

    def fallback_share_of(self, member: str) -> Vector:
        """Return a member's fallback share, the amount that it may use without a decision. The share is
        zero if the member has been removed.
        """
        return tuple(map(float, (self.fallback or {}).get(member, (0.0,) * self.resource_count)))

    def holding_of(self, member: str) -> Holding:
        """Return a member's fallback share over time, which takes its turns into account."""
        share, turn = self.fallback_share_of(member), self.turns.get(member)
        if turn is None or not any(share):
            return Holding(share)
        return Holding(tuple(self.steps_to_amount(turn.size * self.count_steps(x)) for x in share), turn)

    def hash_holding(self, member: str) -> int:
        """Return a 40-bit hash of a member's name, fallback share and turn, or 0 if it has no share."""
        holding = self.holding_of(member)
        digest = hashlib.sha256(json.dumps([member, holding.amount, holding.turn]).encode()).digest()
        return 1 + int.from_bytes(digest[:5]) if any(holding.amount) else 0

    def hash_holdings(self) -> int:
        """Return a number that identifies all fallback shares and turns: the sum of the members' hashes."""
        return self._holdings_hash

    @property
    def series(self) -> int:
        """A positive number that this file shares only with files whose fallback shares are all at least as
        large, or all at most as large.
        """
        return self.declared_series or 1 + self.hash_holdings()

    def describe_excess(self, total: Vector) -> str | None:
        """Return a message if this sum of fallback shares exceeds a capacity, and None otherwise."""
        for index, amount in enumerate(total):
            if amount > (capacity := self.capacity[index]) and measure_room(capacity, [amount]) < 0.0:
                resource = f" of {self.resources[index]}" if len(self.resources) > 1 else ""
                return f"the shares{resource} sum to {amount:.12g}, above the capacity of {capacity:.12g}"
        return None

    def count_steps(self, amount: float) -> int:
        """Return how many whole rounding units (``step``) fit into an amount."""
        return math.floor(amount / self.step * (1 + _STEP_COUNT_TOLERANCE))

    def steps_to_amount(self, steps: float) -> float:
        """Convert a whole number of rounding units (``step``) to an amount. The product is computed in
        decimal arithmetic, so that it prints without floating-point noise.
        """
        return float(Decimal(str(self.step)) * int(steps))

    def decision_number_at(self, now: float) -> int:
        """Return the number of the decision that is being made at this Unix time."""
        return math.floor(now / self.interval) + 1

    def digest(self) -> str:
        """Return a hash of the settings that must be equal at all participants of a decision.

        It omits members, edges, fallback shares and turns, so that these can change at one member after
        another.
        """
        return self.full_digest()[:12]

    def full_digest(self) -> str:
        """Return all 64 digits of the digest. Owners compare these, since 12 are few enough to forge."""
        numbers = [float(value) for value in (self.interval, self.guard, self.step, *self.capacity)]
        keys = [] if self.keys is None else [self.keys]
        settings = json.dumps(
            [self.rules, numbers, self.resource_count, self.resources, *keys], sort_keys=True
        )
        return hashlib.sha256(settings.encode()).hexdigest()
