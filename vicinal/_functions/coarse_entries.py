"""Hold each entry of an expected answer against its own size. The check divides all errors by one number."""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal._functions.answer_forms import pair_numbers
from vicinal._functions.expected_answer import to_number_array
from vicinal._functions.start_check import find_start
from vicinal.interface._judging.coarse_answers import (
    ROUNDING,
    Tolerance,
    allow_error_of_mean,
    compute_quiet_error,
    count_other_entries,
    word_coarse_answer,
)
from vicinal.node._arrays.references import load_arrays
from vicinal.node._values.plain import restore_types
from vicinal.node.consensus.average import MAX_SCALE_INFLATION
from vicinal.node.protocol._rules.default_tolerance import DEFAULT_TOLERANCE

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal._functions.expected_answer import ExpectedAnswer
    from vicinal.interface.game import Results


@dataclass(frozen=True)
class _Entries:
    """Entries of the answer. Each array has one number for each, which is taken over all agents.

    Attributes:
        names: their places in a nested value, or None if they are those of an array, row by row.
        size, error: the largest expected magnitude, and the largest absolute error.
        start_size, start_width: the largest magnitude and the range of the agents' starts, or 0 if unknown.
        is_single_precision: whether all returned numbers are those of a float32.
    """

    names: list[str] | None
    size: NDArray[np.float64]
    error: NDArray[np.float64]
    start_size: NDArray[np.float64] | float = 0.0
    start_width: NDArray[np.float64] | float = 0.0
    is_single_precision: bool = False


def describe_coarse_entries(expected: ExpectedAnswer, results: Results, error: float) -> Iterator[str | None]:
    """Describe the entries that are furthest off for their own size, if the check allows ``error``."""
    by_shape: dict[tuple[int, ...], list[str]] = {}
    for agent, target in expected.values.items():
        if agent in results:
            by_shape.setdefault(target.shape, []).append(agent)
    for agents in by_shape.values():
        size = np.zeros(expected.values[agents[0]].size)
        for target in {id(expected.values[i]): expected.values[i] for i in agents}.values():
            size = np.maximum(size, np.abs(target).ravel())
        if error * expected.scale > _compute_quiet_errors(expected, size).min():  # else load no array
            yield _describe_worst_entry(expected, _measure_arrays(expected, results, agents, size))
    yield _describe_worst_entry(expected, _measure_nested_values(expected, results))


def _measure_arrays(
    expected: ExpectedAnswer, results: Results, agents: list[str], size: NDArray[np.float64]
) -> _Entries:
    """Measure the values of agents whose expected arrays have the same shape, loading one at a time."""
    error = np.zeros_like(size)
    low, high = np.full_like(size, np.nan), np.full_like(size, np.nan)
    is_single_precision = True
    for agent in agents:
        target, returned = expected.values[agent], to_number_array(results[agent]["value"])
        assert returned is not None  # the check has passed
        error = np.maximum(error, np.abs(returned - target).ravel())
        with np.errstate(over="ignore"):
            is_single_precision &= np.array_equal(returned.astype(np.float32), returned)
        start = find_start(results[agent], expected.loaded.private[agent]["value"], target)
        if start is not None:
            finite = np.where(np.isfinite(start), start, np.nan).ravel()
            low, high = np.fmin(low, finite), np.fmax(high, finite)
    low, high = np.nan_to_num(low), np.nan_to_num(high)
    return _Entries(None, size, error, np.maximum(-low, high), high - low, is_single_precision)


def _measure_nested_values(expected: ExpectedAnswer, results: Results) -> _Entries:
    """Measure the numbers in the values that are not just arrays, such as dicts."""
    sizes: dict[str, float] = {}
    errors: dict[str, float] = {}
    for agent, target in expected.targets.items():
        if agent in results and agent not in expected.values:
            value = restore_types(load_arrays(results[agent]["value"]), results[agent].get("value_types"))
            for place, returned, promised in pair_numbers(value, target):
                sizes[place] = max(sizes.get(place, 0.0), abs(promised))
                errors[place] = max(errors.get(place, 0.0), abs(returned - promised))
    return _Entries(list(sizes), np.array(list(sizes.values())), np.array(list(errors.values())))


def _entry_scales(expected: ExpectedAnswer, size: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the scale of each entry's error.

    Alone, an entry's error would be divided by its size, or by 1. Others count up to a thousand times that.
    """
    return np.minimum(expected.scale / MAX_SCALE_INFLATION, np.maximum(1.0, size)) * MAX_SCALE_INFLATION


def _compute_quiet_errors(
    expected: ExpectedAnswer,
    size: NDArray[np.float64],
    start_size: NDArray[np.float64] | float = 0.0,
    start_width: NDArray[np.float64] | float = 0.0,
    is_single_precision: bool = False,
) -> NDArray[np.float64]:
    """Return the error that is allowed, for each entry. See ``_Entries`` for the arguments."""
    scale = _entry_scales(expected, size)
    noise = allow_error_of_mean(start_width)
    if not is_single_precision:  # only the error that is allowed in any answer below 1
        noise = np.minimum(noise, DEFAULT_TOLERANCE)
    return compute_quiet_error(
        size,
        Tolerance(expected.tolerance, expected.tolerance * scale, expected.loaded.spec.stopping.scale),
        rounding=ROUNDING * np.maximum(scale, start_size),
        noise=np.maximum(noise, ROUNDING * scale),
    )


def _describe_worst_entry(expected: ExpectedAnswer, entries: _Entries) -> str | None:
    limits = _compute_quiet_errors(
        expected, entries.size, entries.start_size, entries.start_width, entries.is_single_precision
    )
    coarse = np.flatnonzero(entries.error > limits)
    if not coarse.size:
        return None
    worst = coarse[(entries.error[coarse] / limits[coarse]).argmax()]
    if entries.names is not None:
        quantity = f"entry {entries.names[worst]} of the returned value"
    else:
        quantity = f"entry {worst} of the returned value" if entries.size.size > 1 else "the returned value"
    scale = 10.0 ** math.ceil(math.log10(expected.scale))
    cure = f"let the agents compute it more accurately, or set stopping.scale = {scale:g} to accept the error"
    sentence = word_coarse_answer(quantity, entries.size[worst], entries.error[worst], cure)
    return count_other_entries(sentence, coarse.size - 1)
