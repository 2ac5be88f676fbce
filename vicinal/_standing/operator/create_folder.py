"""``vicinal network init``: create the operator's folder for a network file."""

import shlex
import shutil
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.spelling import format_count
from vicinal._base.user_errors import as_user_error
from vicinal._deploy.compose.certificates import CertificateAuthority
from vicinal._deploy.machines.broker_site import is_loopback
from vicinal._standing.files.keys import NO_KEYS
from vicinal._standing.files.turns import suggest_turns
from vicinal._standing.operator.network_folder import (
    CA_FILE,
    CERTIFICATE_FILE,
    KEY_FILE,
    NETWORK_FILE,
    NetworkFolder,
    describe_awaited_keys,
    describe_keys,
    read_drafted_network,
    replace_file_atomically,
    validate_edited_network,
)
from vicinal._standing.service.addresses import network_broker_address
from vicinal._standing.service.home_broker import format_home_command, format_home_options
from vicinal.broker import access, tls
from vicinal.broker.transport import BadCertificate, BrokerError
from vicinal.errors import UserError
from vicinal.topologies._loading.privacy_checks import describe_masked_exposure

if TYPE_CHECKING:
    from vicinal.broker.transport import Address

_LOOPBACK = ("localhost", "127.0.0.1", "::1")
_CERTIFICATE_DAYS = 3650


def create_network_folder(
    source: Path, out: Path, listen: str, cert: Path | None, key: Path | None, *, no_keys: bool = False
) -> list[str]:
    """Create the folder ``out`` for the network file ``source``, and return instructions for the operator.

    If the file does not mention keys, the new one awaits them, or with ``no_keys`` says that it wants none.

    Raises:
        UserError: if a file is invalid or unsafe, ``out`` holds a network, or its path has a line break.
    """
    for option, value in (("--out", str(out.absolute())), ("--listen", listen)):
        try:
            access.require_mosquitto_values(value)
        except BrokerError as error:
            raise UserError(f"{option}: {error}") from None
    network, data = read_drafted_network(source)
    address = network_broker_address(network)
    if not address.tls and not is_loopback(address.host):
        raise UserError(
            f"{source}: broker.url is {address}, which would send passwords and inputs unencrypted to "
            "another machine; write mqtts://"
        )
    if no_keys and network.config.keys is not None:
        raise UserError(f"--no-keys: {source} has [keys]; remove either")
    data["keys"] = NO_KEYS if no_keys else data.get("keys", {})
    files = _load_or_generate_tls_files(network.config.name, address, cert, key)
    if CA_FILE in files:
        data["broker"]["ca"] = CA_FILE
    try:
        out.mkdir(parents=True, exist_ok=True)
        if taken := [name for name in (NETWORK_FILE, CA_FILE, "broker", "logins") if (out / name).exists()]:
            raise UserError(
                f"--out {out}: already has {taken[0]}; use a new folder, or vicinal network update"
            )
    except OSError as error:
        raise UserError(f"--out {out}: {error.strerror}; expected a new folder") from None
    try:
        for name, content in files.items():
            replace_file_atomically(out / name, content, 0o644 if name == CA_FILE else 0o600)
        hint = f"Copy any files that {source} names into {out} first."
        folder = NetworkFolder(out, validate_edited_network(out / NETWORK_FILE, data, hint), listen)
        folder.save(folder.network, data)
    except BaseException:  # remove the new files, so that the command can be repeated
        (out / CA_FILE).unlink(missing_ok=True)
        for name in ("broker", "logins"):
            shutil.rmtree(out / name, ignore_errors=True)
        raise
    public = f"{folder.file}, {out / CA_FILE}" if CA_FILE in files else folder.file
    lines = [
        (
            f"Created {network.config.name} with {format_count(len(network.config.neighbours), 'member')} in "
            f"{out}."
        ),
        f"Give each owner {public} and only their own two files from {out / 'logins'}.",
        *([describe_awaited_keys(folder)] if folder.network.awaits_keys else []),
        f"Start the broker:  {shlex.join(['vicinal', 'network', 'broker', str(out)])}",
        *_describe_first_agent(folder),
        *describe_keys(folder.network.config),
        *(f"note: {text}" for text in describe_masked_exposure(network.spec, network.graph)),
    ]
    if not is_loopback(address.host) and is_loopback(listen):
        lines.append(f"note: the broker listens on {listen} only; for other machines, start it with --listen")
    lines += [f"warning: {notice}" for notice in network.adapter.list_price_cap_notices()]
    return lines + suggest_turns(network.config)


def _describe_first_agent(folder: NetworkFolder) -> list[str]:
    """Return the commands with which the first member starts."""
    first = next(iter(folder.network.config.neighbours))
    command = ["vicinal", "agent", str(folder.file), "--credentials", str(folder.login_files(first)[0])]
    start = f"Start an agent:    {shlex.join(command)} --input {first}.toml --state {first}/"
    if folder.network.config.keys is None and not folder.network.awaits_keys:
        return [start]
    state = Path(first)
    return [f"An owner's broker: {format_home_command(state)}", f"{start} {format_home_options(state)}"]


def authority_name(network: str) -> str:
    """Return the common name of a network's generated certificate authority."""
    return f"vicinal {network}"[:64]


def generate_tls_files(network: str, address: Address) -> dict[str, bytes]:
    """Return the files of a new certificate authority, and of a certificate that it issued to the broker."""
    authority = CertificateAuthority(authority_name(network), _CERTIFICATE_DAYS)
    issued = authority.issue_server_certificate(list(dict.fromkeys((address.host, *_LOOPBACK))))
    return {CA_FILE: authority.certificate, CERTIFICATE_FILE: issued.certificate, KEY_FILE: issued.key}


def _load_or_generate_tls_files(
    name: str, address: Address, cert: Path | None, key: Path | None
) -> dict[str, bytes]:
    """Return the certificates and key to store in the folder: the user's, or newly generated ones."""
    if (cert is None) != (key is None):
        raise UserError("--cert and --key must be given together")
    if not address.tls:
        if cert is not None:
            raise UserError(f"--cert needs TLS, but broker.url is {address}; write mqtts://")
        return {}
    if cert is None and address.ca is None:
        return generate_tls_files(name, address)
    if cert is None:
        raise UserError("broker.ca is set: give the broker's --cert and --key, or remove it to generate all")
    with as_user_error(BadCertificate):
        tls.context(replace(address, cert=str(cert), key=str(key)))
    sources = {CA_FILE: address.ca, CERTIFICATE_FILE: cert, KEY_FILE: key}
    return {target: Path(path).read_bytes() for target, path in sources.items() if path is not None}
