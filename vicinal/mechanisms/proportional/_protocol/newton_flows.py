"""Newton's method for the flows over several routes, which is quick even if routes are close substitutes.

It uses only arithmetic and ``math.fsum``, so its bits depend neither on the machine nor on a set's order.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from vicinal.mechanisms.proportional._protocol.roots import find_decreasing_root

type ByRoute = dict[int, float]  # maps a route's index to a flow, or to a change of it

# The method gives up after this many steps for each route. From a nearby start it needs a few in all.
_MAX_STEPS_PER_ROUTE = 12
# It stops once no flow would change by more than this fraction of the total flow.
_FLOW_TOLERANCE = 1e-13
# A route's gain counts as 0 below this fraction of the marginal value.
_GAIN_ROUNDING = 1e-15
# Curvatures are differences of slopes, over this fraction of the total flow or of an edge's free capacity.
_DIFFERENCE_WIDTH = 1e-7
# A route is a combination of others if eliminating them leaves less than this fraction of its curvature.
_DEPENDENCE = 1e-13


def solve_by_newton(
    routes: Sequence[Sequence[str]],
    slope: Callable[[float], float],
    marginal: Mapping[str, Callable[[float], float]],
    room: Mapping[str, float],
    start: Sequence[float],
) -> list[float] | None:
    """Return the flows that ``optimal_route_flows`` seeks, or None if the method fails, as it can at a kink
    or on a full edge. It balances the routes in use, and then adds the most profitable other one.
    """
    problem = _FlowProblem(routes, slope, marginal, room)
    flows = list(start)
    for _ in range(_MAX_STEPS_PER_ROUTE * len(routes)):
        point = problem.evaluate(flows)
        moving = [k for k, flow in enumerate(flows) if flow]
        moves = problem.find_moves(point, moving)
        if moves == {} and (new_route := problem.find_profitable_route(point)) is not None:
            moves = problem.find_moves(point, [*moving, new_route])
        if moves is None:
            return None
        if not moves:
            return flows
        flows = problem.apply_moves(point, moves)
    return None


@dataclass(frozen=True, slots=True)
class _FlowPoint:
    """One choice of flows, with its marginal value and costs.

    Attributes:
        flows: each route's flow.
        loads, costs: each edge's total flow, and its marginal cost there.
        total, value: the sum of the flows, and the marginal value there.
    """

    flows: Sequence[float]
    loads: Mapping[str, float]
    costs: Mapping[str, float]
    total: float
    value: float

    def gain(self, route: Sequence[str]) -> float:
        """Return the marginal value minus the marginal costs of a route's edges."""
        return self.value - math.fsum(map(self.costs.__getitem__, route))


