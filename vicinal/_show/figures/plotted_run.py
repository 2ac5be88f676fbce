"""Load a run's result, recorded measurements and scenario for plotting."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Literal

import numpy as np

from vicinal._caller.request.notices import log_notice
from vicinal._functions.agent_errors import fill_forward
from vicinal._functions.function_mechanism import mark_world_quantity, records_initial_values
from vicinal._functions.measurements import INITIAL_PREFIX
from vicinal._results.judge import result as results
from vicinal._results.judge.departures import find_departed_agents
from vicinal._results.judge.result import Result
from vicinal._results.judge.unfinished_result import mark_as_unfinished
from vicinal._results.record.damage import describe_incomplete_record, require_own_record
from vicinal._results.record.measurements import parquet as record
from vicinal._results.record.measurements.costs import COSTS_FILE, Costs, read_total_costs
from vicinal._results.record.measurements.start_rows import prepend_start
from vicinal._results.record.run_files.directory import (
    is_written_before,
    read_json_object,
    read_meta,
    refuse_deviation_output,
)
from vicinal._results.record.run_files.final_reports import (
    DEPARTED_START_VALUES,
    REPORTS_FILE,
    START_VALUES,
    read_all_final_reports,
)
from vicinal._results.record.run_files.stored_code import load_for_display
from vicinal._results.record.run_files.timeline import find_record_clock
from vicinal._show.round_counts import count_rounds_after_setup
from vicinal.errors import UserError
from vicinal.interface._run_data.component import Component
from vicinal.interface._run_data.record import align_final_epochs
from vicinal.interface.legend import Quantity, to_title

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal._results.record.run_files.timeline import RecordClock
    from vicinal._show.figures.error_measures import ErrorSeries
    from vicinal.interface._run_data.record import Integers
    from vicinal.topologies import LoadedScenario

_START_VALUE_ROUNDS = 2  # Agents record the values that they start from up to this long before setup ends.
# A run has "failed" if it raised an error, or failed a check for another reason than a lack of convergence.
RunEnding = Literal["passed", "not converged", "failed"]


@dataclass(frozen=True)
class ForwardFilledRecord(record.Record):
    """The measurements of a run, in which slow or stopped agents keep their last recorded value. The values
    of the ``departed`` agents end with their last row.
    """

    departed: frozenset[str] = frozenset()

    @classmethod
    def of(cls, run_record: record.Record, departed: frozenset[str]) -> ForwardFilledRecord:
        """Return a view of a record, which shares its rows."""
        columns = {field.name: getattr(run_record, field.name) for field in fields(record.Record)}
        return cls(**columns, departed=departed)

    def _fill(self, rounds: Integers, values: record.Vector) -> record.Vector:
        values = fill_forward(values)
        if self.departed:
            ends = np.full(len(self.agents), -np.inf)
            rows = self.epoch == self.epoch.max(initial=0)
            np.maximum.at(ends, self.agent[rows], self.round[rows])
            ends[[agent not in self.departed for agent in self.agents]] = np.inf
            values[rounds[:, None] > ends] = np.nan
        return values

    def series(self, name: str, epoch: int | None = None) -> tuple[Integers, record.Vector, tuple[str, ...]]:
        """Return a measurement by round and agent, filling each gap with the agent's previous value. NaN
        remains only before an agent's first value and after its departure.
        """
        rounds, values, agents = super().series(name, epoch)
        return rounds, self._fill(rounds, values), agents

    def goods(self, name: str) -> tuple[Integers, record.Vector, tuple[str, ...]]:
        """Return a measurement by round, agent and entry, with its gaps filled as in ``series``."""
        rounds, values, agents = super().goods(name)
        return rounds, self._fill(rounds, values), agents


@dataclass(frozen=True)
class PlottedRun:
    """The data needed to plot a run.

    Attributes:
        label: the run's name in legends.
        result: the run's result.
        record: the measurements, possibly empty. They are forward-filled for asynchronous runs, and end at
            the round that produced the outcome (``Mechanism.trim_record_to_outcome``).
        loaded: the scenario and its graph.
        ended: whether the run finished. If not, ``result`` is a placeholder.
        directory: where the record lies, beside the files of the run's costs and clock.
        in_band: whether the runs with this label are drawn together, as a median with a band.
        locate: maps rounds of the record to positions on the horizontal axis; see ``place_on_axis``.
        combine: ``mean`` or ``sum`` to draw one line for all agents; see ``apply_combination``.
        locate_world: replaces ``locate`` for the world's measurements.
        counts_return_values: whether an agent that has returned counts with its return value's error.
    """

    label: str
    result: Result
    record: record.Record
    loaded: LoadedScenario
    ended: bool = True
    directory: Path | None = None
    in_band: bool = False
    locate: Callable[[Integers], NDArray[Any]] = np.asarray
    combine: str | None = None
    locate_world: Callable[[Integers], NDArray[Any]] | None = None
    counts_return_values: ClassVar[bool] = True

    def __post_init__(self) -> None:
        object.__setattr__(self, "result", self.result._by_id)  # as the record and the scenario are
        if records_initial_values(self.loaded.spec):
            object.__setattr__(self, "record", _prepend_initial_values(self.record))
        if self.ended:
            rows = align_final_epochs(self.record, self.result.components)
            if not self.loaded._runs_function:  # only mechanisms trim, and `as_dict` takes time
                rows = self.result.family.trim_record_to_outcome(rows, self.result.as_dict())
            object.__setattr__(self, "record", rows)
        if self.result.synchrony == "free":
            object.__setattr__(self, "record", self.filled_record)

    def locate_rounds(self, rounds: Integers, *, of_world: bool) -> NDArray[Any]:
        """Return the positions of the agents' or the world's measurements on the horizontal axis."""
        return self.locate_world(rounds) if of_world and self.locate_world else self.locate(rounds)

    @property
    def filled_record(self) -> ForwardFilledRecord:
        """The record with each agent's latest value in every round, for as long as the agent counts."""
        return ForwardFilledRecord.of(self.record, find_departed_agents(self.result))

    @property
    def recorded_agents(self) -> int:
        """The number of agents that have rows in the record."""
        return len(set(self.record.agents).difference(self.loaded._worlds))

    @cached_property
    def quantities(self) -> list[Quantity]:
        """The quantities that can be plotted. The first one is used to measure convergence."""
        return self.result.quantities if self.ended else _recorded_quantities(self.loaded, self.record)

    @cached_property
    def cache(self) -> dict[str, ErrorSeries]:
        """The errors that have been computed from this run. One figure asks for them several times."""
        return {}

    @cached_property
    def derived_curves(self) -> dict[str, tuple[Integers, NDArray[np.float64], tuple[str, ...]] | None]:
        """What ``Quantity.read`` has returned, by the quantity's key. That may take a replay of the run."""
        return {}

    @cached_property
    def start_values(self) -> dict[str, dict[str, float]]:
        """What each simulated async agent recorded first, if that changed before the first sample."""
        reports = self.read_reports() if self.loaded._has_async_agents else {}
        starts = {agent: report[START_VALUES] for agent, report in reports.items() if START_VALUES in report}
        for report in reports.values():
            starts |= report.get(DEPARTED_START_VALUES, {})
        return starts

    @cached_property
    def last_not_finite(self) -> dict[str, dict[str, str]]:
        """Agent -> each entry of its function's last record that has no row -> "inf", "-inf" or "nan"."""
        reports = self.read_reports() if self.result.mechanism == "protocol" else {}
        return {i: (report["result"] or {}).get("last_not_finite") or {} for i, report in reports.items()}

    def read_reports(self) -> dict[str, dict[str, Any]]:
        """Return the agents' final reports, or nothing if the run has none."""
        folder = self.directory or self.result.run_dir
        if not (folder and Path(folder, REPORTS_FILE).is_file()):
            return {}
        return read_all_final_reports(Path(folder), self.loaded.agents, some=True)

    @cached_property
    def clock(self) -> RecordClock | None:
        """The clock of the record's times, or None if they are meaningless for this run."""
        return find_record_clock(self.directory, self.result.mode, self.loaded._tick_seconds, self.record)

    def read_costs(self) -> Costs | None:
        """Return what all agents' function sent in each round, or None if the run has no file of costs.

        Raises:
            UserError: if the file is damaged or another run's.
        """
        if self.directory is None or (costs := read_total_costs(self.directory)) is None:
            return None
        # Files before version 0.9 do not name their run, but this sum shows most mix-ups.
        rounds, size = map(self.result.numbers.get, ("rounds_to_tolerance", "bytes_to_tolerance"))
        if rounds and size is not None and (sent := costs.sent_until(np.array([rounds - 1]))[1][0]) != size:
            raise UserError(
                f"{self.directory / COSTS_FILE}: {sent:,} bytes in {rounds:,} rounds; expected {size:,}, "
                "as in result.json: one of the files is damaged or another run's"
            )
        return costs

    @cached_property
    def ending(self) -> RunEnding:
        """How the run ended. One without a result has failed."""
        if not self.ended:
            return "failed"
        if self.result.passed:
            return "passed"
        return "not converged" if self.result._is_unconverged else "failed"

    @property
    def largest_component(self) -> Component | None:
        """The largest connected component that has a result."""
        return next((component for component in self.result.components if component.stranded is None), None)

    @property
    def x_axis_unit(self) -> str:
        """The unit of the x axis: "round", or "tick" in asynchronous mode. A tick is one step of an
        individual agent.
        """
        return "tick" if self.result.synchrony == "free" else "round"

    @cached_property
    def first_round_after_setup(self) -> int:
        """The first round after the agents' setup phase, as the table of the result counts it.

        Where ``play_rounds`` counts moves, such as bids, it is the first round with a recorded value.
        """
        # The quantities of an unfinished run include measurements from the setup phase, which would make
        # setup appear to end too early. So for an unfinished run, use only the first quantity.
        quantities = self.quantities if self.ended else self.quantities[:1]
        recorded_rounds = [
            self.record.goods(quantity.name)[0]
            for quantity in quantities
            if quantity.targets or not quantity.log
        ]
        result = self.result
        first = min((int(rounds[0]) for rounds in recorded_rounds if rounds.size), default=result.rounds)
        if not self.ended or result.synchrony == "free":
            return max(0, first)
        implied = result.rounds - count_rounds_after_setup(result)
        return max(0, implied if implied <= first + _START_VALUE_ROUNDS else first)

    @property
    def partial_recording_suffix(self) -> str:
        """A title suffix stating how many agents were recorded, or "" if all were."""
        recorded, agents = self.recorded_agents, self.result.agents
        return f" ({recorded:,} of {agents:,} agents are recorded)" if 0 < recorded < agents else ""


