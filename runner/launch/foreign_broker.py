"""Support for external brokers: a delivery test before the run and clean-up afterwards."""

from __future__ import annotations

import asyncio
import secrets
from typing import TYPE_CHECKING, Any

from vicinal.broker import topics
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import BrokerError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from vicinal.broker.transport import Address

    Warn = Callable[[str], None]

PROBE_TIMEOUT = 5.0


async def probe(address: Address, client: Any, run: str) -> None:
    """Check that an external broker delivers a test message, since a denied publish fails silently.

    Raises:
        BrokerError: if it cannot be reached, refuses the credentials or delivers nothing.
    """
    arrived = asyncio.Event()
    topic = f"{run}/runner/probe"
    transport = make_transport(
        client, address, f"runner-{secrets.token_hex(8)}", lambda topic, payload: arrived.set()
    )
    await transport.open(PROBE_TIMEOUT)
    try:
        await transport.subscribe([topic])
        transport.publish(topic, b"?")
        async with asyncio.timeout(PROBE_TIMEOUT):
            await arrived.wait()
    except TimeoutError:
        raise BrokerError(
            f"{address}: accepts connections but did not deliver a message on {topic} within "
            f"{PROBE_TIMEOUT:g} s; expected a user that may publish and subscribe under {run}/"
        ) from None
    finally:
        await transport.close()


async def clean_up(address: Address, client: Any, agents: Sequence[str], run: str, warn: Warn) -> None:
    """Delete the run's retained messages from an external broker."""
    name = f"runner-{secrets.token_hex(8)}"
    transport = make_transport(client, address, name, lambda topic, payload: None)
    try:
        await transport.open(PROBE_TIMEOUT)
    except BrokerError as error:
        return warn(f"retained statuses of run {run} could not be removed: {error}")
    for agent in agents:
        transport.publish(topics.status(run, agent), b"", retain=True)
        transport.publish(topics.report(run, agent), b"", retain=True)
    await transport.close()
