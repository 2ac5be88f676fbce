"""Record a run with the folder that ``vicinal deploy machines`` wrote."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal._caller.request.notices import NoticeCollector
from vicinal._deploy.machines import folders
from vicinal._deploy.machines.messages import Receipt
from vicinal._deploy.machines.session import (
    AgentsBeganAnew,
    RecordingSession,
    list_run_directories,
    remove_torn_files,
)
from vicinal._deploy.observe import ObserveOptions, RecorderAccess, record_external_run
from vicinal._results.judge.result import result_from_json
from vicinal._results.record.run_files.directory import read_json_object
from vicinal._results.record.run_files.files import sync_files
from vicinal._results.record.run_files.stored_code import load_for_display
from vicinal.broker import topics
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import Address, BadCertificate, BrokerError, BrokerRefused
from vicinal.errors import RunFailed, UserError
from vicinal.interface.errors import format_name_list
from vicinal.node._process.wait_notices import NOTICE_AFTER_SECONDS
from vicinal.node.protocol._rules.world import name_world

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.judge.result import Result
    from vicinal._show.progress import RunProgressDisplay
    from vicinal.topologies import LoadedScenario

# Agents that still wait repeat their measurements within seconds. Those that have left send nothing more.
_LAST_MEASUREMENTS_SECONDS = 15.0


def read_access(folder: Path, name: str) -> RecorderAccess:
    """Return the recorder's connection settings for the run ``name``.

    Raises:
        UserError: if the folder cannot be used, or already has the result of that run.
    """
    settings = folders.read_settings(folder, folders.RECORDER_FILE, name)
    for run_dir in list_run_directories(folder / folders.RUNS_FOLDER, settings["run"]):
        if (run_dir / "result.json").exists():
            raise UserError(f"the run {name} has finished, and is in {run_dir}; name a new run with --run")
    access = RecorderAccess.read(folder / folders.RECORDER_FILE)
    return replace(access, run=settings["run"], place=settings["broker"])


def repair_after_power_cut(folder: Path, turns: list[folders.Turn]) -> None:
    """Make the unfinished directories of these runs fit to be continued."""
    for turn in turns:
        for run_dir in list_run_directories(folder / folders.RUNS_FOLDER, turn.run):
            remove_torn_files(run_dir)


def read_outcome(folder: Path, turn: folders.Turn) -> Result | str | None:
    """Return the result of a run of a series, or the error that ended it, or None if it has not ended."""
    for run_dir in list_run_directories(folder / folders.RUNS_FOLDER, turn.run)[-1:]:
        if (path := run_dir / "result.json").exists():
            return result_from_json(path, read_json_object(path), load_for_display(run_dir))
        if turn.finished_file(folder).exists():
            path = run_dir / "failed.json"
            return str(read_json_object(path)["error"]) if path.exists() else "it has no result"
    return None


async def announce_end_of_series(folder: Path, name: str, last: folders.Turn) -> None:
    """Tell the agents that the last run of a series is stored, so that they need not wait any longer."""
    settings = folders.read_settings(folder, folders.RECORDER_FILE, name)
    login = settings["judge"]
    address = Address.at(settings["broker"], login["user"], login["password"])
    transport = make_transport(settings["client"], address, login["client_id"], lambda topic, payload: None)
    receipt = Receipt(last.generation, last.series, last.position + 1).pack()
    # Without this message, the agents leave after their usual wait.
    with suppress(BrokerError):
        await transport.open()
        for agent in settings["lab"]["listeners"]:
            transport.publish(topics.recorded(last.lab, agent), receipt, retain=True)
    await transport.close()


class MachinesRecorder:
    """A recorder that tells its user when to start the agents, and which ones are missing.

    Args:
        turn: the run, and its place in its series.
        progress: the display of the agents' progress.
        announce: prints a line about the recorder's state.
        warn: prints a warning.
    """

    def __init__(
        self,
        loaded: LoadedScenario,
        turn: folders.Turn,
        progress: RunProgressDisplay,
        announce: Callable[[str], None],
        warn: Callable[[str], None],
    ) -> None:
        self._turn = turn
        self._name = turn.name
        self._loaded = loaded
        self._progress = progress
        self._announce = announce
        self._warn = warn
        self._unstarted = {*loaded.agents, *loaded._worlds}
        self._announced = ""
        self._ready_at = 0.0

    async def record(self, access: RecorderAccess, runs: Path, patience: float) -> Result:
        """Record and evaluate the run, or continue to. It raises like ``record_external_run``."""
        folder = runs.parent
        turn = self._turn
        listeners = folders.read_settings(folder, folders.RECORDER_FILE, turn.name)["lab"]["listeners"]
        session = RecordingSession(turn, runs, listeners)
        try:
            try:
                return await self._record_session(session, access, patience)
            except AgentsBeganAnew:
                self._announce(f"the agents have begun anew, so {session.run_dir} stays unfinished")
                session = RecordingSession(turn, runs, listeners, anew=True)
                return await self._record_session(session, access, patience)
        except RunFailed:
            if session.has_ended and turn.seeds:
                sync_files(session.run_dir)
                turn.finished_file(folder).parent.mkdir(exist_ok=True)
                turn.finished_file(folder).touch()
            raise

    async def _record_session(
        self, session: RecordingSession, access: RecorderAccess, patience: float
    ) -> Result:
        broker = Address.at(access.place, None, None)
        broker_notice = asyncio.get_running_loop().call_later(
            NOTICE_AFTER_SECONDS, self._announce, f"the recorder waits for the broker at {broker}"
        )
        is_continued = session.has_data()

        def announce_ready(run_dir: Path) -> None:
            broker_notice.cancel()
            self._ready_at = time.monotonic()
            if is_continued:
                self._announce(
                    f"continuing the run {self._name} in {run_dir}; start the agents now if they are down"
                )
            elif self._turn.position:
                self._announce(f"recording the run {self._name} in {run_dir}")
            else:
                self._announce(f"recording the run {self._name} in {run_dir}; start the agents now")

        notices = NoticeCollector.for_run(self._loaded, self._warn)
        options = ObserveOptions(
            patience=patience,
            watch=self._note_report,
            warn=notices,
            on_late_start=broker_notice.cancel,
            watch_disconnected=self._name_missing_agents,
            on_ready=announce_ready,
            retransmission_wait=_LAST_MEASUREMENTS_SECONDS,
            times_from_last_join=True,
            session=session,
        )
        try:
            result = await record_external_run(self._loaded, access, options)
        except UserError as error:
            if isinstance(error.__cause__, BadCertificate | BrokerRefused):
                raise UserError(folders.explain_refusal(error)) from None
            raise
        finally:
            broker_notice.cancel()
        if (session.run_dir / "result.json").exists():
            session.close()
        return result

    def _note_report(self, agent: str, report: dict[str, Any]) -> None:
        self._unstarted.discard(agent)
        self._progress.update(agent, report)

    def _name_missing_agents(self, disconnected: list[str]) -> None:
        self._progress.update_disconnected(disconnected)
        if self._unstarted and time.monotonic() - self._ready_at >= NOTICE_AFTER_SECONDS:
            agents = format_name_list(sorted(self._unstarted))
            line = f"the recorder waits for agent {agents} to join the run {self._name}"
            line = name_world(line, self._loaded.rules)
            if line != self._announced:
                self._announced = line
                self._announce(line)
