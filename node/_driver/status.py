"""The status message, which the broker retains so that neighbours can see an agent's state."""

import reprlib
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING

from vicinal.broker import codec
from vicinal.broker.codec import Malformed

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

JOIN, UP, DONE, LEFT, DOWN, QUIT = "join", "up", "done", "gone", "down", "quit"


@dataclass(frozen=True, slots=True)
class AgentStatus:
    """The payload of the topic ``<run>/<agent>/status``.

    Attributes:
        state: ``join`` (subscribed, and requesting the neighbours' statuses), ``up`` (running), ``done``
            (finished, awaiting acknowledgements), ``gone`` (left with a result), ``down`` (the last will,
            published by the broker when the connection breaks) or ``quit`` (left permanently).
        incarnation: a number that grows at each restart of the agent.
        epoch: the agent's current epoch.
        digest: the hash of the public rules, combined with the launch id by ``digest_with_launch_id``.
        nonce: distinguishes two processes that claim the same agent.
        without: the neighbours that are excluded in this epoch but may return.
        hears: those excluded neighbours that have sent something recently.
        beat: whether this is a heartbeat, which the broker does not retain.
        words: the number of messages sent in this epoch. They precede the status, so a receiver that has
            fewer has detected a loss.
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
    def rules_digest(self) -> str:
        """The hash of the settings that all agents must share, such as the mechanism. It is the first part of
        the ``digest`` field; the rest identifies the launch.
        """
        return self.digest.partition("~")[0]

    @property
    def launch_id(self) -> str:
        """The id of this launch, which distinguishes it from earlier runs with the same run id. See
        ``AgentConfig.seal``.
        """
        return self.digest.partition("~")[2]

    def pack(self) -> bytes:
        """Encode the status; ``decode_status`` is the inverse."""
        # Heartbeats are frequent, so avoid `asdict`, whose deep copy takes ten times as long.
        return codec.pack({name: getattr(self, name) for name in self.__slots__})


def digest_with_launch_id(digest: str, seal: str) -> str:
    """Return the ``digest`` field of a status: the hash of the agents' shared rules, followed by ``seal``,
    the unique id of this launch. If ``seal`` is empty, return the hash alone.
    """
    return f"{digest}~{seal}" if seal else digest


# The largest status to cache, in bytes; a typical one has about 150. The limit keeps a neighbour from filling
# memory with many different huge statuses.
_MAX_CACHED_STATUS_BYTES = 1024


def decode_status(payload: bytes) -> AgentStatus:
    """Decode a status.

    Raises:
        Malformed: for any invalid payload; with kind ``status`` if it decodes but is not a status.
    """
    return _decode_cached(payload) if len(payload) <= _MAX_CACHED_STATUS_BYTES else _decode_uncached(payload)


def _decode_uncached(payload: bytes) -> AgentStatus:
    match codec.unpack(payload):
        case {
            # Check that the state is a string first. A malformed status could hold a NumPy array here, and
            # matching that against a string raises an error.
            "state": str("join" | "up" | "done" | "gone" | "down" | "quit") as state,
            "incarnation": incarnation,
            "epoch": epoch,
            "digest": str(digest),
            "nonce": str(nonce),
            "without": tuple() as without,
            "hears": tuple() as hears,
            "beat": bool(is_heartbeat),
            "words": sent_count,
        } if (
            # Require exactly int: True would pass isinstance and be forwarded as a bool.
            all(type(n) is int and 0 <= n < codec.COUNT_LIMIT for n in (incarnation, epoch, sent_count))
            and all(type(j) is str for j in (*without, *hears))
        ):
            return AgentStatus(
                state, incarnation, epoch, digest, nonce, without, hears, is_heartbeat, sent_count
            )
        case other:
            raise Malformed("status", f"not a status: {reprlib.repr(other)}")


# Cache decoded statuses, since identical heartbeats repeat and reach several local agents.
_decode_cached = lru_cache(maxsize=1024)(_decode_uncached)
