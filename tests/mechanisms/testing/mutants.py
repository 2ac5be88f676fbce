"""Mutants of the private-goods mechanism, each with one deliberate defect."""

from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.contract import OWN, Outcome
from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods
from vicinal.mechanisms.testing import samples

if TYPE_CHECKING:
    from vicinal.mechanisms.goods._protocol.proxies import ProxyView

CAPACITY = 5.0


def builder(contract=PrivateGoods, capacity=CAPACITY, xi=0.95, margin=1.02):
    """Return the factory that ``check_mechanism`` calls to build each agent's allocation and tax rule, as an
    instance of ``contract``.

    The parameter delta is ``margin`` * N * a / 2, for N agents whose largest inverse curvature is a.
    """

    def build(in_neighbours, utilities):
        routes = samples.routes(in_neighbours)
        a = max(1 / float(u.curvature[0].min()) for u in utilities.values())
        delta = margin * len(in_neighbours) * a / 2
        goods = next(iter(utilities.values())).goods
        capacities = [capacity, -3.0][:goods]
        built = {
            i: contract(routes[i], in_neighbours[i], utilities[i], capacities, xi, delta)
            for i in in_neighbours
        }
        for one in built.values():
            one.everybody = built
        return built

    return build


class Mutant(PrivateGoods):
    everybody: dict


# Messages ------------------------------------------------------------------------------------------------


class TaxIsAnArray(Mutant):
    def outcome(self, message, view):
        got = super().outcome(message, view)
        return replace(got, tax=np.array([got.tax]))


class PriceHasTwoAxes(Mutant):
    def outcome(self, message, view):
        got = super().outcome(message, view)
        return replace(got, price=got.price[:, None])


class Float32Response(Mutant):
    """A mutant whose best response has the right shape but is float32."""

    def best_response(self, view):
        return super().best_response(view).astype(np.float32)


class RandomResponse(Mutant):
    """A mutant whose best response is random in its last bits."""

    rng = np.random.default_rng()

    def best_response(self, view):
        return super().best_response(view) * (1 + 1e-14 * self.rng.random())


class CallCountingTax(Mutant):
    """A mutant whose tax depends on how often it has been called."""

    asked = 0

    def outcome(self, message, view):
        self.asked += 1
        got = super().outcome(message, view)
        return replace(got, tax=got.tax * (1 + 1e-14 * (self.asked % 3)))


class WritesIntoWhatItHears(Mutant):
    def view(self, messages):
        result = super().view(messages)
        for message in messages.values():
            message[-1] = 0.0
        return result


class WritesIntoItsMessage(Mutant):
    def outcome(self, message, view):
        got = super().outcome(message, view)
        message[0] = 0.0
        return got


class OverwritesItsView(Mutant):
    """A mutant whose ``best_response`` overwrites its input, the data derived from the neighbours'
    messages.
    """

    def best_response(self, view):
        reply = super().best_response(view)
        view.targets[:] = 0.0
        return reply


class RefusesZeros(Mutant):
    def accepts(self, body, src):
        return super().accepts(body, src) and bool(body.any())


class AcceptsAnything(Mutant):
    def accepts(self, body, src):
        return True


class AcceptsAnyNumberType(Mutant):
    def accepts(self, body, src):
        return type(body) is np.ndarray and body.shape == self.shape


class RaisesOnOddBodies(Mutant):
    def accepts(self, body, src):
        return body.shape == self.shape and body.dtype == np.float64 and type(body) is np.ndarray


class ReadsNonNeighbour(Mutant):
    """A mutant that reads a non-neighbour's message, without any effect on its results."""

    def view(self, messages):
        stranger = next(
            j for j in sorted(self.everybody) if j not in messages and self.everybody[j] is not self
        )
        return replace(super().view(messages), own=super().view(messages).own + 0.0 * messages[stranger][0])


class ReadsItsOwnMessage(Mutant):
    def view(self, messages):
        me = next(i for i in self.everybody if self.everybody[i] is self)
        return replace(super().view(messages), own=super().view(messages).own + 0.0 * messages[me][0])


