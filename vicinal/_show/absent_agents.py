"""Who is absent under ``links.churn``, in the rounds as figures and the page number them."""

from typing import TYPE_CHECKING

import numpy as np

from vicinal._results.record.run_files.final_reports import REPORTS_FILE, read_all_final_reports
from vicinal.node.protocol._rules.churn import Churn, Presence, find_churn
from vicinal.node.protocol._rules.world import STEP_LENGTHS

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from pathlib import Path

    from numpy.typing import NDArray

    from vicinal.interface._run_data.record import Integers
    from vicinal.node.protocol._rules.world import StepLengths
    from vicinal.topologies import LoadedScenario


class AbsentAgents:
    """The absences of a run.

    Args:
        acting_rounds: the rounds that a world has taken, ascending. Nobody leaves or rejoins in them.
    """

    def __init__(self, churn: Churn, acting_rounds: Sequence[int] = ()) -> None:
        self._churn = churn
        self._acting_rounds = np.array(acting_rounds, np.int64)
        self._presences: dict[str, Presence] = {}

    def tabulate(self, agents: Iterable[str], rounds: Integers) -> NDArray[np.bool_]:
        """Return whether each agent (row) is absent in each of these rounds. Nobody is at the start, -1."""
        own_rounds = (rounds - np.searchsorted(self._acting_rounds, rounds)).clip(min=0)
        count = int(own_rounds.max(initial=0)) + 1
        rows = []
        for agent in agents:
            if agent not in self._presences:
                self._presences[agent] = Presence(self._churn, agent)
            rows.append(np.frombuffer(self._presences[agent].list_states(count), np.bool_)[own_rounds])
        return ~np.array(rows, np.bool_)


def read_churn(loaded: LoadedScenario) -> Churn | None:
    """Return a scenario's churn, or None if nobody ever leaves."""
    if loaded.spec.mechanism.name != "protocol":
        return None
    return find_churn(loaded.rules.get("links"), loaded.spec.seed)


def find_absent_agents(loaded: LoadedScenario, directory: Path | None) -> AbsentAgents | None:
    """Return a run's absences, or None without churn. With a world, they are known only once it has ended."""
    churn = read_churn(loaded)
    if churn is None:
        return None
    if not loaded._worlds:
        return AbsentAgents(churn)
    if directory is None or not (directory / REPORTS_FILE).is_file():
        return None
    for report in read_all_final_reports(directory, loaded.agents, some=True).values():
        if STEP_LENGTHS in report:
            return AbsentAgents(churn, _list_acting_rounds(report[STEP_LENGTHS]))
    return None


def _list_acting_rounds(step_lengths: StepLengths) -> list[int]:
    """Return the round of the first readings, and those of each step's actions and readings."""
    rounds = [0]
    for length, count in step_lengths:
        for _ in range(count):
            rounds += [rounds[-1] + length - 1, rounds[-1] + length]
    return rounds
