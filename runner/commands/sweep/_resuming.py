"""Find the stored sweep that the current command should resume, and restore that sweep's original
settings.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.runner.commands.sweep._released import RELEASED_CONTENT
from vicinal.runner.commands.sweep._source import load_source
from vicinal.runner.commands.sweep.finished_cells import (
    CELLS,
    FORMAT,
    MANIFEST,
    _read_cells,
    _read_manifest,
    identity,
    name_of,
)
from vicinal.runner.errors import UserError
from vicinal.topologies import ScenarioError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from vicinal.runner.commands.sweep.cell import SweepPlan
    from vicinal.runner.commands.sweep.finished_cells import SweepIdentity
    from vicinal.runner.commands.sweep.grid import Grid
    from vicinal.topologies import LoadedScenario


def resumed_plan(plan: SweepPlan, directory: Path | None) -> SweepPlan:
    """Make a resumed sweep keep its original settings, even if vicinal's defaults have changed since it
    started.

    Return ``plan`` with the version-dependent settings of the sweep stored in ``directory``, or unchanged if
    no sweep is stored there.
    """
    if directory is None or not (directory / MANIFEST).is_file():
        return plan
    stored = _read_manifest(directory / MANIFEST)
    return replace(plan, defaults=stored["defaults"], counts_steps=stored["counts_steps"])


def default_directory(
    parent: Path, plan: SweepPlan, loaded: LoadedScenario, grid: Grid, seeds: Sequence[int]
) -> Path:
    """Return the directory for a sweep without ``--out``. If any version of vicinal has run the same sweep
    before, return that sweep's directory; otherwise return a new path.
    """
    current = identity(plan, loaded)
    own = parent / name_of(loaded, current, grid, seeds)
    if own.exists():
        return own
    for manifest in sorted(parent.glob(f"sweep-{loaded.spec.name}-*/{MANIFEST}")):
        try:
            stored = _read_manifest(manifest)
        except UserError:
            continue  # Skip an unreadable sweep.json, so that it cannot block a different sweep.
        former: SweepIdentity = {**current, "scenario": stored["text"]}
        named = {f"{name.partition(':')[0]}.py" for name in loaded._user_code_paths()}
        if not stored.get("includes_imports") or stored["modules"] == current["modules"]:
            former["modules"] = {name: digest for name, digest in current["modules"].items() if name in named}
        former_name = name_of(loaded, former, grid, seeds)
        if manifest.parent.name == former_name and _same_scenario(manifest.parent, stored, plan, loaded):
            return manifest.parent
    return own


def resumed_identity(directory: Path, plan: SweepPlan, loaded: LoadedScenario) -> SweepIdentity:
    """Return the settings that identify the requested sweep (see ``identity``). The sweep stored in
    ``directory`` can resume only if its settings match them.

    If the stored sweep has an equivalent scenario, the stored hash of the scenario's text replaces the
    current one, so that the sweep can resume.
    """
    current = identity(plan, loaded)
    if (directory / MANIFEST).is_file():
        stored = _read_manifest(directory / MANIFEST)
        if _same_scenario(directory, stored, plan, loaded):
            current["text"] = stored["text"]
    return current


def _same_scenario(
    directory: Path, stored: Mapping[str, object], plan: SweepPlan, loaded: LoadedScenario
) -> bool:
    current = identity(plan, loaded)
    content = current["scenario"]
    if stored["format"] == FORMAT:
        return bool(stored["scenario"] == content)
    # Format 1 of sweep.json recorded only a hash of the scenario file's text, comments included.
    text = str(stored["text"])
    if text == current["text"] or RELEASED_CONTENT.get(text[:16]) == content[:16]:
        return True
    return _reproduces_hashes(directory / CELLS, replace(plan, defaults=1))


def _reproduces_hashes(path: Path, plan: SweepPlan) -> bool:
    """Return whether a stored sweep's finished runs all used the current scenario.

    The log at ``path`` lists each run's scenario hash. Return False if it lists no finished run.
    """
    if not path.is_file():
        return False
    with path.open("rb") as lines:
        rows, _ = _read_cells(lines, path)
    hashes = {cell: row["hash"] for cell, row in rows.items() if row.get("hash")}
    try:
        return bool(hashes) and all(
            load_source(plan.source, [*plan.settings, *cell.overrides], cell.seed).hash == stored
            for cell, stored in hashes.items()
        )
    except ScenarioError:
        return False
