"""What ``open_run`` returns for a run that has failed, was killed, or is still in progress."""

from dataclasses import asdict, dataclass, field, fields
from html import escape
from typing import TYPE_CHECKING, Any

from vicinal._base.control_characters import blank_control_characters
from vicinal._base.spelling import format_count, shorten_to_headline
from vicinal._results.judge.result import Result
from vicinal._results.judge.stored_verdict import StoredVerdict
from vicinal._results.record.run_files.directory import read_json_object
from vicinal.errors import UserError
from vicinal.interface.checks import Check
from vicinal.node.protocol._rules.churn import find_churn

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._caller.request.keywords import FrameLibrary, RowKind
    from vicinal.interface.legend import Quantity
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

_WHAT_REMAINS = 'to_frame(of="record") and plot() show what it has recorded'


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class UnfinishedResult(Result):
    """A run without an outcome. It has not passed, and its ``rounds`` are those that it has recorded.

    Messages, bytes and seconds are known only at the end of a run, so these counts are 0.

    Attributes:
        reason: why it has no outcome, such as "failed: " and the error.
        traceback: that of the error through the user's code, or "".
    """

    reason: str
    traceback: str = field(default="", compare=False)

    def __repr__(self) -> str:
        headline = shorten_to_headline(self.verdict)
        return f"<{self.scenario}: {format_count(self.agents, 'agent')}, {headline}; {self.run_dir}>"

    def _repr_html_(self) -> str:
        return f"<pre>{escape(self.report())}</pre>"

    def report(self) -> str:
        """Return why the run has no outcome, and where its record is."""
        paragraphs = [
            f"{self.scenario}: {self.verdict}",
            self.traceback.rstrip(),
            f"record: {self.run_dir}\n{_WHAT_REMAINS}",
        ]
        return blank_control_characters("\n\n".join(filter(None, paragraphs)) + "\n")

    def to_frame(
        self, library: FrameLibrary | None = None, *, of: RowKind = "agent", start: bool = False
    ) -> Any:
        """Do as ``Result.to_frame``, for the record or the traced messages."""
        self._require_recorded_rows(of)
        return super().to_frame(library, of=of, start=start)

    def to_csv(self, path: str | Path | None = None, *, of: RowKind = "agent") -> str:
        """Do as ``Result.to_csv``, for the record or the traced messages."""
        self._require_recorded_rows(of)
        return super().to_csv(path, of=of)

    def _require_recorded_rows(self, row_kind: RowKind) -> None:
        if row_kind not in ("record", "messages"):
            raise UserError(f'{self.run_dir}: the run is unfinished, so it has no outcome; use of="record"')

    def __getattr__(self, name: str) -> Any:
        if name in ("passed", "numbers") or name.startswith("_"):
            return super().__getattr__(name)
        if name in ("churn", "present") and "churn" in self.numbers:
            return super().__getattr__(name)
        raise AttributeError(f"an unfinished run has no {name!r}; {_WHAT_REMAINS}")

    def __dir__(self) -> list[str]:
        return [name for name in object.__dir__(self) if name.startswith("_") or hasattr(self, name)]

    def _list_checks_with_ids(self) -> list[Check]:
        return [Check("finished", "fail", None, None, "a run must finish", f"the run {self.reason}", "no")]

    @property
    def quantities(self) -> list[Quantity]:
        """None, because they are final values."""
        return []

    @property
    def outcome_table(self) -> None:
        """None, because there is no outcome."""


def mark_as_unfinished(placeholder: Result, loaded: LoadedScenario, directory: Path) -> UnfinishedResult:
    """Return the result of a stored run without a ``result.json``, given what its record tells of it."""
    failure = read_json_object(directory / "failed.json") if (directory / "failed.json").is_file() else None
    reason = "is in progress or was killed" if failure is None else f"failed: {failure.get('error')}"
    # The rounds that a world has taken are known only at the end.
    has_own_rounds = loaded.spec.mechanism.name == "protocol" and not loaded._worlds
    churn = find_churn(loaded.rules.get("links"), loaded.spec.seed) if has_own_rounds else None
    known = {member.name: getattr(placeholder, member.name) for member in fields(Result) if member.init}
    known |= {
        "run_dir": str(directory),
        "nodes": loaded.nodes,
        "numbers": {"churn": asdict(churn)} if churn else {},
        "_stored_verdict": StoredVerdict(False, f"unfinished, because the run {reason}", ()),
    }
    return UnfinishedResult(**known, reason=reason, traceback=str((failure or {}).get("traceback", "")))
