"""A flawed market in which agents can move their own price. The report names an agent that gains."""

from market import Market
from test_market import HEARS, UTILITIES

from vicinal.mechanisms.testing import Shares, check_mechanism


class PriceTaking(Market):
    def price(self, view, mine):
        demands, _, _ = view
        return (demands + mine) / self.delta


def build(in_neighbours, utilities):
    return {
        i: PriceTaking(i, in_neighbours[i], utilities[i], capacity=10.0, delta=10.2) for i in in_neighbours
    }


print(check_mechanism(build, HEARS, UTILITIES, Shares([10.0])))
