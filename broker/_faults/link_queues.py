"""Links of limited bandwidth in virtual time."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    Link = tuple[str, str]


class LinkQueues:
    """Each link sends one message after the other. The two directions of an edge are separate links.

    Args:
        bandwidth: the bytes per second of all links, or None for no limit.
        by_link: (sender, receiver) -> the bytes per second of that link.
    """

    def __init__(self, bandwidth: float | None, by_link: Mapping[Link, float]) -> None:
        self._bandwidth = bandwidth
        self._by_link = dict(by_link)
        self._busy_until: dict[Link, float] = {}

    def enqueue(self, sender: str, receiver: str, size: int, now: float) -> float:
        """Put a message of ``size`` bytes on a link, and return the seconds until its last byte has left."""
        link = (sender, receiver)
        bandwidth = self._by_link.get(link, self._bandwidth)
        if bandwidth is None:
            return 0.0
        self._busy_until[link] = max(now, self._busy_until.get(link, now)) + size / bandwidth
        return self._busy_until[link] - now
