"""The list view of a folder of runs. Individual runs are opened on demand."""

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.tasks import cancel_and_wait
from vicinal._functions.agent_errors import fill_forward
from vicinal._results.judge.verdict_summary import summarise_stored_verdict
from vicinal._results.record.run_files import directory
from vicinal._results.record.run_files.run_folder import list_run_directories
from vicinal._show.page import scene
from vicinal._show.page.event_stream import UpdateBroadcaster
from vicinal._show.page.machine_paths import hide_folders
from vicinal._show.page.run_follower import RunFollower
from vicinal.errors import UserError
from vicinal.node.protocol._rules.async_rules import ASYNC_MECHANISM

if TYPE_CHECKING:
    from pathlib import Path

# Maximum number of open runs. The least recently used one is closed first.
MAX_OPEN_RUNS = 12
# The fields of each run's result that the list of runs shows.
_LISTED_FIELDS = (
    "agents",
    "rounds",
    "messages",
    "seconds",
    "mode",
    "mechanism",
    "welfare",
    "allocation_error",
    "error",
)


class RunGallery:
    """The runs in a folder, which the web page lists and opens on demand.

    Args:
        folder: the folder. Runs may be added to it while it is being served.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._rows: dict[Path, tuple[float, dict[str, Any]]] = {}
        self._open: dict[str, tuple[UpdateBroadcaster, list[asyncio.Task[None]]]] = {}
        self._lock = asyncio.Lock()

    def summary_rows(self) -> list[dict[str, object]]:
        """Return one summary row per run, newest first."""
        rows = []
        for run_dir in list_run_directories(self.folder):
            with contextlib.suppress(FileNotFoundError):  # it has just been deleted
                rows.append(self._row(run_dir))
        return rows

    def _row(self, run_dir: Path) -> dict[str, object]:
        modified = run_dir.stat().st_mtime
        cached = self._rows.get(run_dir)
        if cached is not None and cached[0] == modified:
            return cached[1]
        row = {"name": run_dir.name, **_summarise_run(run_dir)}
        if row["state"] != "live":
            self._rows[run_dir] = modified, row
        return row

    async def open_by_name(self, name: str) -> UpdateBroadcaster | None:
        """Open the run with this directory name, and keep reading its updates if it is in progress. Return
        None if it does not exist.

        Raises:
            UserError: if the run cannot be shown, with a one-line reason.
        """
        async with self._lock:
            if name in self._open and _is_outdated(self._open[name][0].follower):
                await self._close_run(name)
            if name not in self._open:
                run_dir = next(
                    (run_dir for run_dir in list_run_directories(self.folder) if run_dir.name == name), None
                )
                if run_dir is None:
                    return None
                follower = await asyncio.to_thread(_open_follower, run_dir)
                broadcaster = UpdateBroadcaster(follower)
                tasks = []
                if follower.live:
                    tasks.append(asyncio.create_task(_push_until_run_ends(follower, broadcaster)))
                self._open[name] = broadcaster, tasks
                while len(self._open) > MAX_OPEN_RUNS:
                    await self._close_run(next(iter(self._open)))
            entry = self._open[name] = self._open.pop(name)  # mark as most recently used
            return entry[0]

    async def close(self) -> None:
        """Close all open runs and stop following them."""
        while self._open:
            await self._close_run(next(iter(self._open)))

    async def _close_run(self, name: str) -> None:
        broadcaster, tasks = self._open.pop(name)
        broadcaster.close()
        await cancel_and_wait(tasks)


def _is_outdated(follower: RunFollower) -> bool:
    """Return whether the follower's run has been deleted, replaced by another, or resumed after its end."""
    run_dir = follower.scene.run_dir
    try:
        meta = directory.read_meta(run_dir)
    except UserError:  # opening it again tells what has become of it
        return True
    if meta.get("run") != follower.scene.meta["run"]:
        return True
    return (
        follower.result is None
        and not follower.live
        and follower.outcome != scene.read_stored_outcome(run_dir)
    )


def _open_follower(run_dir: Path) -> RunFollower:
    follower = RunFollower(scene.read_scene(run_dir))
    follower.open()
    return follower


async def _push_until_run_ends(follower: RunFollower, broadcaster: UpdateBroadcaster) -> None:
    """Push updates to browsers until the run ends, then push its final state."""
    pushing = asyncio.create_task(broadcaster.push_periodically(), name="page-push")
    try:
        await follower.follow()
    except UserError as error:  # one broken run must not stop the server
        follower.fail(str(error))
    finally:
        broadcaster.queue_changes()
        await cancel_and_wait([pushing])


def convergence_curve(follower: RunFollower) -> dict[str, object]:
    """Return a run's convergence curve: the largest error over its agents, by round. If the optimum is
    unknown, use the largest size of their residuals instead, or else of the first series that they recorded.
    """
    frames = follower.frames
    name = next((name for name in ("error", "residual", *frames.names) if name in frames.values), None)
    if name is None:
        return {"of": None, "rounds": [], "values": []}
    values = frames.values[name][: frames.used]
    known = np.flatnonzero(~np.isnan(values).all(axis=1))
    known = known[known >= frames.count_infinite_frames()]
    if not frames.has_held_errors:
        values = fill_forward(values)  # as the run's own page does
    return {
        "of": name,
        "rounds": [int((k + 1) * frames.stride - 1 - frames.lead) for k in known],
        "values": [float(x) for x in np.nanmax(np.abs(values[known]), axis=1)] if known.size else [],
    }


def _summarise_run(run_dir: Path) -> dict[str, object]:
    """Summarise a run from its JSON files, without reading its per-round measurements."""
    try:
        meta = directory.read_meta(run_dir)
        outcome = scene.read_stored_outcome(run_dir)
        summary = {key: meta.get(key) for key in ("run", "scenario", "started", "seed")}
        if outcome is None:
            return {
                **summary,
                "state": "live" if scene.read_live_info(run_dir) is not None else "cut",
                "text": "",
            }
        if "failed" in outcome:
            state = "interrupted" if outcome.get("interrupted") else "failed"
            reason = str(outcome["failed"]).partition("\n")[0]
            return {**summary, "state": state, "text": hide_folders(reason, ())}
        if "kept_promise" not in outcome:  # older versions did not store whether the run passed
            outcome = _summarise_verdict(run_dir, outcome)
    except UserError as error:
        return {"scenario": "", "state": "unreadable", "text": str(error)}
    summary |= {key: outcome[key] for key in _LISTED_FIELDS if key in outcome}
    if outcome.get("mechanism") == ASYNC_MECHANISM and "async_tick_seconds" in outcome:
        del summary["rounds"]
    verdict = summarise_stored_verdict(outcome)
    return {**summary, "state": verdict.state, "text": hide_folders(verdict.details, ())}


def _summarise_verdict(run_dir: Path, outcome: dict[str, object]) -> dict[str, object]:
    result = scene.result_from_outcome(scene.read_scene(run_dir), outcome)
    return result.as_dict() if result is not None else outcome
