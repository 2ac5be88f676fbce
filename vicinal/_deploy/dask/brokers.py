"""Set up the broker for a run on Dask workers: external, local, or one server per machine."""

import asyncio
import secrets
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._deploy.compose.certificates import CertificateAuthority
from vicinal._deploy.dask import worker_tasks
from vicinal._deploy.dask.worker_tasks import CA_FILE
from vicinal._deploy.machines.broker_site import is_loopback
from vicinal.broker import access
from vicinal.broker.cluster import ClusterServer, TlsCredentials
from vicinal.broker.embedded import START_TIMEOUT, EmbeddedBroker
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import Address, BadCertificate, BrokerError
from vicinal.errors import UserError

if TYPE_CHECKING:
    from contextlib import AsyncExitStack

    from distributed import Future

    from vicinal._deploy.dask.scheduler import DaskScheduler
    from vicinal.broker.embedded import Server
    from vicinal.broker.workload import Workload

# The value of --listen that starts a broker server on each worker machine.
LISTEN_ON_WORKERS = "workers"
LOOPBACK_HOST = "127.0.0.1"
_CERTIFICATE_DAYS = 365


@dataclass(frozen=True, slots=True)
class BrokerEndpoints:
    """A broker's addresses, as seen from this machine and from the workers.

    Attributes:
        address: the address from this machine. It includes credentials only for an external broker.
        own: whether vicinal started the broker with this run's users.
        files: the certificates that agents need, under the file names that ``connection_settings`` uses.
        servers: the host and port of each machine's server; empty unless the broker is a cluster.
        embedded: the embedded broker on this machine, if any.
    """

    address: Address
    own: bool = True
    files: Mapping[str, bytes] = field(default_factory=dict)
    servers: Mapping[str, tuple[str, int]] = field(default_factory=dict)
    embedded: EmbeddedBroker | None = None

    def connection_settings(self, machine: str) -> dict[str, object]:
        """Return the settings with which the agents on a worker machine connect to the broker.

        If that machine runs a server of the broker cluster, its agents try that server first. The format is
        that of ``Address.place``.

        Certificates are given by their names in ``files``.
        """
        broker_settings = self.address.place()
        names = {key: f"{key}.pem" for key in ("ca", "cert", "key") if broker_settings[key] is not None}
        host, port = self.servers.get(machine, (self.address.host, self.address.port))
        others = [server for server in self.servers.values() if server != (host, port)]
        return {**broker_settings, **names, "host": host, "port": port, "others": others}


def external_broker_endpoints(address: Address) -> BrokerEndpoints:
    """Return the endpoints of an external broker, with copies of the user's TLS files."""
    paths = {key: getattr(address, key) for key in ("ca", "cert", "key")}
    try:
        files = {f"{key}.pem": Path(path).read_bytes() for key, path in paths.items() if path is not None}
    except OSError as error:
        raise UserError(f"{error.filename}: {error.strerror}; expected a PEM file") from None
    return BrokerEndpoints(address, own=False, files=files)


async def start_local_broker(
    stack: AsyncExitStack,
    run: str,
    grants: Sequence[access.Grant],
    listen: str,
    server: Server,
    port: int,
    workload: Workload,
) -> BrokerEndpoints:
    """Start a broker on this machine. It uses TLS unless it listens on loopback.

    Raises:
        UserError: if the broker cannot listen on the given address.
    """
    identity, files = None, {}
    if not is_loopback(listen):
        authority = CertificateAuthority(f"vicinal {run}", _CERTIFICATE_DAYS)
        issued = authority.issue_server_certificate([listen])
        files = {CA_FILE: authority.certificate}
        identity = TlsCredentials(
            issued.certificate, issued.key, _write_temporary_ca(stack, authority.certificate)
        )
    try:
        broker = EmbeddedBroker(
            grants, server=server, port=port, host=listen, identity=identity, workload=workload
        )
        await stack.enter_async_context(broker)
    except (BrokerError, OSError) as error:
        raise UserError(f"--listen {listen}: {error}") from None
    return BrokerEndpoints(broker.address, files=files, embedded=broker)


