"""Parse a charger's meter values. Real chargers violate the schema, so this reader does not rely on it."""

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any

from vicinal._standing.charger.record import ChargerRecord

REGISTER = "Energy.Active.Import.Register"
POWER = "Power.Active.Import"
CURRENT = "Current.Import"
# For each measurand, the factor that converts a unit to kWh, kW or A. "" stands for OCPP's default unit.
_FACTORS = {
    REGISTER: {"": 1e-3, "wh": 1e-3, "kwh": 1.0},
    POWER: {"": 1e-3, "w": 1e-3, "kw": 1.0},
    CURRENT: {"": 1.0, "a": 1.0},
}
_PHASES = ("L1", "L2", "L3")
# These locations measure the car, the cable and the charger's own body, and not what the outlet delivers.
_OTHER_METERS = ("ev", "cable", "body")
# A car counts as charging above this power in kW. One phase at 6 A and 120 V gives 0.72 kW.
CHARGING_KILOWATTS = 0.5

# The fields of one sampled value, as text.
type _Sample = dict[str, str]


@dataclass(frozen=True, slots=True)
class MeterReading:
    """One sample of a charger's meter.

    Attributes:
        time: the Unix time by the charger's clock, or the time of arrival if the charger gave none.
        register: the energy that the meter has counted, in kWh.
        power: the power of all phases together, in kW.
        aligned: whether it has the context ``Sample.Clock``. It may then describe an interval that begins at
            ``time``.
    """

    time: float
    register: float | None
    power: float | None
    aligned: bool = False


def longest_silence(sample_seconds: float) -> float:
    """Return the seconds after which a meter that reports at this interval counts as silent."""
    return 3 * sample_seconds + 5


def parse_timestamp(text: object) -> float | None:
    """Return the Unix time of an OCPP timestamp, or None if it is invalid. The default zone is UTC."""
    try:
        time = datetime.fromisoformat(str(text).strip().upper())
        return (time if time.tzinfo else time.replace(tzinfo=UTC)).timestamp()
    except ValueError, OverflowError:
        return None


def parse_meter_values(
    entries: Any, volts: float, now: float, record: ChargerRecord | None = None, *, use_inlet: bool = True
) -> list[MeterReading]:
    """Return the readings of a ``MeterValues`` message in order of time. Its keys are in snake case.

    Values with the location ``Inlet`` may describe the whole house. So its register or power counts only
    until the charger has reported that quantity for its outlet.

    Args:
        record: remembers the locations from one message to the next.
        use_inlet: False ignores ``Inlet`` altogether.

    Raises:
        ValueError: if the message has another structure, or a value that is needed cannot be read.
    """
    record = record or ChargerRecord()
    try:
        parsed = [_split_entry(entry, now) for entry in entries]
        for entry in parsed:
            _note_locations(entry, volts, record)
        if not use_inlet:
            parsed = [replace(entry, inlet=[]) for entry in parsed]
        readings = [_read_entry(entry, volts, record.outlet_quantities) for entry in parsed]
    except (AttributeError, KeyError, TypeError, OverflowError) as error:
        raise ValueError(f"malformed meter values: {error!r:.100}") from None
    return sorted(readings, key=lambda reading: reading.time)


@dataclass(frozen=True, slots=True)
class _Entry:
    """The samples of one time that may be needed. Those without a location count for the ``outlet``."""

    time: float
    outlet: list[_Sample]
    inlet: list[_Sample]


def _split_entry(entry: Any, now: float) -> _Entry:
    time = parse_timestamp(entry.get("timestamp"))
    split = _Entry(now if time is None else time, outlet=[], inlet=[])
    for values in entry["sampled_value"]:
        sample = {key: str(value).strip() for key, value in values.items() if value is not None}
        sample["measurand"] = sample.get("measurand") or REGISTER
        if (
            sample["measurand"] not in _FACTORS
            or sample.get("format") == "SignedData"
            or not sample.get("value")
        ):
            continue
        if sample.get("context") == "Transaction.Begin":  # some chargers repeat it beside the present value
            continue
        location = sample.get("location", "").lower()
        if location not in _OTHER_METERS:
            (split.inlet if location == "inlet" else split.outlet).append(sample)
    return split


def _note_locations(entry: _Entry, volts: float, record: ChargerRecord) -> None:
    record.reports_inlet |= bool(entry.inlet)
    values = {"register": _read_register(entry.outlet), "power": _read_power(entry.outlet, volts)}
    for quantity, value in values.items():
        if value is not None and quantity not in record.outlet_quantities:
            record.outlet_quantities.append(quantity)


def _read_entry(entry: _Entry, volts: float, outlet_quantities: Collection[str]) -> MeterReading:
    register = _read_register(entry.outlet if "register" in outlet_quantities else entry.inlet)
    power = _read_power(entry.outlet if "power" in outlet_quantities else entry.inlet, volts)
    aligned = all(sample.get("context") == "Sample.Clock" for sample in (*entry.outlet, *entry.inlet))
    return MeterReading(entry.time, register, power, aligned and bool(entry.outlet or entry.inlet))


def _read_register(samples: Sequence[_Sample]) -> float | None:
    return _total(_read_phases(samples, REGISTER))


def _read_power(samples: Sequence[_Sample], volts: float) -> float | None:
    power = _total(_read_phases(samples, POWER))
    currents = _read_phases(samples, CURRENT)
    if power is None and currents.keys() & _PHASES:
        # A current without a phase is not used, because it may be a sum or a mean.
        return volts * sum(currents.get(phase, 0.0) for phase in _PHASES) / 1000
    return power


def _read_phases(samples: Sequence[_Sample], measurand: str) -> dict[str, float]:
    """Return a measurand's value for each phase, in kWh, kW or A. A total has the empty key."""
    by_phase = {}
    for sample in samples:
        if sample["measurand"] == measurand:
            value = float(sample["value"]) * _FACTORS[measurand][sample.get("unit", "").lower()]
            if not math.isfinite(value):
                raise ValueError(f"malformed meter values: {measurand} is {value}")
            by_phase[sample.get("phase", "").removesuffix("-N")] = value
    return by_phase


def _total(by_phase: dict[str, float]) -> float | None:
    phase_values = [by_phase[phase] for phase in _PHASES if phase in by_phase]
    return by_phase.get("", sum(phase_values) if phase_values else None)
