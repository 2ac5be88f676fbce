"""Check and keep the measurements of ``Node.record``."""

import math
import reprlib
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal.node._async.channel_names import qualify_name
from vicinal.node._values.oversize import count_array_entries, refuse_oversize_measurement
from vicinal.node.protocol._measuring.long_estimate import (
    ESTIMATE,
    HOW_TO_RECORD,
    LongEstimate,
    list_estimate_entries,
)
from vicinal.node.protocol._measuring.measurement_names import (
    MAX_COLUMNS,
    MAX_RECORDED_ENTRIES,
    MEASUREMENT_NAME_RULE,
    is_measurement_name,
)

if TYPE_CHECKING:
    from vicinal.node._async.port import Port

_are_numbers = frozenset({float, int, np.float64}).issuperset


def record_numbers(port: Port, channel: str, numbers: dict[str, Any]) -> None:
    """Do as ``Node.record``, for a channel or, with the empty name, for the node."""
    measurements = port.measurements
    port.on_record()
    if port.estimate_channel != channel and ESTIMATE in numbers:
        _choose_judged_channel(port, channel)
    if channel:
        numbers = _name_for_channel(port, channel, numbers)
    are_numbers = _are_numbers(map(type, numbers.values()))
    if not are_numbers and _is_long(numbers.get(ESTIMATE)):
        _record_long_estimate(port, numbers.pop(ESTIMATE))
    entries: Iterable[tuple[str, Any]] = numbers.items() if are_numbers else _list_entries(numbers)
    for name, value in entries:
        if name not in measurements:
            if not is_measurement_name(name):
                raise ValueError(f"record: got the name {name!r:.100}; expected {MEASUREMENT_NAME_RULE}")
            if len(measurements) >= MAX_COLUMNS:
                raise ValueError(f"record: {name} exceeds the limit of {MAX_COLUMNS:,} different names")
        try:
            finite = math.isfinite(value)
        except TypeError:
            raise TypeError(f"record: {name} is {reprlib.repr(value)}; expected a number") from None
        if not finite:
            if not (math.isinf(value) and name in numbers):
                raise ValueError(f"record: {name} is {value!r}; expected a finite number")
            port.refuse_if_diverged(f"record({name}=...)", measurements.get(name))
            port.record_infinity(name, float(value))
        elif not port.closed:
            measurements[name] = number = float(value)
            port.first_measurements.setdefault(name, number)
    if ESTIMATE in numbers and not (port.first_estimate or port.has_received() or port.incarnation):
        port.first_estimate = list_estimate_entries(measurements)


def _choose_judged_channel(port: Port, channel: str) -> None:
    """Let the expected answer, if there is one, apply to this channel's estimate."""
    if not port.config._has_expected_answer:
        return
    if port.estimate_channel is not None:
        both = [f"the channel {x!r}" if x else "the node itself" for x in (port.estimate_channel, channel)]
        raise ValueError(
            f"record: both {' and '.join(both)} record {ESTIMATE}, so expected= could mean either; leave it "
            "out, and test their states with eventually="
        )
    port.estimate_channel = channel


def _name_for_channel(port: Port, channel: str, numbers: dict[str, Any]) -> dict[str, Any]:
    """Return a channel's measurements under the names that they have in the record."""
    if port.config._has_expected_answer:
        return {name if name == ESTIMATE else qualify_name(channel, name): x for name, x in numbers.items()}
    if _is_long(numbers.get(ESTIMATE)):  # only its error could be recorded
        del numbers[ESTIMATE]
        if not port.config._sends_long_estimates:
            name = qualify_name(channel, ESTIMATE)
            text = f"record[{name!r}] was left out, because it is long; {HOW_TO_RECORD}"
            port.notify(text, Notice("incomplete-record", text))
    return {qualify_name(channel, name): x for name, x in numbers.items()}


def _is_long(value: Any) -> bool:
    return count_array_entries(value) > MAX_RECORDED_ENTRIES


def _record_long_estimate(port: Port, value: Any) -> None:
    refuse_oversize_measurement(ESTIMATE, value, port.wire, may_be_long=port.config._sends_long_estimates)
    size_limit = port.wire.size_limit if port.config._sends_long_estimates else None
    estimate = _copy_long_estimate(value, size_limit)
    if not port.closed:
        port.measurements[ESTIMATE] = estimate


def _copy_long_estimate(value: Any, size_limit: int | None) -> LongEstimate:
    array = np.asarray(value.detach() if getattr(value, "requires_grad", False) else value)
    if array.dtype.kind not in "biuf":
        raise TypeError(f"record: {ESTIMATE} is an array of {array.dtype}; expected numbers")
    if not np.isfinite(array).all():
        raise ValueError(f"record: {ESTIMATE} holds NaN or infinity; expected finite numbers")
    return LongEstimate.copy_of(array, size_limit)


def _list_entries(measurements: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield the name and value of each measurement, and of an array those of each entry."""
    for name, value in measurements.items():
        shape = getattr(value, "shape", ())
        if not (isinstance(value, list | tuple) or shape):
            yield name, value
            continue
        if (count := count_array_entries(value)) > MAX_RECORDED_ENTRIES:
            raise ValueError(
                f"record: {name} has {count:,} entries; expected at most {MAX_RECORDED_ENTRIES:,}, or "
                "a number such as a norm" + (f"; {HOW_TO_RECORD}" if name == ESTIMATE else "")
            )
        entries = np.asarray(value, object).ravel().tolist()
        for k, entry in enumerate(entries):
            yield (f"{name}.{k}" if len(entries) > 1 else name), entry