async def start_broker_cluster(
    stack: AsyncExitStack,
    run: str,
    grants: Sequence[access.Grant],
    machines: Mapping[str, str],
    scheduler: DaskScheduler,
    *,
    restart: bool,
    workload: Workload,
) -> BrokerEndpoints:
    """Start a broker cluster with one server on each worker machine.

    Args:
        stack: receives the clean-up callbacks.
        run: the run's id.
        grants: the broker's users.
        machines: for each machine's address, the worker that starts its server.
        scheduler: the workers' scheduler.
        restart: whether to restart a killed server.
        workload: what the servers' limits must allow for.
    Raises:
        UserError: if a server cannot be started, or cannot be reached from this machine.
    """
    ports = {}
    for machine, worker in machines.items():
        free_ports = (await scheduler.call_on_workers(worker_tasks.free_ports, machine, 2, workers=[worker]))[
            worker
        ]
        if not isinstance(free_ports, list):
            raise UserError(f"worker {worker} cannot listen on {machine}: {free_ports}")
        ports[machine] = free_ports
    routes = [(machine, free_ports[1]) for machine, free_ports in ports.items()]
    password, probe = access.new_password(), access.Grant("command", access.new_password(), (), ())
    secure = not all(map(is_loopback, machines))
    authority = CertificateAuthority(f"vicinal {run}", _CERTIFICATE_DAYS) if secure else None
    server_tasks = {}
    for number, (machine, worker) in enumerate(machines.items()):
        tls_files = None
        if authority is not None:
            issued = authority.issue_cluster_certificate([machine])
            tls_files = issued.certificate, issued.key, authority.certificate
        # With only one machine, start a standalone server, because NATS refuses to run a cluster that has no
        # routes to other servers.
        member = ClusterServer(number, routes, password) if len(machines) > 1 else None
        arguments = run, [*grants, probe], machine, ports[machine][0], member, tls_files, restart, workload
        server_tasks[machine] = scheduler.submit_to_worker(
            worker, f"{run}-server-{number}", worker_tasks.run_broker_server, *arguments
        )
    stack.push_async_callback(
        scheduler.cancel_tasks, run, list(server_tasks.values()), worker_tasks.stop_run_tasks
    )
    servers = {machine: (machine, free_ports[0]) for machine, free_ports in ports.items()}
    (host, port), *others = servers.values()
    address = Address(host, port, others=tuple(others))
    if authority is not None:
        address = replace(address, tls=True, ca=_write_temporary_ca(stack, authority.certificate))
    probe_address = replace(address, user=probe.user, password=probe.password)
    await asyncio.gather(
        *(
            _wait_until_accepting(probe_address.turn(number), future)
            for number, future in enumerate(server_tasks.values())
        )
    )
    files = {CA_FILE: authority.certificate} if authority is not None else {}
    return BrokerEndpoints(address, files=files, servers=servers)


async def _wait_until_accepting(address: Address, serving: Future[object]) -> None:
    """Retry connecting to a server until it accepts a connection.

    Raises:
        UserError: if the server exits or the start timeout expires.
    """
    deadline, last_error = time.monotonic() + START_TIMEOUT, ""
    while time.monotonic() < deadline:
        if serving.done():  # type: ignore[no-untyped-call]
            task_exit = await serving
            reason = task_exit.said if task_exit else "its worker has closed"
            raise UserError(f"the server at {address} did not start: {reason}")
        transport = make_transport("builtin", address, secrets.token_hex(8), lambda topic, payload: None)
        try:
            await transport.open()
        except BadCertificate as error:
            raise UserError(str(error)) from None
        except BrokerError as error:
            last_error = str(error)
            await asyncio.sleep(0.05)
        else:
            return await transport.close()
    raise UserError(f"the server at {address} cannot be reached from here: {last_error}")


def _write_temporary_ca(stack: AsyncExitStack, certificate: bytes) -> str:
    """Write a CA certificate to a temporary file for local connections, and return its path."""
    path = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="vicinal-"))) / CA_FILE
    path.write_bytes(certificate)
    return str(path)
