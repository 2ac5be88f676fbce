"""Lend the record of a run to the function ``metrics`` of its sweep, and keep the curves that it returns."""

from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._results.record.measurements.parquet import read_record
from vicinal._studies.sweep.running.own_metrics import OwnCurve, TakenMetricName
from vicinal._studies.sweep.running.recorded_columns import VALUES_PREFIX
from vicinal.errors import UserError

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal._results.record.recording.temporary_record import TemporaryRecord
    from vicinal.interface._run_data.record import Integers, Record, Vector
    from vicinal.topologies import LoadedScenario


class SweptRecord:
    """The record of a finished run. Nothing is read or converted unless the user's function asks for it.

    Args:
        temporary: holds the record, or is None if the sweep keeps no curves.
    """

    def __init__(self, temporary: TemporaryRecord | None, loaded: LoadedScenario, result: Result) -> None:
        self._temporary = temporary
        self._loaded = loaded
        self._result = result
        self._was_read = False

    def compute_metrics(
        self, function: Callable[[Result, Collection[str]], dict[str, Any]], taken: Collection[str]
    ) -> dict[str, Any]:
        """Return the columns from a bound ``compute_own_metrics``, with those of its curves.

        Raises:
            UserError: if the function fails, or a curve does not fit the run.
        """
        from vicinal._show.data_frame import SWEPT_RECORD

        before = SWEPT_RECORD.set(None if self._temporary is None else (self._result, self._list_columns))
        try:
            entries = function(self._result, taken)
        finally:
            SWEPT_RECORD.reset(before)
        own = {name: entry for name, entry in entries.items() if isinstance(entry, OwnCurve)}
        if not own:
            return entries
        if self._temporary is None:
            raise UserError(f"metrics: {next(iter(own))} is a list; a sweep keeps it only with curves=True")
        from vicinal._studies.sweep.running.curves import store_own_curves

        curves = {}
        for name, curve in own.items():
            if VALUES_PREFIX + name in taken:
                raise TakenMetricName(f"metrics: the agents record {name!r} too; choose another name")
            _, values = curves[name] = self._sort_by_round(name, curve)
            entries[name] = float(values[-1]) if values.size and not np.isnan(values[-1]) else None
        return entries | store_own_curves(self._temporary, self._loaded, self._result, curves)

    def warn_of_unused_vectors(self, warn: Callable[[str], None]) -> None:
        """Give a notice of recorded vectors, unless ``metrics`` has read the record."""
        if self._temporary is not None and self._loaded._runs_function and not self._was_read:
            from vicinal._studies.sweep.running.curves import describe_vectors

            if notice := describe_vectors(self._temporary.read_rows(), self._loaded):
                warn(notice)

    def _read_rows(self) -> Record:
        assert self._temporary is not None
        rows = self._temporary.rows
        return read_record(self._temporary.folder) if rows is None else rows

    def _list_columns(self, nodes: Mapping[str, Any], start: bool) -> dict[str, Any]:
        from vicinal._show.record_table import list_record_columns

        if start:
            raise UserError("start=True: a sweep's record begins with round 0; omit it")
        self._was_read = True
        return list_record_columns(self._read_rows(), nodes, self._loaded._tick_seconds)

    def _sort_by_round(self, name: str, curve: OwnCurve) -> tuple[Integers, Vector]:
        """Return a curve's rounds, or the numbers of its samples, in ascending order, and its values."""
        if curve.places is None:
            return self._find_rounds(name, curve.values.size), curve.values
        if self._may_be_by_agent(curve.places, curve.index_name):
            raise UserError(
                f"metrics: the keys of {name} are the agents; return a name and a number for each agent, "
                "or for a curve, add its other rounds with None"
            )
        places = curve.places / (self._loaded._tick_seconds or 1.0)
        rounds = places.round()
        last = max(self._result.rounds, int(self._read_rows().round.max(initial=0)))
        if not (np.allclose(places, rounds) and ((rounds >= -1) & (rounds <= last)).all()):
            unit = "the record's seconds" if self._loaded._tick_seconds else f"rounds, from -1 to {last}"
            raise UserError(f"metrics: the keys of {name} are not the run's; expected {unit}")
        order = np.argsort(rounds)
        return rounds[order].astype(np.int64), curve.values[order]

    def _may_be_by_agent(self, places: Vector, index_name: object) -> bool:
        """Return whether these keys are the agents' numbers, and nothing shows that they mean rounds."""
        if index_name in ("round", "seconds", "agent"):
            return index_name == "agent"
        keys = set(places.tolist())
        if keys != set(self._result.nodes.values()):
            return False
        return all(keys != set(rounds.tolist()) for rounds in self._list_usual_rounds())

    def _list_usual_rounds(self) -> list[Integers]:
        """Return the rounds of the record, of each recorded name, of the run, and of an empty curve."""
        record = self._read_rows()
        recorded = [np.unique(record.round[record.name == k]) for k in range(len(record.names))]
        return [np.unique(record.round), *recorded, np.arange(self._result.rounds), np.arange(0)]

    def _find_rounds(self, name: str, count: int) -> Integers:
        """Return the rounds of a list of this length: those of a recorded name, or all of them."""
        candidates = self._list_usual_rounds()
        fitting = {tuple(rounds.tolist()) for rounds in candidates if rounds.size == count}
        if len(fitting) != 1:
            raise UserError(
                f"metrics: {name} has {count} numbers, which does not tell their rounds, since the run has "
                f"{self._result.rounds} and its record {candidates[0].size}; return one for each round, or a "
                "dict or pandas Series by round"
            )
        return np.array(fitting.pop(), dtype=np.int64)
