"""Several nats-servers as one broker: whatever reaches one of them is heard at all.

Each knows all users and their permissions. What agents say travels once between two servers, as plain
messages. Retained statuses and sessions are kept by up to three of the servers together, so a cluster goes on
while more than half of its servers are there: three bear the loss of one, two bear none.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

# Copies of what is retained: NATS' own choice for a cluster, which it makes when the first client comes. Then
# not all servers need be there yet.
_MOST_REPLICAS = 3
# A request to whoever decides is lost while that changes, as at the start and when a server has died, and a
# client waits for so many seconds before its connection is refused and tried again. By default 5.
ASK_AGAIN = 1
# What a server prints when the servers have agreed who of them decides.
LED = "metadata leader"
# How long servers may take to greet each other, in seconds; by default 2.
PATIENCE = 60


@dataclass(frozen=True, slots=True)
class Identity:
    """What a server shows of itself where it speaks TLS.

    Attributes:
        certificate, key: PEM; between the servers of a cluster it serves on both sides of a connection.
        ca: path of the certificate that signed it, for clients and for other servers.
    """

    certificate: bytes
    key: bytes = field(repr=False)
    ca: str


@dataclass(frozen=True, slots=True)
class Member:
    """One server of a cluster.

    Attributes:
        number: which one, from 0.
        places: of each, host and port at which the other servers reach it.
        password: what they know one another by; never shown by ``repr``.
    """

    number: int
    places: Sequence[tuple[str, int]]
    password: str = field(repr=False)

    @property
    def replicas(self) -> int:
        """How many servers keep what is retained."""
        return min(_MOST_REPLICAS, len(self.places))


def server_name(member: Member | None) -> str:
    """Unique in its cluster."""
    return "vicinal" if member is None else f"vicinal-{member.number}"


def tls_section(files: tuple[str, str] | None) -> str:
    """Of a listener for clients.

    Args:
        files: paths of certificate and key; None: it speaks in the clear.
    """
    if files is None:
        return ""
    certificate, key = map(json.dumps, files)
    return f", tls {{ cert_file: {certificate}, key_file: {key}, timeout: {PATIENCE} }}"


def mqtt_section(member: Member) -> str:
    """Of the listener for clients: what concerns the cluster."""
    return f', stream_replicas: {member.replicas}, js_api_timeout: "{ASK_AGAIN}s"'


def cluster_section(member: Member, files: tuple[str, str] | None, ca: str | None) -> str:
    """How a server finds the others and is found; they show each other certificates if it has one."""
    host, port = member.places[member.number]
    others = [place for k, place in enumerate(member.places) if k != member.number]
    routes = [f"nats://route:{member.password}@{_bracketed(there)}:{number}" for there, number in others]
    tls = ""
    if files is not None:
        certificate, key, authority = map(json.dumps, (*files, ca))
        tls = (
            f"  tls {{ cert_file: {certificate}, key_file: {key}, ca_file: {authority}, "
            f"timeout: {PATIENCE} }}\n"
        )
    return f"""\
cluster {{
  name: vicinal
  listen: "{_bracketed(host)}:{port}"
  authorization {{ user: route, password: {json.dumps(member.password)}, timeout: {PATIENCE} }}
  routes: {json.dumps(routes)}
{tls}}}
"""


def _bracketed(host: str) -> str:
    return f"[{host}]" if ":" in host else host
