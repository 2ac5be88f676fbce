"""Downsample a run's measurements for the web page. Each data point, called a frame, covers a fixed number of
consecutive rounds.

A run has at most ``MAX_FRAMES`` frames; when they are full, adjacent pairs are merged. A frame holds each
agent's last measurement in its rounds. For errors and residuals it holds the maximum, so no peak is lost.
For other series it also holds their range, because a sample of a cycle has beats that the cycle lacks.
"""

import base64
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache, reduce
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from vicinal._functions.measurements import INITIAL_PREFIX
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from vicinal._functions.agent_errors import AgentErrors
    from vicinal.interface._run_data.record import Record

Vector = NDArray[np.float64]
Integers = NDArray[np.int64]

# The maximum number of points in time (frames) that the web page plots for a run. It must be even, and is
# roughly a chart's width in pixels.
MAX_FRAMES = 720
# The maximum number of measured values sent to a browser (24 MB of float32). Runs with many agents are
# downsampled more coarsely to stay within this limit.
MAX_STORED_VALUES = 6_000_000
# The maximum number of different measurements, such as price or tax, that the web page can plot. Those in
# _PREFERRED_SERIES are listed first. A run with many agents has room for fewer.
MAX_SERIES = 32
_MIN_SERIES = 12
_MAX_CURVES = 384  # agents times series, unless that leaves fewer than _MIN_SERIES
_MAX_LINES = 64  # With more agents the page draws bands, so a frame holds one range for all of them.
_MAX_FLOAT32 = float(np.finfo(np.float32).max)
MAX_EXACT_INTEGER = 2**24  # in float32
_NO_ROUND = np.iinfo(np.int64).max
ERROR = "error"
RESIDUAL = "residual"
THRESHOLD = "threshold"
MAX_AGGREGATED_SERIES = (ERROR, RESIDUAL, "gap_part")
_PREFERRED_SERIES = ("error", "allocation", "estimate", "known", "price", "tax", "residual")
# What the page hides of a bundled mechanism: constants, and series with one column per link.
_HIDDEN_SERIES = re.compile(
    r"(N|diameter|depth|step|threshold|xi|delta|L|contraction_bound|guaranteed|quote|link_price)(\..*)?\Z"
)


@dataclass(frozen=True, slots=True)
class ConvergenceTarget:
    """The centrally computed values that the run should converge to.

    Attributes:
        of: the measurement compared with them, such as ``allocation``, ``estimate`` or ``known``.
        values: agent -> its target values.
        scale: positive number by which distances are divided.
        is_relative: whether that is the largest target, and the mechanism knows only such distances.
        waits: whether the largest error is infinite until every agent that has an error has its first.
    """

    of: str
    values: Mapping[str, Sequence[float]]
    scale: float = 1.0
    is_relative: bool = False
    waits: bool = False


