"""The private inputs of a one-class mechanism may be functions."""

import math
from collections.abc import Callable

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.mechanisms import Allocation, Claims, DirectMechanism
from vicinal.node.consensus.spanning_tree import tree_sum
from vicinal.topologies import ScenarioError

EDGES = [(0, 1), (1, 2)]
UTILITIES = {0: lambda x: math.log(x), 1: lambda x: 2 * math.log(x), 2: lambda x: 3 * math.log(x)}
OPTIMUM = math.log(2) + 2 * math.log(4) + 3 * math.log(6)


class Proportional(DirectMechanism[Callable]):
    """Shares in proportion to the value of the amount e, which is optimal for multiples of a logarithm."""

    capacity: float = 12.0
    claims = Claims()

    def protocol(self, agent, own, routes):
        summed = yield from tree_sum(agent, [own(math.e)])
        return Allocation([self.capacity * own(math.e) / summed.total[0]])

    def utility(self, own, allocation):
        return own(allocation[0])

    def optimum(self, private):
        return {agent: [2 * own(math.e)] for agent, own in private.items()}


class OfNumbers(DirectMechanism[float]):
    protocol = Proportional.protocol
    utility = Proportional.utility


@pytest.mark.parametrize("argument", ["utilities", "private"])
def test_the_methods_get_the_functions(argument):
    result = vicinal.run(EDGES, Proportional, lockstep=True, plot=False, **{argument: UTILITIES})
    assert result.allocation == {0: [2.0], 1: [4.0], 2: [6.0]}
    assert (result.welfare, result.optimal_welfare) == pytest.approx((OPTIMUM, OPTIMUM))


def test_a_comparison_gives_a_bundled_mechanism_and_a_class_the_same_functions():
    problem = {"utilities": UTILITIES, "capacities": [12], "lockstep": True, "library": "pyarrow"}
    table = vicinal.compare(EDGES, [Proportional, "private-goods"], **problem)
    assert table["welfare"].to_pylist() == pytest.approx([OPTIMUM, OPTIMUM], rel=1e-6)


@pytest.mark.extended("searches for lies")
def test_a_liar_multiplies_its_function():
    best = vicinal.search_false_inputs(EDGES, Proportional, utilities=UTILITIES)[0]
    # Without payments, a liar takes nearly all 12 units. Agent 1 has 4, and gains most from that.
    assert (best.agent, best.gain) == (1, pytest.approx(2 * math.log(3), rel=0.05))


@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_the_functions_reach_their_processes_and_the_run_can_be_checked():
    result = vicinal.run(EDGES, Proportional, utilities=UTILITIES, plot=False)
    assert result.allocation == {0: [2.0], 1: [4.0], 2: [6.0]}
    assert main(["check", str(result.run_dir)]) == 0


def test_a_class_of_numbers_refuses_functions():
    with pytest.raises(ScenarioError, match=r"got a function.*DirectMechanism\[Callable\]"):
        vicinal.run(EDGES, OfNumbers, utilities=UTILITIES, lockstep=True)
