"""Record a run with the folder that ``vicinal deploy machines`` wrote."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.broker.transport import Address, BadCertificate, BrokerRefused
from vicinal.node._process.wait_notices import NOTICE_AFTER_SECONDS
from vicinal.runner._deploy.machines import folders
from vicinal.runner._deploy.observe import ObserveOptions, RecorderAccess, record_external_run
from vicinal.runner._launch.launch_state import abbreviate_agents
from vicinal.runner._record.directory import read_meta
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from vicinal.runner._judge.result import Result
    from vicinal.runner._show.progress import RunProgressDisplay
    from vicinal.topologies import LoadedScenario

# Agents on machines repeat their measurements just before they exit, which is at most a few seconds after
# their results. Nothing can arrive later.
_LAST_MEASUREMENTS_SECONDS = 15.0
_LATE_START_NOTICE = (
    "the agents had finished before the recorder started, so it has their results but not their "
    "measurements, and its wall time is not theirs; start the recorder first"
)


def read_access(folder: Path, name: str) -> RecorderAccess:
    """Return the recorder's connection settings for the run ``name``.

    Raises:
        UserError: if the folder cannot be used, or already has the result of that run.
    """
    settings = folders.read_settings(folder, folders.RECORDER_FILE, name)
    for result in (folder / folders.RUNS_FOLDER).glob(f"{settings['run']}*/result.json"):
        if read_meta(result.parent).get("run") == settings["run"]:
            raise UserError(
                f"the run {name} has finished, and is in {result.parent}; name a new run with --run"
            )
    access = RecorderAccess.read(folder / folders.RECORDER_FILE)
    return replace(access, run=settings["run"], place=settings["broker"])


class MachinesRecorder:
    """A recorder that tells its user when to start the agents, and which ones are missing.

    Args:
        name: the run's name.
        progress: the display of the agents' progress.
        announce: prints a line about the recorder's state.
        warn: prints a warning.
    """

    def __init__(
        self,
        loaded: LoadedScenario,
        name: str,
        progress: RunProgressDisplay,
        announce: Callable[[str], None],
        warn: Callable[[str], None],
    ) -> None:
        self._loaded = loaded
        self._name = name
        self._progress = progress
        self._announce = announce
        self._warn = warn
        self._unstarted = {*loaded.agents, *loaded._worlds}
        self._announced = ""
        self._ready_at = 0.0

    async def record(self, access: RecorderAccess, runs: Path, patience: float) -> Result:
        """Record and evaluate the run. It raises like ``record_external_run``."""
        broker = Address.at(access.place, None, None)
        broker_notice = asyncio.get_running_loop().call_later(
            NOTICE_AFTER_SECONDS, self._announce, f"the recorder waits for the broker at {broker}"
        )

        def announce_ready(run_dir: Path) -> None:
            broker_notice.cancel()
            self._ready_at = time.monotonic()
            self._announce(f"recording the run {self._name} in {run_dir}; start the agents now")

        options = ObserveOptions(
            runs=runs,
            patience=patience,
            watch=self._note_report,
            warn=self._warn,
            on_late_start=lambda: self._warn(_LATE_START_NOTICE),
            watch_disconnected=self._name_missing_agents,
            on_ready=announce_ready,
            retransmission_wait=_LAST_MEASUREMENTS_SECONDS,
            times_from_last_join=True,
        )
        try:
            return await record_external_run(self._loaded, access, options)
        except UserError as error:
            if isinstance(error.__cause__, BadCertificate | BrokerRefused):
                raise UserError(f"{error}; {folders.STALE_COPY_ADVICE}") from None
            raise
        finally:
            broker_notice.cancel()

    def _note_report(self, agent: str, report: dict[str, Any]) -> None:
        self._unstarted.discard(agent)
        self._progress.update(agent, report)

    def _name_missing_agents(self, disconnected: list[str]) -> None:
        self._progress.update_disconnected(disconnected)
        if self._unstarted and time.monotonic() - self._ready_at >= NOTICE_AFTER_SECONDS:
            agents = abbreviate_agents(sorted(self._unstarted))
            line = f"the recorder waits for agent {agents} to join the run {self._name}"
            if line != self._announced:
                self._announced = line
                self._announce(line)
