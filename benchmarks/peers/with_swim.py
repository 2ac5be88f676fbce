"""Three members of a cluster of swim-protocol, which listens on UDP and on TCP."""

import asyncio

from swimprotocol.members import Members
from swimprotocol.udp import UdpTransport
from swimprotocol.udp.config import UdpConfig
from swimprotocol.worker import Worker


async def agent(node):
    config = UdpConfig(
        secret="test", local_name=f"{node.id}:2001", peers=[f"{name}:2001" for name in node.neighbours]
    )
    members = Members(config)
    worker = Worker(config, members)
    async with UdpTransport(config, worker), worker:
        while True:
            node.state.update({member.name: member.status.name for member in members})
            await asyncio.sleep(1)


def all_online(net):
    for name, state in net.states.items():
        assert set(state.values()) == {"ONLINE"}, f"{name} sees {state}"


GRAPH = {"a": ["b", "c"], "b": ["c"]}
OPTIONS = {"duration": 40, "intercept": True, "eventually": [all_online]}
