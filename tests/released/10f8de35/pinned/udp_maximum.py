"""Agents that spread the largest letter over UDP, with the global clock and random generators."""

import asyncio
import os
import random
import time


async def spread_maximum(node):
    class Endpoint(asyncio.DatagramProtocol):
        def datagram_received(self, data, address):
            node.state.update(largest=max(node.state["largest"], chr(data[0])), sender=address[0], at=time.monotonic())

    node.state["largest"] = node.id
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Endpoint, local_addr=("127.0.0.1", 7000))
    for _ in range(node.rules["repeats"]):
        await asyncio.sleep(0.2 + random.random() / 20)
        for neighbour in node.neighbours:
            transport.sendto(node.state["largest"].encode() + os.urandom(2), (neighbour, 7000))
    await asyncio.sleep(600)


def agree(net):
    return all(state["largest"] == "d" for state in net.states.values())
