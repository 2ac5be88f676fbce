"""Search the declared domain for one agent's best report, after the climb has scaled its numbers."""

import functools
import itertools
import math
from collections.abc import Callable, Generator, Iterator, Sequence
from typing import TYPE_CHECKING

from vicinal._studies.deviate.declared_domain import with_values

if TYPE_CHECKING:
    from vicinal._studies.deviate.climb import Climb
    from vicinal._studies.deviate.declared_domain import InputPart, Place
    from vicinal._studies.deviate.input_trials import InputTrials

    # A change of a report. It may need runs to find out how far it can go, and returns the new report.
    Move = Callable[[object], Generator[None, None, object]]

# The fractions of an amount by which an ascent changes it, in this order. The smallest ones are used only on
# the edge of a budget, where the amount that receives may be much smaller than the one that gives.
_FRACTIONS = (1.0, 1 / 2, 1 / 4, 1 / 16, 1 / 64, 1 / 256, 1 / 1024)
_EDGE_FRACTIONS = (1 / 4096, 1 / 16384)
# An amount is at an edge if a step of this fraction is refused. That exceeds the last step of a climb.
PROBE_FRACTION = 2e-3
# An edge is located to this fraction of the amount that is moved, and in the end to that of the amount there.
_MOVE_PRECISION = 1e-4
_EDGE_PRECISION = 1e-8
# With up to this many amounts, each pair exchanges and each subset may be 0. With more, each amount exchanges
# only with the largest, which spans the same directions.
MAX_PAIRED_AMOUNTS = 4
# An amount of 0 is tried at these multiples of the largest number in any report or true input.
_ENTRY_FACTORS = tuple(2.0**power for power in range(-10, 5))
# A payoff jumps at 0 if an amount of the first fraction changes it by the second fraction of the stake.
_NEARLY_ZERO = 1e-12
_JUMP = 1e-4
# How many other choices of a word, the best first, get amounts of their own.
_ADJUSTED_CHOICES = 4
# An ascent from a worse start ends before steps of the first fraction, if it is still behind by the second
# fraction of the stake. All these numbers are arbitrary, and benchmarks/random_games.py exercises them.
_FINE_FRACTION = 1 / 64
_HOPELESS = 0.01


