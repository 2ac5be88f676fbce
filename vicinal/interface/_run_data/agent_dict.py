"""The base class of the dicts in which users look agents up by the nodes of their own graph."""

from __future__ import annotations

from typing import Any


class AgentDict(dict[str, Any]):
    """A dict keyed by agent id. Indexing, ``get`` and ``in`` also accept an agent's node, as 0 for "0"."""

    def _find_id(self, node: Any) -> str | None:
        """Return the id that a node stands for, if any."""
        raise NotImplementedError

    def __missing__(self, node: Any) -> Any:
        if node not in self:
            raise KeyError(node)
        return self[str(self._find_id(node))]

    def __contains__(self, key: object) -> bool:
        return super().__contains__(key) or super().__contains__(self._find_id(key))

    def get(self, key: Any, default: Any = None, /) -> Any:
        """Return the value of an id or a node, or else ``default``."""
        try:
            return self[key]
        except KeyError:
            return default
