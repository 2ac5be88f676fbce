"""Agents that elect a leader with raftos."""

import asyncio
import json
import tempfile
from pathlib import Path

import raftos
from raftos.cryptors import DummyCryptor
from raftos.serializers import JSONSerializer

GRAPH = {"a": ["b", "c"], "b": ["c"]}
PORT = 8000
FOLDER = tempfile.TemporaryDirectory()


class QueueWithLoop(asyncio.Queue):
    def __init__(self, maxsize=0, *, loop=None):
        super().__init__(maxsize)


# raftos uses two things that asyncio has since removed.
asyncio.Queue = QueueWithLoop
asyncio.futures.InvalidStateError = asyncio.InvalidStateError
raftos.configure({"log_path": FOLDER.name, "serializer": JSONSerializer, "cryptor": DummyCryptor})


def delete_files(host):
    for file in Path(FOLDER.name).glob(f"{host}_*"):
        file.unlink()


async def agent(node):
    if "started" not in node.store:  # its files must survive a crash, but not the run
        node.store["started"] = True
        delete_files(node.id)
    await raftos.register(f"{node.id}:{PORT}", cluster=[f"{name}:{PORT}" for name in node.neighbours])
    raft = raftos.server.Node.nodes.pop().state  # the class would keep the nodes of all runs
    while True:
        node.state.update(role=type(raft.state).__name__, term=raft.storage.term)
        await asyncio.sleep(0.3)


def name_kind(data):
    return json.loads(data)["type"]


OPTIONS = {"duration": 20, "intercept": True, "datagram_kind": name_kind}
