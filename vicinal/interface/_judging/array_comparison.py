"""Compare return values that refer to arrays, as those of a user's function do."""

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface._judging.comparison import relative_difference
from vicinal.node._arrays.references import load_arrays

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.interface._run_data.data_types import Results


def measure_array_agreement(results: Results) -> dict[str, object]:
    """Return the mean and the spread of the return values, if they are equally many numbers."""
    if not results:
        return {}
    if all(type(result["value"]) in (int, float) for result in results.values()):
        numbers = np.array([float(result["value"]) for result in results.values()])
        return {"mean": float(numbers.mean()), "spread": float(np.ptp(numbers))}
    means: list[float] = []
    low = high = np.empty(0)
    for result in results.values():
        row = _flatten(load_arrays(result["value"]))
        if row is None or not row.size or (means and row.size != low.size):
            return {}
        low = np.minimum(low, row) if means else row
        high = np.maximum(high, row) if means else row
        means.append(row.mean(dtype=float))
    return {"mean": float(np.mean(means)), "spread": float((high.astype(float) - low).max())}


def _flatten(value: object) -> NDArray[Any] | None:
    """Return the entries of a number, an array or nested lists of them, and None for anything else."""
    if isinstance(value, np.ndarray):
        return value.ravel()
    if isinstance(value, int | float):
        return np.array([float(value)])
    if not isinstance(value, list) or not value:
        return None
    rows = [row for item in value if (row := _flatten(item)) is not None]
    return np.concatenate(rows) if len(rows) == len(value) else None


def find_largest_difference(name: str, reported: object, replayed: object) -> tuple[float, str]:
    """Return the largest relative difference between the parts of two values, and describe that part."""
    if reported == replayed:  # the names of arrays are their digests
        return 0.0, ""
    return max(_list_differences(name, load_arrays(reported), load_arrays(replayed)), default=(0.0, ""))


def _list_differences(name: str, reported: Any, replayed: Any) -> Iterator[tuple[float, str]]:
    match reported, replayed:
        case dict(), dict() if reported.keys() == replayed.keys():
            for key, item in reported.items():
                yield from _list_differences(f"{name}[{key!r}]", item, replayed[key])
        case list(), list() if len(reported) == len(replayed):
            for k, item in enumerate(reported):
                yield from _list_differences(f"{name}[{k}]", item, replayed[k])
        case np.ndarray(), np.ndarray() if _describe(reported) == _describe(replayed):
            if reported.size:
                worst = np.unravel_index(np.abs(reported.astype(float) - replayed).argmax(), reported.shape)
                text = (
                    f"{name}{list(map(int, worst))} = {reported[worst]}; the replay gives {replayed[worst]}"
                )
                yield relative_difference(reported, replayed), text
        case int() | float(), int() | float():
            yield relative_difference(reported, replayed), f"{name} = {reported}; the replay gives {replayed}"
        case _ if _describe(reported) != _describe(replayed):
            yield (
                math.inf,
                f"{name} = {_describe(reported):.200}; the replay gives {_describe(replayed):.200}",
            )


def _describe(value: object) -> str:
    return f"{value.dtype} array of shape {value.shape}" if isinstance(value, np.ndarray) else repr(value)
