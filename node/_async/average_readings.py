"""The readings of ``live_average``: read one, add them up by shape, and show their mean."""

import itertools
from collections import defaultdict
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

if TYPE_CHECKING:
    from vicinal.node._async.node import Node


class Readings(NamedTuple):
    """The number of some readings of one shape, and their mean."""

    number: int
    mean: Any

    @property
    def shape(self) -> tuple[int, ...]:
        """The shape of each."""
        return getattr(self.mean, "shape", ())


type Sums = tuple[Readings, ...]  # one for each shape, so that an odd reading harms no other


def read_input(node: Node) -> Sums:
    """Return the agent's reading as a float or an array of floats, or nothing if it only relays."""
    if node.private is None or (isinstance(node.private, dict) and not node.private):
        return ()
    try:
        reading = np.array(node.private, float)
    except TypeError, ValueError:
        raise ValueError(
            f"agent {node.id}: node.private is {node.private!r:.100}; expected a number, an array or None"
        ) from None
    if not _is_finite(reading):
        return ()
    return (Readings(1, reading if reading.ndim else float(reading)),)


def combine(parts: Iterable[Sums]) -> Sums:
    """Return all these readings together."""
    by_shape = defaultdict(list)
    for readings in itertools.chain.from_iterable(parts):
        by_shape[readings.shape].append(readings)
    return tuple(_average(by_shape[shape]) for shape in sorted(by_shape))


def are_same(first: Sums, second: Sums) -> bool:
    """Return whether both have the same numbers and means. ``==`` cannot compare arrays."""
    return len(first) == len(second) and all(
        x.number == y.number and np.array_equal(x.mean, y.mean) for x, y in zip(first, second, strict=True)
    )


def show_estimate(node: Node, whole: Sums, own: Sums) -> None:
    """Set the estimate to the mean of the majority's shape, or to None if there is no majority.

    Raises:
        ValueError: if the agent's own shape is outnumbered.
    """
    total = sum(readings.number for readings in whole)
    majority = next((readings for readings in whole if 2 * readings.number > total), None)
    if len(whole) > 1:
        _report_shapes(node, whole, own, majority)
    estimate = None if majority is None else majority.mean
    # The user may change an array, which is also passed on to the children.
    node.state["estimate"] = estimate.copy() if isinstance(estimate, np.ndarray) else estimate
    if estimate is not None:
        node.record(estimate=estimate)


def report_foreign(node: Node, sender: Any, body: object) -> None:
    """Warn of a neighbour whose message is none of ``live_average``."""
    text = (
        f"live_average of agent {node.id} ignores what {sender} sends, such as {body!r:.100}; "
        "expected all neighbours to run live_average, in the same version of vicinal"
    )
    node._report_mismatch(f"live_average {sender}", text)


def flatten(sums: Sums) -> tuple[Any, ...]:
    """Return the number and the mean of each shape in one tuple, as a message has them."""
    return tuple(itertools.chain.from_iterable(sums)) or (0, None)


def parse_sums(flat: Any) -> Sums | None:
    """Undo ``flatten``, or return None if this is something else."""
    match flat:
        case (int(0), None):
            return ()
        case [*values] if values and len(values) % 2 == 0:
            sums = tuple(map(Readings, values[::2], values[1::2]))
            return sums if all(map(_is_valid, sums)) else None
    return None


def _report_shapes(node: Node, whole: Sums, own: Sums, majority: Readings | None) -> None:
    # A reading that is not yet counted may still change the majority.
    odd_shapes = [readings.shape for readings in whole if readings is not majority]
    if majority is not None and own and own[0].shape in odd_shapes:
        raise ValueError(
            f"agent {node.id}: node.private has the shape {own[0].shape}; expected {majority.shape}, as most "
            "readings have, or None"
        )
    counts = ", ".join(f"{readings.number} of the shape {readings.shape}" for readings in whole)
    text = f"the readings in live_average of agent {node.id} are {counts:.200}; expected one shape"
    node._report_mismatch("shapes of readings", text)


def _average(parts: list[Readings]) -> Readings:
    if len(parts) == 1:
        return parts[0]
    total = sum(part.number for part in parts)
    scale = 0.5 ** total.bit_length()  # it keeps the sum of the largest floats finite, and rounds nothing
    scaled_sum = sum(part.number * scale * part.mean for part in parts)
    means = np.array([part.mean for part in parts])
    # Rounding could take the mean just outside the range.
    with np.errstate(over="ignore"):
        mean = np.clip(scaled_sum / (total * scale), means.min(axis=0), means.max(axis=0))
    return Readings(total, mean if mean.ndim else float(mean))


def _is_valid(readings: Readings) -> bool:
    match readings:
        case (int(number), float() | np.ndarray() as mean):
            return 0 < number < 2**53 and _is_finite(mean)
    return False


def _is_finite(value: Any) -> bool:
    return np.result_type(value).kind == "f" and bool(np.isfinite(value).all())
