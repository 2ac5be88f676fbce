"""Fault injection in containers: ``python -m vicinal.node --part FILE --faults HOST:PORT``.

The agents run in a child process. This process starts, signals and restarts the child on orders from the
fault injector (``vicinal.runner._launch.faults.remote_hosts``), which listens at HOST:PORT with TLS.
They exchange JSON lines:

    out  {"agent": ID}      sent first; names one of this container's agents
         {"ended": CODE}    the child was killed as ordered
    in   {"start": [ID]}    erase these agents' stores and start the child
         {"signal": NUMBER}

If the child exits for any other reason, this process exits with its code, so that the container's restart
policy applies.
"""

import argparse
import asyncio
import contextlib
import json
import shutil
import signal
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from vicinal.broker import tls
from vicinal.broker.transport import Address, BrokerError

if TYPE_CHECKING:
    from vicinal.node._process.start_message import StartMessage

# Shells and Docker report death by a signal as this offset plus the signal number.
SIGNAL_EXIT_OFFSET = 128


def main(arguments: Sequence[str]) -> int:
    """Follow the fault injector's orders until the agent process exits by itself. Return the exit code."""
    parser = argparse.ArgumentParser(allow_abbrev=False)
    parser.add_argument("--part", required=True)
    parser.add_argument("--faults", required=True)
    options, others = parser.parse_known_args(arguments)
    host, _, port = options.faults.rpartition(":")
    command = [sys.executable, "-P", "-m", "vicinal.node", "--part", options.part, *others]
    try:
        with open(options.part, "rb") as file:
            start = json.load(file)
        address = Address(host, int(port), tls=True, ca=start["broker"]["ca"])
        return asyncio.run(_run_target(command, start, address))
    except (OSError, ValueError, KeyError, TypeError, BrokerError) as error:
        text = str(error) or type(error).__name__
        sys.stderr.write(f"vicinal agent: {options.part}, faults of {options.faults}: {text}\n")
        return 1


async def _run_target(command: Sequence[str], start: StartMessage, address: Address) -> int:
    return await _FaultTarget(command, start).execute_orders(address)


class _FaultTarget:
    """The child process that runs the agents and receives the injected faults.

    Args:
        command: the child's command line.
        start: the child's start message.
    """

    def __init__(self, command: Sequence[str], start: StartMessage) -> None:
        self._command = command
        self._start = start
        self._process: asyncio.subprocess.Process | None = None
        self._killed = False
        self._watching: asyncio.Task[None] | None = None
        self._over: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    async def execute_orders(self, address: Address) -> int:
        """Execute orders from this address until the child exits by itself or SIGTERM arrives."""
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, self._handle_sigterm)
        reader, writer = await asyncio.open_connection(address.host, address.port, ssl=tls.context(address))
        writer.write(_encode_line(agent=self._start["agents"][0]["part"]["agent"]))
        reading = asyncio.create_task(self._read_orders(reader, writer), name="hearing")
        try:
            ends: set[asyncio.Future[Any]] = {reading, self._over}
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            if reading.done():
                reading.result()
            # No more faults will be injected, so resume the child if it is paused.
            self._signal_child(signal.SIGCONT)
            return await self._over
        finally:
            reading.cancel()
            writer.close()

    async def _read_orders(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError):  # treat a broken connection like a closed one
            while line := await reader.readline():
                match json.loads(line):
                    case {"start": list(agents_to_erase)}:
                        await self._start_child(agents_to_erase, writer)
                    case {"signal": int(number)}:
                        self._killed = self._killed or number == signal.SIGKILL
                        self._signal_child(number)

    async def _start_child(self, agents_to_erase: list[str], writer: asyncio.StreamWriter) -> None:
        for agent in agents_to_erase:
            if (store := self._start["stores"].get(agent)) is not None:
                await asyncio.to_thread(shutil.rmtree, store, ignore_errors=True)
        self._killed = False
        self._process = await asyncio.create_subprocess_exec(*self._command)
        self._watching = asyncio.create_task(self._watch_child(self._process, writer), name="watching")

    async def _watch_child(self, process: asyncio.subprocess.Process, writer: asyncio.StreamWriter) -> None:
        code = await process.wait()
        if self._killed and code == -signal.SIGKILL:
            writer.write(_encode_line(ended=code))
        elif not self._over.done():
            self._over.set_result(code if code >= 0 else SIGNAL_EXIT_OFFSET - code)

    def _signal_child(self, number: int) -> None:
        if self._process is not None and self._process.returncode is None:
            self._process.send_signal(number)

    def _handle_sigterm(self) -> None:
        """Handle SIGTERM: resume and terminate the child, or exit directly if there is no child."""
        gone = self._process is None or self._process.returncode is not None
        if gone and not self._over.done():
            self._over.set_result(SIGNAL_EXIT_OFFSET + signal.SIGTERM)
        self._signal_child(signal.SIGCONT)
        self._signal_child(signal.SIGTERM)


def _encode_line(**message: object) -> bytes:
    return json.dumps(message).encode() + b"\n"
