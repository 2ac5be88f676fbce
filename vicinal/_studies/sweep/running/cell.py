"""Run one cell of a sweep (one combination of parameter values and a seed), and return a row of metrics."""

import os
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._base.control_characters import blank_control_characters
from vicinal._base.input_snapshot import InputChanged, InputSnapshot, use_snapshot
from vicinal._base.notice import Notice, name_of, reword
from vicinal._base.spelling import spell_option
from vicinal._caller.request import limits as _limits
from vicinal._caller.request.notices import WARN_AT_ONCE, log_notice
from vicinal._caller.threads.hidden_interrupts import reveal_interrupt
from vicinal._functions.agent_sample import AGENT_SAMPLE, count_sample
from vicinal._functions.answer_check import CONVERGENCE_MEASURES, collect_convergence_notices
from vicinal._functions.function_mechanism import BareProtocol
from vicinal._results.judge.verdict_summary import summarise_verdict
from vicinal._results.record.recording.temporary_record import open_temporary_record
from vicinal._results.record.run_files.directory import keep_path_valid
from vicinal._studies.sweep.options import (
    CURVE_ERROR,
    EXPECTED_COLUMN,
    LOST_COLUMN,
    MECHANISM_METRICS,
    METHOD_COLUMN,
    PARTIAL_COUNTS,
    SAMPLE_COLUMN,
    SCALE_COLUMN,
    SENT_METRICS,
    STOP_KEY,
)
from vicinal._studies.sweep.options import METRICS as METRICS
from vicinal._studies.sweep.planning.grid import load_cell_scenario, quote_literal_texts
from vicinal._studies.sweep.running.idle_rules import RETURNED_KEY, digest_returned_values
from vicinal._studies.sweep.running.measurement import measure_scenario
from vicinal._studies.sweep.running.own_metrics import TakenMetricName
from vicinal._studies.sweep.running.sweep_variables import SweepVariables
from vicinal._studies.sweep.running.swept_record import SweptRecord
from vicinal.errors import Interrupted, RunFailed, UserError
from vicinal.node._user_code.imports import import_object
from vicinal.node._values.own_graph import READS

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal._results.record.recording.temporary_record import TemporaryRecord
    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.planning.source import SweepSource
    from vicinal.topologies import LoadedScenario

MetricsRow = dict[str, Any]

STATUS_COLUMNS = ("kept", "verdict", "error", "hash")
# The columns without a dot that vicinal may fill, apart from a mechanism's own measures.
RESULT_COLUMNS = (
    *("cell", "gain", "seconds", "passed", LOST_COLUMN, SCALE_COLUMN),
    *(*METRICS, *PARTIAL_COUNTS, *STATUS_COLUMNS, *CONVERGENCE_MEASURES),
)
# The key of a row that holds the text of its verdict if the run was not fully checked. It is no column.
INCONCLUSIVE_KEY = "inconclusive verdict"
# The key of such a row that holds "gap" if the user had asked for what was not checked, or else None.
VERDICT_CASE_KEY = "case of the verdict"
# The key under which rows of version 0.20 and earlier word their failure a second time. It is no column.
PRINTED_VERDICT_KEY = "printed verdict"
# The key of a row that holds what ``collect_convergence_notices`` returns, if anything. It is no column.
CONVERGENCE_NOTICES_KEY = "notices on convergence"
# The key of a row that lists its run's other notices, if there are any. It is no column.
NOTICES_KEY = "notices of the run"
# The key of a row that maps each notice of its run to its name or None. It is no column.
NOTICE_NAMES_KEY = "names of the notices"
ATTRIBUTES_KEY = "digest of the attributes"  # only in the row of a run whose agents have read some