class SharesState(Mutant):
    """A mutant whose agents read each other's state. This changes only the last bits of their best responses,
    so that unrelated checks still pass.
    """

    seen = 0.0

    def view(self, messages):
        result = super().view(messages)
        self.seen = float(result.demands[0])
        return result

    def best_response(self, view):
        others = sum(other.seen for other in self.everybody.values() if other is not self)
        return super().best_response(view) * (1 + 1e-14 * (others > 0))


class RemembersItsMessage(Mutant):
    """A mutant whose best response depends, in its last bits, on the agent's previous message."""

    before = 0.0

    def outcome(self, message, view):
        self.before = float(message[0, 0])
        return super().outcome(message, view)

    def view(self, messages):
        self.before = 0.0
        return super().view(messages)

    def best_response(self, view):
        return super().best_response(view) * (1 + 1e-14 * (self.before != 0))


class ShowsAnOwnPrice(Mutant):
    """A mutant whose reported price, but not its tax, depends on the agent's own demand."""

    def outcome(self, message, view):
        got = super().outcome(message, view)
        return replace(got, price=got.price + 1e-6 * message[0])


class PaysAnOwnPrice(Mutant):
    """A faulty mechanism in which an agent's own demand raises its price. ``best_response`` ignores this
    effect.
    """

    def outcome(self, message, view):
        got = super().outcome(message, view)
        more = 0.01 * message[0]
        tax = got.tax + float(more @ (got.allocation - self._share))
        return Outcome(got.allocation, got.price + more, tax)


# Incentives ----------------------------------------------------------------------------------------------


class NonConvexTax(Mutant):
    """A mutant whose tax is minimal at the best response but is not convex."""

    def outcome(self, message, view):
        got = super().outcome(message, view)
        off = message[1 + self._me] - self.xi * message[0]
        return replace(got, tax=got.tax + 0.01 * float((1 - np.cos(30 * off)).sum()))


class RewardsWrongProxies(Mutant):
    """A mutant that flips the sign of the quadratic penalties in the tax, turning them into rewards."""

    def outcome(self, message, view):
        got = super().outcome(message, view)
        linear = float(got.price @ (got.allocation - self._share))
        return replace(got, tax=linear - (got.tax - linear))


class PaysForDemand(Mutant):
    """A mutant that pays an agent, instead of charging it, for the amount above its equal share."""

    def outcome(self, message, view):
        got = super().outcome(message, view)
        return replace(got, tax=got.tax - 2 * float(got.price @ (got.allocation - self._share)))


class NoEqualShare(Mutant):
    """A mutant whose best response fails to subtract the agent's equal share of the capacity, as misprinted
    in thesis equation 4.63 (erratum E3).
    """

    def best_response(self, view):
        reply = super().best_response(view)
        reply[0] += self._share
        reply[1 + self._me] = self.xi * reply[0]
        return reply


class EchoOfOne(Mutant):
    """A mutant that copies a misprinted exponent from the thesis, and so is wrong on directed graphs.

    Equation 4.16b has exponent 1 on xi instead of the graph-dependent g_i (erratum E1).
    """

    def __init__(self, *args):
        super().__init__(*args)
        self.echo = 1 / self.xi


class BiasedResponse(Mutant):
    """A faulty mechanism that biases each best response towards the agent's equilibrium message. The response
    is therefore optimal only at the equilibrium.
    """

    nash: np.ndarray  # set by the test

    def best_response(self, view):
        reply = super().best_response(view)
        return reply + 0.05 * (self.nash - reply)


class PriceTaking(Mutant):
    """A mutant that demands only 90 % of its best response."""

    def best_response(self, view):
        reply = super().best_response(view)
        reply[0] *= 0.9
        reply[1 + self._me] = self.xi * reply[0]
        return reply


class PaysForSilence(Mutant):
    """A faulty mechanism that rewards an agent for an all-zero message, but only while the other agents
    send their equilibrium messages.
    """

    quiet_at: ProxyView  # set by the test

    def outcome(self, message, view):
        got = super().outcome(message, view)
        at_rest = np.allclose(view.demands, self.quiet_at.demands, rtol=1e-6)
        return replace(got, tax=got.tax - 1e6 * (at_rest and not message.any()))


