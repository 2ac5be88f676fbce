"""Supervise the embedded broker, and restart it if it dies or cannot write to its data directory."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from vicinal._base.tasks import cancel_and_wait
from vicinal.broker.transport import BrokerError
from vicinal.errors import RunFailed

if TYPE_CHECKING:
    from vicinal._results.record.journal.events import RunEventLog
    from vicinal.broker.embedded import EmbeddedBroker

# The maximum number of times that the broker's data directory is moved after a write error. If disks keep
# filling up, moving it again will not help.
MAX_STORE_MOVES = 3


async def supervise_broker(
    broker: EmbeddedBroker,
    warn: Callable[[str], None],
    journal: RunEventLog,
    *,
    revive: bool,
    keeps_store: Callable[[], Awaitable[bool]],
) -> None:
    """Monitor the embedded broker until this task is cancelled. Restart the broker if it cannot write to its
    data directory (store), or if it dies and ``revive`` is set.

    If the store fails, the broker restarts with a new store elsewhere, regardless of ``revive``. Nothing is
    lost, because agents reconnect and republish their status. Left running, a nats-server that cannot write
    its store would block each agent for 5 s per status message.

    Args:
        broker: the running broker.
        warn: called with warnings for the user.
        journal: the event log in which outages are entered.
        revive: whether to restart the broker after it dies.
        keeps_store: waits until a dead broker may restart, and returns whether it keeps its store.

    Raises:
        RunFailed: if the broker died and may not or cannot be restarted, or no location can hold its store.
    """
    moves = 0
    while True:
        ended = asyncio.create_task(broker.wait_ended(), name="broker-ended")
        unstored = asyncio.create_task(broker.wait_unstored(), name="broker-store")
        try:
            await asyncio.wait({ended, unstored}, return_when=asyncio.FIRST_COMPLETED)
            if ended.done():
                await _restart_broker(broker, ended.result(), warn, journal, revive, keeps_store)
            else:
                moves += 1
                await _move_broker_store(broker, unstored.result(), warn, journal, moves)
        finally:
            await cancel_and_wait([ended, unstored])


async def _restart_broker(
    broker: EmbeddedBroker,
    reason: str,
    warn: Callable[[str], None],
    event_log: RunEventLog,
    revive: bool,
    keeps_store: Callable[[], Awaitable[bool]],
) -> None:
    if not revive:
        raise RunFailed(f"the broker ended: {reason}")
    warn(f"the broker ended and is restarting: {reason.partition(';')[0]}")
    event_log.log_event("down", "the broker is down")
    keep_store = await keeps_store()
    try:
        await broker.restart(keep_store=keep_store)
    except BrokerError as error:
        raise RunFailed(f"the broker ended and cannot be restarted: {error}") from None
    event_log.log_event("back", "the broker is back")


async def _move_broker_store(
    broker: EmbeddedBroker, reason: str, warn: Callable[[str], None], event_log: RunEventLog, moves: int
) -> None:
    failed = f"the broker cannot write its store in {broker.place}: {reason.rpartition(': ')[2]}"
    if moves > MAX_STORE_MOVES:
        raise RunFailed(f"{failed}; giving up after {moves} failures")
    event_log.log_event("down", "the broker cannot write its store")
    try:
        place = await broker.move()
    except BrokerError as error:
        raise RunFailed(f"{failed}; it cannot be restarted elsewhere: {error}") from None
    event_log.log_event("back", "the broker is back")
    warn(f"{failed}; it was restarted with an empty store in {place}")
