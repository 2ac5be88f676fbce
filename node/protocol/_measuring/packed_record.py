"""Hold the measurements of a round in lockstep as bytes, so that a vector needs no float for each entry."""

from array import array
from collections.abc import Iterator, Mapping
from functools import cached_property


class PackedRecord(Mapping[str, float]):
    """Finite measurements, which the recorder can append to its columns as they are.

    Attributes:
        data: a float64 for each of the ``names``.
    """

    def __init__(self, names: tuple[str, ...], data: bytes) -> None:
        self.names = names
        self.data = data

    @cached_property
    def entries(self) -> dict[str, float]:
        """The measurements by name."""
        return dict(zip(self.names, array("d", self.data), strict=True))

    def __getitem__(self, name: str) -> float:
        return self.entries[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self.entries)

    def __len__(self) -> int:
        return len(self.entries)


def unpack_record(record: Mapping[str, float]) -> Mapping[str, float]:
    """Return measurements in a form that is quick to read."""
    return record.entries if type(record) is PackedRecord else record
