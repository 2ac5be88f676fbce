"""The messages of simulated TCP, and their descriptions in a diagram."""

from typing import TYPE_CHECKING, Any, Literal, NamedTuple

if TYPE_CHECKING:
    from vicinal.broker import codec

SEGMENT = "tcp"  # the kind in a message's header

# The first three are the handshake. "window" tells the writer that the reader has made room.
Action = Literal["connect", "accept", "connected", "data", "window", "close", "reset"]


class Segment(NamedTuple):
    """The body of a message. Its first four items are those of a datagram.

    Attributes:
        word: what ``datagram_kind`` has called the write, or else the action.
        source, target: the ports.
        connection: the number of its connection in the run.
        number: its position among the segments of its end of the connection.
    """

    word: str
    source: int
    target: int
    data: bytes
    action: Action
    connection: int
    number: int

    @property
    def is_acknowledgement(self) -> bool:
        """Whether it only confirms earlier segments, or asks for that."""
        return self.action in ("connected", "window") or (self.action == "data" and not self.data)

    def describe(self) -> str:
        """Return its text in a diagram."""
        connection = f"connection {self.connection}"
        if self.action == "connect":
            return f"connect to port {self.target}, as {connection}"
        if self.action == "reset" and self.number == 0:
            return f"refuse {connection}"
        if self.is_acknowledgement:
            return f"{self.action!r} on {connection}"
        if self.action != "data":
            return f"{self.action} {connection}"
        write = "write" if self.word == self.action else f"write {self.word!r}"
        return f"{write} on {connection}, {_describe_bytes(self.data)}"


def read_segment(message: codec.Message) -> Segment | None:
    """Return the segment in a message, or None if it is of another kind."""
    body: Any = message.body
    return tuple.__new__(Segment, body) if message.kind == SEGMENT else None


def _describe_bytes(data: bytes) -> str:
    """Return the first line if it is text, and otherwise the size."""
    line, _, rest = data.partition(b"\n")
    text = line.removesuffix(b"\r").decode("latin-1")
    if not (text and text.isascii() and text.isprintable()):
        return f"{len(data):,} bytes"
    return f"{text} ..." if rest else text
