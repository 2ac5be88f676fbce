"""One run of a sweep in a form that another machine can execute.

The command loads each scenario itself, and sends what a run directory would store: the resolved scenario and
the user's files. Graphs and tables are then part of the scenario, wherever their files lie.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from vicinal._studies.sweep.planning.grid import SweepCell
from vicinal._studies.sweep.running.cell import label_notices, list_input_notices, run_cell
from vicinal._studies.sweep.running.worker_code import WorkerCode
from vicinal.node._user_code.global_generators import seed_for_run

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.running.cell import MetricsRow, SweepPlan
    from vicinal.node._user_code.script_copy import ScriptCopy
    from vicinal.topologies import LoadedScenario

_SCENARIO_FILE = "resolved.json"  # the user's files cannot have this name


@dataclass(frozen=True, slots=True)
class RunRequest:
    """A resolved scenario, and what to measure in its run.

    Attributes:
        plan: the sweep's plan, without its scenario, overrides and files.
        scenario: the resolved scenario, as JSON text.
        seed: the scenario's seed.
        original_paths: the name of each file in the worker's folder -> its path on the user's machine.
        input_notices: those from loading the scenario, which its resolved form may not give.
        own_code: as in ``Draw``.
        entries: further entries for the row.
    """

    plan: SweepPlan
    scenario: str
    seed: int
    original_paths: Mapping[str, str]
    input_notices: tuple[str, ...] = ()
    own_code: ScriptCopy | None = None
    entries: MetricsRow = field(default_factory=dict)

    @classmethod
    def from_scenario(cls, plan: SweepPlan, loaded: LoadedScenario) -> RunRequest:
        """Return the request for a scenario that was loaded with a cell's values and seed."""
        paths = {name: str(path.resolve()) for name, path in loaded._bundle.paths.items()}
        return cls(
            replace(plan, source="", overrides=(), inputs=None),
            json.dumps(loaded.resolved()),
            loaded.spec.seed,
            paths | {_SCENARIO_FILE: str(loaded.path)},
            tuple(list_input_notices(loaded)),
        )

    def run(self, folder: Path) -> MetricsRow:
        """Run the scenario in a folder that holds the user's files, and return its row."""
        path = folder / _SCENARIO_FILE
        path.write_text(self.scenario, encoding="utf-8")
        with WorkerCode(self.own_code).prepare_run():
            seed_for_run(self.seed)
            row = run_cell(replace(self.plan, source=str(path)), SweepCell((), self.seed)) | self.entries
        label_notices(row, self.input_notices)
        return {key: self._restore_paths(x, folder) if isinstance(x, str) else x for key, x in row.items()}

    def _restore_paths(self, message: str, folder: Path) -> str:
        """Make a message name the user's own files instead of their copies."""
        for name in sorted(self.original_paths, key=len, reverse=True):  # one name may start with another
            message = message.replace(str(folder / name), self.original_paths[name])
        return message
