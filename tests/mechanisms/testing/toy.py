"""A mechanism so small that the numbers of its findings can be worked out by hand."""

import numpy as np

from tests.mechanisms.testing.mutants import Plain
from vicinal.interface.contract import Outcome
from vicinal.mechanisms.testing import check_mechanism
from vicinal.mechanisms.testing.contract_checks import CONTRACT_CHECKS
from vicinal.mechanisms.testing.instance import Instance
from vicinal.node.utilities import Quadratic

PATH = {"a": ("b",), "b": ("a", "c"), "c": ("b",)}
PAIR = {"a": ("b",), "b": ("a",)}
NASH = {"a": np.array([[1.0, 2.0]]), "b": np.array([[-8.0, 3.0]]), "c": np.array([[2.0, 4.0]])}


class Toy(Plain):
    """A contract for two goods that allocates nothing, and taxes the squared distance from ``NASH``."""

    rows = 1
    allocation = (0.0, 0.0)

    def __init__(self, agent):
        self.agent = agent

    def opening(self):
        return np.zeros((self.rows, 2))

    def accepts(self, body, src):
        return True

    def view(self, messages):
        return next(iter(messages.values()))

    def best_response(self, view):
        return self.opening() + NASH[self.agent]

    def price(self, message):
        return 0.0, 0.0

    def tax(self, message):
        return np.square(message - NASH[self.agent]).sum()

    def outcome(self, message, view):
        return Outcome(np.array(self.allocation), np.array(self.price(message)), float(self.tax(message)))


def make_instance(in_neighbours=PATH, **members):
    """Return toy agents with the utility -|x|^2, whose contract has these members replaced."""
    contract = type("Toy", (Toy,), members)
    utilities = dict.fromkeys(in_neighbours, Quadratic(-np.ones(2), np.zeros(2)))

    def build(in_neighbours, utilities):
        return {agent: contract(agent) for agent in in_neighbours}

    return Instance(build, in_neighbours, utilities, None, None, 0, None, build(in_neighbours, utilities))


def check_toy(name, *, problem=None, nash=None, contraction=None, draw=None, **members):
    """Return the finding of one check."""
    toy = make_instance(**members)
    options = {
        "nash": nash,
        "contraction": contraction,
        "draw": draw,
        "without": CONTRACT_CHECKS.keys() - {name},
    }
    finding = check_mechanism(toy.build, toy.in_neighbours, toy.utilities, problem, **options)[name]
    assert finding.number is not None, finding.reason
    return finding