@dataclass(frozen=True, slots=True)
class SweepPlan:
    """The settings that all runs of a sweep share. They are sent to the worker processes.

    Attributes:
        source: the scenario's path or name.
        overrides: the ``--set`` overrides, applied to every cell.
        lockstep: whether to run without a network.
        gain: whether to search each run for the largest gain from a false input.
        curves: whether each row also holds its run's error curve.
        inputs: the files as they were when the sweep began, or None to read them for each run.
        copies_script: whether each run gets a copy of a script's code, as it does with drawn graphs.
        sent: whether each row also holds the totals of what a protocol function sent.
        literal_texts: the ``key=value`` of the overrides and the grid whose values were strings in Python.
            They identify the sweep without quotes, but stay text whatever they spell.
        ignored_notices: the names in ``notices.ignore``, which the scenarios of the runs lack.
        to_tolerance: whether to record the runs of consensus for ``rounds_to_tolerance``, which takes time.
        metrics: as in ``InlineScenario``, for the run at hand.
        variables: how the runs treat the variables that all their agents have in common.
    """

    source: SweepSource
    overrides: tuple[str, ...]
    lockstep: bool
    gain: bool = False
    curves: bool = False
    inputs: InputSnapshot | None = field(default=None, compare=False, repr=False)
    copies_script: bool = False
    sent: bool = False
    literal_texts: frozenset[str] = frozenset()
    ignored_notices: tuple[str, ...] = ()
    to_tolerance: bool = False
    metrics: str | None = None
    variables: SweepVariables = field(default_factory=SweepVariables, compare=False)

    @property
    def settings(self) -> tuple[str, ...]:
        """The ``key=value`` strings that override scenario settings in every run of the sweep."""
        return quote_literal_texts(self.overrides, self.literal_texts)

    @property
    def _execution(self) -> _limits.ExecutionMode:
        return _limits.ExecutionMode("lockstep" if self.lockstep else "virtual", recorded=False)


def list_result_columns(loaded: LoadedScenario) -> set[str]:
    """Return the names that neither a key of the grid nor a number of the user's may have."""
    absent = MECHANISM_METRICS if loaded._runs_function else ()
    return {*RESULT_COLUMNS, *loaded.family.measures}.difference(absent)


def make_empty_row() -> MetricsRow:
    """Return the entries that every row has, as they stand until its run has given a result."""
    metrics = [name for name in METRICS if name not in MECHANISM_METRICS]
    return {**dict.fromkeys((*metrics, *STATUS_COLUMNS)), "kept": False}


def load_cell(plan: SweepPlan, cell: SweepCell) -> LoadedScenario:
    """Load the scenario with one combination of parameter values and a seed.

    Raises:
        InputChanged: if a module or a file in ``include`` is not as it was when the sweep began.
    """
    with use_snapshot(plan.inputs), _limits.enforce_limits_on_load(plan._execution, again=True):
        # A stored row does not depend on [notices], so that a sweep can resume with other settings.
        return load_cell_scenario(plan.source, plan.settings, cell, plan.literal_texts, ["notices={}"])


def run_cell(plan: SweepPlan, cell: SweepCell, stopped: Callable[[], bool] = lambda: False) -> MetricsRow:
    """Run the scenario for one combination of parameter values and a seed, and return a row of metrics. An
    exception from the run is stored in the row's ``error`` column.

    Returns:
        The ``METRICS``, ``kept`` (whether the run ended and all checks passed), ``verdict``, ``error`` and
            the scenario's ``hash``.
    Raises:
        Interrupted: if ``stopped()`` becomes true.
        KeyboardInterrupt: at Ctrl-C, also if the run has caught it or turned it into another error.
        InputChanged: as for ``load_cell``.
    """
    row = make_empty_row()
    if plan.curves:
        row[CURVE_ERROR] = None  # so that a run which has none is not repeated for it
    if plan.sent:
        row |= dict.fromkeys(SENT_METRICS)
    notices: list[str] = []
    began = time.process_time()
    outside_run = WARN_AT_ONCE.set(partial(_log_with_cell, plan, cell))
    try:
        with reveal_interrupt() as is_interrupted:
            loaded = load_cell(plan, cell)
            row["hash"] = loaded.hash
            if not loaded._runs_function:
                row |= dict.fromkeys((*MECHANISM_METRICS, *loaded.family.measures))
            notices += list_input_notices(loaded)
            with plan.variables.renew(loaded):
                result = _enter_metrics(
                    row, loaded, plan, lambda: stopped() or is_interrupted(), notices.append
                )
            _enter_verdict(row, loaded, result)
        # The verdict names what the run has not checked.
        gaps = [notice for notice in result.notices if name_of(notice) == "not-checked"]
        notices = [notice for notice in notices if notice not in gaps]
    except Interrupted, InputChanged:
        raise
    except TakenMetricName as error:
        row |= {"error": str(error), STOP_KEY: True}
    except MemoryError:
        row["error"] = f"out of memory; {_limits.MEMORY_ADVICE}"
    except Exception as error:
        # Record any error in this run's result row, so that the rest of the sweep still runs.
        name = "" if isinstance(error, UserError) else f"{type(error).__name__}: "
        row["error"] = blank_control_characters(f"{name}{error}")
    finally:
        WARN_AT_ONCE.reset(outside_run)
    _store_notices(row, notices)
    row["cpu_seconds"] = time.process_time() - began
    return row


