"""The expected answer as the recorder has it, to reduce each long estimate to its error.

The run directory holds it as ``estimate-targets.npz`` until the run has finished.
"""

import contextlib
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._results.record.measurements.arrow import RecordError
from vicinal.node.protocol._measuring.long_estimate import ERROR_SUFFIX, ESTIMATE

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

# The recorder and the live page, which is another process, read this file. A finished run needs it no more.
TARGETS_FILE = "estimate-targets.npz"
_LOST_NOTICE = (
    f"some rounds lack the error of record[{ESTIMATE!r}], because an agent crashed or its buffer overflowed "
    "before the recorder had the vector; a larger record.every sends fewer"
)
_MISMATCH_NOTICE = f"record[{ESTIMATE!r}] differs in length from expected; only the return value is judged"


@dataclass(frozen=True, slots=True)
class EstimateTargets:
    """The flattened expected value of each agent that is judged, and the divisor of errors."""

    vectors: Mapping[str, NDArray[np.float64]]
    scale: float
    # Agent -> the row of its latest vector, as (epoch, origin, number), and what was stored for it.
    latest: dict[str, tuple[tuple[int, int, int], dict[str, float]]] = field(default_factory=dict)

    def measure(
        self, agent: str, name: str, vector: NDArray[Any] | None, others: tuple[str, ...]
    ) -> tuple[dict[str, float], str | None]:
        """Return the measurement to store for a long estimate, if any, and a notice, if any.

        Args:
            name: the estimate's name.
            vector: its entries, or None if they were lost. Unless all are finite, there is no measurement.
            others: the names of the round's other measurements.
        """
        target = self.vectors.get(agent)
        stored_name = name + ERROR_SUFFIX
        if target is None:
            return {}, None
        if vector is None:
            return {}, _LOST_NOTICE
        if vector.shape != target.shape:
            return {}, _MISMATCH_NOTICE
        with np.errstate(over="ignore", invalid="ignore"):
            difference = vector - target
            error = np.maximum(difference.max(), -difference.min()) / self.scale
        if not np.isfinite(error) and not np.isfinite(vector).all():
            return {}, None
        notice = None
        if stored_name in others:
            notice = f"record[{stored_name!r}] was replaced by the error of the long estimate; rename it"
        return {stored_name: min(abs(float(error)), sys.float_info.max)}, notice


def find_estimate_targets(loaded: LoadedScenario) -> EstimateTargets | None:
    """Return a scenario's targets, or None if its agents send no long estimates."""
    expected = loaded._expected
    if expected is None or not loaded.spec.record.every:
        return None
    # Agents with a common answer share one array.
    arrays = {id(value): value for value in expected.values.values()}
    vectors = {key: value.ravel() for key, value in arrays.items()}
    return EstimateTargets({i: vectors[id(x)] for i, x in expected.values.items()}, float(expected.scale))


def write_estimate_targets(directory: Path, loaded: LoadedScenario) -> None:
    """Write the file of targets, if the scenario's agents may send long estimates."""
    if (targets := find_estimate_targets(loaded)) is None:
        return
    keys = {agent: str(id(vector)) for agent, vector in targets.vectors.items()}
    vectors: dict[str, Any] = {keys[agent]: vector for agent, vector in targets.vectors.items()}
    np.savez(directory / TARGETS_FILE, agents=list(keys.items()), scale=targets.scale, **vectors)


def remove_estimate_targets(directory: Path) -> None:
    """Remove the file of targets from a run that has ended."""
    with contextlib.suppress(OSError):  # most runs have none, and one that stays does no harm
        (directory / TARGETS_FILE).unlink()


def read_estimate_targets(directory: str | Path | None) -> EstimateTargets | None:
    """Return the targets of a run in progress, or None if it has none.

    Raises:
        RecordError: if their file cannot be read.
    """
    if directory is None or not (path := Path(directory, TARGETS_FILE)).exists():
        return None
    from zipfile import BadZipFile

    try:
        with np.load(path, allow_pickle=False) as archive:
            stored = dict(archive)
        return EstimateTargets(
            {i: stored[key] for i, key in stored["agents"].tolist()}, float(stored["scale"])
        )
    except FileNotFoundError:  # the run has just ended
        return None
    except (OSError, ValueError, KeyError, EOFError, BadZipFile) as error:
        raise RecordError(f"cannot read {path}: {error}") from error
