"""A member of a fleet, which prints the mean of all readings whenever it changes."""

import asyncio
import logging
import random
import socket
import time
from pathlib import Path

import vicinal
from vicinal.agents import live_average

LOGINS = Path("/var/lib/vicinal")


async def main(url: str, name: str, reading: float) -> None:
    place = {"network": "plant", "id": name, "neighbours": "any"}
    async with (
        vicinal.connect(url, **place, private=reading, ca=LOGINS / "ca.pem") as node,
        asyncio.TaskGroup() as tasks,
    ):
        tasks.create_task(live_average(node))
        shown = None
        while True:
            await asyncio.sleep(1)
            if (mean := round(node.state["estimate"], 1)) != shown:
                logging.info("mean %.1f", mean)
                shown = mean


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    while not (LOGINS / "nodes.url").exists():  # the broker writes it at its first start
        time.sleep(0.2)
    name = socket.gethostname()  # Docker gives each container its own
    reading = random.Random(name).randint(15, 30)  # read your sensor here
    logging.info("reading %d", reading)
    asyncio.run(main((LOGINS / "nodes.url").read_text(), name, reading))
