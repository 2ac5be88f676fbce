"""An agent's status: the retained message by which neighbours know that it is there."""

from __future__ import annotations

import reprlib
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING

from vicinal.broker import codec
from vicinal.broker.codec import Malformed

if TYPE_CHECKING:
    from vicinal.node.protocol.part import AgentId

JOIN, UP, DONE, LEFT, DOWN, QUIT = "join", "up", "done", "gone", "down", "quit"


@dataclass(frozen=True, slots=True)
class Status:
    """What the topic ``<run>/<agent>/status`` holds.

    Attributes:
        state: ``join``: subscribed, and asks for the status of its neighbours; ``up``: plays; ``done``: the
            last round is complete, goodbyes are awaited; ``gone``: has left with its result; ``down``: the
            last will, published by the broker when the connection was lost; ``quit``: leaves for good.
        incarnation: the agent's life, growing at each restart.
        epoch: the computation it takes part in.
        digest: of the public rules it plays by, and the seal of its run (``sealed``).
        nonce: of its process; tells two processes apart that claim the same id.
        without: neighbours that it plays without in this epoch, though they may come back.
        hears: those of them that it has heard lately.
        beat: whether this is a heartbeat, which the broker does not retain.
        words: how many messages it has said in this epoch. They left before the status did, so whoever reads
            it and lacks one has lost it.
    """

    state: str
    incarnation: int
    epoch: int
    digest: str
    nonce: str
    without: tuple[AgentId, ...] = ()
    hears: tuple[AgentId, ...] = ()
    beat: bool = False
    words: int = 0

    @property
    def rules(self) -> str:
        """The digest of the public rules alone."""
        return self.digest.partition("~")[0]

    @property
    def seal(self) -> str:
        """Of the run; see ``vicinal.node.protocol.part.AgentConfig``."""
        return self.digest.partition("~")[2]

    def pack(self) -> bytes:
        """As bytes; ``read`` is the inverse."""
        # Not `asdict`, which copies deeply and takes ten times as long: heartbeats are many.
        return codec.pack({name: getattr(self, name) for name in self.__slots__})


def sealed(digest: str, seal: str) -> str:
    """The digest of the rules together with the seal of the run, if it has one."""
    return f"{digest}~{seal}" if seal else digest


# Of statuses that are kept; with nobody absent they have some 150 bytes. What is longer is read each time: a
# neighbour that says a thousand different ones of a mebibyte must not fill the memory.
_KEPT = 1024


def read(payload: bytes) -> Status:
    """Read a status.

    Raises:
        Malformed: and nothing else, whatever the bytes are; kind ``status`` if they are not of this form.
    """
    return _known(payload) if len(payload) <= _KEPT else _read(payload)


def _read(payload: bytes) -> Status:
    said = codec.unpack(payload)
    match {"words": 0, **said} if type(said) is dict else said:  # version 0.1.0 does not tell how many
        case {
            # A literal alone would be compared with an array, too, which raises.
            "state": str("join" | "up" | "done" | "gone" | "down" | "quit") as state,
            "incarnation": incarnation,
            "epoch": epoch,
            "digest": str(digest),
            "nonce": str(nonce),
            "without": tuple() as without,
            "hears": tuple() as hears,
            "beat": bool(beat),
            "words": words,
        } if (
            # True is an int, too, and would be said on as True.
            all(type(n) is int and 0 <= n < codec.COUNT_LIMIT for n in (incarnation, epoch, words))
            and all(type(j) is str for j in (*without, *hears))
        ):
            return Status(state, incarnation, epoch, digest, nonce, without, hears, beat, words)
        case other:
            raise Malformed("status", f"not a status: {reprlib.repr(other)}")


# The same heartbeat comes again and again, and to all local neighbours of who says it.
_known = lru_cache(maxsize=1024)(_read)
