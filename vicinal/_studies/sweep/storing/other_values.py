"""Keep track of the rows that other processes have computed with other values of the user's variables.

Those processes import the user's modules again, and so lack what the script has set in them. Each of their
rows lists such variables under ``DIFFERENCES_KEY``.
"""

import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal._caller.scripts.changed_variables import list_changed_variables
from vicinal._caller.scripts.sources import list_names_in_targets
from vicinal._caller.user_code.user_state import list_scenario_agent_code
from vicinal._studies.sweep.options import DIFFERENCES_KEY
from vicinal._studies.sweep.storing.identity import StaleSweep
from vicinal.interface.errors import format_name_list
from vicinal.node._shared_state.variables import AgentCode

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.running.cell import MetricsRow
    from vicinal.topologies import LoadedScenario


def list_changed_judging_variables(variants: Sequence[LoadedScenario], metrics: object) -> list[str]:
    """Return the labels of the modules' variables that the script has changed, and that ``metrics``, an
    expected answer or a condition reads. The workers themselves compare those of the agents.
    """
    paths = {path for loaded in variants for path in loaded._user_code_paths()}
    paths -= {path for loaded in variants for path in list_scenario_agent_code(loaded)}
    functions = [] if metrics is None else [getattr(metrics, "func", metrics)]  # it may be a partial
    read = AgentCode(sorted(paths), functions).list_variables()
    variables = {(x.module, x.path[0]) for x in read if x.module != "__main__" and x.module in sys.modules}
    return [f"{module}.{name}" for module, name in list_changed_variables(variables)]


def require_scripts_values(directory: Path, rows: Mapping[SweepCell, MetricsRow]) -> None:
    """Raise ``StaleSweep`` if a stored run lacked a value which the script assigns. The sweep must run in
    this process, which has that value.
    """
    labels = _list_differences(rows.values())
    assigned = list_names_in_targets(vars(sys.modules["__main__"])) if labels else set()
    if lacking := [label for label in labels if label.rpartition(".")[2] in assigned]:
        raise StaleSweep(
            directory,
            f"whose runs in other processes lacked your script's value of {format_name_list(lacking)}",
        )


def _list_differences(rows: Iterable[MetricsRow]) -> list[str]:
    return sorted({label for row in rows for label in row.get(DIFFERENCES_KEY, ())})
