"""Tell a second process with the same login from a link that breaks again and again.

Some brokers close a connection when another logs in alike, so two such processes displace each other in turn
and never exchange a message. To each of them that looks like a bad link. But a bad link also breaks the
connections that have not logged in, which serve here as *witnesses*.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING, NamedTuple

from vicinal._base.tasks import cancel_and_wait
from vicinal.broker.transport import BrokerRefused, BrokerUnreachable

if TYPE_CHECKING:
    from vicinal.broker.transport import Address, Transport

# Returns an unopened connection with a new client id. The future gets the reason when that is lost.
type CreateTransport = Callable[[asyncio.Future[str]], Transport]

_LOGIN_SECONDS = 5.0  # arbitrary
# A broker closes a displaced connection before it admits the new one, so the news takes at most this long.
_DISPLACEMENT_SECONDS = 0.2
# Resets that strike single connections at random spare all witnesses during five trials once in 9^5, or
# 59,049 times. Resets that strike the whole link, or connections of some age, never do.
_WITNESSES = 8


class Trials(NamedTuple):
    """How many logins in a row must be lost to show a rival, and within how many seconds each."""

    logins: int
    seconds: float


# A displaced node tries again within a second. The rest is for its login.
TRIALS_OF_NEWCOMER = Trials(logins=5, seconds=3.0)
# A node at work outlasts a newcomer, which logs in eight times before it ends. Nor does it wait until a
# supervisor has started that newcomer again.
TRIALS_AT_WORK = Trials(logins=10, seconds=1.5)


async def has_rival(address: Address, create: CreateTransport, trials: Trials) -> bool:
    """Return whether another process is seen to displace the connections of this login.

    Call it only while the login's own connection is down, because the trials would displace that too.
    """
    try:
        return await _is_login_exclusive(create) and await _are_only_logins_lost(address, create, trials)
    except BrokerUnreachable, BrokerRefused, OSError:
        return False


async def _is_login_exclusive(create: CreateTransport) -> bool:
    """Return whether a connection ends when a second one logs in alike. A bad link may feign that."""
    async with _log_in(create) as first_lost, _log_in(create):
        await asyncio.wait({first_lost}, timeout=_DISPLACEMENT_SECONDS)
        return first_lost.done()


async def _are_only_logins_lost(address: Address, create: CreateTransport, trials: Trials) -> bool:
    """Return whether one login after another is soon lost, while no witness is."""
    async with contextlib.AsyncExitStack() as stack:
        witnesses = [await stack.enter_async_context(_open_witness(address)) for _ in range(_WITNESSES)]
        for _ in range(trials.logins):
            async with _log_in(create) as lost:
                ends: list[asyncio.Future[str] | asyncio.Task[None]] = [lost, *witnesses]
                await asyncio.wait(ends, timeout=trials.seconds, return_when=asyncio.FIRST_COMPLETED)
                if not lost.done() or any(witness.done() for witness in witnesses):
                    return False
        return True


@contextlib.asynccontextmanager
async def _log_in(create: CreateTransport) -> AsyncIterator[asyncio.Future[str]]:
    """Open a connection that sends nothing, and yield a future that is done when it is lost."""
    lost: asyncio.Future[str] = asyncio.get_running_loop().create_future()
    transport = create(lost)
    try:
        await transport.open(_LOGIN_SECONDS)
        yield lost
    finally:
        await transport.close()


@contextlib.asynccontextmanager
async def _open_witness(address: Address) -> AsyncIterator[asyncio.Task[None]]:
    """Open a connection that never logs in, and yield a task that is done when it is lost."""

    async def wait_until_lost() -> None:
        with contextlib.suppress(OSError):
            await reader.read()

    async with asyncio.timeout(_LOGIN_SECONDS):
        reader, writer = await asyncio.open_connection(address.host, address.port)
    waiting = asyncio.create_task(wait_until_lost())
    try:
        yield waiting
    finally:
        writer.close()
        await cancel_and_wait([waiting])
