"""Lines on how the inputs were read. An environment hands them over among its notices."""

from collections.abc import Iterable, Sequence

# The subject of the line that says which inputs were averaged. The checks then hold only for the means.
AVERAGED = "averaged"
COUNTED_STAYS = "stays given in periods"  # these are private inputs, so a page leaves their line out


class InputReading(str):
    """A line "subject: text" that belongs in a run's report, and not among its notices."""

    __slots__ = ()


def separate_readings(notes: Sequence[str]) -> tuple[list[str], tuple[str, ...]]:
    """Return the notices among an environment's notes, and the readings."""
    notices = [note for note in notes if not isinstance(note, InputReading)]
    return notices, tuple(str(note) for note in notes if isinstance(note, InputReading))


def has_averaged_inputs(readings: Iterable[str]) -> bool:
    """Return whether the readings say that inputs were averaged."""
    return any(line.startswith(f"{AVERAGED}: ") for line in readings)