class DomainSearch:
    """The part of an agent's search that follows from the declared domain. Like those of ``Climb``, its
    generators yield after each run. The best report is left in ``climb``.

    Attributes:
        jumps_at_zero: whether the payoff jumps where an amount becomes 0, as with a fixed cost.
    """

    def __init__(self, trials: InputTrials, climb: Climb) -> None:
        assert trials.domain is not None
        self.climb = climb
        climb.uses_domain = True
        self.jumps_at_zero = False
        self._domain = trials.domain
        self._size = trials.measure_largest_number() or 1.0
        # How much of one amount fitted into the budget for each unit of another, at the last exchange.
        self._rates: dict[tuple[Place, Place], float] = {}

    def run(self) -> Iterator[None]:
        """Try everything that is certain to be a possible report."""
        first = self.climb.best_entry
        yield from self.try_declared_values()
        if self.climb.best_entry is not first:
            yield from self.climb.adjust_numbers()
        yield from self._move_amounts()
        yield from self._cross_zero()
        entry = self.climb.best_entry
        yield from self._adjust_best(self._list_changes(entry, doubtful=False), entry)

    def try_declared_values(self) -> Iterator[None]:
        """Try the declared values in the present entry, and in the best one for as long as that helps."""
        climb = self.climb
        entry = climb.start_entry
        while True:
            for changed in self._list_changes(entry, doubtful=False):
                yield from climb.measure(changed)
            if climb.best_entry is entry:
                return
            entry = climb.best_entry

    def count_declared_values(self) -> int:
        """Return about how many runs the values take that the declaration names."""
        return len(self._domain.list_declared_entries(self.climb.start_entry))

    def try_doubtful_values(self) -> Iterator[None]:
        """Try the doubtful changes. This ends the search, since the best entry can no longer change."""
        climb = self.climb
        if climb.has_only_failed:  # a usable change of role would hide that no misreport was measured
            return
        climb.is_in_doubt = True
        changes = self._list_changes(climb.start_entry, doubtful=True)
        changes += self._list_changes(climb.best_entry, doubtful=True)
        for changed in changes:
            yield from climb.measure(changed)
        yield from self._adjust_best(changes, climb.best_entry)

    @property
    def has_tried_declared_values(self) -> bool:
        """Whether the runs were enough for all values that the declaration names."""
        return all(map(self.climb.has_dealt_with, self._domain.list_declared_entries(self.climb.start_entry)))

    @property
    def is_exact(self) -> bool:
        """Whether the best entry is the best of all valid inputs that the mechanism accepts."""
        climb = self.climb
        is_measured = climb.usable_runs > 0 and not climb.cut_off and not climb.doubtful_gain
        return (
            is_measured and self.has_tried_declared_values and self._domain.is_enumerable(climb.start_entry)
        )

    def _list_changes(self, entry: object, *, doubtful: bool) -> list[object]:
        changes = self._domain.list_declared_entries(entry)
        return [changed for changed in changes if self._domain.is_doubtful(entry, changed) == doubtful]

    def _adjust_best(self, changes: Sequence[object], entry: object) -> Iterator[None]:
        """Look for the amounts that suit the best of those ``changes`` that make another choice."""
        if not any(part.choices for part in self._domain.list_parts(entry)):
            return
        payoffs: list[tuple[float, object]] = []
        for changed in changes:
            is_new = all(changed != other for _, other in payoffs)
            if is_new and self._read_amounts(changed) and self._blank(changed) != self._blank(entry):
                payoffs.append(((yield from self.climb.measure(changed)), changed))
        payoffs.sort(key=lambda pair: -pair[0])
        for _, changed in payoffs[:_ADJUSTED_CHOICES]:
            yield from self._ascend(changed, is_detour=True)

    def _blank(self, entry: object) -> object:
        """Return an entry without its amounts."""
        return with_values(entry, dict.fromkeys(self._read_amounts(entry), ...))

    def adjust_amounts(self) -> Iterator[None]:
        """Improve the best entry by small changes. With a full budget, only exchanges are worth a run."""
        entry = self.climb.best_entry
        if len(self._read_amounts(entry)) < 2 or not (yield from self._find_blocked_amounts(entry)):
            yield from self.climb.adjust_numbers()
        yield from self._move_amounts()

    def _move_amounts(self) -> Iterator[None]:
        """Move amounts between the numbers of the best entry, and up to the edge of what is accepted."""
        entry = self.climb.best_entry
        if len(self._domain.list_amounts(entry)) > 1:
            entry = yield from self._ascend(entry, is_detour=False)
        yield from self._approach_edges(entry)

    def _cross_zero(self) -> Iterator[None]:
        """Ascend from entries in which other amounts are 0 than in the best. With a fixed cost, such a start
        is worse than the best entry, although it leads to a better one.
        """
        entry = self.climb.best_entry
        size = self._size
        amounts = self._domain.list_amounts(entry)
        for part in amounts:
            if not part.value:
                yield from self._enter(entry, part, size)
        if len(amounts) < 2:
            return
        for part in amounts:
            tiny = 1 if isinstance(part.value, int) else _NEARLY_ZERO * size
            without = yield from self.climb.measure(with_values(entry, {part.place: type(part.value)(0)}))
            nearly = yield from self.climb.measure(with_values(entry, {part.place: tiny}))
            self.jumps_at_zero |= _JUMP * self.climb.stake < abs(without - nearly) < math.inf
        if self.jumps_at_zero and len(amounts) <= MAX_PAIRED_AMOUNTS:
            total = math.fsum(abs(part.value) for part in amounts) or size
            for count in range(1, len(amounts) + 1):
                for active in itertools.combinations(amounts, count):
                    if list(active) != [part for part in amounts if part.value]:
                        yield from self._spread(entry, amounts, active, total)

    def _enter(self, entry: object, part: InputPart, size: float) -> Iterator[None]:
        """Scan an amount that is 0, and ascend from the best value that beats the next smaller one."""
        sign = -1 if part.bounds[1] == 0 else 1
        previous = math.inf
        peak: tuple[float, object] = (-math.inf, entry)
        for factor in _ENTRY_FACTORS:
            changed = with_values(entry, {part.place: type(part.value)(sign * factor * size)})
            payoff = yield from self.climb.measure(changed)
            if payoff > max(previous, peak[0]):
                peak = (payoff, changed)
            previous = payoff
        if math.isfinite(peak[0]):
            yield from self._ascend(peak[1], is_detour=True)

    def _spread(
        self, entry: object, amounts: Sequence[InputPart], active: Sequence[InputPart], total: float
    ) -> Iterator[None]:
        """Ascend from the entry that divides a total among the ``active`` amounts, or less if it must."""
        for fraction in _FRACTIONS:
            share = fraction * total / len(active)
            values = {part.place: type(part.value)(share if part in active else 0) for part in amounts}
            start = with_values(entry, values)
            if math.isfinite((yield from self.climb.measure(start))):
                yield from self._ascend(start, is_detour=True)
                return

    def _ascend(self, entry: object, *, is_detour: bool) -> Generator[None, None, object]:
        """Keep each move that helps, with ever smaller steps, and return where that ends. A detour leaves
        the same amounts 0, since it would otherwise fall back to the best entry.
        """
        climb = self.climb
        payoff = yield from climb.measure(entry)
        if not math.isfinite(payoff):
            return entry
        blocked: set[Place] = set()
        for fraction in (*_FRACTIONS, *_EDGE_FRACTIONS):
            is_behind = payoff < climb.best_payoff - _HOPELESS * climb.stake
            if (fraction <= _FINE_FRACTION and is_behind) or (fraction in _EDGE_FRACTIONS and not blocked):
                break
            start = None
            while start is not entry:
                start = entry
                blocked = yield from self._find_blocked_amounts(entry)
                for move in self._list_moves(entry, fraction, blocked, is_detour=is_detour):
                    moved = yield from move(entry)
                    new_payoff = yield from climb.measure(moved)
                    if new_payoff > payoff + climb.negligible_gain:
                        entry = moved
                        payoff = new_payoff
        return (yield from self._approach_edges(entry)) if is_detour else entry

    def _list_moves(
        self, entry: object, fraction: float, blocked: set[Place], *, is_detour: bool
    ) -> Iterator[Move]:
        amounts = [part for part in self._domain.list_amounts(entry) if part.value or not is_detour]
        for source, target in list_pairs(amounts):
            if fraction < 1 or not is_detour:
                is_blocked = target.place in blocked
                places = (source.place, target.place)
                yield functools.partial(self.transfer, *places, fraction, to_edge=is_blocked)
        if fraction in _EDGE_FRACTIONS:
            return
        # On the way to the best entry, the climb has already scaled each amount alone.
        groups = [[part.place] for part in amounts if is_detour] + [[part.place for part in amounts]]
        for group in groups:
            yield functools.partial(self._scale, group, 1 / (1 + fraction))
            if blocked.isdisjoint(group):
                yield functools.partial(self._scale, group, 1 + fraction)

    def _read_amounts(self, entry: object) -> dict[Place, float]:
        return {part.place: part.value for part in self._domain.list_amounts(entry)}

    def _scale(self, group: Sequence[Place], factor: float, entry: object) -> Generator[None, None, object]:
        amounts = self._read_amounts(entry)
        scaled = with_values(entry, {k: _like(x, x * factor) for k, x in amounts.items() if k in group})
        yield from self.climb.measure(scaled)
        return scaled

    def _find_blocked_amounts(self, entry: object) -> Generator[None, None, set[Place]]:
        """Return the places of the floats that cannot grow, because a slightly larger one is refused."""
        amounts = self._read_amounts(entry)
        step = PROBE_FRACTION * max(map(abs, amounts.values()), default=0.0)
        blocked = set()
        for place, amount in amounts.items():
            larger = with_values(entry, {place: amount + math.copysign(step, amount)})
            if isinstance(amount, float) and not (yield from self._is_accepted(larger)):
                blocked.add(place)
        return blocked

    def transfer(
        self, source: Place, target: Place, fraction: float, entry: object, *, to_edge: bool
    ) -> Generator[None, None, object]:
        """Return the entry with a fraction of one amount moved to another. With ``to_edge``, the target grows
        as far as is accepted, since a budget may have prices or be no sum.
        """
        amounts = self._read_amounts(entry)
        if not amounts.get(source) or target not in amounts:
            return entry
        moved = _like(amounts[source], fraction * amounts[source]) or 1  # a whole number moves by at least 1
        lowered = with_values(entry, {source: amounts[source] - moved})
        plain = with_values(lowered, {target: amounts[target] + moved})
        if not to_edge:
            return plain
        guess = self._rates.get((source, target), 1.0) * abs(moved)
        direction = math.copysign(1.0, amounts[target] or moved)
        room = yield from self._find_room(lowered, target, direction, guess, _MOVE_PRECISION * abs(moved))
        if not room:
            return plain
        self._rates[source, target] = room / abs(moved)
        return with_values(lowered, {target: amounts[target] + direction * room})

    def _approach_edges(self, entry: object) -> Generator[None, None, object]:
        """Move each float up to a nearby value that is refused, if that helps. Return the resulting entry."""
        for place, direction in itertools.product(self._read_amounts(entry), (1.0, -1.0)):
            amount = self._read_amounts(entry).get(place)
            if not amount or not isinstance(amount, float):
                continue
            step = PROBE_FRACTION * abs(amount)
            if (yield from self._is_accepted(with_values(entry, {place: amount + direction * step}))):
                continue
            room = yield from self._find_room(entry, place, direction, 0.0, _EDGE_PRECISION * abs(amount))
            moved = with_values(entry, {place: amount + direction * room})
            if (yield from self.climb.measure(moved)) > (yield from self.climb.measure(entry)):
                entry = moved
        return entry

    def _find_room(
        self, entry: object, place: Place, direction: float, guess: float, precision: float
    ) -> Generator[None, None, float]:
        """Return how far an amount can move before it is refused. A right ``guess`` takes two runs."""
        amount = self._read_amounts(entry)[place]

        def fits(room: float) -> Generator[None, None, bool]:
            return self._is_accepted(with_values(entry, {place: amount + direction * room}))

        # Move away from the guess by growing widths, until the edge lies between `low` and `high`.
        widths = [precision * 32**power for power in range(6)]
        low = high = guess
        if (yield from fits(guess)):
            for width in widths:
                high = guess + width
                if not (yield from fits(high)):
                    break
                low = high
        else:
            for width in widths:
                low = max(guess - width, 0.0)
                if not low or (yield from fits(low)):
                    break
                high = low
            if not low and not (yield from fits(precision)):
                return 0.0
        while high - low > 1.5 * precision:  # the margin absorbs the rounding of the first width
            middle = (low + high) / 2
            if (yield from fits(middle)):
                low = middle
            else:
                high = middle
        return low

    def _is_accepted(self, entry: object) -> Generator[None, None, bool]:
        return math.isfinite((yield from self.climb.measure(entry)))


def list_pairs(amounts: Sequence[InputPart]) -> list[tuple[InputPart, InputPart]]:
    """Return the ordered pairs of amounts between which to move. Floats and whole numbers do not mix."""
    pairs: list[tuple[InputPart, InputPart]] = []
    for number_type in (float, int):
        group = [part for part in amounts if isinstance(part.value, number_type)]
        if len(group) <= MAX_PAIRED_AMOUNTS:
            pairs += itertools.permutations(group, 2)
            continue
        largest = max(group, key=lambda part: abs(part.value))
        for part in group:
            if part is not largest:
                pairs += [(largest, part), (part, largest)]
    return pairs


def _like(example: float, number: float) -> float:
    """Return a number, rounded if the example is a whole number."""
    return round(number) if isinstance(example, int) else number