def _enter_metrics(
    row: MetricsRow,
    loaded: LoadedScenario,
    plan: SweepPlan,
    stopped: Callable[[], bool],
    warn: Callable[[str], None],
) -> Result:
    """Run a scenario, enter in its row the metrics that the plan asks for, and return the result."""
    if loaded._expected is not None:
        row[EXPECTED_COLUMN] = True
    if plan.curves and (sample := count_sample(loaded)):
        row[SAMPLE_COLUMN] = sample[0]
    gain = plan.gain and "gain" not in loaded.family.measures
    measure = partial(measure_scenario, loaded, lockstep=plan.lockstep, gain=gain, stopped=stopped)
    counts = (plan.to_tolerance or plan.curves) and loaded.family._counts_to_tolerance(loaded)
    needs_rows = plan.curves or plan.sent or counts
    with open_temporary_record() if needs_rows or _always_counts_sent(loaded) else nullcontext() as temporary:
        with _keep_source_valid(plan.source), _note_read_attributes(row, loaded):
            if temporary is None:
                result, metrics = measure(warn=warn)
            else:
                measure = partial(measure, only_costs=not needs_rows)
                result, metrics = _measure_with_record(measure, temporary, loaded, plan, row, warn)
        _require_whole_record(result)
        if loaded._runs_function:
            metrics = {name: x for name, x in metrics.items() if name not in MECHANISM_METRICS}
        record = SweptRecord(temporary if plan.curves else None, loaded, result)
        if plan.metrics is not None:
            compute = import_object(plan.metrics)
            with plan.variables.show_to_metrics(loaded, compute):
                metrics |= record.compute_metrics(compute, {*list_result_columns(loaded), *metrics, *row})
        record.warn_of_unused_vectors(warn)
    row |= metrics | _name_method(result)
    if counts or plan.to_tolerance:
        row.setdefault("rounds_to_tolerance", result.numbers.get("rounds_to_tolerance"))
    if isinstance(loaded.family, BareProtocol):
        row[RETURNED_KEY] = digest_returned_values(result)
    if loaded._expected is not None and (sample := result.numbers.get(AGENT_SAMPLE)):
        row[SAMPLE_COLUMN] = sample[0]
    return result


def _name_method(result: Result) -> dict[str, str]:
    """Return the entry that says how the agents of goods have reached their equilibrium."""
    if not {"contraction_bound", "norm"} <= result.numbers.keys():  # only goods have both, also with VCG
        return {}
    return {METHOD_COLUMN: "price-search" if result.numbers.get("price_search") else "best-response"}


def _enter_verdict(row: MetricsRow, loaded: LoadedScenario, result: Result) -> None:
    """Enter in a row the wording of a run's verdict, and the notices that bear on it."""
    label_notices(row, [x for x in result.notices if x not in loaded.notes])
    if loaded._runs_function and (by_subject := collect_convergence_notices(result.numbers)):
        row[CONVERGENCE_NOTICES_KEY] = by_subject
    if (verdict := summarise_verdict(result)).is_inconclusive:
        row[INCONCLUSIVE_KEY] = str(verdict)
        row[VERDICT_CASE_KEY] = "gap" if verdict.has_gap else None


