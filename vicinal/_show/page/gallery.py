"""The list view of a folder of runs. Individual runs are opened on demand."""

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.tasks import cancel_and_wait
from vicinal._functions.agent_errors import fill_forward
from vicinal._results.record.run_files import directory
from vicinal._results.record.run_files.run_folder import list_run_directories
from vicinal._show.page import scene
from vicinal._show.page.event_stream import UpdateBroadcaster
from vicinal._show.page.listed_run import summarise_run
from vicinal._show.page.run_follower import RunFollower
from vicinal.errors import UserError
from vicinal.node.protocol._measuring.long_estimate import ERROR_SUFFIX

if TYPE_CHECKING:
    from pathlib import Path

# Maximum number of open runs. The least recently used one is closed first.
MAX_OPEN_RUNS = 12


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
        row = {"name": run_dir.name, **summarise_run(run_dir)}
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


def convergence_curve(follower: RunFollower) -> dict[str, Any]:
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


def describe_listed_curve(follower: RunFollower) -> dict[str, object]:
    """Return the ``positions`` and ``values`` of a run's convergence curve. Curves may share a chart only if
    they have the same ``measure``, and go ``by`` the same: round, tick or time.
    """
    curve, facts = convergence_curve(follower), follower.scene.facts
    measure, factor = _describe_measure(follower, curve["of"])
    by = "tick" if facts["synchrony"] == "free" else "round"
    return {
        "measure": measure,
        "by": "time" if "tick" in facts else by,
        "positions": [round_ * facts.get("tick", 1) for round_ in curve["rounds"]],
        "values": [value * factor for value in curve["values"]],
    }


def _describe_measure(follower: RunFollower, series: str | None) -> tuple[str | None, float]:
    """Return what the curve of a series measures, and the factor that turns its values into that."""
    if series is None:
        return None, 1.0
    aim = follower.frames.aim
    if series != "error" or not aim.values:
        # What a mechanism calls its residual differs from one to the next.
        whose = f" of {follower.scene.facts['mechanism']}" if series == "residual" else ""
        return f"Largest |{series}|{whose}, without a target", 1.0
    name = aim.of.removesuffix(ERROR_SUFFIX)
    scale = follower.result.numbers.get("error_scale") if follower.result is not None else None
    # The agents divide the errors of long estimates themselves, by a number that only the result has.
    if aim.is_relative or (name != aim.of and scale is None):
        return f"Relative distance of {name} from its target", 1.0
    return f"Distance of {name} from its target", scale or aim.scale
