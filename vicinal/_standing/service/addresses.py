"""Find the addresses of a standing network's broker and of an owner's home broker."""

import os
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._standing.service.credentials import read_login
from vicinal.broker.transport import Address, parse_url
from vicinal.errors import UserError

if TYPE_CHECKING:
    from vicinal._standing.files.network import NetworkFile

type StrPath = str | os.PathLike[str]


def network_broker_address(network: NetworkFile) -> Address:
    """Return the address of the broker in a network file, without credentials.

    Raises:
        UserError: if the address is missing or invalid, or contains credentials.
    """
    broker = network.broker
    if broker.url is None:
        raise UserError(f'{network.path}: broker.url is missing; expected, say, "mqtt://127.0.0.1:1883"')
    try:
        address = parse_url(broker.url, ca=broker.ca, cert=broker.cert, key=broker.key)
    except ValueError as error:
        raise UserError(f"{network.path}: {error}") from None
    if address.user or address.password:
        raise UserError(
            f"{network.path}: broker.url contains credentials, but the file is public; remove them, since "
            "each member has its own login file"
        )
    return address


def home_broker_address(url: str | None, credentials: StrPath | None, ca: StrPath | None) -> Address | None:
    """Return the address and credentials of an owner's own broker, or None if ``url`` is None.

    Raises:
        UserError: if the URL or the login file is invalid.
    """
    if url is None:
        if credentials is not None or ca is not None:
            raise UserError("a login or an authority for a home broker was given, but not its URL")
        return None
    try:
        address = parse_url(url, ca=None if ca is None else os.path.abspath(ca))
    except ValueError as error:
        raise UserError(f"home {error}") from None
    if credentials is None:
        return address
    login = read_login(Path(credentials))
    return replace(address, user=login.user, password=login.password)
