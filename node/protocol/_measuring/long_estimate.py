"""An estimate that is too long for rows of the record. The recorder gets it whole, and stores its error."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.broker import _arrays, codec

if TYPE_CHECKING:
    from numpy.typing import NDArray

# The measurement that is compared with the expected answer in every round.
ESTIMATE = "estimate"
INITIAL_ESTIMATE = "initial.estimate"
# The field of a result with the entries of the estimate from before the agent heard a message, unless long.
FIRST_ESTIMATE = "first_estimate"
# The recorder stores the error of a long estimate under its name with this suffix.
ERROR_SUFFIX = " error"
ESTIMATE_ERROR = ESTIMATE + ERROR_SUFFIX
HOW_TO_RECORD = "its error is recorded if you give `expected`"
# Upper bounds on the encoded size of a batch's header, and of a measurement apart from its name.
_HEADER_BYTES = 256
_MEASUREMENT_BYTES = 11


@dataclass(frozen=True, slots=True, eq=False)
class LongEstimate:
    """The value of a long estimate among an agent's measurements.

    Attributes:
        name: ``ESTIMATE`` or ``INITIAL_ESTIMATE``.
        vector: its entries, which nobody changes.
        size_limit: the bytes that a message of the run may have, or None if there is no expected answer.
    """

    name: str
    vector: NDArray[Any]
    size_limit: int | None

    @classmethod
    def copy_of(cls, array: NDArray[Any], size_limit: int | None) -> LongEstimate:
        """Return the estimate with the current entries of an array of numbers."""
        vector = array.flatten() if _arrays.has_portable_type(array) else array.astype(float).ravel()
        return cls(ESTIMATE, vector, size_limit)

    def fits_beside(self, names: tuple[str, ...], notices: dict[str, None]) -> bool:
        """Return whether one message can hold it and these measurements. If not, add a notice."""
        if self.size_limit is None:
            notices[f"record[{ESTIMATE!r}] was left out, because it is long; {HOW_TO_RECORD}"] = None
            return False
        size = _HEADER_BYTES + self.vector.nbytes + sum(len(x.encode()) + _MEASUREMENT_BYTES for x in names)
        if size <= self.size_limit:
            return True
        needed = int(np.ceil(size / codec.SIZE_LIMIT))
        if needed <= codec.MAX_MESSAGE_MIB:
            advice = f"set mechanism.max_message_mib = {needed}"
        else:
            advice = (
                f"mechanism.max_message_mib is at most {codec.MAX_MESSAGE_MIB}, so record a number instead"
            )
        reason = f"its {self.vector.nbytes:,} bytes do not fit into a message"
        notices[f"record[{ESTIMATE!r}] was left out, because {reason}; {advice}"] = None
        return False


def split_long_estimate(record: Mapping[str, Any]) -> tuple[Mapping[str, float], LongEstimate | None]:
    """Return the measurements that are numbers, and the long estimate, if there is one."""
    estimate = record.get(ESTIMATE)
    if type(estimate) is not LongEstimate:
        return record, None
    return {name: value for name, value in record.items() if name != ESTIMATE}, estimate


def list_estimate_entries(measurements: Mapping[str, Any]) -> list[float]:
    """Return the estimate's entries among flattened measurements, or [] if there is none or it is long."""
    if ESTIMATE in measurements:
        return [] if isinstance(measurements[ESTIMATE], LongEstimate) else [measurements[ESTIMATE]]
    entries: list[float] = []
    while (name := f"{ESTIMATE}.{len(entries)}") in measurements:
        entries.append(measurements[name])
    return entries
