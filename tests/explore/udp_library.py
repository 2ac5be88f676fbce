"""A small library that knows nothing of vicinal: a counter service over UDP, with a bug.

Its client repeats a request until it is answered. Its server remembers answers, but for too short a time.
"""

import asyncio
import json
import random
import uuid
from time import monotonic

PORT = 7000


class Server(asyncio.DatagramProtocol):
    def __init__(self, memory_seconds):
        self.count = 0
        self.memory_seconds = memory_seconds
        self.answers = {}

    def connection_made(self, transport):
        self.transport = transport

    def datagram_received(self, data, address):
        request = json.loads(data)["id"]
        if request not in self.answers or self.answers[request][0] < monotonic():
            self.count += 1
            self.answers[request] = monotonic() + self.memory_seconds, self.count
        answer = {"type": "done", "id": request, "count": self.answers[request][1]}
        self.transport.sendto(json.dumps(answer).encode(), address)


class Client(asyncio.DatagramProtocol):
    def __init__(self):
        self.answers = {}

    def connection_made(self, transport):
        self.transport = transport

    def datagram_received(self, data, address):
        answer = json.loads(data)
        self.answers[answer["id"]] = answer["count"]

    async def increment(self):
        request = uuid.uuid4().hex
        while request not in self.answers:
            self.transport.sendto(json.dumps({"type": "increment", "id": request}).encode())
            await asyncio.sleep(random.uniform(0.05, 0.1))
        return self.answers[request]


async def serve(memory_seconds):
    loop = asyncio.get_running_loop()
    await loop.create_datagram_endpoint(lambda: Server(memory_seconds), local_addr=("0.0.0.0", PORT))


async def connect(host):
    _, client = await asyncio.get_running_loop().create_datagram_endpoint(Client, remote_addr=(host, PORT))
    return client
