"""Interpret the option ``--at``, which says where the broker of a deployment is."""

import ipaddress
import re
from typing import TYPE_CHECKING

from vicinal._base.user_errors import as_user_error
from vicinal._deploy.compose.plan import PORT
from vicinal.broker import tls
from vicinal.broker.transport import Address, BrokerError
from vicinal.errors import UserError
from vicinal.runner import api

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

_LABEL = r"(?!-)[a-z0-9_-]{1,63}"
# The last label of a host name is not a number, so a mistyped IP address does not pass for a name.
_HOST_NAME = re.compile(rf"({_LABEL}\.)*(?!\d+$){_LABEL}")
_HOST_AND_PORT = re.compile(r"(?:\[(?P<ipv6>.*)\]|(?P<host>[^:]*))(?::(?P<port>\d{1,5}))?", re.ASCII)
_EXPECTED = (
    "the host name or IP address by which the other machines reach the broker's machine, such as "
    "192.168.1.20 or lab.local:8883, or the URL of a broker that is running, such as mqtt://HOST:1883"
)


def names_existing_broker(at: str | None) -> bool:
    """Return whether the broker is the user's own, which ``--at`` or else the scenario names by a URL."""
    return at is None or "://" in at


def find_existing_broker(loaded: LoadedScenario, url: str | None) -> Address:
    """Return the address of the user's broker, with the login and the certificate files for it.

    Raises:
        UserError: if there is no valid URL, or a certificate cannot be used.
    """
    if url is None and loaded.spec.broker.url is None:
        raise UserError(f"--at is missing, and the scenario has no broker.url; expected {_EXPECTED}")
    address = api.select_broker_address(loaded, api.Options(broker=url))
    assert address is not None
    if address.tls:
        with as_user_error(BrokerError):
            tls.context(address)
    return address


def parse_host_and_port(at: str) -> Address:
    """Return the address of the broker to configure, from ``HOST``, ``HOST:PORT`` or ``[IPv6]:PORT``.

    Raises:
        UserError: if it is none of these.
    """
    if "@" in at:  # do not repeat what may be a password
        raise UserError("--at: a login needs a URL, as in mqtts://USER:PASSWORD@HOST")
    host, port = at, PORT
    if match := _HOST_AND_PORT.fullmatch(at):
        host = match["ipv6"] or match["host"] or ""
        port = int(match["port"] or PORT)
    host = host.lower()
    if not _is_reachable_host(host) or not 1 <= port <= 65535:
        raise UserError(f"--at {at}: expected {_EXPECTED}")
    return Address(host, port, tls=True)


def _is_reachable_host(host: str) -> bool:
    try:
        return not ipaddress.ip_address(host).is_unspecified and "%" not in host
    except ValueError:
        return _HOST_NAME.fullmatch(host) is not None


def is_loopback(host: str) -> bool:
    """Return whether a host name or IP address means the machine itself."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
