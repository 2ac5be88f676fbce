"""Write and read ``costs.parquet``, which holds what each agent's protocol function sent in each round.

The costs have a file of their own, so that they are neither among the recorded names nor in the exports.
Its rows are those of the last epoch, and a replayed round counts once.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import chain
from typing import TYPE_CHECKING

import numpy as np

from vicinal._results.record.measurements.arrow import (
    atomic_record_file,
    category_column,
    column_to_numpy,
    number_column,
    open_with_checksums,
    to_arrow_file,
)
from vicinal._results.record.run_files.machines import read_meta_entry
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    import pyarrow as pa
    import pyarrow.parquet as pq
    from numpy.typing import ArrayLike

    from vicinal.interface._run_data.record import Integers

    # Yields pieces of the columns of the rounds, the messages and the bytes, anew at each call.
    ReadPieces = Callable[[], Iterable[Iterable[Integers]]]

COSTS_FILE = "costs.parquet"
# The file's name in a run that stores a data file of the user under the usual name.
_OTHER_COSTS_FILE = "vicinal-costs.parquet"
# Version of the file's format, stored under the Parquet metadata key ``_FORMAT_KEY``.
FORMAT = 1
_FORMAT_KEY = b"vicinal.costs_format"
# The Parquet metadata key of the run's id. Files before version 0.9 and those of sweeps lack it.
_RUN_KEY = b"vicinal.run"
_COLUMNS = ["agent", "round", "messages", "bytes"]
# The rows that are written or summed at a time. They take about 25 MB meanwhile.
_PIECE_ROWS = 250_000
# The totals of a run have a row for each round up to this one, which takes 8 MB.
_LAST_TOTAL_ROUND = 250_000


@dataclass(frozen=True)
class Costs:
    """What the agents' protocol function sent, as columns with one row per agent and round.

    Attributes:
        agents: agent ids, ascending.
        agent: each row's index into ``agents``.
        round: the round of the ``Say``. The function's first ``Say`` is sent in round 0.
        messages: the messages of that ``Say``, counted once for each receiver.
        bytes: the encoded bytes of their bodies, counted once for each receiver.
    """

    agents: tuple[str, ...]
    agent: Integers
    round: Integers
    messages: Integers
    bytes: Integers

    @classmethod
    def from_rows(cls, rows_by_agent: Mapping[str, ArrayLike]) -> Costs:
        """Build the columns from each agent's rows ``(round, messages, bytes)``, which may also be given as
        one flat sequence. The result is sorted by agent and round.
        """
        agents = tuple(sorted(rows_by_agent))
        tables = [np.asarray(rows_by_agent[agent], np.int64).reshape(-1, 3) for agent in agents]
        agent = np.repeat(np.arange(len(agents), dtype=np.int64), [len(table) for table in tables])
        rows = np.concatenate([np.empty((0, 3), np.int64), *tables])
        order = np.lexsort((rows[:, 0], agent))
        return cls(agents, agent[order], rows[order, 0], rows[order, 1], rows[order, 2])

    def sent_until(self, rounds: Integers) -> tuple[Integers, Integers]:
        """Return the messages and the bytes that all agents together sent up to each of ``rounds``.

        The round itself counts, because a row of the record holds the state after that round's messages.
        """
        return _sum_until(rounds, self.round, self.messages, self.bytes)


@dataclass(frozen=True)
class _LongRunTotals(Costs):
    """Totals whose last row also holds all later rounds. To tell those apart, the costs are read again."""

    read_pieces: ReadPieces

    def sent_until(self, rounds: Integers) -> tuple[Integers, Integers]:
        if np.all(rounds < self.round[-1]):
            return super().sent_until(rounds)
        totals = np.zeros((2, *np.shape(rounds)), np.int64)
        for columns in self.read_pieces():
            totals += _sum_until(rounds, *columns)
        return totals[0], totals[1]


def _sum_until(
    last_rounds: Integers, rounds: Integers, messages: Integers, sizes: Integers
) -> tuple[Integers, Integers]:
    order = np.argsort(rounds, kind="stable")
    row_counts = np.searchsorted(rounds[order], last_rounds, side="right")
    total_messages = np.concatenate([[0], np.cumsum(messages[order])])
    total_bytes = np.concatenate([[0], np.cumsum(sizes[order])])
    return total_messages[row_counts], total_bytes[row_counts]


def write_costs_by_agent(directory: Path, rows_by_agent: Iterable[tuple[str, Integers]]) -> None:
    """Write ``costs.parquet`` into a run directory atomically, from each agent's rows by ascending id. An
    agent's rows may come in several pieces. Only a few rows are in memory at a time.

    Raises:
        RecordError: if the file cannot be written.
    """
    _write_pieces(directory, _group_agents(rows_by_agent))


def _group_agents(rows_by_agent: Iterable[tuple[str, Integers]]) -> Iterator[Costs]:
    group: dict[str, Integers] = {}
    row_count = 0
    for agent, rows in rows_by_agent:
        if row_count >= _PIECE_ROWS or agent in group:
            yield Costs.from_rows(group)
            group = {}
            row_count = 0
        group[agent] = rows
        row_count += len(rows)
    yield Costs.from_rows(group)


def _write_pieces(directory: Path, pieces: Iterable[Costs]) -> None:
    import pyarrow.parquet as pq

    tables = map(_to_table, pieces)
    first = next(tables)
    run = read_meta_entry(directory, "run")
    schema = first.schema.with_metadata(first.schema.metadata | ({_RUN_KEY: run} if run else {}))
    with (
        atomic_record_file(_locate_costs(directory)) as temporary,
        pq.ParquetWriter(
            to_arrow_file(temporary, "w"), schema, compression="zstd", write_page_checksum=True
        ) as writer,
    ):
        for table in chain([first], tables):
            writer.write_table(table)


def _to_table(costs: Costs) -> pa.Table:
    import pyarrow as pa

    counts = [number_column(column) for column in (costs.round, costs.messages, costs.bytes)]
    columns = [category_column(costs.agents, costs.agent), *counts]
    return pa.Table.from_arrays(columns, names=_COLUMNS, metadata={_FORMAT_KEY: str(FORMAT)})


def read_total_costs(directory: Path) -> Costs | None:
    """Read a run's costs and add up the agents, so that a large or long run takes little memory.

    The result has one agent, whose id is empty, and one row for each round from 0. The last row of a very
    long run also holds all later rounds, but ``sent_until`` is exact for those too.
    """
    path = _locate_costs(directory)
    return _add_by_round(lambda: _read_pieces(path)) if path.is_file() else None


def _read_pieces(path: Path) -> Iterator[list[Integers]]:
    with _open_costs(path) as file:
        for group in range(file.num_row_groups):  # one reader for all groups would keep what it has read
            for batch in file.iter_batches(_PIECE_ROWS, [group], _COLUMNS[1:], use_threads=False):
                yield list(map(column_to_numpy, batch.columns))


def add_up_costs(split_rows: Callable[[], Iterable[tuple[str, Integers]]]) -> Costs:
    """Return what ``read_total_costs`` would after ``write_costs_by_agent`` of these rows, without a file."""
    return _add_by_round(lambda: ((x.round, x.messages, x.bytes) for x in _group_agents(split_rows())))


def _add_by_round(read_pieces: ReadPieces) -> Costs:
    totals = np.zeros((2, 0), np.int64)
    for rounds, *counts in read_pieces():
        rows = np.minimum(rounds, _LAST_TOTAL_ROUND)
        totals = np.pad(totals, ((0, 0), (0, max(0, int(rows.max(initial=-1)) + 1 - totals.shape[1]))))
        for total, count in zip(totals, counts, strict=True):
            np.add.at(total, rows, count)
    rounds = np.arange(totals.shape[1], dtype=np.int64)
    columns = (np.zeros_like(rounds), rounds, totals[0], totals[1])
    if len(rounds) > _LAST_TOTAL_ROUND:
        return _LongRunTotals(("",), *columns, read_pieces)
    return Costs(("",), *columns)


def has_costs(directory: Path) -> bool:
    """Return whether a run directory has a file of costs."""
    return _locate_costs(directory).is_file()


def count_sent_messages(directory: Path) -> int | None:
    """Return the messages that a run's function sent, or None if the run has no readable costs."""
    try:
        costs = read_total_costs(directory)
    except UserError:  # the result can still be shown; a figure of the costs names the damage
        return None
    return None if costs is None else int(costs.messages.sum())


