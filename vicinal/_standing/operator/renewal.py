"""``vicinal network renew-password`` and ``renew-certificate``: replace a running broker's secrets."""

import contextlib
import shutil
import ssl
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._base.user_errors import as_user_error
from vicinal._standing.operator.create_folder import authority_name, generate_tls_files
from vicinal._standing.operator.network_folder import (
    CA_FILE,
    CERTIFICATE_FILE,
    KEY_FILE,
    NetworkFolder,
    lock_network_folder,
    replace_file_atomically,
    require_members,
)
from vicinal._standing.topics import OPERATOR, owner_user
from vicinal.broker import access, tls
from vicinal.broker.transport import BadCertificate
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.broker.transport import Address

# The folder in which --prepare keeps the next certificate, its key and its authority.
_PREPARED = "broker/prepared"
_RELOAD = "vicinal network broker reloads by itself; send SIGHUP to a Mosquitto that you started."


def renew_passwords(path: Path, member: str | None, only: str | None) -> list[str]:
    """Replace a member's passwords, or the operator's if ``member`` is None, and return instructions.

    Args:
        only: "agent" or "owner" to replace just that login's password.
    """
    with lock_network_folder(path) as folder:
        if member is None:
            folder.passwords[OPERATOR] = access.new_password()
            folder.save_passwords()
            _notify_broker(folder)
            return ["Replaced the password with which vicinal network asks the agents.", _RELOAD]
        require_members(folder.network.config, [member])
        (agent, owner), lines = folder.login_files(member), []
        if only != "owner":
            folder.passwords[access.agent_user(member)] = access.new_password()
            lines.append(f"Give {member} the new {agent}. Its agent reads the file on SIGHUP or a restart.")
        if only != "agent":
            folder.passwords[owner_user(member)] = access.new_password()
            lines.append(f"Give {member} the new {owner}, for its devices and tools.")
        folder.save_logins(member)
        folder.save_passwords()
        _notify_broker(folder)
    return [*lines, _RELOAD]


def renew_certificate(
    path: Path, cert: Path | None, key: Path | None, ca: Path | None, *, prepare: bool
) -> list[str]:
    """Replace the broker's certificate, and return instructions.

    Args:
        cert, key: the new certificate. None selects the prepared one, or else generates one.
        ca: the authority that signed ``cert``, if it is not the current one.
        prepare: only make ``ca.pem`` trust the new authority too, and keep the certificate for the next call.
    Raises:
        UserError: if the agents would not accept the certificate. The folder is then unchanged.
    """
    with lock_network_folder(path) as folder:
        if not folder.address.tls:
            raise UserError(f"{folder.file}: broker.url is {folder.address}, which needs no certificate")
        prepared = [path / _PREPARED / name for name in ("certificate.pem", "key.pem", CA_FILE)]
        if was_prepared := cert is None and key is None and ca is None and prepared[-1].exists():
            cert, key, ca = prepared
        files = _choose_tls_files(folder, cert, key, ca)
        trusted = _read_file(path / CA_FILE) if folder.address.ca else b""
        authority = files.setdefault(CA_FILE, trusted)
        if prepare:
            if authority == trusted:
                raise UserError("--prepare: the authority does not change, so the owners need no new file")
            for target, name in zip(prepared, (CERTIFICATE_FILE, KEY_FILE, CA_FILE), strict=True):
                replace_file_atomically(target, files[name])
            if authority not in trusted:
                replace_file_atomically(path / CA_FILE, trusted.rstrip() + b"\n" + authority)
            return [
                f"Give every owner the new {path / CA_FILE}, which also trusts the next certificate.",
                "Then run this command again without --prepare.",
            ]
        if authority != trusted:
            replace_file_atomically(path / CA_FILE, authority)
        for name in (KEY_FILE, CERTIFICATE_FILE):
            replace_file_atomically(path / name, files[name])
        shutil.rmtree(path / _PREPARED, ignore_errors=True)
        _notify_broker(folder)
    if authority == trusted:
        advice = "The authority is the same, so the owners need no new file."
    elif was_prepared:
        advice = (
            f"If the old key has leaked, give every owner {path / CA_FILE} again; it no longer trusts it."
        )
    else:
        advice = f"Give every owner the new {path / CA_FILE}. Until then, they cannot connect again."
    return [f"Replaced {path / CERTIFICATE_FILE} and its key.", advice, _RELOAD]


def _choose_tls_files(
    folder: NetworkFolder, cert: Path | None, key: Path | None, ca: Path | None
) -> dict[str, bytes]:
    """Return the new certificate and key, and the authority if there is a new one."""
    address, name = folder.address, folder.network.config.name
    if (cert is None) != (key is None) or (ca is not None and cert is None):
        raise UserError("--cert and --key must be given together, and --ca needs both")
    if ca is not None and address.ca is None:
        raise UserError(f"--ca: {folder.file} has no broker.ca, so agents use their system's authorities")
    with as_user_error(BadCertificate):
        if cert is None or key is None:
            if not _has_generated_authority(address, name):
                raise UserError(f"the certificate of {name} was not generated; give the new --cert and --key")
            return generate_tls_files(name, address)
        _require_accepted(replace(address, ca=str(ca) if ca else address.ca), cert, key)
    sources = {CERTIFICATE_FILE: cert, KEY_FILE: key, CA_FILE: ca}
    return {target: _read_file(source) for target, source in sources.items() if source is not None}


def _has_generated_authority(address: Address, network: str) -> bool:
    subject = ((("commonName", authority_name(network)),),)
    return address.ca is not None and any(
        certificate["subject"] == subject for certificate in tls.context(address).get_ca_certs()
    )


def _require_accepted(address: Address, cert: Path, key: Path) -> None:
    """Raise an error unless an agent would accept this certificate, by a TLS handshake in memory."""
    tls.context(replace(address, cert=str(cert), key=str(key)))
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(cert, key)
    requests, replies = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = tls.context(address).wrap_bio(replies, requests, server_hostname=address.host)
    server = serving.wrap_bio(requests, replies, server_side=True)
    try:
        for side in (client, server) * 3:
            with contextlib.suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLError as error:
        cause = tls.explain_tls_error(error, address) or error
        raise UserError(
            f"agents would refuse {cert}: {cause}. Nothing was changed; --ca names a new authority"
        ) from None


def _notify_broker(folder: NetworkFolder) -> None:
    """Make a running ``vicinal network broker`` reload, by replacing the file that it watches with a copy."""
    replace_file_atomically(folder.file, _read_file(folder.file))


def _read_file(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise UserError(f"{path}: cannot be read: {error.strerror}") from None
