"""One-class mechanisms that use the documented helper protocols, or return numbers that are not finite."""

import math

import numpy as np

from vicinal.mechanisms import Allocation, DirectMechanism, Say, together
from vicinal.node.consensus.counters import counters, tree_counters
from vicinal.node.consensus.extremes import maximum, minimum
from vicinal.node.consensus.flooding import exact_sum, set_flooding
from vicinal.node.consensus.flow import flow_updating
from vicinal.node.consensus.metropolis import metropolis
from vicinal.node.consensus.ratio import ratio
from vicinal.node.consensus.sealed import sealed
from vicinal.node.consensus.spanning_tree import convergecast, tree_sum
from vicinal.node.consensus.survey import survey
from vicinal.node.consensus.trimmed import trimmed, verify_minimum_degree
from vicinal.node.consensus.windows import windows


def extremes(me, x, routes):
    (low,) = yield from minimum([x], routes.diameter)
    (high,) = yield from maximum([x], routes.diameter + 3, skip_idle=True)
    return high - low


def flooding(me, x, routes):
    return exact_sum((yield from set_flooding(me, (x,), routes.neighbours, routes.diameter)))[0]


def commitments(me, x, routes):
    revealed = yield from sealed(me, (x,), routes.agents, routes.diameter, f"secret of {me}", "test")
    return exact_sum(revealed.values)[0]


def two_tree_sums(me, x, routes):
    (total,) = (yield from tree_sum(me, [x])).total
    return (yield from tree_sum(me, [x / total])).total[0] * total


def tree_maximum(me, x, routes):
    return (yield from convergecast(me, [x], [x], [x], 2)).maxima[0]


def discovery(me, x, routes):
    return len((yield from survey(me)).agents)


def average(main, side):
    return (yield from together(main, side)).estimate


def ratio_with_counters(me, x, routes):
    return average(
        lambda resume: ratio(x, routes.neighbours, tolerance=1e-3, resume=resume),
        lambda resume: counters(routes.diameter, resume),
    )


def flow_with_tree_counters(me, x, routes):
    tree = yield from tree_sum(me, [x])
    return (
        yield from average(
            lambda resume: flow_updating(x, routes.neighbours, tolerance=1e-3, resume=resume),
            lambda resume: tree_counters(tree.parent, tree.children, tree.depth, resume),
        )
    )


def metropolis_with_windows(me, x, routes):
    return average(
        lambda resume: metropolis(x, routes.neighbours, resume=resume),
        lambda resume: windows(routes.diameter, 1e-2, resume),
    )


def trimmed_average(me, x, routes):
    yield from verify_minimum_degree(me, routes.neighbours, 0, routes.diameter)
    return (yield from trimmed(x, 0, max_rounds=10)).estimate


def changed_messages(me, x, routes):
    """Change a dict and an array in place, after sending and after receiving them."""
    known, sums = {me: x}, np.array([x])
    for _ in range(2):
        heard = yield Say((known, sums), to=dict.fromkeys(routes.neighbours, sums), kind="changed")
        for sender, (theirs, more) in heard.messages.items():
            known.update(theirs)
            sums += more + heard.direct[sender]
            theirs.clear()
    return math.fsum(known.values()) + sums[0]


# Each helper, and the value that all agents must get from it, if there is one.
HELPERS = {
    extremes: lambda xs: max(xs) - min(xs),
    flooding: math.fsum,
    commitments: math.fsum,
    two_tree_sums: math.fsum,
    tree_maximum: max,
    discovery: len,
    ratio_with_counters: np.mean,
    flow_with_tree_counters: np.mean,
    metropolis_with_windows: np.mean,
    trimmed_average: None,
    changed_messages: None,
}


class Helped(DirectMechanism[float]):
    helpers: str = ""

    def protocol(self, agent, value, routes):
        found = []
        for name in self.helpers.split():
            found += [(yield from globals()[name](agent, value, routes))]
        return Allocation(found, payment=value)

    def utility(self, value, allocation):
        return 0.0


class NotFinite(DirectMechanism[float]):
    field: str = ""

    def protocol(self, agent, value, routes):
        yield Say(kind="wait")
        amount = math.nan if self.field == "allocation" and value else 1.0
        return Allocation([amount], math.inf if self.field == "payment" and value else 0.0)

    def utility(self, value, allocation):
        return -math.inf

    def optimum(self, values):
        return {agent: [1.0] for agent in values}
