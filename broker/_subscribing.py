"""Split subscriptions into SUBSCRIBE packets that every broker accepts."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from itertools import batched
from typing import TYPE_CHECKING

from vicinal._base.spelling import format_name_list
from vicinal.broker.transport import NotPermitted

if TYPE_CHECKING:
    from vicinal.broker.transport import Address, Transport

# The number of SUBSCRIBE packets sent before waiting for their acknowledgements.
MAX_PENDING_SUBSCRIBES = 8
_MAX_NAMED_TOPICS = 5


async def subscribe_in_batches(
    transport: Transport, topics: Sequence[str], send: Callable[[Sequence[str]], Awaitable[Sequence[int]]]
) -> None:
    """Subscribe to all topics in batches. The function ``send`` sends one SUBSCRIBE packet and returns the
    codes in the broker's SUBACK.

    Raises:
        NotPermitted: naming the filters that the broker refused.
    """
    size = transport._filters_per_packet or max(1, len(topics))
    batches = map(list, batched(topics, size, strict=False))
    codes: list[int] = []
    for window in batched(batches, MAX_PENDING_SUBSCRIBES, strict=False):
        for answer in await asyncio.gather(*map(send, window), return_exceptions=True):
            if isinstance(answer, BaseException):
                raise answer
            codes += answer
    if refused := [topic for topic, code in zip(topics, codes, strict=True) if code >= 0x80]:
        raise NotPermitted(_describe_refusal(transport.address, topics, refused))


def _describe_refusal(address: Address, topics: Sequence[str], refused: Sequence[str]) -> str:
    """Describe refused subscriptions. MQTT 3.1.1 has one code for a missing permission and for a limit."""
    user = "an anonymous user" if address.user is None else f"user {address.user!r}"
    forbidden = f"{user} may not subscribe to {format_name_list(refused, _MAX_NAMED_TOPICS)}"
    granted = len(topics) - len(refused)
    if not granted:
        return f"{address}: {forbidden}"
    return (
        f"{address}: granted only {granted:,} of a connection's {len(topics):,} subscriptions; the broker "
        f"may limit their number (an agent needs three for each neighbour, and one more), or {forbidden}"
    )
