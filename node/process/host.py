"""The agents of one process, one or many: the shell around the drivers.

Drivers decide; here are the connections that they speak through, the beat at which they look at the clock,
and what becomes of their telemetry and their results. Who starts a host and listens to what it tells is
``vicinal.node.process.runner_line`` for a run with a runner, ``vicinal.node.process.standalone`` for one
without.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import secrets
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from vicinal.broker import topics
from vicinal.broker.transport import Address, Will
from vicinal.node.driver.agent import Agent
from vicinal.node.driver.pacing import pace_of
from vicinal.node.driver.states import GONE, JOINING, LINGERING
from vicinal.node.process._stores import open_store
from vicinal.node.process.connection import Connection, Gate
from vicinal.node.process.players import HostedDriver, HostGroup, SingleAgent
from vicinal.node.process.switchboard import Dispatcher
from vicinal.node.process.ticker import ticking
from vicinal.node.protocol import Protocol
from vicinal.node.protocol._resumable import add_resume
from vicinal.node.protocol.errors import AgentError
from vicinal.node.protocol.imports import PROTOCOL as PROTOCOL
from vicinal.node.protocol.imports import extend_path, resolve
from vicinal.node.protocol.part import AgentConfig

# The heartbeat of a process: retransmissions, telemetry and progress are looked after this often. No longer
# than the shortest retransmission time-out, long against a round, which needs no heartbeat at all.
BEAT = 0.05
# On a busy machine a process wakes up late and looks after things less often, by so many times the delay,
# at most by so many seconds.
LATE, LATEST = 20.0, 0.2
# While messages are being lost, time-outs are kept to so many seconds, and to so many an agent of the
# process: a quarter of the shortest of ``vicinal.node.driver.pacing``.
RESOLUTION, CROWDED_RESOLUTION = 0.001, 2.5e-5
# So many connections of a process are made at a time.
AT_ONCE = 16
# Most agents in one message to the runner; of more, a part after the other.
ACCOUNTS = 500
PROGRESS_EVERY = 0.2
TELEMETRY_EVERY = 0.25
TELEMETRY_ROWS = 64
# How long to stay, once all is over, for the recorder's receipts of what was measured last.
RECORD_PATIENCE = 5.0
# How long agents that leave for good wait for a broker to say so to.
GOODBYE_PATIENCE = 5.0

ProtocolOf = Callable[[AgentConfig, Any], Protocol]


class Host:
    """The agents of one process, and their connections.

    Args:
        start: the ``start`` message (see ``vicinal.runner.launch.launch``): ``run``, ``client``,
            ``protocol``, ``broker`` (an ``Address.place``), ``shared`` (user, password, client_id) or None,
            ``agents``: each with ``part`` and, unless shared, its own ``access``; optional ``import_path``
            (folders with modules of the user's), ``stores`` (agent -> directory), ``sync``, ``life``, how
            often this host was started before, ``patient``, whether the broker may be away at first,
            ``recorded``, whether a recorder gives receipts, ``unheard``, whether it is still starting,
            ``cut``, links that are cut, ``lossy``, whether messages are made to get lost, ``crowd``, how many
            agents in one process would take as much of the machine as the run does, and ``party`` for agents
            that are to be played as one: ``host``, ``homes``, ``hosts`` (see
            ``vicinal.node.process.players.HostGroup``) and ``block``, a ``module:function``.
        tell: sends one message to the runner.

    Attributes:
        outlets: agent -> who plays it, and the connection that it speaks through.
        released: whether every agent of the run has its result. Until then the process stays: an agent that
            comes back without its memory needs its neighbours, even those that had finished.
        recorded: whether receipts of what was measured may come.
    """

    def __init__(self, start: dict[str, Any], tell: Callable[[dict[str, Any]], None]) -> None:
        self._tell = tell
        self.released = bool(start.get("released"))
        self.recorded = bool(start.get("recorded"))
        self._failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._listened = asyncio.Event()  # the recorder has been there, or never will
        if not start.get("unheard"):
            self._listened.set()
        self._start = start
        extend_path(start.get("import_path", ()))
        self._gate = Gate(AT_ONCE)
        self._connections: list[tuple[Connection, Dispatcher, list[HostedDriver]]] = []
        self._reported: dict[str, int] = {}  # agent -> the epoch of the result that was reported
        self._leaving = asyncio.Event()
        self._stirred = asyncio.Event()  # something has come since the last beat
        self.outlets: dict[str, tuple[HostedDriver, Connection]] = {}
        shared = start["shared"]
        parts = [(AgentConfig.from_dict(entry["part"]), entry.get("access")) for entry in start["agents"]]
        rules = parts[0][0].contract  # once for all agents, of whom there may be thousands
        parts = [(replace(p, contract=rules) if p.contract == rules else p, own) for p, own in parts]
        self._crowd = max(1 if "party" in start else len(parts), start.get("crowd", 0))
        if shared is not None:
            self._connect(shared, [part for part, _ in parts])
        else:
            for part, access in parts:
                self._connect(access, [part])
        self.cut(start.get("cut", ()))
        self._players = [player for _, _, players in self._connections for player in players]
        self._everybody = [(player, i) for player in self._players for i in player.agents]
        del start["agents"][1:]  # as large as the agents themselves, and not needed again

    def _connect(self, access: dict[str, Any], parts: list[AgentConfig]) -> None:
        """Prepare one connection for these agents."""
        broker, run = self._start["broker"], self._start["run"]
        address = Address.at(broker, access["user"], access["password"])

        def deliver(topic: str, payload: bytes) -> None:
            if self._failure.done():
                return
            self._stirred.set()
            try:
                switchboard.deliver(topic, payload)
            except AgentError as error:
                self._fail(error)
            except Exception as error:
                # A bug, or the user's code: named, and never healed by connecting again.
                names = ", ".join(player.driver.id for player in players[:5])
                failed = AgentError(f"agent {names}: {type(error).__name__}: {error}")
                failed.__cause__ = error
                self._fail(failed)

        connection = Connection(self._start["client"], address, access["client_id"], deliver)
        players: list[HostedDriver]
        if (together := self._start.get("party")) is not None:
            players = [self._party(together, parts, connection)]
        else:
            protocol = _protocol(self._start["protocol"])
            players = [SingleAgent(self._driver(part, protocol, connection)) for part in parts]
        self.outlets.update((i, (player, connection)) for player in players for i in player.agents)
        if len(players) == 1:  # a connection has one will; only alone behind it can an agent have its own
            driver = players[0].driver
            connection.will = Will(topics.status(run, driver.id), driver.announcer.will())
        switchboard = Dispatcher(parts[0].voice, [player.driver for player in players])
        self._connections.append((connection, switchboard, players))

    def _party(self, together: dict[str, Any], parts: list[AgentConfig], connection: Connection) -> HostGroup:
        """All agents of this host, played as one."""
        members = {part.agent: part for part in sorted(parts, key=lambda part: part.agent)}
        make = partial(resolve(together["block"]), protocol=_protocol(self._start["protocol"]))
        player = HostGroup(members, together["host"], together["homes"], together["hosts"], make)
        player.driver = self._driver(player.seat, player.protocol, connection)
        return player

    def _driver(self, part: AgentConfig, protocol: ProtocolOf, connection: Connection) -> Agent:
        """A driver: new, or back from its store."""
        directory = self._start.get("stores", {}).get(part.agent)
        store = None
        if directory is not None:
            store = open_store(part, Path(directory), sync=self._start["sync"])
        return Agent(
            part,
            protocol,
            connection.publish,
            time.monotonic,
            f"{time.time_ns():016x}{secrets.token_hex(8)}",
            # A later life whose store is lost needs a number that still grows.
            forgotten=time.time_ns() if self._start.get("life", 0) else 0,
            store=store,
            crowd=self._crowd,
            ask=connection.ask,
        )

    async def play(self) -> None:
        """Connect, play until every agent has left, and say goodbye.

        Raises:
            AgentError, BrokerError: the first thing that stopped an agent.
        """
        tasks = [
            asyncio.create_task(self._beat(), name="heartbeat"),
            asyncio.create_task(self._leaving_for_good(), name="leaving"),
        ]
        if free := [player.driver for player in self._players if player.driver.free]:
            tasks.append(asyncio.create_task(ticking(free, time.monotonic), name="ticks"))
        for connection, switchboard, players in self._connections:
            joined = partial(_reconnected, players)
            patient = self._start.get("patient", False)
            keeping = connection.keep(switchboard.topics(), joined, patient=patient, gate=self._gate)
            tasks.append(asyncio.create_task(keeping, name=f"connection-{players[0].driver.id}"))
        try:
            await asyncio.wait({*tasks, self._failure}, return_when=asyncio.FIRST_COMPLETED)
            for ended in (self._failure, *tasks):
                if ended.done():
                    ended.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            if self._failure.done():
                await self._until_listened()
            for connection, _, players in self._connections:
                for player in players:
                    if player.driver.state is JOINING or not self.recorded:
                        continue  # it has measured nothing, and may not be who it claims to be
                    _publish(player, connection, time.monotonic(), last=True)
                await connection.close()

    async def _until_listened(self) -> None:
        """An agent may fail before the recorder has started, and what led up to that is worth recording."""
        if not all(own.settled for player in self._players for own in player.telemetry.values()):
            with contextlib.suppress(TimeoutError):  # the failure is told all the same
                async with asyncio.timeout(RECORD_PATIENCE):
                    await self._listened.wait()

    def leave(self, only: Iterable[str] | None = None) -> None:
        """Let these agents leave the run for good, or all; the process ends when it has none left."""
        names = None if only is None else frozenset(only)
        for player in self._players:
            driver = player.driver
            if (names is None or not names.isdisjoint(player.agents)) and not driver.quitted:
                self._report(player)  # a result that is there is not lost
                driver.quit()
                for i in player.agents:
                    self._tell({"type": "left", "agent": i, **player.counts(i)})
        if all(player.driver.quitted for player in self._players):
            self._leaving.set()

    def _report(self, player: HostedDriver) -> None:
        """Tell the runner results, once in an epoch: in a later one they are others."""
        driver = player.driver
        there = driver.state in (LINGERING, GONE) and not driver.quitted
        if there and self._reported.get(driver.id) != driver.epoch:
            self._reported[driver.id] = driver.epoch
            for i in player.agents:
                self._tell({"type": "result", **player.describe(i)})

    def cut(self, links: Iterable[Sequence[str]]) -> None:
        """Let nothing in over these links, each two agents, and everything over all others."""
        severed = {(i, j) for i, j in links}
        for _, switchboard, players in self._connections:
            switchboard.cut({link for player in players for link in player.links(severed)})
        # Where nothing gets lost on the way they need no heartbeats of each other.
        drivers = [player.driver for _, _, players in self._connections for player in players]
        safe = not severed and not self._start.get("lossy")
        mates = frozenset(driver.id for driver in drivers) if safe else frozenset()
        for driver in drivers:
            driver.live_with(mates)

    def release(self) -> None:
        """Every agent of the run has its result."""
        self.released = True
        self._stirred.set()

    def take_receipts(self, message: dict[str, Any]) -> None:
        """The recorder has written, has missed, or will never hear what these agents measured."""
        self._listened.set()
        self._stirred.set()
        telemetry = {i: own for player in self._players for i, own in player.telemetry.items()}
        if message["type"] == "recorded":
            for name, epoch, origin, rows in message["marks"]:
                telemetry[name].recorded((epoch, origin), rows)
        elif message["state"] == "listening":
            for own in telemetry.values():
                own.again()
        else:
            self.recorded = False
            for own in telemetry.values():
                own.discard()

    def _fail(self, error: AgentError) -> None:
        if not self._failure.done():
            self._failure.set_exception(error)

    async def _leaving_for_good(self) -> None:
        """Until every agent has left for good, and has had an opportunity to say so."""
        await self._leaving.wait()
        for _ in range(round(GOODBYE_PATIENCE / BEAT)):
            if all(connection.is_open for connection, _, _ in self._connections):
                return
            await asyncio.sleep(BEAT)

    async def _beat(self) -> None:
        """Resend, publish telemetry, report progress and results, until every agent has left."""
        pairs = [(player, connection) for connection, _, players in self._connections for player in players]
        drivers = [player.driver for player in self._players]
        free = sum(driver.free for driver in drivers)
        pace = pace_of(self._crowd)
        resolution = max(RESOLUTION, CROWDED_RESOLUTION * len(drivers))
        next_progress = next_telemetry = late = 0.0
        news = True
        accounts = 0
        ending: float | None = None
        while True:
            now = time.monotonic()
            flush = now >= next_telemetry
            if flush:
                next_telemetry = now + TELEMETRY_EVERY
            for player, connection in pairs:
                driver = player.driver
                if not driver.free and now >= driver.deadline:
                    driver.tick(now)
                if not self.recorded:
                    for telemetry in player.telemetry.values():
                        telemetry.discard()
                elif flush or any(len(own) >= TELEMETRY_ROWS for own in player.telemetry.values()):
                    _publish(player, connection, now, last=ending is not None)
                self._report(player)
            stirred = free > 0 or self._stirred.is_set()
            self._stirred.clear()
            # Without a word from anybody only suspicions change.
            news = news or stirred or any(driver.neighbours.liveness.uneasy for driver in drivers)
            if news and now >= next_progress:
                next_progress = now + PROGRESS_EVERY + late
                some = self._everybody[accounts : accounts + ACCOUNTS]
                accounts = accounts + ACCOUNTS if accounts + ACCOUNTS < len(self._everybody) else 0
                news = accounts > 0
                self._tell({"type": "progress", "agents": {i: player.progress(i) for player, i in some}})
            if self.released and all(driver.state is GONE for driver in drivers):
                if not self.recorded or now - (ending or now) > RECORD_PATIENCE:
                    return
                if ending is None:
                    ending, next_telemetry = now, now  # say that this was all, and wait for the receipt
                elif all(own.settled for player in self._players for own in player.telemetry.values()):
                    return
            pause = usual = pace * BEAT + late
            if free < len(drivers):
                soon = min((driver.deadline for driver in drivers if driver.eager), default=math.inf)
                pause = min(pause, max(resolution, soon - time.monotonic()))
            if not stirred and not news and pause == usual:
                # Hundreds of processes that wait for one another must not wake up for nothing.
                due = min(next_telemetry, *(driver.deadline for driver in drivers))
                try:
                    async with asyncio.timeout(due - time.monotonic()):
                        await self._stirred.wait()
                except TimeoutError:
                    continue
            asleep = time.monotonic()
            await asyncio.sleep(pause)
            late = min(LATE * (time.monotonic() - asleep - pause), LATEST)


def _reconnected(players: list[HostedDriver]) -> None:
    for player in players:
        player.driver.reconnected()
        for telemetry in player.telemetry.values():
            telemetry.again()


def _publish(player: HostedDriver, connection: Connection, now: float, *, last: bool) -> None:
    """Publish what was measured and is due."""
    for telemetry in player.telemetry.values():
        for batch in telemetry.take(now, last=last):
            connection.publish(telemetry.topic, batch)


def _protocol(name: str) -> ProtocolOf:
    """The function behind ``module:function``.

    Raises:
        ValueError: if there is none.
    """
    try:
        found: ProtocolOf = resolve(name)
    except ValueError as error:
        raise ValueError(f"protocol {error}") from error
    return add_resume(found)
