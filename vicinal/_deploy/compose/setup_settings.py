"""The file ``setup.json``, from which a self-contained Compose project generates its secrets."""

import json
import shlex
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

from vicinal._caller.request import load_scenario as given
from vicinal._deploy.compose.plan import plan_deployment
from vicinal._results.record.run_files.files import read_json
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._deploy.compose.plan import DeploymentPlan
    from vicinal.topologies import LoadedScenario

SETUP_FILE = "setup.json"
_REGENERATE = "regenerate the project with `vicinal compose --self-contained` and its other options"


@dataclass(frozen=True, slots=True)
class SetupSettings:
    """The arguments with which a self-contained project was generated.

    Attributes:
        scenario: the scenario file, relative to the project directory.
        overrides, seed, hosts, days: the values of ``--set``, ``--seed``, ``--hosts`` and ``--days``.
        layout: the options and properties that compose.yaml depends on, from ``compose_file_settings``.
        options: all further options of the command, each with its value, as in the project directory. It is
            None in projects from before version 0.13.
    """

    scenario: str
    overrides: Sequence[str]
    seed: int | None
    hosts: int | None
    days: int
    layout: dict[str, Any]
    options: Sequence[str] | None = None

    def to_json(self) -> str:
        """Return the contents of the settings file."""
        return json.dumps({"format": 1, **asdict(self)}, indent=1) + "\n"

    @classmethod
    def read(cls, project: Path) -> SetupSettings:
        """Read a project's settings file, or raise ``UserError``."""
        match read_json(project / SETUP_FILE, "settings file"):
            case {
                "format": 1,
                "scenario": str(scenario),
                "overrides": list(overrides),
                "seed": int() | None as seed,
                "hosts": int() | None as hosts,
                "days": int(days),
                "layout": dict(layout),
                **optional,
            }:
                if isinstance(options := optional.get("options"), list | None):
                    return cls(scenario, overrides, seed, hosts, days, layout, options)
        raise UserError(f"{project / SETUP_FILE}: expected settings in format 1; {_REGENERATE}")

    def load_scenario_and_plan(self, project: Path) -> tuple[LoadedScenario, DeploymentPlan]:
        """Load the project's scenario and plan its deployment.

        Raises:
            UserError: if the scenario is invalid, or was edited so that compose.yaml no longer fits it.
        """
        loaded = given.load_user_scenario(project / self.scenario, self.overrides, self.seed)
        hosts = self.hosts and min(self.hosts, len(loaded.agents))
        plan = plan_deployment(
            loaded, hosts, None, page="page" in self.layout, reader="reader" in self.layout
        )
        for key, value in compose_file_settings(plan).items():
            if value != self.layout.get(key):
                raise UserError(
                    f"{self.scenario}: compose.yaml was written for other {key}; {self._describe_remedy()}"
                )
        return loaded, plan

    def _describe_remedy(self) -> str:
        if self.options is None:
            return _REGENERATE
        command = ["vicinal", "compose", self.scenario, "--out", ".", "--self-contained", *self.options]
        return f"with vicinal installed, run this in the project's folder: {shlex.join(command)}"


def compose_file_settings(plan: DeploymentPlan) -> dict[str, object]:
    """Return the settings of a deployment plan that are written into compose.yaml. Changing any of them
    requires generating that file again.
    """
    return {
        "agents": [host.service for host in plan.seats],
        "recovery settings": {"restart": plan.restart},
        "faults": {"broker": plan.harm.broker} if plan.harm else None,
        **({"array files": True} if plan.arrays else {}),
        **({"page": True} if plan.page else {}),
        **({"reader": True} if plan.reader else {}),
    }
