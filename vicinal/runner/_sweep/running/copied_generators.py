"""Fail the runs that only seem to be several trials, because each drew from a new copy of one generator."""

from __future__ import annotations

import itertools
import random
import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.errors import format_name_list
from vicinal.node._shared_state.variables import AgentCode
from vicinal.runner._record.run_files.stored_notices import read_stored_notice
from vicinal.runner._sweep.running.cell import INCONCLUSIVE_KEY, NOTICES_KEY
from vicinal.runner._sweep.running.idle_rules import have_equal_outcomes
from vicinal.runner._user_code.user_state import list_scenario_agent_code

if TYPE_CHECKING:
    from vicinal.runner._sweep.planning.grid import SweepCell
    from vicinal.runner._sweep.running.cell import MetricsRow
    from vicinal.topologies import LoadedScenario

_GENERATORS = (random.Random, np.random.Generator, np.random.RandomState)


def fail_repeated_draws(
    done: Mapping[SweepCell, MetricsRow], cells: Sequence[SweepCell], variants: Sequence[LoadedScenario]
) -> None:
    """Fail, in memory, each combination whose seeds gave one outcome from a generator of the script."""
    paths = sorted({path for loaded in variants for path in list_scenario_agent_code(loaded)})
    variables = AgentCode(paths).list_variables()
    generators = {x.label for x in variables if x.module == "__main__" and isinstance(x.value, _GENERATORS)}
    for _, of_combination in itertools.groupby(cells if generators else (), lambda cell: cell.values):
        rows = [done[cell] for cell in of_combination if cell in done]
        used = sorted(generators & _list_changed_variables(rows[0])) if len(rows) > 1 else []
        if used and have_equal_outcomes(rows, len(rows)):
            verdict = (
                "all seeds drew the same numbers, because each run gets a new copy of "
                f"{format_name_list(used)}; draw from config.random or node.random"
            )
            for row in filter(lambda row: row["kept"], rows):
                row |= {"kept": False, "verdict": verdict}
                row.pop(INCONCLUSIVE_KEY, None)


def _list_changed_variables(row: MetricsRow) -> set[str]:
    """Return the variables that a run's notice says the agents have changed, among a few other words."""
    texts = (x for x in row.get(NOTICES_KEY, ()) if read_stored_notice(x).case == "changed-variables")
    return {word for text in texts for word in re.findall(r"[\w.]+", text.partition(", which")[0])}