@contextmanager
def _open_costs(path: Path) -> Iterator[pq.ParquetFile]:
    """Open a file of costs. Raise UserError if its format or run is wrong, or the block cannot read it."""
    try:
        with open_with_checksums(path) as file:
            schema = file.schema_arrow
            written = (schema.metadata or {}).get(_FORMAT_KEY, b"none").decode(errors="replace")
            if written == str(FORMAT) and schema.names == _COLUMNS:
                _require_own_costs(path, schema.metadata.get(_RUN_KEY))
                yield file
                return
    except (OSError, ValueError) as error:
        raise UserError(f"{path}: cannot be read: {error}; repeat the run to get its costs") from None
    raise UserError(
        f"{path}: format {written} with the columns {', '.join(schema.names)}; expected format "
        f"{FORMAT} with the columns {', '.join(_COLUMNS)}"
    )


def _require_own_costs(path: Path, written_run: bytes | None) -> None:
    run = read_meta_entry(path.parent, "run")
    if written_run is not None and run is not None and written_run.decode() != run:
        raise UserError(f"{path}: belongs to run {written_run.decode()}; expected {run}, as in meta.json")


def _locate_costs(directory: Path) -> Path:
    is_taken = COSTS_FILE in (read_meta_entry(directory, "code") or ())
    return directory / (_OTHER_COSTS_FILE if is_taken else COSTS_FILE)
