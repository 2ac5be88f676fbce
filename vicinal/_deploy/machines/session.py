"""The recorder's part in one run on machines: its directory, and the receipts for the agents."""

import asyncio
import contextlib
import itertools
import json
import secrets
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._base.system.atomic_files import write_file_durably
from vicinal._deploy.machines.folders import OUTDATED_FOLDER
from vicinal._deploy.machines.messages import Greeting, Receipt
from vicinal._results.record import scenario_files
from vicinal._results.record.measurements.chunks import list_chunks
from vicinal._results.record.measurements.parquet import read_record_files
from vicinal._results.record.run_files import directory
from vicinal._results.record.run_files.files import sync_files
from vicinal._results.record.run_files.machines import describe_edited_code, summarise_machines
from vicinal.broker import topics
from vicinal.broker.codec import Malformed
from vicinal.errors import UserError

if TYPE_CHECKING:
    from vicinal._deploy.machines.folders import Turn
    from vicinal.node._process.connection import ReconnectingConnection
    from vicinal.runner._launch.report_collector import ReportCollector
    from vicinal.topologies import LoadedScenario

# What a restarted recorder needs. The folder is deleted when the run has its result.
_UNFINISHED_FOLDER = ".recording"
_LEDGER_FILE = "rows.json"
_RECEIPT_SECONDS = 1.0
_LATE_START_NOTICE = (
    "the agents had left before the recorder started, so it has their results but not their measurements; "
    "start the recorder first"
)


class AgentsBeganAnew(Exception):
    """An unfinished directory is of an earlier start of the run, whose state the agents have deleted."""


def list_run_directories(runs: Path, run: str) -> list[Path]:
    """Return the directories of a run, oldest first. Each start from deleted state has added one."""
    numbered = (runs / f"{run}.{number}" for number in itertools.count(2))
    return list(itertools.takewhile(lambda path: path.exists(), itertools.chain([runs / run], numbered)))


def remove_torn_files(run_dir: Path) -> None:
    """Remove from an unfinished directory what a power cut has left empty or unreadable.

    None of it was acknowledged, so the agents send it again. A result goes with any file that it rests on.
    """
    if not (run_dir / _UNFINISHED_FOLDER).exists():
        return
    acknowledged = _read_if_present(run_dir / _UNFINISHED_FOLDER / _LEDGER_FILE).get("chunks", 0)
    recent = [chunk.path for chunk in list_chunks(run_dir / "telemetry") if chunk.first >= acknowledged]
    for name in read_record_files(recent).unreadable:
        Path(name).unlink()
    if torn := list(filter(_is_torn, run_dir.iterdir())):
        for path in [run_dir / "result.json", *torn]:
            path.unlink(missing_ok=True)


def _is_torn(path: Path) -> bool:
    if path.suffix == ".json":
        try:
            json.loads(path.read_bytes())
        except ValueError:
            return True
    return path.is_file() and not path.stat().st_size


