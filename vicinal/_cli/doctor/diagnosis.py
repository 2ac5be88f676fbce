"""The result type of the diagnostics in ``vicinal doctor``."""

from dataclasses import dataclass
from typing import Literal

# The status of a checked component. ``broken`` means that runs will fail, ``poor`` that runs will be slow or
# sometimes fail, and ``absent`` that an optional component is missing.
DiagnosisStatus = Literal["ok", "poor", "absent", "broken"]


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """The result of one diagnostic.

    Attributes:
        name: the component that was checked.
        verdict: the component's status.
        found: the observed value, with its unit.
        todo: the remedy, or the purpose of a missing optional component; empty if no action is needed.
        command: the command that installs what is missing, if pip can do that.
    """

    name: str
    verdict: DiagnosisStatus
    found: str
    todo: str = ""
    command: str = ""

    def to_json(self) -> dict[str, str]:
        """Return the finding for ``--json``, whose ``todo`` ends with the command."""
        todo = ": ".join(part for part in (self.todo, self.command) if part)
        return {"name": self.name, "verdict": self.verdict, "found": self.found, "todo": todo}
