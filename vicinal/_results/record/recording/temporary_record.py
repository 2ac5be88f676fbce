"""The record and the costs of a run without a directory, such as one of a sweep.

The *record* is the table of the values that agents have recorded, with a row for each agent, round and name.
The *recorder* collects these rows. Whenever its buffer is full, it writes them to a numbered Parquet file,
which is called a *chunk*.
"""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.system.scratch import get_scratch_parent
from vicinal._results.record.measurements.parquet import merge_chunks, read_downsampled_record

if TYPE_CHECKING:
    from vicinal._results.record.measurements.costs import Costs
    from vicinal._results.record.measurements.estimate_targets import EstimateTargets
    from vicinal.interface._run_data.record import Record
    from vicinal.node.protocol._rules.world import StepLengths


@dataclass
class TemporaryRecord:
    """What a run has recorded. It stays in memory, unless there are more rows than the recorder buffers.

    Attributes:
        folder: a temporary stand-in for the run directory. It has the chunks of a longer record, and the
            time at which a run in virtual time began, from which figures count their seconds.
        targets: the expected answer, if agents may record an ``estimate`` that is too long to keep. The
            recorder keeps only the error of such an estimate.
        rows: the sorted record, if it never went to ``folder``.
        costs: what all agents together sent in each round, if they run a protocol function.
        step_lengths: if the run has a world (the user's function from actions to readings), how many rounds
            the agents have taken between its steps so far.
    """

    folder: Path
    targets: EstimateTargets | None = None
    rows: Record | None = None
    costs: Costs | None = None
    step_lengths: StepLengths = field(default_factory=list)
    _sample: Record | None = field(default=None, init=False)  # of the rows in ``folder``

    def read_rows(self) -> Record:
        """Return the record of a run that has ended or failed. Of a very long one, return only a sample."""
        if self.rows is not None:
            return self.rows
        if self._sample is None:
            self._sample = read_downsampled_record(self.folder)
        return self._sample

    def merge_rows(self) -> Record:
        """Return the record of a finished run. Its chunks are merged first, for those who scan it often."""
        if self.rows is None:
            merge_chunks(self.folder)
            self._sample = None
        return self.read_rows()


@contextmanager
def open_temporary_record() -> Iterator[TemporaryRecord]:
    """Yield an empty record, whose folder lasts for the ``with`` block."""
    with tempfile.TemporaryDirectory(prefix="vicinal-", dir=get_scratch_parent()) as name:
        yield TemporaryRecord(Path(name))
