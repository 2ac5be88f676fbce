"""Configure several nats-servers as one clustered broker.

Every server knows all users and permissions. An agent's message crosses between two servers once, as a plain
message. Retained statuses and sessions are replicated on up to three servers, so the cluster needs a
majority: three servers tolerate one failure, and two tolerate none.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass, field

from vicinal.broker.transport import join_host_and_port

# The maximum number of replicas of retained messages. The number is set explicitly. Otherwise NATS would
# choose it when the first client connects, possibly before all servers are up.
_MAX_REPLICAS = 3
# The timeout in seconds for requests to JetStream, the storage layer of NATS (default 5). A request that is
# lost during a leader election, at start-up or after a crash, delays a connecting client by this long.
REQUEST_RETRY_SECONDS = 1
# The log text that shows that the cluster has elected a leader.
LEADER_ELECTED_TEXT = "metadata leader"
# The timeout for TLS handshakes and for authentication between servers, in seconds. NATS defaults to 2.
HANDSHAKE_TIMEOUT = 60


@dataclass(frozen=True, slots=True)
class TlsCredentials:
    """A server's TLS credentials.

    Attributes:
        certificate, key: in PEM format. Within a cluster they serve as both server and client credentials.
        ca: the path of the signing authority's certificate, for clients and other servers.
    """

    certificate: bytes
    key: bytes = field(repr=False)
    ca: str


@dataclass(frozen=True, slots=True)
class ClusterServer:
    """One server of a cluster.

    Attributes:
        number: the server's index, from 0.
        places: the (host, port) at which each server listens for the other servers.
        password: the shared password between servers, which ``repr`` omits.
    """

    number: int
    places: Sequence[tuple[str, int]]
    password: str = field(repr=False)

    @property
    def replicas(self) -> int:
        """The number of servers that store each retained message."""
        return min(_MAX_REPLICAS, len(self.places))


def server_name(member: ClusterServer | None) -> str:
    """Return a server name that is unique within the cluster."""
    return "vicinal" if member is None else f"vicinal-{member.number}"


def tls_section(files: tuple[str, str] | None) -> str:
    """Return the TLS settings of the client listener.

    Args:
        files: the paths of the certificate and the key, or None for no TLS.
    """
    if files is None:
        return ""
    certificate, key = map(json.dumps, files)
    return f", tls {{ cert_file: {certificate}, key_file: {key}, timeout: {HANDSHAKE_TIMEOUT} }}"


def mqtt_section(member: ClusterServer) -> str:
    """Return the cluster settings of the MQTT listener."""
    return f', stream_replicas: {member.replicas}, js_api_timeout: "{REQUEST_RETRY_SECONDS}s"'


def cluster_section(member: ClusterServer, files: tuple[str, str] | None, ca: str | None) -> str:
    """Return the settings that connect a server to its cluster, with mutual TLS if it has a certificate."""
    host, port = member.places[member.number]
    others = [address for k, address in enumerate(member.places) if k != member.number]
    routes = [
        f"nats://route:{member.password}@{join_host_and_port(peer_host, peer_port)}"
        for peer_host, peer_port in others
    ]
    tls = ""
    if files is not None:
        certificate, key, authority = map(json.dumps, (*files, ca))
        tls = (
            f"  tls {{ cert_file: {certificate}, key_file: {key}, ca_file: {authority}, "
            f"timeout: {HANDSHAKE_TIMEOUT} }}\n"
        )
    return f"""\
cluster {{
  name: vicinal
  listen: "{join_host_and_port(host, port)}"
  authorization {{ user: route, password: {json.dumps(member.password)}, timeout: {HANDSHAKE_TIMEOUT} }}
  routes: {json.dumps(routes)}
{tls}}}
"""
