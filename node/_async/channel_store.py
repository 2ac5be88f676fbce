"""The mapping behind the ``store`` of a channel."""

from collections.abc import Hashable, Iterator, MutableMapping
from typing import TYPE_CHECKING, Any

from vicinal.node._async.channel_names import ChannelKey

if TYPE_CHECKING:
    from vicinal.node._async.store import Store


class ChannelStore(MutableMapping[Any, Any]):
    """One channel's keys in the node's store, which limits, watches and saves all keys together."""

    def __init__(self, store: Store, channel: str) -> None:
        self._store = store
        self._channel = channel

    def __contains__(self, key: Any) -> bool:
        return ChannelKey(self._channel, key) in self._store

    def __getitem__(self, key: Hashable) -> Any:
        if key not in self:
            raise KeyError(key)
        return self._store[ChannelKey(self._channel, key)]

    def get(self, key: Hashable, default: Any = None) -> Any:
        return self._store.get(ChannelKey(self._channel, key), default)

    def setdefault(self, key: Hashable, default: Any = None) -> Any:
        return self._store.setdefault(ChannelKey(self._channel, key), default)

    def __setitem__(self, key: Hashable, value: object) -> None:
        self._store[ChannelKey(self._channel, key)] = value

    def __delitem__(self, key: Hashable) -> None:
        try:
            del self._store[ChannelKey(self._channel, key)]
        except KeyError:
            raise KeyError(key) from None

    def __iter__(self) -> Iterator[Any]:
        return self._store.iterate_keys(self._channel)

    def __len__(self) -> int:
        return self._store.count_keys(self._channel)

    def __repr__(self) -> str:
        return f"Store({dict(self)!r})"
