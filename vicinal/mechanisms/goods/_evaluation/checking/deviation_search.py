"""The best unilateral deviation of one agent: its closed-form best response, verified by a numerical search.

The other agents' messages are fixed, and the search covers the agent's own message space. It first scans
small and large changes of each entry, scaled messages, the neighbours' messages and random messages. It then
climbs from the best candidate by parabolic line searches along coordinates and random directions.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.utilities import BoundedUtility, UtilityError

if TYPE_CHECKING:
    from vicinal.interface.contract import Contract, Outcome
    from vicinal.node.protocol.numbers import Matrix

# The step sizes that the search for a profitable deviation tries, relative to the magnitude of the agent's
# message.
STEP_SIZES = tuple(float(size) for size in np.geomspace(1e-4, 30.0, 9))
# Besides the agent's demand, the search varies at most this many message entries one by one. For larger
# messages it picks the entries at random.
MAX_VARIED_ENTRIES = 64
CLIMB_SWEEPS = 3


@dataclass(frozen=True, slots=True)
class BestDeviation:
    """The most profitable message found for one agent.

    Attributes:
        payoff: v_i(x_i) - t_i with that message.
        scale: the magnitude of the payoff's terms, in money.
        how: a description of the message.
        tried: the number of messages evaluated.
    """

    payoff: float
    scale: float
    how: str
    tried: int


class DeviationSearch:
    """A numerical search for the message that maximises one agent's payoff.

    Args:
        contract: the agent's contract.
        view: the decoded messages of its neighbours.
        seed: the seed for random messages.
        amount: a typical share of the problem.
    """

    def __init__(self, contract: Contract[Any], view: Any, seed: Sequence[int], amount: float = 1.0) -> None:
        self.contract = contract
        self.view = view
        self.amount = amount
        self.rng = np.random.default_rng(seed)
        self.tried = 0

    def payoff(self, message: Matrix) -> float:
        """Return the agent's utility minus its tax if it sends this message. Return -inf if the utility is
        undefined at the resulting share, or the share violates a bound.
        """
        self.tried += 1
        outcome, utility = self.contract.outcome(message, self.view), self.contract.utility
        if isinstance(utility, BoundedUtility):
            beyond = np.maximum(utility.low - outcome.allocation, outcome.allocation - utility.high)
            if beyond.max() > 1e-12 * self.deviation_scale(message):
                return -math.inf
        try:
            value = utility.value(outcome.allocation)
        except UtilityError:
            return -math.inf
        return value - outcome.tax

    def deviation_scale(self, message: Matrix) -> float:
        """Return the base step size of the search for a deviation. It is the message's largest absolute entry
        or an agent's typical share, whichever is larger.
        """
        return max(self.amount, float(np.abs(message).max()))

    def candidate_messages(
        self, message: Matrix, others: Sequence[Matrix], sizes: Sequence[float] = (1e-2, 1.0)
    ) -> Iterator[tuple[str, Matrix]]:
        """Yield messages that the agent could send instead of its own, as (description, message) pairs.

        ``sizes`` are the relative changes to try on the entries other than the agent's demand.
        """
        size = self.deviation_scale(message)
        yield "a message of zeros", np.zeros(message.shape)
        for other in others:
            yield "the message of a neighbour", other
        for factor in (-1.0, 0.0, 0.5, 0.9, 0.99, 1.01, 1.1, 2.0):
            yield f"the message times {factor:g}", factor * message
            for row in range(len(message) if sizes is STEP_SIZES else 1):
                scaled = message.copy()
                scaled[row] *= factor
                yield f"row {row} times {factor:g}", scaled
        for cell in self._entries_to_vary(message):
            for fraction in sizes if cell[0] else STEP_SIZES:
                for change in (fraction * size, -fraction * size):
                    moved = message.copy()
                    moved[cell] += change
                    yield f"number {cell} moved by {change:.3g}", moved
        for k in range(60):
            step = self.rng.normal(size=message.shape) * size * STEP_SIZES[k % len(STEP_SIZES)]
            if k % 3 == 0:  # In every third trial, change only a random subset of the message's rows.
                step[self.rng.random(len(step)) < 0.5] = 0.0
            yield "all numbers moved at random", message + step

    def improve_by_line_searches(self, message: Matrix) -> tuple[float, Matrix]:
        """Improve a message's payoff by line searches along each coordinate, the gradient and random
        directions.

        Return the best payoff and its message. Each line search fits a parabola through three points. That is
        exact if the payoff is quadratic in the message, as for most mechanisms with quadratic utilities.
        """
        best, current = self.payoff(message), message
        for _ in range(CLIMB_SWEEPS):
            before, slope = best, np.zeros(message.shape)
            for cell in self._entries_to_vary(message):
                direction = np.zeros(message.shape)
                direction[cell] = 1.0
                best, current, slope[cell] = self._line_search(direction, best, current)
            for direction in (slope, *self.rng.normal(size=(4, *message.shape))):
                if (length := float(np.linalg.norm(direction))) > 0.0 and math.isfinite(length):
                    best, current, _ = self._line_search(direction / length, best, current)
            if not best > before:
                break
        return best, current

    def _line_search(self, direction: Matrix, best: float, current: Matrix) -> tuple[float, Matrix, float]:
        """Search along ``direction`` by fitting a parabola to the payoff. Return the best payoff found,
        the message that achieves it, and the payoff's slope at the starting message ``current``.
        """
        step = 1e-2 * self.deviation_scale(current)
        up, down = self.payoff(current + step * direction), self.payoff(current - step * direction)
        slope, curvature = (up - down) / (2.0 * step), (up - 2.0 * best + down) / step**2
        trials = [(up, current + step * direction), (down, current - step * direction)]
        if math.isfinite(curvature) and curvature < 0.0:
            top = current - slope / curvature * direction
            trials.append((self.payoff(top), top))
        for payoff, message in trials:
            if payoff > best:
                best, current = payoff, message
        return best, current, slope if math.isfinite(slope) else 0.0

    def _entries_to_vary(self, message: Matrix) -> list[tuple[int, int]]:
        """Return the indices of the message entries to vary: the demand for every good, and at most
        ``MAX_VARIED_ENTRIES`` other entries.
        """
        goods = message.shape[1]
        cells = [(row, good) for row in range(len(message)) for good in range(goods)]
        other_cells = cells[goods:]
        if len(other_cells) > MAX_VARIED_ENTRIES:
            other_cells = [
                other_cells[k]
                for k in sorted(self.rng.choice(len(other_cells), MAX_VARIED_ENTRIES, replace=False).tolist())
            ]
        return cells[:goods] + other_cells

    def find_highest_payoff(
        self, start: Matrix, how: str, tried: Iterable[tuple[str, Matrix]]
    ) -> tuple[float, str]:
        """Evaluate all candidate messages and refine the best one by hill climbing. Return the highest payoff
        and a description of the message that achieves it.
        """
        best, current = self.payoff(start), start
        for candidate_description, candidate in tried:
            payoff = self.payoff(candidate)
            if not payoff <= best:
                best, how, current = payoff, candidate_description, candidate
        climbed, top = self.improve_by_line_searches(current)
        if climbed <= best:
            return best, how
        changes = np.abs(top - start)
        cell = tuple(int(k) for k in np.unravel_index(int(changes.argmax()), changes.shape))
        change = float(top[cell] - start[cell])
        return climbed, f"moving mostly number {cell}, by {change:.3g} (found by climbing)"


def find_best_deviation[View](
    contract: Contract[View],
    view: View,
    message: Matrix,
    others: Sequence[Matrix],
    seed: Sequence[int],
    *,
    search: bool,
    amount: float = 1.0,
    money: float = 1.0,
) -> BestDeviation:
    """Find the highest payoff that an agent can get by changing only its own message.

    Args:
        contract: the agent's contract.
        view: the decoded messages of its neighbours.
        message: the message that it sent.
        others: the neighbours' messages. Those of the same shape are tried.
        seed: the seed for random messages.
        search: whether to search numerically in addition to the closed-form best response.
        amount, money: a typical share and payment of the problem.
    """
    searcher, reply = DeviationSearch(contract, view, seed, amount), contract.best_response(view)
    description = "its best response"
    if search:
        same_shape = [other for other in others if other.shape == message.shape]
        payoff, description = searcher.find_highest_payoff(
            reply, description, searcher.candidate_messages(message, same_shape)
        )
    else:
        payoff = searcher.payoff(reply)
    try:
        scale = payoff_scale(contract, contract.outcome(reply, view), money)
    except UtilityError:  # beside huge shares, rounding may take the reply beyond where a utility is defined
        scale = payoff_scale(contract, contract.outcome(message, view), money)
    return BestDeviation(payoff, scale, description, searcher.tried)


def payoff_scale[View](contract: Contract[View], outcome: Outcome, money: float = 1.0) -> float:
    """Return the magnitude of the largest term in an agent's payoff, or the typical payment ``money`` if that
    is larger.
    """
    value = contract.utility.value(outcome.allocation)
    paid = float(np.abs(outcome.price * outcome.allocation).sum())
    return max(money, abs(value), abs(outcome.tax), paid)


def final_messages(results: Mapping[str, Mapping[str, object]]) -> dict[str, Matrix]:
    """Extract each agent's last message from its result.

    Raises:
        ValueError: if a message is missing or malformed. The error names the agent.
    """
    messages = {}
    for agent, result in results.items():
        try:
            message = np.array(result["message"], dtype=np.float64)
        except KeyError, TypeError, ValueError:
            message = np.empty(0)
        if message.ndim != 2 or not message.size or not np.isfinite(message).all():
            raise ValueError(
                f"agent {agent}: the last message is missing or is not a matrix of finite numbers"
            )
        messages[agent] = message
    return messages
