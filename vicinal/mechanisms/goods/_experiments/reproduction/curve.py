"""The convergence curve of one run, stored as a self-describing Parquet file."""

import json
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._results.record.measurements.parquet import RecordError, write_table
from vicinal.mechanisms.goods._experiments.reproduction.cases import GoodsCase

if TYPE_CHECKING:
    from pathlib import Path

    from numpy.typing import NDArray

FORMAT = 1
_METADATA_KEY = b"vicinal.reproduce"
_SERIES = ("message", "allocation", "price")


@dataclass(frozen=True, slots=True, eq=False)
class ConvergenceCurve:
    """The distances of one run from the equilibrium, round by round. In round 0 all messages are zero.

    Attributes:
        case: the settings of the run.
        xi, delta: the agreed parameters.
        nash_norm1: ||m~||_1, which the thesis' relative distance divides by.
        reached: the first round within the case's tolerance; None if the run was given up before.
        played: the last round.
        over: ``lockstep`` or ``broker``.
        rounds: (R,) the stored rounds, increasingly sparse, including the first and the last.
        message: (R,) ||m_n - m~||_2.
        allocation: (R,) ||x(m_n) - x*||_2.
        price: (R,) ||p(m_n) - (lambda*, ..., lambda*)||_2.
    """

    case: GoodsCase
    xi: float
    delta: float
    nash_norm1: float
    reached: int | None
    played: int
    over: str
    rounds: NDArray[np.int64]
    message: NDArray[np.float64]
    allocation: NDArray[np.float64]
    price: NDArray[np.float64]

    @property
    def final_relative_distance(self) -> float | None:
        """The relative distance of the messages from the equilibrium at the moment when the run converged
        to its tolerance. None if the run did not converge.

        The 2-norm of the difference is divided by the 1-norm of the equilibrium messages.
        """
        return None if self.reached is None else float(self.message[-1]) / self.nash_norm1

    def save(self, directory: Path) -> Path:
        """Write the curve atomically to a file in this directory.

        Raises:
            RecordError: if it cannot be written.
        """
        import pyarrow as pa

        metadata = {
            "format": FORMAT,
            "case": asdict(self.case),
            "xi": self.xi,
            "delta": self.delta,
            "nash_norm1": self.nash_norm1,
            "reached": self.reached,
            "played": self.played,
            "over": self.over,
        }
        table = pa.table({"round": self.rounds, **{name: getattr(self, name) for name in _SERIES}})
        table = table.replace_schema_metadata({_METADATA_KEY: json.dumps(metadata, allow_nan=False).encode()})
        path = directory / f"{self.case.name}-{self.over}.parquet"
        write_table(table, path)
        return path


def load_curve(path: Path) -> ConvergenceCurve:
    """Read a file written by ``ConvergenceCurve.save``.

    Raises:
        RecordError: if the file is unreadable or is not a curve.
    """
    import pyarrow as pa
    import pyarrow.parquet as pq

    try:
        table = pq.ParquetFile(path.absolute()).read()
        metadata: dict[str, Any] = json.loads((table.schema.metadata or {})[_METADATA_KEY])
        if metadata.pop("format") != FORMAT:
            raise ValueError(f"expected format {FORMAT}")
        case = GoodsCase(**metadata.pop("case"))
        rounds = table.column("round").to_numpy().astype(np.int64)
        series = {name: table.column(name).to_numpy().astype(np.float64) for name in _SERIES}
        return ConvergenceCurve(case=case, rounds=rounds, **metadata, **series)
    except (OSError, KeyError, TypeError, ValueError, pa.ArrowException) as error:
        raise RecordError(f"{path}: not a curve file written by vicinal reproduce: {error}") from error
