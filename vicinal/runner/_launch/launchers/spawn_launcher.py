"""The launcher that starts each host as a new interpreter; see ``vicinal.node._process.spawn_server``."""

import asyncio
import secrets
from collections.abc import Sequence

from vicinal._base.system import children
from vicinal._base.tasks import cancel_and_wait
from vicinal.errors import UserError
from vicinal.node._process.spawn_server import spawn_process
from vicinal.runner._launch.launchers import launcher
from vicinal.runner._launch.launchers.entrance import Entrance


class SpawnLauncher:
    """A ``Launcher`` whose processes connect to the runner over the loopback interface.

    Args:
        observer: receives the news about the hosts.
        modules: what each host imports before it reports that it is ready.
        temporary: folders that the server removes when it exits, even if the runner was killed.
    Raises:
        UserError: if the runner cannot listen on the loopback interface.
    """

    name = "spawn server"

    def __init__(
        self, observer: launcher.HostObserver, modules: Sequence[str], temporary: Sequence[str]
    ) -> None:
        self._observer = observer
        self._modules = modules
        self._writer: asyncio.StreamWriter | None = None
        self._unsent: list[bytes] = []  # the orders that wait for the server to connect
        self._dismissed = False
        self._expected: dict[int, tuple[Entrance, asyncio.Task[None]]] = {}
        self._server_entrance = _open_entrance()
        self.process = spawn_process(
            {"ticket": self._server_entrance.ticket, "temporary": temporary},
            env=_build_environment(),
            **children.SHIELD_FROM_CTRL_C,
        )

    async def start_hosts(self, hosts: Sequence[int]) -> None:
        for host in hosts:
            entrance = _open_entrance()
            admitting = asyncio.create_task(self._admit_host(host, entrance), name=f"admit-{host}")
            self._expected[host] = entrance, admitting
            order = {"ticket": entrance.ticket, "host": host, "modules": self._modules}
            self._unsent.append(launcher.encode_message(order))
        self._send_orders()

    async def follow_server(self) -> None:
        admitting = asyncio.create_task(self._server_entrance.admit(), name="admit-server")
        exiting = asyncio.create_task(launcher.wait_for_exit(self.process), name="server-exit")
        try:
            await asyncio.wait({admitting, exiting}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_and_wait([admitting, exiting])
        if admitting.cancelled():
            return
        reader, self._writer = await launcher.open_streams(admitting.result()[0])
        self._send_orders()
        async for message in launcher.read_messages(reader):
            await self._stop_expecting(message["host"])
            await self._observer.note_exit(message["host"], message["code"])

    def dismiss_server(self) -> None:
        self._dismissed = True
        self._send_orders()

    async def close(self) -> None:
        for host in list(self._expected):
            await self._stop_expecting(host)
        self._server_entrance.close()
        if self._writer is not None:
            self._writer.close()
            await self._writer.wait_closed()

    def _send_orders(self) -> None:
        if self._writer is None or self._writer.is_closing():
            return
        if self._dismissed:
            self._writer.close()
        else:
            self._writer.write(b"".join(self._unsent))
        self._unsent.clear()

    async def _admit_host(self, host: int, entrance: Entrance) -> None:
        control, pid = await entrance.admit()
        await self._observer.adopt_connection(host, control)
        self._observer.note_start(host, pid, ready=False)

    async def _stop_expecting(self, host: int) -> None:
        if host in self._expected:
            entrance, admitting = self._expected[host]
            admitting.cancel()
            await asyncio.wait({admitting})
            entrance.close()
            del self._expected[host]


def _build_environment() -> dict[str, str]:
    """Return an environment in which all hosts hash strings alike, as forked and simulated agents do."""
    environment = launcher.build_agent_environment()
    if environment.get("PYTHONHASHSEED", "") in ("", "random"):
        environment["PYTHONHASHSEED"] = str(secrets.randbits(32))
    return environment


def _open_entrance() -> Entrance:
    try:
        return Entrance()
    except OSError as error:
        raise UserError(
            f"the agents' processes need ports on 127.0.0.1: {error.strerror or error}; see vicinal doctor"
        ) from None
