"""Measure the disk space that the embedded nats-server uses for agents' retained status messages.

    python docs/checks/broker_store.py

A client publishes a retained status of 200 bytes for each of 1,023 agents, and repeats this 20 times. The
script prints the size of the store's files after the first pass, and the largest size seen.
"""

import asyncio
import secrets
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

sys.path.insert(0, str(Path(__file__).parents[2]))

from vicinal.broker import _temp_directory as place
from vicinal.broker import access, mqtt, topics
from vicinal.broker.embedded import EmbeddedBroker

if TYPE_CHECKING:
    from collections.abc import Callable

AGENTS, BYTES, AGAIN = 1023, 200, 20


def size_of(folder: Path) -> int:
    """Return the size in bytes of the broker's store below a folder, ignoring files deleted meanwhile."""
    total = 0
    for file in folder.glob("*/jetstream/**/*"):
        try:
            total += file.stat().st_size if file.is_file() else 0
        except FileNotFoundError:
            continue
    return total


async def measure(folder: Path, out: Callable[[str], object]) -> None:
    """Publish agents' retained status messages to a broker that stores its files in ``folder``. Report the
    disk space that they take.
    """
    place.RAM_DIRECTORY = folder
    names = [topics.status("store", f"a{k:04}") for k in range(AGENTS)]
    grant = access.Grant("speaker", access.new_password(), tuple(names), tuple(names[-1:]))
    async with EmbeddedBroker([grant]) as broker:
        heard = asyncio.Queue[bytes]()
        address = replace(broker.address, user=grant.user, password=grant.password)
        client = mqtt.make_transport(
            "builtin", address, secrets.token_hex(8), lambda _, payload: heard.put_nowait(payload)
        )
        await client.open()
        await client.subscribe(names[-1:])
        largest = 0
        for k in range(1 + AGAIN):
            payload = k.to_bytes(2, "big") * (BYTES // 2)
            for name in names:
                client.publish(name, payload, retain=True)
            # Messages arrive in order, so it is enough to wait for the last one.
            while await heard.get() != payload:
                pass
            size = size_of(folder)
            largest = max(largest, size)
            if not k:
                out(f"{AGENTS} statuses of {BYTES} bytes: {size / 1e6:.2f} MB\n")
        out(f"each said {AGAIN} more times: {largest / 1e6:.1f} MB at most\n")
        await client.close()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as kept:
        asyncio.run(measure(Path(kept), sys.stdout.write))
