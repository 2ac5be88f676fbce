"""Agents, conditions and mechanisms for which a check has something to examine, or nothing."""

import asyncio

from vicinal.mechanisms import Allocation, Claims, DirectMechanism
from vicinal.node.consensus.flooding import set_flooding
from vicinal.node.protocol import Say


async def answer(node):
    """Return 42 after ``rules["wait"]`` seconds."""
    node.state["ok"] = True
    node.broadcast("hello")
    await asyncio.sleep(node.rules["wait"])
    return 42


async def store(node):
    """A register that answers only the operations in ``rules["answers"]``."""
    if node.id == "b":
        async for client, name in node:
            if name in node.rules["answers"]:
                node.send(client, None)
    for call in (("write", None), ("read",)):
        with node.operation(*call):
            node.send("b", call[0])
            await node.receive()


def all_return_42(net):
    return all(value == 42 for value in net.results.values())


def all_ok(net):
    return all(state["ok"] for state in net.states.values())


def greet(config):
    for _ in range(3):
        yield Say(1, kind="hello")
    return 1


class Auction(DirectMechanism[float]):
    """A second-price auction."""

    claims = Claims("efficiency", "feasibility")

    def protocol(self, agent, bid, routes):
        bids = yield from set_flooding(
            agent, (bid,), routes.neighbours, routes.diameter, accepts=lambda _: True
        )
        *_, second, winner = sorted(sorted(bids), key=bids.get)
        return Allocation([float(agent == winner)], payment=bids[second][0] if agent == winner else 0.0)

    def utility(self, value, allocation):
        return value * allocation[0]

    def optimum(self, values):
        return {i: [float(i == max(values, key=values.get))] for i in values}

    def is_feasible(self, values, allocation):
        return sum(amounts[0] for amounts in allocation.values()) <= 1


class ForgetsReturn(Auction):
    def optimum(self, values):
        super().optimum(values)


class ForgetsAll(Auction):
    def is_feasible(self, values, allocation):
        return [amounts[0] <= 0.5 for amounts in allocation.values()]


class ListsClaims(Auction):
    claims = ("individual-rationality",)


class IgnoresLies(Auction):
    def misreport(self, value, factor):
        return value
