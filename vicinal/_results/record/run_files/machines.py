"""What a run's directory says about the machines of ``vicinal start``.

``meta.json`` has the key ``machines`` only for such a run. Its other versions are then the recorder's.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vicinal._results.record.run_files.directory import read_json_object
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from pathlib import Path

_SUMMARY_KEYS = ("python", "numpy", "platform", "steady_clock")


def summarise_machines(
    reports: Mapping[str, Mapping[str, Any]], code: Mapping[str, str]
) -> dict[str, dict[str, Any]]:
    """Return the entry ``machines`` of ``meta.json``, from the agents' final reports.

    Each agent's ``other_code`` has its digests of the files that differ from ``code``, the record's.
    """
    summaries = {}
    for agent, report in sorted(reports.items()):
        machine = report.get("machine", {})
        ran = machine.get("code", {})
        summaries[agent] = {key: machine.get(key) for key in _SUMMARY_KEYS}
        summaries[agent]["other_code"] = {n: ran[n] for n in code if ran.get(n, code[n]) != code[n]}
    return summaries


def read_meta_entry(directory: Path | None, key: str) -> Any:
    """Return an entry of ``meta.json``, or None if there is no such entry or file."""
    if directory is None or not (directory / "meta.json").is_file():
        return None
    return read_json_object(directory / "meta.json").get(key)


def list_unsteady_clocks(directory: Path | None) -> list[str]:
    """Return the agents whose rows were not all dated by one clock, because it was set or they rebooted."""
    machines = read_meta_entry(directory, "machines") or {}
    return [agent for agent, machine in machines.items() if not machine["steady_clock"]]


def describe_edited_code(directory: Path) -> str:
    """Name the files of which some agent had another version than the record, or return ""."""
    agents_by_file: dict[str, list[str]] = {}
    for agent, machine in (read_meta_entry(directory, "machines") or {}).items():
        for name in machine["other_code"]:
            agents_by_file.setdefault(name, []).append(agent)
    return "; ".join(
        f"agent {format_name_list(agents)} ran another {name} than the record holds"
        for name, agents in agents_by_file.items()
    )
