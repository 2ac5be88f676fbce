"""Test whether the snapshots of a user's protocol come back as they were given. They are encoded like
messages.
"""

from typing import TYPE_CHECKING, Any

import msgpack
import numpy as np

from vicinal.broker import codec
from vicinal.broker._arrays import pack_float64, pack_typed
from vicinal.node._driver.store import ENTRY_LIMIT

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

RESUMED_ADVICE = (
    "the agent had resumed from a snapshot, which comes back like a message, and so with a plain value "
    "for a subclass, or in a mechanism a tuple for a list; convert such values when you resume"
)
_UNCHANGED_TYPES = frozenset({float, int, str, bytes, bool, type(None), np.ndarray})


class SnapshotCheck:
    """Packs one agent's snapshots, and reads each one back.

    Attributes:
        has_run: whether it has seen a snapshot.
        notices: "skipped" or "changed" -> the first notice of that kind.
    """

    def __init__(self, agent: AgentId, *, typed_arrays: bool) -> None:
        self.has_run = False
        self.notices: dict[str, str] = {}
        self._agent = agent
        self._typed_arrays = typed_arrays

    def pack(self, snapshot: object) -> bytes | None:
        """Return an encoded snapshot, or None if it cannot be written or read back."""
        self.has_run = True
        try:
            data, _ = self._pack_and_read_back(snapshot)
        except (TypeError, ValueError, OverflowError, codec.Malformed) as error:
            self.notices.setdefault(
                "skipped",
                f"a snapshot of agent {self._agent} is skipped ({error}), so a restart replays a longer log; "
                "use floats, 64-bit integers, text, bytes, arrays, tuples, and dicts with text keys",
            )
            return None
        if "changed" not in self.notices and (part := _find_changed_part(snapshot)) is not None:
            _, resumed = self._pack_and_read_back(part)
            old = type(part).__name__
            new = type(resumed).__name__
            self.notices["changed"] = (
                f"a snapshot of agent {self._agent} holds a value of type {old}, which comes back as {new} "
                f"after a crash; store it as {new}, and convert it to {old} when you resume"
            )
        return data

    def _pack_and_read_back(self, value: object) -> tuple[bytes, object]:
        data = msgpack.packb(value, default=pack_typed if self._typed_arrays else pack_float64)
        return data, codec.unpack(data, ENTRY_LIMIT, typed_arrays=self._typed_arrays)


def make_arrays_writable(decoded: Any) -> Any:
    """Return a decoded value with copies of its arrays, which the codec gives as read-only views."""
    if type(decoded) is tuple:
        return tuple(map(make_arrays_writable, decoded))
    if type(decoded) is dict:
        return dict(zip(decoded, map(make_arrays_writable, decoded.values()), strict=True))
    return decoded.copy() if type(decoded) is np.ndarray else decoded


def _find_changed_part(snapshot: object) -> object:
    """Return the outermost part of a snapshot that comes back with another type, or None if there is none.

    NumPy's scalars do not count, because sound programs save them.
    """
    parts: Any = snapshot if type(snapshot) is tuple else [snapshot]
    while not _UNCHANGED_TYPES.issuperset(map(type, parts)):
        inner_parts: list[Any] = []
        for part in parts:
            if type(part) is tuple:
                inner_parts += part
            elif type(part) is dict:
                inner_parts += (*part, *part.values())
            elif type(part) not in _UNCHANGED_TYPES and not isinstance(part, np.generic):
                return part
        parts = inner_parts
    return None