class RecordingSession:
    """One attempt to record a run, which continues what earlier attempts have stored.

    Args:
        listeners: the agents that get receipts.
        anew: whether to begin another directory.
    Attributes:
        ledger: the file in which the recorder counts the rows that it has stored.
        has_ended: whether the agents have finished or failed, so that there is nothing to continue.
    """

    def __init__(self, turn: Turn, runs: Path, listeners: Sequence[str], *, anew: bool = False) -> None:
        existing = list_run_directories(runs, turn.run)
        if existing and not anew:
            self.run_dir = existing[-1]
        else:
            self.run_dir = runs / (f"{turn.run}.{len(existing) + 1}" if existing else turn.run)
        self.ledger = self.run_dir / _UNFINISHED_FOLDER / _LEDGER_FILE
        self.greetings = topics.all_status(turn.lab)
        self.has_ended = False
        self._turn = turn
        self._listeners = listeners
        self._starts_file = self.ledger.with_name("starts.json")
        self._earlier_starts = _read_if_present(self._starts_file)
        self._starts = self._earlier_starts
        self._is_outdated = False
        self._has_news = asyncio.Event()
        self.note_subscription()

    def open_directory(self, loaded: LoadedScenario, mode: str) -> Path:
        """Create the run's directory, or prepare it for being continued."""
        if not self.run_dir.exists():
            directory.create_run_directory(self.run_dir, self._turn.run)
        earlier = _read_if_present(self.run_dir / "meta.json")
        scenario_files.write_scenario_and_metadata(self.run_dir, loaded, self._turn.run, {mode: True})
        series = {"series": self._turn.series, "series_seeds": self._turn.seeds} if self._turn.seeds else {}
        started = {"started": earlier["started"]} if earlier else {}
        directory.add_to_meta(self.run_dir, machines={}, **series, **started)
        (self.run_dir / "failed.json").unlink(missing_ok=True)
        self.ledger.parent.mkdir(exist_ok=True)
        sync_files(self.run_dir)
        return self.run_dir

    def has_data(self) -> bool:
        """Return whether any agent has reported to this directory."""
        return self._starts_file.exists() or self.ledger.exists()

    def note_subscription(self) -> None:
        """Note that the recorder has subscribed, so that the agents repeat what it has missed."""
        self._subscription = secrets.token_hex(4)
        self.note_news()

    def note_news(self, marks: object = ()) -> None:
        """Send the next receipts at once."""
        self._has_news.set()

    def receive(self, topic: str, payload: bytes) -> bool:
        """Handle a message if it is an agent's greeting, and return whether it was."""
        if not topic.startswith(f"{self._turn.lab}/"):
            return False
        with contextlib.suppress(Malformed):  # it says nothing about the generation
            self._is_outdated |= Greeting.unpack(payload).generation > self._turn.generation
        return True

    async def acknowledge(self, connection: ReconnectingConnection, collector: ReportCollector) -> None:
        """Send receipts until cancelled. It raises like ``send_receipts``."""
        while True:
            self.send_receipts(connection, collector)
            await self._wait_for_news()

    async def wait_for_last_rows(
        self, connection: ReconnectingConnection, collector: ReportCollector, recorded: frozenset[str]
    ) -> None:
        """Send receipts until the measurements behind every result are stored."""
        while True:
            ended = self.send_receipts(connection, collector)
            results = collector.reports
            if all(ended.get(agent, -1) >= results[agent]["epoch"] for agent in recorded & results.keys()):
                return
            await self._wait_for_news()

    async def _wait_for_news(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_RECEIPT_SECONDS):
                await self._has_news.wait()
        self._has_news.clear()

    def send_receipts(self, connection: ReconnectingConnection, collector: ReportCollector) -> dict[str, int]:
        """Tell the agents which rows are stored. Return the last epoch of each whose rows are complete.

        Raises:
            UserError: if an agent's folder is newer than the recorder's.
            AgentsBeganAnew: if the directory's rows are not those of these agents.
        """
        if self._is_outdated:
            raise UserError(OUTDATED_FOLDER)
        if any(self._earlier_starts.get(agent, start) != start for agent, start in collector.starts.items()):
            raise AgentsBeganAnew
        if (starts := self._starts | collector.starts) != self._starts:
            write_file_durably(self._starts_file, json.dumps(starts).encode())
            self._starts = starts
        ledger, turn = _read_if_present(self.ledger), self._turn
        for agent in self._listeners:
            marks = tuple(map(tuple, ledger.get("streams", {}).get(agent, ())))
            about_agent = self._subscription, collector.starts.get(agent, ""), marks
            receipt = Receipt(turn.generation, turn.series, turn.position, *about_agent)
            connection.publish(topics.recorded(turn.lab, agent), receipt.pack(), retain=bool(turn.seeds))
        return dict(ledger.get("ended", {}))

    def note_machines(
        self, reports: dict[str, dict[str, Any]], warn: Callable[[str], None], *, is_recorded: bool
    ) -> None:
        """Store what the agents ran on, and give notice if the record lacks their rows or their code."""
        code = directory.read_meta(self.run_dir).get("code", {})
        directory.add_to_meta(self.run_dir, machines=summarise_machines(reports, code))
        if is_recorded and not self.ledger.exists():
            warn(_LATE_START_NOTICE)
        if edited := describe_edited_code(self.run_dir):
            warn(f"{edited}, so `vicinal check` fails")

    def close(self) -> None:
        """Make the finished directory safe from a power cut, before the agents hear that they may go on."""
        sync_files(self.run_dir)
        shutil.rmtree(self.ledger.parent)


def _read_if_present(path: Path) -> dict[str, Any]:
    # A power cut just after a file was first written can leave it empty.
    return directory.read_json_object(path) if path.exists() and not _is_torn(path) else {}