@contextmanager
def _note_read_attributes(row: MetricsRow, loaded: LoadedScenario) -> Iterator[None]:
    before = READS.total()
    try:
        yield
    finally:  # an error may come from them too
        if READS.total() > before:
            row[ATTRIBUTES_KEY] = loaded._attributes_digest


def _log_with_cell(plan: SweepPlan, cell: SweepCell, notice: str) -> None:
    if name_of(notice) not in plan.ignored_notices:
        log_notice(reword(notice, f"{cell._label}: {notice}"))


def list_input_notices(loaded: LoadedScenario) -> list[str]:
    """Return the notices from loading a scenario, without its path, which differs between machines."""
    folder = f"{loaded.path.parent.absolute()}{os.sep}"
    texts = (x.removeprefix(f"{loaded.path}: ").removeprefix(f"{loaded.path.name}: ") for x in loaded.notes)
    return [reword(note, text.replace(folder, "")) for note, text in zip(loaded.notes, texts, strict=True)]


def _keep_source_valid(source: SweepSource) -> AbstractContextManager[None]:
    """Return a context after which the next run still finds the scenario's files, if it has any."""
    if isinstance(source, str):
        return keep_path_valid(Path(source)) if Path(source).exists() else nullcontext()
    return keep_path_valid(source.path) if '"file":' in source.text else nullcontext()


def _store_notices(row: MetricsRow, notices: Sequence[str]) -> None:
    """Enter those notices in a row that it does not yet have among those on convergence."""
    on_convergence = row.get(CONVERGENCE_NOTICES_KEY, {}).values()
    others = [notice for notice in notices if notice not in on_convergence]
    if others:
        row[NOTICES_KEY] = list(dict.fromkeys(others))
    label_notices(row, others)


def label_notices(row: MetricsRow, notices: Sequence[str]) -> None:
    """Enter in a row the names of these notices."""
    row[NOTICE_NAMES_KEY] = row.get(NOTICE_NAMES_KEY, {}) | {text: name_of(text) for text in notices}


def list_labelled_notices(row: MetricsRow) -> list[Notice]:
    """Return the notices that ``label_notices`` has entered in a row."""
    return [Notice(name, text) for text, name in row.get(NOTICE_NAMES_KEY, {}).items()]


def _require_whole_record(result: Result) -> None:
    """Raise ``UserError`` if the run could not write the temporary record from which some metrics come."""
    if any(name_of(notice) == "incomplete-record" for notice in result.notices):
        raise UserError(
            f"the run's record could not be written in {tempfile.gettempdir()}; free some space there or set "
            f"TMPDIR, and repeat the sweep with {spell_option('again', True)}"
        )


def _always_counts_sent(loaded: LoadedScenario) -> bool:
    """Return whether a run's row has ``sent.messages`` even if the sweep does not ask for it."""
    return loaded._runs_function and not loaded._has_async_agents


def _measure_with_record(
    measure: Callable[..., tuple[Result, MetricsRow]],
    temporary: TemporaryRecord,
    loaded: LoadedScenario,
    plan: SweepPlan,
    row: MetricsRow,
    warn: Callable[[str], None],
) -> tuple[Result, MetricsRow]:
    """Call ``measure``, and enter the planned totals and curves in ``row``. A failed run has curves too."""
    from vicinal._studies.sweep.running.curves import extract_curves

    mode = "lockstep" if plan.lockstep else "virtual"
    try:
        result, metrics = measure(record_in=temporary, warn=warn)
    except RunFailed:
        if plan.curves:
            row |= extract_curves(temporary, loaded, None, mode, warn)
        raise
    if plan.curves:
        row |= extract_curves(temporary, loaded, result, mode, warn)
    costs = temporary.costs
    if plan.sent or _always_counts_sent(loaded):
        row["sent.messages"] = None if costs is None else int(costs.messages.sum())
    if plan.sent and costs is not None:
        row["sent.bytes"] = int(costs.bytes.sum())
    elif plan.sent:
        warn("sent.messages and sent.bytes need a protocol function; use messages and bytes")
    return result, metrics