def lacks_return_rounds(directory: Path | None, result: Result) -> bool:
    """Return whether a run in rounds is too old to say after how many rounds each agent returned."""
    if directory is None or result.synchrony == "free" or not (directory / "meta.json").is_file():
        return False
    return is_written_before(read_meta(directory), (0, 8))


def _prepend_initial_values(run_record: record.Record) -> record.Record:
    """Return the record with each measurement ``initial.x`` as the value of ``x`` in round -1."""
    is_initial = np.array([name.startswith(INITIAL_PREFIX) for name in run_record.names], bool)
    unprefixed = [name.removeprefix(INITIAL_PREFIX) for name in run_record.names]
    names, codes = np.unique(unprefixed, return_inverse=True)
    rounds = np.where(is_initial[run_record.name], -1, run_record.round)
    run_record = replace(run_record, names=tuple(names.tolist()), name=codes[run_record.name], round=rounds)
    if (read_pieces := run_record._read_pieces) is None:
        return run_record
    return replace(run_record, _read_pieces=lambda: map(_prepend_initial_values, read_pieces()))


def open_runs(directories: Sequence[Path]) -> list[PlottedRun]:
    """Load runs, including unfinished ones, and give them distinct labels.

    The label is the directory name. If that name was generated automatically and no other run has the same
    scenario, the scenario's name is used instead.

    Raises:
        UserError: if a directory cannot be loaded, with a one-line reason.
    """
    runs = [_open_run(directory) for directory in directories]
    scenarios = [run.result.scenario for run in runs]
    named: list[PlottedRun] = []
    for directory, run in zip(directories, runs, strict=True):
        label = directory.resolve().name
        if label == run.result.run and scenarios.count(run.result.scenario) == 1:
            label = run.result.scenario
        if any(other.label == label for other in named):
            label = str(directory)
        named.append(replace(run, label=label))
    return named