class FrameBuffer:
    """The downsampled measurements of one run.

    Args:
        agents: agent ids, in the order used by all arrays.
        aim: the target. If given, each agent's distance from it is stored as the series ``error``.
        began: start of the run in Unix seconds, or None if unknown.
        tick: for async agents, the seconds per round. Times then count from the agents' time zero.
        hides_constants: whether to leave out the constants of the bundled mechanisms, such as ``N``. Users
            may give the same names to numbers of their own.
        hides_initial: whether to leave out the values of ``mechanism.record_initial``.
        has_own_clocks: whether the agents' clocks differ, so that each one's times count from its first row.
        has_start: whether the first frame begins with round -1, which holds the initial values.
        prefix: a start that all names share, and that does not affect their order.

    Attributes:
        names: the series, in display order.
        omitted: the series for which there is no room.
        values: name -> float32 array of shape (frames, agents); NaN where there is no data.
        ranges: name -> the lowest and highest values, shape (frames, agents or 1, 2). Empty at stride 1.
        times: Unix time of the last row in each frame, shape (frames, agents); NaN where there is no data.
        stride: rounds per frame.
        lead: the number of rounds before round 0. The rounds that the buffer holds are higher by this.
        used: index after the last frame that has data.
        generation: changes whenever frames already sent to browsers become invalid.
        thresholds: agent index -> the residual at which that agent has converged.
        epoch: the epoch shown, which is the newest one.
        began: origin of the packed times: the start of the run or, if unknown, the time of the first row.
    """

    def __init__(
        self,
        agents: Sequence[str],
        aim: ConvergenceTarget | None = None,
        began: float | None = None,
        tick: float | None = None,
        *,
        hides_constants: bool = True,
        hides_initial: bool = False,
        has_own_clocks: bool = False,
        has_start: bool = False,
        prefix: str = "",
    ) -> None:
        self.lead = int(has_start)
        self._prefix = prefix
        self._clock_offsets: dict[int, float] | None = {} if has_own_clocks else None
        self._hides_constants = hides_constants
        self._hides_initial = hides_initial
        self.agents = tuple(agents)
        self.aim = aim = aim if aim is not None else ConvergenceTarget("allocation", {})
        self._target_name, self._scale = aim.of, aim.scale
        self._waits = aim.waits
        self.is_never_finite = False  # whether some agent recorded only infinite estimates
        self.has_held_errors = False  # whether each frame has the errors of all agents that count in it
        self._index_of = {agent: k for k, agent in enumerate(self.agents)}
        self.capacity = max(2, min(MAX_FRAMES, MAX_STORED_VALUES // (6 * len(self.agents)))) // 2 * 2
        self._room = max(_MIN_SERIES, min(MAX_SERIES, _MAX_CURVES // len(self.agents)))
        self._target: dict[int, Vector] = {
            self._index_of[agent]: np.asarray(value, float)
            for agent, value in aim.values.items()
            if agent in self._index_of
        }
        self.generation, self.epoch = 0, 0
        self.began, self._tick = began, tick
        self.thresholds: dict[int, float] = {}
        self._clear()

    def _clear(self) -> None:
        shape = (self.capacity, len(self.agents))
        self.names: list[str] = []
        self.omitted: set[str] = set()
        self.values: dict[str, NDArray[np.float32]] = {}
        self.ranges: dict[str, NDArray[np.float32]] = {}
        self.times = np.full(shape, np.nan)
        self._round = np.full(shape, -1, np.int64)  # The latest round stored for each frame and agent.
        self._first_error = np.full(len(self.agents), _NO_ROUND)  # the first round of each agent's error
        self.stride, self.used = 1, 0
        self.blank_rounds = 0  # those of ``add_blank_time``
        self.latest = np.full(len(self.agents), -1, np.int64)  # the latest round stored for each agent
        self._dirty: tuple[int, int] | None = None
        self.generation += 1

    # -- input -----------------------------------------------------------------------------------------

    def load(self, record: Record) -> None:
        """Downsample and store a run's recorded measurements, which may cover only part of the run."""
        if not len(record):
            return
        record = replace(record, round=record.round + self.lead)
        order = np.lexsort((record.round, record.agent, record.epoch))
        agent, epoch = record.agent[order], record.epoch[order]
        starts = np.flatnonzero(np.append(True, (np.diff(agent) != 0) | (np.diff(epoch) != 0)))
        for begin, end in zip(starts, np.append(starts[1:], order.size), strict=True):
            rows = order[begin:end]
            agent_index = self._index_of.get(record.agents[int(record.agent[rows[0]])])
            if agent_index is None or not self._current(int(record.epoch[rows[0]])):
                continue
            self._fit(int(record.round[rows[-1]]))
            rounds = record.round[rows]
            times = record.time[rows]
            by_name = rows[record.name[rows].argsort(kind="stable")]
            columns = {
                record.names[record.name[same[0]]]: (record.round[same], record.value[same])
                for same in np.split(by_name, np.flatnonzero(np.diff(record.name[by_name])) + 1)
            }
            self._store_agent_rows(agent_index, rounds, times, columns)

    def add(
        self,
        agent: str,
        epoch: int,
        rounds: Integers,
        times: Vector,
        columns: Sequence[str],
        values: Vector,
    ) -> None:
        """Add one agent's measurements, given as one row per round in ascending order. Rounds that were
        already added are ignored.

        Args:
            agent: the agent's id. Agents that are not displayed are ignored.
            epoch: the rows' epoch. An older epoch is ignored, and a newer one clears the frames.
            rounds, times: shape (rounds,).
            columns: the measurement names.
            values: shape (rounds, measurements).
        """
        agent_index = self._index_of.get(agent)
        if agent_index is None or not rounds.size or not self._current(epoch):
            return
        rounds = rounds + self.lead
        self._fit(int(rounds[-1]))
        self._store_agent_rows(
            agent_index, rounds, times, {name: (rounds, values[:, k]) for k, name in enumerate(columns)}
        )

    def add_blank_time(self, began: float, seconds: float) -> None:
        """Give async agents that have recorded nothing empty frames, in which outages are replayed."""
        if not self._tick or self.latest.max() >= 0:
            return
        self.began = began
        self.blank_rounds = max(0, round(seconds / self._tick)) + 1
        self._fit(self.blank_rounds - 1)
        self.used = (self.blank_rounds - 1) // self.stride + 1
        self._dirty = (self.used - 1, self.used)

    def append_final_values(self, round_: int, results: Mapping[str, Mapping[str, float]]) -> None:
        """Make the web page's curves end at the agents' final values.

        A record ends before the last round, and a result may be an average or an earlier iterate.
        Results that were never recorded become series with this single value.

        Args:
            round_: the last round of the run.
            results: agent -> series -> its final value.
        """
        if self.latest.max() < 0:
            return
        round_ = max(round_ + self.lead, int(self.latest.max()))
        self._fit(round_)
        frame = round_ // self.stride
        rounds = np.array([round_])
        times = np.array([np.nanmax(self.times)])
        for agent, row in results.items():
            agent_index = self._index_of.get(agent)
            if agent_index is None:
                continue
            self._store_agent_rows(agent_index, rounds, times, {})
            columns = {name: (rounds, np.array([value])) for name, value in row.items()}
            for name in row:
                if f"{name}.0" not in self.values:
                    self._known(name)
            for name, (_, values) in (self._error(agent_index, columns) | columns).items():
                # With a single good, the measurement may be stored as "NAME" or as "NAME.0". Update whichever
                # exists.
                for series in self.values.keys() & {name, f"{name}.0"}:
                    self.values[series][frame, agent_index] = _to_float32(values)[0]

    def replace_errors(self, errors: AgentErrors, final: Mapping[str, float | None]) -> None:
        """Show the errors by which a finished run was judged, in place of those computed row by row.

        The last frame keeps the errors of the return values, to which ``final`` adds those of long estimates.
        """
        shown = [k for k, agent in enumerate(errors.agents) if agent in self._index_of]
        if not shown or not self._known(ERROR):
            return
        columns = [self._index_of[errors.agents[k]] for k in shown]
        held = _to_float32(errors.held[:, shown])
        row_frames = (errors.rounds + self.lead) // self.stride
        series = self.values[ERROR]
        last = self.used - 1
        series[:last] = np.nan
        for frame in range(row_frames[0], last):
            begin, end = row_frames.searchsorted([frame, frame + 1])
            # A frame without a row repeats the latest one.
            series[frame, columns] = np.fmax.reduce(held[min(begin, end - 1) : end])
        for agent in final.keys() & self._index_of.keys():
            series[last, self._index_of[agent]] = _to_float32(np.array(final[agent], float))
        self._first_error[columns] = errors.begins[shown] + self.lead
        self.has_held_errors = True

    def _current(self, epoch: int) -> bool:
        if epoch > self.epoch or self.blank_rounds:
            self.epoch = epoch
            self._clear()
        return epoch == self.epoch

    def _fit(self, round_: int) -> None:
        while round_ >= self.capacity * self.stride:
            self._halve_resolution()

    def _store_agent_rows(
        self, agent: int, rounds: Integers, times: Vector, columns: Mapping[str, tuple[Integers, Vector]]
    ) -> None:
        """Downsample and store one agent's measurements.

        ``columns`` maps each measurement's name to the rounds in which it was recorded, in ascending order,
        and its values.
        """
        frame_indices = rounds // self.stride
        new = rounds > self._round[frame_indices, agent]
        if not new.any():
            return
        newest = self._round[:, agent].copy()
        if self._tick and not self.used:
            self.began = float(times[0] - rounds[0] * self._tick)
        if self.began is None:
            self.began = float(np.floor(times[0]))
        if self._clock_offsets is not None and self._tick:
            times = np.asarray(self.began + rounds * self._tick, np.float64)
        elif self._clock_offsets is not None:
            times = times + self._clock_offsets.setdefault(agent, self.began - times[0])
        if self._target_name in columns or f"{self._target_name}.0" in columns:
            columns = {**self._error(agent, columns), **columns}
            if ERROR in columns:
                self._first_error[agent] = columns[ERROR][0].min(initial=self._first_error[agent])
        for name, (measured_rounds, values) in columns.items():
            if name == THRESHOLD:
                self.thresholds[agent] = float(values[-1])
            if self._is_hidden(name, columns) or not self._known(name):
                continue
            measured_frames = measured_rounds // self.stride
            fresh = measured_rounds > newest[measured_frames]
            measured_frames, series = measured_frames[fresh], self.values[name]
            if name in MAX_AGGREGATED_SERIES:
                column = series[:, agent]
                np.fmax.at(column, measured_frames, _to_float32(values[fresh]))
            else:
                # Downsampling may map several rounds to one data point. This assignment keeps the last
                # round's value.
                series[measured_frames, agent] = _to_float32(values[fresh])
                if self.stride > 1:
                    self._widen_ranges(name, agent, measured_rounds // self.stride, _to_float32(values))
        frame_indices, rounds = frame_indices[new], rounds[new]
        self._round[frame_indices, agent] = rounds
        self.times[frame_indices, agent] = times[new]
        self.latest[agent] = max(int(self.latest[agent]), int(rounds[-1]))
        begin, end = int(frame_indices.min()), int(frame_indices.max()) + 1
        self.used = max(self.used, end)
        self._dirty = (
            (begin, end) if self._dirty is None else (min(begin, self._dirty[0]), max(end, self._dirty[1]))
        )

    def _is_hidden(self, name: str, columns: Mapping[str, tuple[Integers, Vector]]) -> bool:
        if self._hides_initial and name.startswith(INITIAL_PREFIX):
            return True
        if not self._hides_constants:
            return False
        # The number of agents is a constant, and so is whatever is recorded in exactly the same rounds.
        if "N" in columns and np.array_equal(columns[name][0], columns["N"][0]):
            return True
        return _HIDDEN_SERIES.match(name) is not None

    def _get_ranges(self, name: str) -> NDArray[np.float32]:
        """Return a series' ranges. At first they cover only the frames' own values."""
        if name not in self.ranges:
            low = high = self.values[name]
            if len(self.agents) > _MAX_LINES:
                low = np.fmin.reduce(low, axis=1, keepdims=True)
                high = np.fmax.reduce(high, axis=1, keepdims=True)
            self.ranges[name] = np.stack([low, high], axis=2)
        return self.ranges[name]

    def _widen_ranges(self, name: str, agent: int, frames: Integers, values: NDArray[np.float32]) -> None:
        low, high = self._get_ranges(name)[:, agent if len(self.agents) <= _MAX_LINES else 0].T
        np.fmin.at(low, frames, values)
        np.fmax.at(high, frames, values)

    def _error(
        self, agent: int, columns: Mapping[str, tuple[Integers, Vector]]
    ) -> dict[str, tuple[Integers, Vector]]:
        target = self._target.get(agent)
        if target is None:
            return {}
        entry_names = (
            [self._target_name]
            if self._target_name in columns
            else [f"{self._target_name}.{k}" for k in range(target.size)]
        )
        if len(entry_names) != target.size or any(entry_name not in columns for entry_name in entry_names):
            return {}
        entry_columns = [columns[entry_name] for entry_name in entry_names]
        # An entry that was NaN has no row, so use the rounds that have all entries.
        rounds = entry_columns[0][0]
        if all(np.array_equal(measured_rounds, rounds) for measured_rounds, _ in entry_columns):
            entries = [values for _, values in entry_columns]
        else:
            rounds = reduce(np.intersect1d, (measured_rounds for measured_rounds, _ in entry_columns))
            entries = [
                values[measured_rounds.searchsorted(rounds, "right") - 1]
                for measured_rounds, values in entry_columns
            ]
        distance = np.abs(np.column_stack(entries) - target).max(axis=1)
        return {ERROR: (rounds, distance / self._scale)}

    def _rank(self, name: str) -> tuple[int, str, int]:
        return _rank(name.removeprefix(self._prefix))

    def _known(self, name: str) -> bool:
        if name in self.values:
            return True
        if name in self.omitted:
            return False
        self.generation += 1
        if len(self.names) >= self._room:
            # The page already plots the maximum number of series. Each entry of a vector measurement is one
            # series, so make room by dropping the last entry of the longest vector. This keeps one vector
            # from displacing all other series.
            last = max(self.names, key=lambda other: self._rank(other)[2])
            if self._rank(last)[2] <= self._rank(name)[2]:
                self.omitted.add(name)
                return False
            self.omitted.add(last)
            del self.values[last]
            self.ranges.pop(last, None)
        self.values[name] = np.full((self.capacity, len(self.agents)), np.nan, np.float32)
        self.names = sorted(self.values, key=self._rank)
        return True

    def _halve_resolution(self) -> None:
        """Halve the time resolution of the stored measurements by merging adjacent data points (frames)."""
        half = self.capacity // 2

        def joined(array: NDArray[Any], *, largest: bool = False) -> NDArray[Any]:
            even, odd = array[::2], array[1::2]
            merged = np.full_like(array, np.nan)
            merged[:half] = np.fmax(even, odd) if largest else np.where(np.isnan(odd), even, odd)
            return merged

        for name, series in self.values.items():
            if name not in MAX_AGGREGATED_SERIES:
                ranges = self._get_ranges(name)
                ranges[..., 0] = -joined(-ranges[..., 0], largest=True)
                ranges[..., 1] = joined(ranges[..., 1], largest=True)
            self.values[name] = joined(series, largest=name in MAX_AGGREGATED_SERIES)
        self.times = joined(self.times)
        rounds = np.full_like(self._round, -1)
        rounds[:half] = np.maximum(self._round[::2], self._round[1::2])
        self._round = rounds
        self.stride *= 2
        self.used = -(-self.used // 2)
        self._dirty = None
        self.generation += 1

    # -- output ----------------------------------------------------------------------------------------

    def count_infinite_frames(self) -> int:
        """Return the number of frames at the start in which some agent's estimate is not yet finite."""
        if not self._waits or ERROR not in self.values:
            return 0
        if self.is_never_finite:
            return self.used - 1  # the last frame holds the return values
        return int(self._first_error[self._first_error < _NO_ROUND].max(initial=0)) // self.stride

    def describe_omitted(self) -> str:
        """Return a sentence that names the omitted series, or "" if there are none."""
        if not self.omitted:
            return ""
        by_stem: dict[str, list[str]] = {}
        for name in sorted((name.removeprefix(self._prefix) for name in self.omitted), key=_rank):
            stem, _, entry = name.rpartition(".")
            by_stem.setdefault(stem if entry.isdecimal() else name, []).append(name)
        spans = [names[0] if len(names) == 1 else f"{names[0]} to {names[-1]}" for names in by_stem.values()]
        return (
            f"The page has room for {self._room} series, and lacks {format_name_list(spans, 20)}. "
            "To get them, use vicinal export, with --table record for those that were recorded."
        )

    def take_changed_range(self) -> tuple[int, int] | None:
        """Return the range [begin, end) of downsampled data points (frames) that changed since the last call,
        or None if none changed.
        """
        changed, self._dirty = self._dirty, None
        return changed

    def encode_range(self, begin: int, end: int) -> bytes:
        """Encode a range of downsampled data points (frames) for the browser. The format is little-endian
        float32 with the shape (1 + series, frames, agents).

        The times come first, in seconds since ``began``, followed by the series in the order of ``names``.
        """
        parts = [(self.times[begin:end] - (self.began or 0.0)).astype("<f4")]
        parts += [self.values[name][begin:end].astype("<f4") for name in self.names]
        return b"".join(part.tobytes() for part in parts)

    def encode_extremes(self, begin: int, end: int) -> dict[str, str]:
        """Return the ``ranges`` of these frames, as little-endian float32 in Base64."""
        return {
            name: base64.b64encode(ranges[begin:end].astype("<f4").tobytes()).decode()
            for name, ranges in self.ranges.items()
        }


def _to_float32(values: Vector) -> NDArray[np.float32]:
    """Convert values for the browser. Those of a diverging run may be too large, and become gaps."""
    return np.where(np.abs(values) <= _MAX_FLOAT32, values, np.nan).astype(np.float32)


@lru_cache(maxsize=4096)
def _rank(name: str) -> tuple[int, str, int]:
    head, _, good = name.partition(".")
    priority = _PREFERRED_SERIES.index(head) if head in _PREFERRED_SERIES else len(_PREFERRED_SERIES)
    return priority, head, int(good) if good.isdecimal() else 0
