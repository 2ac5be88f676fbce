"""Find out whether a URL has ``mqtts://`` in place of ``mqtt://``, or the reverse.

A broker just hangs up on a client with the wrong scheme, and so does a proxy whose broker is down. Only the
first is an error, so this asks the port in both ways. It sends no login, and so needs no trust in the peer.
"""

import asyncio
import secrets
import ssl

from vicinal.broker import _mqtt_packets as packets
from vicinal.broker.transport import Address, BrokerError
from vicinal.broker.workload import DEFAULT_KEEPALIVE_SECONDS

_START_OF_CONNACK = bytes([packets.CONNACK, 2])


async def raise_if_wrong_scheme(address: Address, timeout: float) -> None:
    """Raise ``BrokerError`` if a broker answers only under the other scheme, within ``timeout`` seconds."""
    if not await _is_answering(address, timeout, with_tls=not address.tls):
        return
    if await _is_answering(address, timeout, with_tls=address.tls):  # a port may speak both
        return
    if address.tls:
        raise BrokerError(f"{address}: does not speak TLS; expected a TLS port, or mqtt:// for this one")
    raise BrokerError(f"{address}: speaks only TLS; expected mqtts://")


async def _is_answering(address: Address, timeout: float, *, with_tls: bool) -> bool:
    """Return whether a broker admits or refuses an anonymous client."""
    context = None
    if with_tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    anonymous = Address(address.host, address.port)
    connect = packets.encode_connect(secrets.token_hex(9), anonymous, None, DEFAULT_KEEPALIVE_SECONDS)
    try:
        async with asyncio.timeout(timeout):
            reader, writer = await asyncio.open_connection(address.host, address.port, ssl=context)
            try:
                writer.write(connect)
                return await reader.readexactly(len(_START_OF_CONNACK)) == _START_OF_CONNACK
            finally:
                writer.transport.abort()
    except OSError, asyncio.IncompleteReadError:  # this includes the timeout
        return False