def read_stored_result(directory: Path) -> Result | None:
    """Return a run's result without reading its record, or None if the run has none."""
    read_meta(directory)
    refuse_deviation_output(directory)
    path = directory / "result.json"
    if not path.is_file():
        return None
    return results.result_from_json(path, read_json_object(path), load_for_display(directory))


def read_unfinished_result(directory: Path) -> Result:
    """Return the result of a run that has no ``result.json``. Its files stay as they are."""
    meta = read_meta(directory)
    run_record = record.read_downsampled_record(directory)
    require_own_record(directory, run_record)
    loaded = load_for_display(directory)
    placeholder = build_placeholder_result(str(meta.get("run")), _read_mode(meta), run_record, loaded)
    return mark_as_unfinished(placeholder, loaded, directory)


def _open_run(directory: Path) -> PlottedRun:
    meta = read_meta(directory)
    refuse_deviation_output(directory)
    run_record = record.read_downsampled_record(directory)
    require_own_record(directory, run_record)
    if notice := describe_incomplete_record(directory):
        log_notice(notice)
    loaded = load_for_display(directory)
    run_record = prepend_start(run_record, directory, loaded)
    path = directory / "result.json"
    if path.is_file():
        result = results.result_from_json(path, read_json_object(path), loaded)
        return PlottedRun("", result, run_record, loaded, directory=directory)
    if not len(run_record):
        reason = "no result.json (the run is in progress or was interrupted)"
        if (directory / "failed.json").is_file():
            error_line = str(read_json_object(directory / "failed.json").get("error")).partition("\n")[0]
            reason = f"the run failed ({error_line})"
        raise UserError(f"{directory}: {reason}, and nothing was recorded that could be plotted")
    result = build_placeholder_result(str(meta.get("run")), _read_mode(meta), run_record, loaded)
    return PlottedRun("", result, run_record, loaded, ended=False, directory=directory)


