"""A CoAP server that counts requests, and two clients. CoAP must not process a retransmission again."""

import asyncio
import contextlib
import itertools

import aiocoap
from aiocoap import resource

GRAPH = {"server": ["a", "b"]}


class Counter(resource.Resource):
    def __init__(self, handled):
        super().__init__()
        self.handled = handled

    async def render_post(self, request):
        self.handled.append(request.payload.decode())
        await asyncio.sleep(0.2 * (len(self.handled) % 2))  # a slow answer follows an empty acknowledgement
        return aiocoap.Message(code=aiocoap.CHANGED, payload=request.payload)


async def agent(node):
    # The default transport opens its own socket. These two use asyncio's datagram endpoints.
    if node.id == "server":
        site = resource.Site()
        site.add_resource(["count"], Counter(node.state.setdefault("handled", [])))
        address = (node.id, aiocoap.COAP_PORT)
        await aiocoap.Context.create_server_context(site, address, transports=["simplesocketserver"])
        await asyncio.Event().wait()
    client = await aiocoap.Context.create_client_context(transports=["simple6"])
    for number in itertools.count():
        payload = f"{node.id} {node.time()} {number}".encode()
        request = aiocoap.Message(code=aiocoap.POST, uri="coap://server/count", payload=payload)
        with contextlib.suppress(aiocoap.error.NetworkError):
            response = await client.request(request).response
            assert response.payload == payload, f"{payload} got the answer {response.payload}"
            node.state["answered"] = True
        await asyncio.sleep(2)


def handled_once(net):
    handled = net.states.get("server", {}).get("handled", [])
    assert len(handled) == len(set(handled)), handled


def was_answered(net):
    return any("answered" in state for state in net.states.values())


def name_kind(data):
    return ("CON", "NON", "ACK", "RST")[data[0] >> 4 & 3]


OPTIONS = {"duration": 30, "intercept": True, "datagram_kind": name_kind, "always": [handled_once]}
SOMETIMES = [was_answered]
