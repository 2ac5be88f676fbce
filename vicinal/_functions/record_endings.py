"""Say why an agent's rows end early. Only its report tells NaN from absence, or returning from silence."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._functions.estimate_errors import ENDS_NOT_FINITE
from vicinal.interface.errors import format_name_list
from vicinal.node._values.plain import holds_infinity

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.interface.game import FinishedRun


def count_own_rounds(run: FinishedRun) -> dict[str, int]:
    """Return each agent's rounds, without those in which it only waited for the others to return."""
    totals = {i: component.rounds or 0 for component in run.components for i in component.agents}
    totals.update(run._rounds)
    return {i: totals[i] - result.get("waited", 0) for i, result in run.results.items()}


def find_not_finite_endings(run: FinishedRun) -> dict[str, dict[str, int | None]]:
    """Return measurement -> agent at which it ends as NaN or infinity -> its last round in the record."""
    reporters: dict[tuple[str, str], list[str]] = {}
    for agent, result in run.results.items():
        for name, entry in result.get(ENDS_NOT_FINITE, {}).items():
            reporters.setdefault((name, entry), []).append(agent)
    if run.record is None or not reporters:
        return {}
    totals = count_own_rounds(run)
    endings: dict[str, dict[str, int | None]] = {}
    unreached: list[tuple[str, str]] = []
    for (name, entry), agents in sorted(reporters.items()):
        rounds, values, recorded_agents = run.record.series(entry)
        if not rounds.size:  # it was never measured, so no number or curve can be stale
            continue
        has_row = dict(zip(recorded_agents, ~np.isnan(values.T), strict=True))
        for agent in sorted(agents):
            finite = rounds[has_row.get(agent, slice(0))]
            if not finite.size and holds_infinity(run.results[agent].get("value_types")):
                unreached.append((name, agent))
            # An agent that has resumed from a snapshot has forgotten its earlier gaps.
            elif not run.results[agent].get("resumed") or _is_last_gap_longest(finite, totals[agent]):
                endings.setdefault(name, {})[agent] = int(finite[-1]) if finite.size else None
    # Where infinity is the answer, as at a node that no path reaches, it is no reason for a notice. But one
    # that is given anyway must name all.
    for name, agent in unreached:
        if name in endings:
            endings[name][agent] = None
    return {name: dict(sorted(agents.items())) for name, agents in endings.items()}


def _is_last_gap_longest(rounds: NDArray[np.int64], total: int) -> bool:
    gaps = np.diff(rounds, prepend=-1, append=total - 1)
    return bool(gaps[-1] > gaps[:-1].max(initial=0))


def describe_not_finite_endings(numbers: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield each measurement that ends as NaN or infinity with its notice, given a result's numbers."""
    for name, last_rounds in numbers.get(ENDS_NOT_FINITE, {}).items():
        agents = [
            f"{agent} (never finite)" if last is None else f"{agent} (last finite in round {last})"
            for agent, last in last_rounds.items()
        ]
        notice = (
            f"record[{name!r}] ends as NaN or infinity at agent {format_name_list(agents)}; numbers and "
            "curves keep the latest finite value. If NaN stands for a missing value, record None instead"
        )
        yield name, notice