# Convergence measures ------------------------------------------------------------------------------------


class LooksAtDemandOnly(Mutant):
    """A faulty mechanism that tests only each agent's own demand for convergence. Messages also carry copies
    of all agents' demands, so a run could stop before those copies converge.
    """

    def residual(self, reply, message, view):
        return float(np.abs(reply[0] - message[0]).max())


class NeverAtRest(Mutant):
    def residual(self, reply, message, view):
        return super().residual(reply, message, view) + 1e-3


class SizeIsASquare(Mutant):
    def size(self, message):
        return float(np.square(message).max())

    def residual(self, reply, message, view):
        return float(np.abs(reply - message).max())


class TrustsItsMemory(Mutant):
    def spread(self, remembered):
        return 0.0


class AsksForAStranger(Mutant):
    def spread(self, remembered):
        return max(
            remembered(i) if self.everybody[i] is not self else remembered(OWN) for i in self.everybody
        )


class SpreadIsASquare(Mutant):
    def spread(self, remembered):
        return remembered(OWN) ** 2


# Welfare -------------------------------------------------------------------------------------------------


class Fee(Mutant):
    """A mutant that charges every agent a small participation fee."""

    def outcome(self, message, view):
        got = super().outcome(message, view)
        return replace(got, tax=got.tax + 0.01)


class LargeTransfer(Mutant):
    """A mutant in which the first agent pays the last agent a large sum."""

    def outcome(self, message, view):
        got = super().outcome(message, view)
        return replace(got, tax=got.tax + 1e4 * ((self._me == 0) - (self._me == len(self.everybody) - 1)))


class DiscountsFirstAgent(Mutant):
    """A mutant that discounts the first agent's price, which breaks efficiency and budget balance."""

    def price(self, view):
        return super().price(view) - 0.5 * (self._me == 0)


class Plain:
    """Base class for simple test mechanisms whose message is one number per good. They measure convergence in
    the maximum norm.
    """

    def opening(self):
        return np.zeros((1, self.utility.goods))

    def accepts(self, body, src):
        return type(body) is np.ndarray and body.shape == (1, self.utility.goods) and body.dtype == np.float64

    def residual(self, reply, message, view):
        return self.size(reply - message)

    def size(self, message):
        return float(np.abs(message).max())

    def spread(self, remembered):
        return remembered(OWN)


class EqualSplit(Plain):
    """A mechanism that gives every agent an equal share regardless of messages. The best message is all
    zeros.
    """

    def __init__(self, routes, neighbours, utility, capacities, xi, delta):
        self.utility, self.share = utility, np.array(capacities) / len(routes.agents)
        self.neighbours = neighbours

    def view(self, messages):
        return [messages[j].copy() for j in self.neighbours]

    def best_response(self, view):
        return self.opening()

    def outcome(self, message, view):
        return Outcome(self.share.copy(), np.zeros(self.utility.goods), float(np.square(message).sum()))


class PriceTakersMarket(Plain):
    """A Walrasian market on a complete graph, in which price-taking agents announce demands.

    The price is linear in the sum of all demands, but each agent ignores its own effect on the price.
    """

    slope = 2.0

    def __init__(self, routes, neighbours, utility, capacities, xi, delta):
        self.utility, self.capacity = utility, np.array(capacities)
        self.neighbours, self.agents = neighbours, len(routes.agents)

    def view(self, messages):
        return sum(messages[j][0] for j in self.neighbours)

    def price(self, own, others):
        return self.slope * (own + others - self.capacity) + 10.0

    def best_response(self, view):
        # Find the demand at which the agent's marginal value equals the price that this demand causes.
        return self.utility.demand(self.slope * (view - self.capacity) + 10.0, self.slope)[None]

    def outcome(self, message, view):
        price = self.price(message[0], view)
        return Outcome(message[0].copy(), price, float(price @ (message[0] - self.capacity / self.agents)))
