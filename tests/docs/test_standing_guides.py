"""Follow the guides on standing networks, maintenance and settlement from their text, with real processes.

Only times, the port and the placeholders are replaced. What a page shows for ben is done for every owner.
"""

import asyncio
import contextlib
import json
import os
import re
import shlex
import signal
import socket
import sys
import time
import tomllib
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from tests.docs import shell
from tests.docs.blocks import DOCS, blocks
from tests.standing.service.conftest import HANG, confirmed, needs_clients, start_process

pytestmark = [needs_clients, pytest.mark.broker, pytest.mark.processes, pytest.mark.timeout(5 * HANG)]

OWNERS = ["anna", "ben", "cleo", "dev"]


def find_free_ports(count):
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [server.getsockname()[1] for server in servers]


class Reader:
    """Types the commands of the guides, and waits where their text says to."""

    def __init__(self, stack, monkeypatch):
        self.stack, self.monkeypatch = stack, monkeypatch
        self.agents, self.agent_commands, self.keys, self.printed = {}, {}, {}, {}
        interval = min(8, 2 + os.getloadavg()[0] // os.cpu_count())  # a busy machine needs longer
        port, *home_ports = find_free_ports(2 + len(OWNERS))
        self.home_ports = dict(zip([*OWNERS, "eve"], home_ports, strict=True))
        self.replacements = {
            "8883": str(port),
            "interval = 900, guard = 30": f"interval = {interval}, guard = {0.9 * interval}",
            "every = 3600": f"every = {4 * interval}",
            "every = 21600": f"every = {24 * interval}",
            "periods = 56": "periods = 4",
            "--switch-in 3600": f"--switch-in {2 * interval}",
            '"07:00"': str(int(time.time()) + 3600),
            "2026-12": datetime.now(ZoneInfo("Europe/Berlin")).strftime("%Y-%m"),
        }

    async def follow(self, page, owners):
        for block in blocks(DOCS / "operation" / page):
            if block.file:
                Path(block.file).write_text(self.fill(block.text))
            elif Path(__file__).name in block.reason or (page, block.language) == ("standing.md", "console"):
                for command in block.commands():
                    per_owner = re.search(r"\bben/", command)
                    for owner in owners if per_owner else ["ben"]:
                        await self.type(self.fill_home_port(self.fill(command).replace("ben", owner)))

    def fill_home_port(self, command):
        owner = re.search(rf"\b({'|'.join(self.home_ports)})/", command)
        return re.sub(r"\b188[45]\b", lambda _: str(self.home_ports[owner[1]]), command)

    def fill(self, text):
        for printed, used in self.replacements.items():
            text = text.replace(printed, used)
        text = re.sub(r"(\w+)=KEY", lambda found: f"{found[1]}={self.keys[found[1]]}", text)
        return text.replace("--public-key KEY", f"--public-key {self.keys.get('eve')}")

    async def type(self, command):
        match words := shlex.split(command):
            case ["vicinal", "network", "broker" | "home-broker", *_]:
                await (await self.start(command)).log.until("serving")
            case ["vicinal", "agent", *_]:
                name = words[words.index("--state") + 1].rstrip("/")
                self.agent_commands[name] = command
                self.agents[name] = await self.start(command, json.loads)
                if len(self.agents) >= len(OWNERS):
                    await self.next_decision(confirmed(members=len(self.agents)))
            case ["vicinal", "page", *_]:
                page = await self.start(f"{command} --port 0")
                await page.feed.until("http://")
            case ["mosquitto_pub", *_]:
                owner = words[words.index("-t") + 1].split("/")[1]
                login = tomllib.loads(Path(f"{owner}/home.login").read_text())
                words = [{"USER": login["user"], "PASSWORD": login["password"]}.get(w, w) for w in words]
                assert await (await start_process(self.stack, *words)).wait() == 0
                if owner == OWNERS[-1]:
                    await self.next_decision(lambda each: confirmed()(each) and each["payment"])
            case ["vicinal", "ledger", _, "--restore", _]:
                self.agents["ben"].send_signal(signal.SIGTERM)
                assert await self.agents["ben"].wait() == 0
                await self.run(command)
                await self.type(self.agent_commands["ben"])
            case ["vicinal", "network", "key", "--state", state]:
                self.keys[state.rstrip("/")] = (await self.run(command)).split()[-1]
            case ["vicinal", "network", "remove", *_]:
                await self.next_decision(confirmed(fallback=3.5), "eve")
                await self.run(command)
                await self.next_decision(confirmed(members=len(OWNERS)), "eve")
            case ["vicinal", "network", "renew-password", _, "ben"]:
                await self.run(command)
                self.agents["ben"].send_signal(signal.SIGHUP)
            case ["vicinal", "ledger", "ben/" | "anna/" | "cleo/" | "dev/", "--statement", *_]:
                await self.end_month()
                await self.run(command)
            case ["vicinal", "ledger", "ben/", "ben/replaced-1", *_]:
                # The network must have survived the new passwords and the new certificate.
                await self.next_decision(confirmed(members=len(OWNERS)))
                await self.run(command)
            case _:
                await self.run(command)

    async def start(self, command, parse=str):
        return await start_process(self.stack, sys.executable, "-m", *shlex.split(command), parse=parse)

    async def run(self, command):
        code, printed = await asyncio.to_thread(shell.run, command, self.monkeypatch)
        assert code == 0, f"{command}\n{printed}"
        self.printed[command.split()[1]] = printed
        return printed

    async def next_decision(self, wanted, member="ben"):
        await self.agents[member].feed.skip().until(wanted)

    async def end_month(self):
        """Stop the agents, so that all statements end with the same interval."""
        for agent in self.agents.values():
            if agent.returncode is None:
                agent.send_signal(signal.SIGTERM)
        assert {await agent.wait() for agent in self.agents.values()} == {0}


@pytest.mark.extended("starts real processes")
async def test_the_guides_run_from_network_init_to_settle(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with contextlib.AsyncExitStack() as stack:
        reader = Reader(stack, monkeypatch)
        await reader.follow("standing.md", OWNERS)
        bills = re.findall(r"^(\w+) (owes|receives) (\S+)", reader.printed["settle"], re.MULTILINE)
        dues = {name: float(amount) * (1 if verb == "owes" else -1) for name, verb, amount in bills}
        assert sorted(dues) == OWNERS
        assert any(dues.values())
        assert sum(dues.values()) == pytest.approx(0, abs=1e-6 * max(dues.values()))  # printed to 8 digits

        commands, reader.agents = list(reader.agent_commands.values()), {}
        for command in commands:
            await reader.type(command)
        await reader.follow("maintenance.md", ["ben"])
        rows = json.loads(Path("ben.json").read_text())["decisions"]
        assert [row for row in rows if row["payment"]]
