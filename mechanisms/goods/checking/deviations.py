"""The best unilateral deviation of one agent: its best response in closed form, then a search that does not
believe it.

The others' messages are fixed, and with them all that the agent reads; what is searched is its own message
space. First a structured scan: every number of the message moved, near and far, everything scaled, the
messages of neighbours, random messages. Then uphill from the best of these, along single numbers and random
directions, to the top of the parabola through three points.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.utilities import BoundedUtility, UtilityError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from vicinal.interface.contract import Contract, Outcome
    from vicinal.node.protocol.numbers import Matrix

# Sizes of moves, in units of the size of the message.
SIZES = tuple(float(size) for size in np.geomspace(1e-4, 30.0, 9))
# Numbers of a message that are moved one by one, beside those of its demand; of more, a part drawn at random.
CELLS = 64
SWEEPS = 3


@dataclass(frozen=True, slots=True)
class BestDeviation:
    """The most that an agent can have.

    Attributes:
        payoff: v_i(x_i) - t_i with the best message found.
        scale: the size of the numbers that such a payoff is a sum of, in money.
        how: the message, in words.
        tried: how many messages were tried.
    """

    payoff: float
    scale: float
    how: str
    tried: int


class Search:
    """One agent's payoff as a function of its own message.

    Args:
        contract: the agent's side.
        view: what it reads out of the others' messages.
        seed: of random messages.
        amount: a typical share of the problem.
    """

    def __init__(self, contract: Contract[Any], view: Any, seed: Sequence[int], amount: float = 1.0) -> None:
        self.contract, self.view, self.amount = contract, view, amount
        self.rng = np.random.default_rng(seed)
        self.tried = 0

    def payoff(self, message: Matrix) -> float:
        """v_i(x_i) - t_i; minus infinity where the utility has no value, or the share passes a bound."""
        self.tried += 1
        outcome, utility = self.contract.outcome(message, self.view), self.contract.utility
        if isinstance(utility, BoundedUtility):
            beyond = np.maximum(utility.low - outcome.allocation, outcome.allocation - utility.high)
            if beyond.max() > 1e-12 * self.size(message):
                return -math.inf
        try:
            value = utility.value(outcome.allocation)
        except UtilityError:
            return -math.inf
        return value - outcome.tax

    def size(self, message: Matrix) -> float:
        """The unit of all moves."""
        return max(self.amount, float(np.abs(message).max()))

    def candidates(
        self, message: Matrix, others: Sequence[Matrix], sizes: Sequence[float] = (1e-2, 1.0)
    ) -> Iterator[tuple[str, Matrix]]:
        """Messages to try, with words for each; numbers beyond the demand are moved by ``sizes``."""
        size = self.size(message)
        yield "a message of zeros", np.zeros(message.shape)
        for other in others:
            yield "the message of a neighbour", other
        for factor in (-1.0, 0.0, 0.5, 0.9, 0.99, 1.01, 1.1, 2.0):
            yield f"the message times {factor:g}", factor * message
            for row in range(len(message) if sizes is SIZES else 1):
                only = message.copy()
                only[row] *= factor
                yield f"row {row} times {factor:g}", only
        for cell in self._cells(message):
            for part in sizes if cell[0] else SIZES:
                for by in (part * size, -part * size):
                    moved = message.copy()
                    moved[cell] += by
                    yield f"number {cell} moved by {by:.3g}", moved
        for k in range(60):
            step = self.rng.normal(size=message.shape) * size * SIZES[k % len(SIZES)]
            if k % 3 == 0:  # some rows only
                step[self.rng.random(len(step)) < 0.5] = 0.0
            yield "all numbers moved at random", message + step

    def climb(self, message: Matrix, sweeps: int = SWEEPS) -> tuple[float, Matrix]:
        """Uphill from a message, number by number, then along the slope and along random directions; the
        payoff reached and where.

        Along each direction to the top of the parabola through three points, which is exact where the payoff
        is quadratic in the message, as it is for most mechanisms and quadratic utilities.
        """
        best, at = self.payoff(message), message
        for _ in range(sweeps):
            before, slope = best, np.zeros(message.shape)
            for cell in self._cells(message):
                direction = np.zeros(message.shape)
                direction[cell] = 1.0
                best, at, slope[cell] = self._along(direction, best, at)
            for direction in (slope, *self.rng.normal(size=(4, *message.shape))):
                if (length := float(np.linalg.norm(direction))) > 0.0 and math.isfinite(length):
                    best, at, _ = self._along(direction / length, best, at)
            if not best > before:
                break
        return best, at

    def _along(self, direction: Matrix, best: float, at: Matrix) -> tuple[float, Matrix, float]:
        """The best of three points and the top of their parabola; and the slope at the middle one."""
        step = 1e-2 * self.size(at)
        up, down = self.payoff(at + step * direction), self.payoff(at - step * direction)
        slope, bend = (up - down) / (2.0 * step), (up - 2.0 * best + down) / step**2
        tried = [(up, at + step * direction), (down, at - step * direction)]
        if math.isfinite(bend) and bend < 0.0:
            top = at - slope / bend * direction
            tried.append((self.payoff(top), top))
        for payoff, message in tried:
            if payoff > best:
                best, at = payoff, message
        return best, at, slope if math.isfinite(slope) else 0.0

    def _cells(self, message: Matrix) -> list[tuple[int, int]]:
        """The numbers of the demand, and those beyond: all or, of many, some."""
        goods = message.shape[1]
        cells = [(row, good) for row in range(len(message)) for good in range(goods)]
        more = cells[goods:]
        if len(more) > CELLS:
            more = [more[k] for k in sorted(self.rng.choice(len(more), CELLS, replace=False).tolist())]
        return cells[:goods] + more

    def best(self, start: Matrix, how: str, tried: Iterable[tuple[str, Matrix]]) -> tuple[float, str]:
        """The most that a message, any of others, or what lies uphill from the best of them pays, and how."""
        best, at = self.payoff(start), start
        for words, candidate in tried:
            payoff = self.payoff(candidate)
            if not payoff <= best:
                best, how, at = payoff, words, candidate
        climbed, top = self.climb(at)
        if climbed <= best:
            return best, how
        off = np.abs(top - start)
        cell = tuple(int(k) for k in np.unravel_index(int(off.argmax()), off.shape))
        by = float(top[cell] - start[cell])
        return climbed, f"moving mostly number {cell}, by {by:.3g} (found by climbing)"


def best_deviation(
    contract: Contract[Any],
    view: Any,
    message: Matrix,
    others: Sequence[Matrix],
    seed: Sequence[int],
    *,
    search: bool,
    amount: float = 1.0,
    money: float = 1.0,
) -> BestDeviation:
    """The most that an agent can have, whatever it says.

    Args:
        contract: its side.
        view: what it reads out of the others' messages.
        message: what it said.
        others: messages of neighbours, of which those of the same shape are tried.
        seed: of random messages.
        search: whether to search; else the closed form is all.
        amount, money: a typical share and payment of the problem.
    """
    looking, reply = Search(contract, view, seed, amount), contract.best_response(view)
    how = "its best response"
    if search:
        same = [other for other in others if other.shape == message.shape]
        payoff, how = looking.best(reply, how, looking.candidates(message, same))
    else:
        payoff = looking.payoff(reply)
    return BestDeviation(payoff, scale_of(contract, contract.outcome(reply, view), money), how, looking.tried)


def scale_of(contract: Contract[Any], outcome: Outcome, money: float = 1.0) -> float:
    """The size of the numbers that a payoff is a sum of, at least ``money``."""
    value = contract.utility.value(outcome.allocation)
    paid = float(np.abs(outcome.price * outcome.allocation).sum())
    return max(money, abs(value), abs(outcome.tax), paid)


def messages_of(results: Mapping[str, Mapping[str, Any]]) -> dict[str, Matrix]:
    """Everybody's last message, out of their accounts.

    Raises:
        ValueError: naming the agent whose message is none.
    """
    found = {}
    for agent, result in results.items():
        try:
            message = np.array(result["message"], dtype=np.float64)
        except (KeyError, TypeError, ValueError):
            message = np.empty(0)
        if message.ndim != 2 or not message.size or not np.isfinite(message).all():
            raise ValueError(
                f"agent {agent}: the last message is missing or is not a matrix of finite numbers"
            )
        found[agent] = message
    return found
