"""Split subscriptions into SUBSCRIBE packets that every broker accepts."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from vicinal.broker.transport import NotPermitted

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from vicinal.broker.transport import Transport

# The number of SUBSCRIBE packets sent before waiting for their acknowledgements.
MAX_PENDING_SUBSCRIBES = 8


async def subscribe_in_batches(
    transport: Transport, topics: Sequence[str], send: Callable[[Sequence[str]], Awaitable[Sequence[int]]]
) -> None:
    """Subscribe to all topics in batches. The function ``send`` sends one SUBSCRIBE packet and returns the
    codes in the broker's SUBACK.

    Raises:
        NotPermitted: naming every filter that the broker refused.
    """
    size = transport._filters_per_packet or max(1, len(topics))
    batches = [topics[first : first + size] for first in range(0, len(topics), size)]
    codes: list[int] = []
    for first in range(0, len(batches), MAX_PENDING_SUBSCRIBES):
        window = map(send, batches[first : first + MAX_PENDING_SUBSCRIBES])
        for answer in await asyncio.gather(*window, return_exceptions=True):
            if isinstance(answer, BaseException):
                raise answer
            codes += answer
    if refused := [topic for topic, code in zip(topics, codes, strict=True) if code >= 0x80]:
        address = transport.address
        raise NotPermitted(f"{address}: user {address.user!r} may not subscribe to {', '.join(refused)}")
