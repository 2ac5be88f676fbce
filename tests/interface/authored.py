"""Protocols and mechanisms as a user would write them. The agents' processes import this module."""

from dataclasses import dataclass

import numpy as np

from vicinal.mechanisms import Allocation, Column, DirectMechanism, Mechanism, OutcomeSpec, Say, measured


def diffuse(config, resume=None):
    done, x = resume or (0, np.array(config.private, dtype=float))
    for k in range(done, config.rules["rounds"]):
        heard = yield Say(x, kind="diffuse", record={"x": float(x[0])}, snapshot=(k, x))
        x = x + config.rules["step"] * sum(y - x for y in heard.messages.values())
    return x


def count_neighbours(config):
    heard = yield Say(None, kind="hello")
    return len(heard.messages)


def return_nan(config):
    yield Say(None, kind="hello")
    return float("nan")


class PostedPrice(DirectMechanism[float]):
    """A mechanism that sells a good at a fixed price. The good costs nothing to produce, so welfare is lost
    if the price stops an agent from buying.
    """

    price: float = 0.0

    def protocol(self, agent, value, routes):
        yield Say(None, kind="buy")
        return Allocation([1], self.price) if value >= self.price else Allocation([0])

    def utility(self, value, allocation):
        return value * allocation[0]

    def optimum(self, values):
        return {agent: [1.0] for agent in values}


class PayAsBid(PostedPrice):
    def protocol(self, agent, value, routes):
        yield Say(value, kind="buy")
        return Allocation([1], value)


class WrongColumn(PostedPrice):
    outcome = OutcomeSpec(payment=Column("fee"))


class ReservedKey(PostedPrice):
    def judge(self, run):
        return {"seconds": -1.0}


@dataclass
class Bill:
    fee: float


def charge(config, resume=None):
    yield Say(None, kind="bill")
    return Bill(float(config.private["value"]))


@dataclass
class Revenue:
    revenue: float


class Billing(Mechanism):
    protocols = {"rounds": f"{__name__}:charge"}  # noqa: RUF012
    outcome = OutcomeSpec(allocation=None, payment=Column("fee"))

    def judge(self, run):
        return Revenue(sum(result["fee"] for result in run.results.values()))

    def checks(self, found):
        yield measured("revenue", found.revenue, 10.0, "the sum of all fees")


class FirstPrice(PostedPrice):
    def protocol(self, agent, bid, routes):
        heard = yield Say(bid, kind="bid")
        return Allocation([1], bid) if bid > max(heard.messages.values()) else Allocation([0])

    def optimum(self, values):
        return {agent: [float(value == max(values.values()))] for agent, value in values.items()}


class RefusesSeven(PostedPrice):
    def protocol(self, agent, value, routes):
        if value == 7:
            raise ValueError("no bids of seven")
        return (yield from super().protocol(agent, value, routes))
