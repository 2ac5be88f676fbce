"""A run's row in the list of runs. It is read without loading the scenario or the measurements."""

import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vicinal._base.spelling import shorten_to_headline
from vicinal._results.judge.verdict_summary import summarise_stored_verdict
from vicinal._results.record.measurements.parquet import count_recorded_rounds
from vicinal._results.record.run_files import directory
from vicinal._show.page import scene
from vicinal._show.page.machine_paths import hide_folders
from vicinal.errors import UserError
from vicinal.interface.plugins import names_async_agents
from vicinal.node.protocol._rules.async_rules import ASYNC_MECHANISM

if TYPE_CHECKING:
    from pathlib import Path

# The fields of a result that the list shows as they are.
_LISTED_FIELDS = ("agents", "rounds", "messages", "seconds", "mode", "mechanism", "welfare")


def summarise_run(run_dir: Path) -> dict[str, object]:
    """Return the ``state`` of a run, a ``text`` that explains it, and the numbers that are known."""
    try:
        meta = directory.read_meta(run_dir)
        outcome = scene.read_stored_outcome(run_dir)
        summary = {key: meta.get(key) for key in ("run", "scenario", "started", "seed")}
        if outcome is None and scene.read_live_info(run_dir) is not None:
            return {**summary, "state": "live", "text": ""}
        if outcome is None:
            return {**summary, **_describe_progress(run_dir), "state": "cut", "text": ""}
        if "failed" in outcome:
            state = "interrupted" if outcome.get("interrupted") else "failed"
            reason = hide_folders(shorten_to_headline(outcome["failed"]), ())
            return {**summary, **_describe_progress(run_dir), "state": state, "text": reason}
        # Version 0.1 did not store the scale of its errors, nor at first whether the run passed.
        if "kept_promise" not in outcome or directory.is_written_before(meta, (0, 2)):
            outcome = _upgrade_result(run_dir, outcome)
    except UserError as error:
        return {"scenario": "", "state": "unreadable", "text": str(error)}
    summary |= {key: outcome[key] for key in _LISTED_FIELDS if key in outcome} | _measure_distances(outcome)
    if outcome.get("mechanism") == ASYNC_MECHANISM and "async_tick_seconds" in outcome:
        del summary["rounds"]
    verdict = summarise_stored_verdict(outcome)
    return {**summary, "state": verdict.state, "text": hide_folders(verdict.details, ())}


def _upgrade_result(run_dir: Path, outcome: dict[str, object]) -> dict[str, object]:
    result = scene.result_from_outcome(scene.read_scene(run_dir), outcome)
    return result.as_dict() if result is not None else outcome


def _measure_distances(outcome: Mapping[str, Any]) -> dict[str, float | None]:
    """Return a result's ``distance`` in the unit of its values, its ``relative_distance``, or both."""
    if "allocation_error" in outcome:
        # It is an amount where the result also has the amount that its tolerance is relative to.
        name = "distance" if "amount_scale" in outcome else "relative_distance"
        return {name: outcome["allocation_error"]}
    error, scale = outcome.get("error"), outcome.get("error_scale", 1.0)
    if not isinstance(error, int | float):
        return {}
    distance = min(error * scale, sys.float_info.max)  # JSON has no infinity
    return {"distance": distance, "relative_distance": None if scale == 1 else error}


def _describe_progress(run_dir: Path) -> dict[str, object]:
    """Return the mechanism and the agents of a run without a result, and the rounds that it has recorded."""
    try:
        resolved = directory.read_json_object(run_dir / "resolved.json")
        mechanism, agents = resolved["mechanism"]["name"], len(resolved["topology"]["nodes"])
    except UserError, KeyError, TypeError:  # the run's reason matters more, and its page names the damage
        return {}
    rounds = 0 if names_async_agents(mechanism) else count_recorded_rounds(run_dir)
    return {"mechanism": mechanism, "agents": agents, "rounds": rounds or None}
