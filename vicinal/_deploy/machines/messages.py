"""The two messages by which the machines of a lab keep in step. Their topics begin with the lab's id instead
of a run's, so that they also reach a machine that is in another run, or has an outdated folder.
"""

from dataclasses import astuple, dataclass
from typing import Self

from vicinal.broker import codec

type Marks = tuple[tuple[int, int, int], ...]


@dataclass(frozen=True, slots=True)
class Greeting:
    """What an agent's process publishes on ``<lab>/<agent>/status``, retained, each time it has connected.

    Attributes:
        generation: that of its folder; see ``Turn``.
        process: a random id of the process.
        losses: how often it has lost its connection.
        age: the seconds for which it had run at the first loss, or 0 before that.
    """

    generation: int
    process: str
    losses: int
    age: float

    def pack(self) -> bytes:
        """Encode the greeting."""
        return codec.pack(astuple(self))

    @classmethod
    def unpack(cls, payload: bytes) -> Self:
        """Decode a greeting, or raise ``Malformed``."""
        match codec.unpack(payload):
            case (int(generation), str(process), int(losses), float(age)):
                return cls(generation, process, losses, age)
        raise codec.Malformed("greeting", "not the greeting of an agent's process")


@dataclass(frozen=True, slots=True)
class Receipt:
    """What the recorder publishes on ``<lab>/<agent>/recorded``, at least once per second.

    Attributes:
        generation, series, position: the run that it records; see ``Turn``.
        subscription: changes whenever the recorder may have missed measurements.
        start: the id of the agent's state, for which the marks hold.
        marks: the epoch, the origin and the number of stored rows of each of the agent's streams.
    """

    generation: int
    series: str
    position: int
    subscription: str = ""
    start: str = ""
    marks: Marks = ()

    def pack(self) -> bytes:
        """Encode the receipt."""
        return codec.pack(astuple(self))

    @classmethod
    def unpack(cls, payload: bytes) -> Self:
        """Decode a receipt, or raise ``Malformed``."""
        match codec.unpack(payload):
            case (int(generation), str(series), int(position), str(token), str(start), tuple(marks)) if all(
                type(mark) is tuple and tuple(map(type, mark)) == (int, int, int) for mark in marks
            ):
                return cls(generation, series, position, token, start, marks)
        raise codec.Malformed("receipt", "not a receipt of the recorder")
