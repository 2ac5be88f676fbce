"""The folder in which ``vicinal broker`` keeps its passwords and certificates across starts."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING
from urllib.parse import quote

from vicinal._base.system.atomic_files import write_file_durably
from vicinal._base.system.private_folders import make_private_folder
from vicinal._base.user_errors import report_unwritable
from vicinal._deploy.compose.certificates import CertificateAuthority, has_expired, list_hosts
from vicinal._deploy.connect.positions import configure_nodes
from vicinal.broker import access, topics
from vicinal.broker.cluster import TlsCredentials
from vicinal.broker.transport import parse_url
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.broker.transport import Address

AUTHORITY_FILE = "ca.pem"
SHARED_URL_FILE = "nodes.url"
_CERTIFICATE_DAYS = 365  # as in `vicinal deploy machines`
_FILE_NAME = re.compile(r"[\w .'-]{1,64}")  # every system allows these


def grant_everything() -> dict[str, access.Grant]:
    """Return one login for all nodes of any network, by the name of its file."""
    return {SHARED_URL_FILE: access.Grant("nodes", access.new_password(), ("#",), ("#",))}


def grant_graph(graph: Path, network: str) -> dict[str, access.Grant]:
    """Return a login for each node, and one that may read the whole network, by the names of their files."""
    grants = {}
    for node, config in configure_nodes(graph).items():
        name = node if _FILE_NAME.fullmatch(str(node)) else config.agent
        grant = access.agent_grant(
            network, config.agent, config.in_neighbours, config.out_neighbours, one_way=True
        )
        grants[f"agent-{name}.url"] = grant
    return grants | {"recorder.url": access.recorder_grant(network)}


def read_node_names(folder: Path) -> dict[str, str]:
    """Return the names of the nodes whose logins a folder holds, by their levels in topics."""
    names = [file.stem.removeprefix("agent-") for file in folder.glob("agent-*.url")]
    return {topics.name_nodes([name])[name]: name for name in names}


def format_url(address: Address, grant: access.Grant) -> str:
    """Return a broker's URL with a login."""
    return str(address).replace("://", f"://{grant.user}:{quote(grant.password, safe='')}@")


class LoginFolder:
    """A folder of secret files, which only their user can read.

    Its methods raise ``UserError`` if a file cannot be read or written.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        with report_unwritable(path):
            make_private_folder(path)

    def keep_logins(self, grants: Mapping[str, access.Grant], address: Address) -> list[access.Grant]:
        """Write each user's URL to its file, and return the grants. A password that a file has stays."""
        return [self._keep_login(self.path / name, grant, address) for name, grant in grants.items()]

    def _keep_login(self, file: Path, grant: access.Grant, address: Address) -> access.Grant:
        if file.exists():
            grant = replace(grant, password=parse_url(read_url_file(file)).password or grant.password)
        self._write(file.name, f"{format_url(address, grant)}\n".encode())
        return grant

    def write_mosquitto_files(self, grants: Sequence[access.Grant]) -> None:
        """Write the rules and the hashed passwords with which Mosquitto admits these users."""
        self._write("mosquitto.acl", access.mosquitto_acl(grants).encode())
        self._write("mosquitto.passwords", access.mosquitto_passwords(grants).encode())

    def keep_certificates(self, hosts: Sequence[str]) -> tuple[TlsCredentials, bool]:
        """Return a broker's credentials for these hosts, and whether they are new."""
        authority, certificate, key = (
            self.path / x for x in (AUTHORITY_FILE, "broker.pem", "broker-key.pem")
        )
        is_new = not (authority.exists() and key.exists() and _is_usable(certificate, hosts))
        if is_new:
            issuer = CertificateAuthority("vicinal broker", _CERTIFICATE_DAYS)
            issued = issuer.issue_server_certificate(hosts)
            self._write(authority.name, issuer.certificate)
            self._write(key.name, issued.key)
            self._write(certificate.name, issued.certificate)
        return TlsCredentials(_read(certificate), _read(key), str(authority)), is_new

    def _write(self, name: str, content: bytes) -> None:
        with report_unwritable(self.path / name):
            write_file_durably(self.path / name, content, 0o600)


def read_url_file(file: Path) -> str:
    """Return the broker's URL that a file holds, or raise ``UserError``."""
    try:
        url = _read(file).decode("utf-8-sig").strip()
        parse_url(url)
    except ValueError:  # its text could show a password that stands there alone
        raise UserError(f"{file}: expected one line such as mqtt://USER:PASSWORD@HOST:PORT") from None
    return url


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError as error:
        raise UserError(f"{file}: cannot be read: {error.strerror}") from None


def _is_usable(certificate: Path, hosts: Sequence[str]) -> bool:
    if not certificate.exists():
        return False
    pem = _read(certificate)
    try:
        return not has_expired(pem) and set(hosts) <= set(list_hosts(pem))
    except ValueError:
        raise UserError(f"{certificate}: holds no certificate; delete it to get a new one") from None
