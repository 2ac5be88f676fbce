"""Simulate chargers that pause below their minimum power, and the batteries that they fill.

The simulation follows the limits that were in force at the devices. It does not use the agents' estimates, so
it shows whether the energy that they counted could be drawn.
"""

import itertools
import math
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from vicinal._standing.adapters.base import ChargingRequest, reaches_min_power
from vicinal._standing.member.inputs import InputUpdate

if TYPE_CHECKING:
    from vicinal._standing.study.simulation import StudyResult

_NO_CAR = ChargingRequest(energy=0.0)


@dataclass
class ChargingRecord:
    """What one member's charger did during a study.

    Attributes:
        charged: the energy that reached the batteries.
        starts: how often the charger began to draw.
        shortfall: the most energy that a car lacked at a departure. For a car that stays beyond the study,
            it is what even full power would leave.
        undrawable: (interval, limit, minimum) for each confirmed limit above 0 at which the charger pauses.
    """

    charged: float = 0.0
    starts: int = 0
    shortfall: float = 0.0
    undrawable: list[tuple[int, float, float]] = field(default_factory=list)


@dataclass(frozen=True)
class _TimedRequest:
    """A request, the Unix time from which it describes the car, and the first decision that knows of it."""

    time: float
    first_decision: float
    request: ChargingRequest


def simulate_charger(study: StudyResult, member: str, confirmed: Sequence[bool]) -> ChargingRecord | None:
    """Return the record of a member's charger, or None if it has none. ``confirmed`` says which of the
    study's decisions the member confirmed.
    """
    requests = sorted(_list_requests(study, member), key=lambda timed: timed.first_decision)
    if all(timed.request is _NO_CAR for timed in requests):
        return None
    adapter, interval = study.network.adapter, study.network.config.interval
    limits = [
        (time, adapter.power_limit(member, limit) or 0.0) for time, limit in study.limit_changes[member]
    ]
    record = _charge(requests, limits, study.numbers.start * interval, study.numbers.stop * interval)
    firsts, column = [timed.first_decision for timed in requests], study.members.index(member)
    for k in itertools.compress(range(len(confirmed)), confirmed):
        min_power = requests[bisect_right(firsts, study.numbers[k]) - 1].request.min_power
        limit = adapter.power_limit(member, tuple(study.limits[k, column].tolist())) or 0.0
        if limit > 0.0 and not reaches_min_power(limit, min_power):
            record.undrawable.append((k, limit, min_power))
    return record


def _list_requests(study: StudyResult, member: str) -> Iterator[_TimedRequest]:
    """Yield the request of each of a member's rows, and that of its base input whenever a row expires."""
    config, mechanism = study.network.config, study.table.mechanisms[member]
    rows = [change for change in study.table.changes if change.member == member]

    def read(update: InputUpdate, min_power: float | None) -> ChargingRequest:
        if min_power is not None:
            return ChargingRequest(min_power=min_power)
        return study.network.adapter.describe_charging(mechanism.check_input(update.values)) or _NO_CAR

    for row, following in itertools.zip_longest(rows, rows[1:]):
        update = InputUpdate.parse(row.update)
        first = -math.inf if row is rows[0] else config.decision_number_at(row.time) + 1
        yield _TimedRequest(row.time, first, read(update, row.min_power))
        expiry = math.inf if update.expires is None else max(update.expires, row.time)
        if expiry < (following.time if following else math.inf):
            first = max(first, math.ceil(expiry / config.interval))
            yield _TimedRequest(expiry, first, read(InputUpdate(), rows[0].min_power))


def _date_from_readings(requests: Sequence[_TimedRequest]) -> list[_TimedRequest]:
    """Return the requests after an initial one without a car. A new reading describes the battery from the
    time at which it was taken, which may precede its row.
    """
    timeline = [_TimedRequest(-math.inf, -math.inf, _NO_CAR)]
    for timed in requests:
        last = timeline[-1]
        measured = timed.request.measured
        time = timed.time
        if measured is not None and measured != last.request.measured:
            time = min(time, measured)
        timeline.append(replace(timed, time=max(time, last.time)))
    return timeline


def _charge(
    requests: Sequence[_TimedRequest], limits: Sequence[tuple[float, float]], start: float, end: float
) -> ChargingRecord:
    """Charge from ``start`` to ``end``. ``limits`` holds the (time, power) of each change of the limit."""
    timeline = _date_from_readings(requests)
    request_times = [timed.time for timed in timeline]
    limit_times = [time for time, _ in limits]
    stays = [time for timed in timeline for time in (timed.request.arrive, timed.request.depart)]
    edges = sorted({start, end, *(t for t in (*request_times, *limit_times, *stays) if start < t < end)})

    record = ChargingRecord()
    car = _NO_CAR
    need = 0.0
    drawing = False
    for now, later in itertools.pairwise(edges):
        request = timeline[bisect_right(request_times, now) - 1].request
        same_reading = (request.energy, request.measured) == (car.energy, car.measured)
        if not same_reading or (request.depart != car.depart and car.depart < now):
            need = request.energy
        car = request
        changes = bisect_right(limit_times, now)
        power = min(limits[changes - 1][1], car.power) if changes else 0.0
        drew = drawing
        is_plugged_in = car.arrive <= now < car.depart
        drawing = is_plugged_in and bool(need and power) and reaches_min_power(power, car.min_power)
        if drawing:
            gained = min(need, car.efficiency * power * (later - now) / 3600)
            need -= gained
            record.charged += gained
            if not drew:
                record.starts += 1
        if later >= car.depart:
            record.shortfall = max(record.shortfall, need)
    if end < car.depart < math.inf:
        possible = car.efficiency * car.power * (car.depart - max(end, car.arrive)) / 3600
        record.shortfall = max(record.shortfall, need - possible)
    return record