def _read_mode(meta: Mapping[str, Any]) -> str:
    """Return the execution mode with which a run was started, according to its ``meta.json``."""
    settings = meta.get("settings") or {}
    return next((mode for mode in ("lockstep", "virtual") if settings.get(mode)), "processes")


def build_placeholder_result(
    run_id: str, mode: str, run_record: record.Record, loaded: LoadedScenario
) -> Result:
    """Build a placeholder result for a run that has not finished."""
    rounds = int(run_record.round.max(initial=-1)) + 1
    component = Component(loaded.agents, (), int(run_record.epoch.max(initial=0)), None, rounds, None)
    result = Result.of_play(loaded.family.name, component, {}, {})
    return replace(
        result,
        run=run_id,
        mode=mode,
        scenario=str(loaded.spec.name),
        synchrony=loaded.spec.synchrony.mode,
        stopped_unsatisfied=component.size,
        _family=loaded._placeholder_mechanism,
    )


def _recorded_quantities(loaded: LoadedScenario, run_record: record.Record) -> list[Quantity]:
    """Return a plottable ``Quantity`` for each measurement that an unfinished run has recorded.

    The mechanism's target quantity comes first, if it was recorded and can be computed without a result.
    """
    target = loaded.family.target(loaded.game())
    names = run_record.measurements
    quantities = [
        Quantity(name, name, to_title(name.replace("_", " ")), "as recorded")
        for name in names
        if target is None or name != target.name
    ]
    if loaded._worlds:
        quantities = list(map(mark_world_quantity, quantities))
    if target is not None and target.name in names:
        quantities.insert(0, target)
    return [replace(quantity, values=run_record.latest_vectors(quantity.name)) for quantity in quantities]
