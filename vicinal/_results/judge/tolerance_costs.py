"""Add to a result the bytes and the seconds that its run needed to reach the tolerance."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal._functions.estimate_errors import EstimateComparison
from vicinal._results.record.measurements.costs import read_total_costs
from vicinal._results.record.run_files.timeline import find_record_clock

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._functions.agent_errors import AgentErrors
    from vicinal._results.judge.result import Result
    from vicinal._results.record.measurements.costs import Costs
    from vicinal._results.record.run_files.timeline import RecordClock
    from vicinal.interface._run_data.record import Record
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


def add_costs_to_tolerance(
    result: Result,
    loaded: LoadedScenario,
    record: Record | None,
    directory: Path | None,
    costs: Costs | None = None,
) -> None:
    """Set ``bytes_to_tolerance`` and ``seconds_to_tolerance`` in the numbers of a run that has met its
    expected answer, as far as its record and the files beside it in ``directory`` tell them. ``costs``
    stands in for the file of costs.
    """
    numbers = result.numbers
    if loaded._expected is None or record is None or directory is None:
        return
    comparison = EstimateComparison.of_result(numbers)
    if comparison is None or numbers["error"] is None or numbers["error"] > numbers["tolerance"]:
        return
    if "mismatch" in numbers:
        return
    rounds = numbers["rounds_to_tolerance"]
    if rounds is not None and (costs := costs or read_total_costs(directory)) is not None:
        numbers["bytes_to_tolerance"] = int(costs.sent_until(np.array([rounds - 1]))[1][0])
    clock = find_record_clock(directory, result.mode, loaded._tick_seconds, record)
    if clock is None or numbers.get("estimate_mismatch"):
        return
    if rounds is None:
        errors = comparison.measure(record)
        if not errors.agents:
            return
        settled = errors.find_settling_rounds(numbers["tolerance"])
        seconds = None if settled is None else _find_last_second(record, clock, settled)
    elif len(result.components) > 1:
        last_rounds = _find_last_rounds(comparison.measure(record), result, loaded.spec.record.every)
        seconds = None if last_rounds is None else _find_last_second(record, clock, last_rounds)
    else:
        seconds = _find_end_of_round(record, clock, rounds - 1)
    if seconds is None:  # only the return values are within the tolerance
        is_on_same_clock = clock.kind == "virtual" and not clock.tick
        seconds = (
            result.seconds if is_on_same_clock else numbers.get("ended_at", clock.date_rows(record).max())
        )
    numbers["seconds_to_tolerance"] = float(seconds)


def clear_counts_to_tolerance(result: Result, loaded: LoadedScenario) -> None:
    """Take back the counts of a result whose record may lack any rounds. They could be far too large or
    too small.
    """
    if loaded._expected is None and not loaded.family._counts_to_tolerance(loaded):
        return
    numbers = result.numbers
    for name in numbers.keys() & {"rounds_to_tolerance", "bytes_to_tolerance", "seconds_to_tolerance"}:
        numbers[name] = None
    for name in ("proven_rounds_to_tolerance", "rounds_until_settled"):
        numbers.pop(name, None)


def _find_last_rounds(errors: AgentErrors, result: Result, every: int) -> dict[str, int] | None:
    """Return for each agent the round at whose end its own component is within the tolerance.

    Components have no common rounds, so one's count says nothing about another's time. Return None if some
    component gets there only with its return values.
    """
    positions = {agent: k for k, agent in enumerate(errors.agents)}
    last_rounds: dict[str, int] = {}
    for component in result.components:
        if columns := [positions[agent] for agent in component.agents if agent in positions]:
            count = errors.select(columns).count_rounds(result.numbers["tolerance"], every)
            if count is None:
                return None
            last_rounds |= dict.fromkeys(component.agents, count - 1)
    return last_rounds


def _find_end_of_round(record: Record, clock: RecordClock, wanted: int) -> float | None:
    """Return the second at which the last agent ended a round, or None if that round was not recorded."""
    ends = []
    for piece in record._scan():
        rounds, seconds = clock.date_rounds(piece)
        ends += seconds[rounds == wanted].tolist()
    return max(ends, default=None)


def _find_last_second(record: Record, clock: RecordClock, rounds: Mapping[str, int]) -> float:
    """Return the second by which each of some agents had recorded its own round."""
    wanted = np.array([rounds.get(agent, -1) for agent in record.agents])
    seconds: list[float] = []
    for piece in record._scan():
        is_wanted = (piece.round == wanted[piece.agent]) & (piece.epoch == piece.epoch.max())
        seconds += clock.date_rows(piece)[is_wanted].tolist()
    return max(seconds)
