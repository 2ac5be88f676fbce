"""The recorder's files. A thread compresses and writes them, so that the event loop stays free."""

import asyncio
import contextlib
import json
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from vicinal._base.system.atomic_files import write_file_durably
from vicinal._results.record.measurements.parquet import ChunkWriter, RecordError
from vicinal._results.record.run_files.files import sync_files

if TYPE_CHECKING:
    from vicinal._results.record.measurements.batch import TelemetryBatch
    from vicinal._results.record.recording.acknowledgements import AcknowledgedRows
    from vicinal._results.record.recording.recorder import RecorderConfig


class TelemetryFiles:
    """The chunks of a run in progress and, if it has one, the file that counts their rows.

    Attributes:
        writer: buffers the batches that are not yet written.
    Raises:
        RecordError: if the chunks' folder cannot be created.
    """

    def __init__(self, config: RecorderConfig) -> None:
        self.writer = ChunkWriter(config.directory, config.run, limit=None, joins_in_background=True)
        self._chunk_folder = config.directory / "telemetry"
        self._ledger_file = config.ledger
        # The loop's own threads may all be busy with the other work of a program that calls `run_async`.
        self._thread = ThreadPoolExecutor(1, "vicinal-recorder")

    def restore_ledger(self, ledger: AcknowledgedRows) -> None:
        """Let the ledger continue from the counts that an earlier recorder has saved, if there are any."""
        if self._ledger_file is not None and self._ledger_file.exists():
            ledger.restore(json.loads(self._ledger_file.read_bytes()))

    async def write(self, batches: Sequence[TelemetryBatch], ledger: AcknowledgedRows) -> None:
        """Write the batches as a chunk. ``ledger`` must count these and no later ones.

        Raises:
            RecordError: naming the file and the cause.
        """
        counts = {} if self._ledger_file is None else ledger.as_dict()
        # Shield the write, or a cancellation would drop the batches if the thread has yet to take them.
        await asyncio.shield(asyncio.wrap_future(self._thread.submit(self._save, batches, counts)))

    def _save(self, batches: Sequence[TelemetryBatch], counts: Mapping[str, Any]) -> None:
        self.writer.write(batches)
        if self._ledger_file is None:
            return
        try:
            sync_files(self._chunk_folder)
            saved = {**counts, "chunks": self.writer.next_number}
            write_file_durably(self._ledger_file, json.dumps(saved).encode())
        except OSError as error:
            raise RecordError(f"cannot write {self._ledger_file}: {error.strerror}") from error

    def close(self) -> None:
        """Finish the write that is under way, and write the rows that a cancellation has left in the buffer.

        Raises:
            RecordError: if these cannot be written.
        """
        self._thread.shutdown()
        with contextlib.closing(self.writer):
            self.writer.flush()