class _FlowProblem:
    """The arguments of ``optimal_route_flows``, and the parts of a Newton step."""

    def __init__(
        self,
        routes: Sequence[Sequence[str]],
        slope: Callable[[float], float],
        marginal: Mapping[str, Callable[[float], float]],
        room: Mapping[str, float],
    ) -> None:
        self.routes = routes
        self.slope = slope
        self.marginal = marginal
        self.room = room
        self._no_loads = dict.fromkeys(marginal, 0.0)
        self._first_costs = {e: cost(0.0) for e, cost in marginal.items()}

    def evaluate(self, flows: Sequence[float]) -> _FlowPoint:
        loads = self._sum_by_edge({k: flow for k, flow in enumerate(flows) if flow})
        costs = {e: self.marginal[e](load) for e, load in loads.items()}
        total = math.fsum(flows)
        return _FlowPoint(flows, self._no_loads | loads, self._first_costs | costs, total, self.slope(total))

    def find_profitable_route(self, point: _FlowPoint) -> int | None:
        """Return the route without flow that gains most, or None if none gains."""
        gains = {k: point.gain(route) for k, route in enumerate(self.routes) if not point.flows[k]}
        best = max(gains, key=gains.__getitem__, default=None)
        return best if best is not None and gains[best] > _GAIN_ROUNDING * abs(point.value) else None

    def find_moves(self, point: _FlowPoint, moving: Sequence[int]) -> ByRoute | None:
        """Return the changes of flow that would balance these routes: none if they are balanced, and None if
        their curvatures do not tell.
        """
        gains = [point.gain(self.routes[k]) for k in moving]
        largest_gain = max(map(abs, gains), default=0.0)
        if largest_gain <= _GAIN_ROUNDING * abs(point.value):
            return {}
        curvatures = self._measure_curvatures(point, moving)
        if curvatures is None:
            return None
        moves = _solve_symmetric(curvatures, gains)
        if max(map(abs, moves)) <= _FLOW_TOLERANCE * point.total:
            return {} if largest_gain <= _DIFFERENCE_WIDTH * abs(point.value) else None
        return {k: move for k, move in zip(moving, moves, strict=True) if move}

    def apply_moves(self, point: _FlowPoint, moves: ByRoute) -> list[float]:
        """Return the new flows. The step ends early where a route empties or an edge fills."""
        shifts = self._sum_by_edge(moves)
        growth = math.fsum(moves.values())

        def gain(length: float) -> float:
            paid = [x * self.marginal[e](max(0.0, point.loads[e] + length * x)) for e, x in shifts.items()]
            return growth * self.slope(max(0.0, point.total + length * growth)) - math.fsum(paid)

        empties = {k: -point.flows[k] / move for k, move in moves.items() if move < 0.0}
        fills = [(self.room[e] - point.loads[e]) / x for e, x in shifts.items() if x > 0.0]
        length = min([1.0, *empties.values(), *fills])
        first_gain = math.fsum(point.gain(self.routes[k]) * move for k, move in moves.items())
        if gain(length) < -0.5 * first_gain:  # the step overshoots by far, so stop where the gain ends
            length = find_decreasing_root(gain, 0.0, length)
        flows = list(point.flows)
        for k, move in moves.items():
            flows[k] = 0.0 if length >= empties.get(k, math.inf) else max(0.0, flows[k] + length * move)
        return flows

    def _measure_curvatures(self, point: _FlowPoint, moving: Sequence[int]) -> list[list[float]] | None:
        """Return how fast each route's gain falls with the flow of itself and of each later route, or None if
        one of their edges is full.
        """
        routes = [self.routes[k] for k in moving]
        edge_bends = {}
        for e in {e for route in routes for e in route}:
            width = _DIFFERENCE_WIDTH * (self.room[e] - point.loads[e])
            if width <= 0.0:
                return None
            edge_bends[e] = (self.marginal[e](point.loads[e] + width) - point.costs[e]) / width
        width = _DIFFERENCE_WIDTH * point.total
        value_bend = max(0.0, self.slope(point.total - width) - point.value) / width if width else 0.0
        return [
            [value_bend + math.fsum([edge_bends[e] for e in route if e in other]) for other in routes[i:]]
            for i, route in enumerate(routes)
        ]

    def _sum_by_edge(self, amounts: ByRoute) -> dict[str, float]:
        """Return the sum of the amounts on each edge of their routes."""
        sums: dict[str, float] = {}
        for k, amount in amounts.items():
            for e in self.routes[k]:
                sums[e] = sums.get(e, 0.0) + amount
        return sums


def _solve_symmetric(upper: Sequence[Sequence[float]], right: Sequence[float]) -> list[float]:
    """Solve a positive semidefinite system, given each row from its diagonal on. Dependent unknowns are 0."""
    rows = [[*row, x] for row, x in zip(upper, right, strict=True)]
    kept = []
    for i, row in enumerate(rows):
        if row[0] > _DEPENDENCE * upper[i][0]:
            kept.append(i)
            for j in range(1, len(rows) - i):
                factor = row[j] / row[0]
                rows[i + j] = [a - factor * b for a, b in zip(rows[i + j], row[j:], strict=True)]
    unknowns = [0.0] * len(rows)
    for i in reversed(kept):
        known = math.fsum(a * x for a, x in zip(rows[i][1:-1], unknowns[i + 1 :], strict=True))
        unknowns[i] = (rows[i][-1] - known) / rows[i][0]
    return unknowns
