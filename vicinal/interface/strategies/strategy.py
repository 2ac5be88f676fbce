"""The base class for deviation strategies.

A strategy uses no I/O, clock or global randomness. It can override three methods, and is honest otherwise:

- ``lie``: follow the mechanism with a false utility.
- ``ask``: request other amounts than the mechanism prescribes.
- ``repeat``: alter the values relayed to others: demand proxies (goods), subtree sums and the echo
  (summary), or quoted prices (networks).

An agent is honest during set-up (discovery, agreement, spanning tree and table depth) and reports its true
curvature there, so the contract has the same parameters as in an honest run.
"""

import hashlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar

import numpy as np

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector


@dataclass(frozen=True, slots=True)
class Lie:
    """A misreport that multiplies an agent's true utility by ``scale`` and adds ``shift`` per unit received.

    Attributes:
        scale: a factor >= 0. Zero claims indifference, which has a best response only for a public good.
        shift: added to the marginal utility of every good, in money per unit.
    Raises:
        ValueError: for numbers out of range.
    """

    scale: float = 1.0
    shift: float = 0.0

    def __post_init__(self) -> None:
        if not (0.0 <= self.scale < float("inf") and abs(self.shift) < float("inf")):
            raise ValueError(f"expected scale >= 0 and a finite shift, got {self.scale} and {self.shift}")

    @property
    def truth(self) -> bool:
        """Whether the reported utility equals the true utility."""
        return self.scale == 1.0 and self.shift == 0.0


@dataclass(frozen=True, slots=True)
class StrategyContext:
    """The information available to a strategy when it chooses a message.

    Attributes:
        agent: the agent's id.
        round: the number of the response, from 1; for network mechanisms, the number of the quote.
        price: the price that the agent faces, shape (K,), in money per unit.
        utility: the agent's true ``Utility``; for network mechanisms, its ``Valuation``.
        public: whether the good is public.
    """

    agent: AgentId
    round: int
    price: Vector
    utility: Any
    public: bool = False


class Strategy:
    """The honest strategy, and the base class of all others.

    Subclass it and override any of ``lie``, ``ask`` and ``repeat``. It is created as ``Class(size, seed)``.

    A subclass works with the mechanisms for goods and networks. If several agents deviate,
    ``vicinal deviate`` lets them do so together for the column ``learning``, and one at a time for ``fixed``.
    If no default size gains, it also tries sizes closer to the honest one. It writes ``deviation.json`` and
    ``deviation.png``.

    Args:
        size: the size of the deviation, in a unit that each strategy defines.
        seed: the seed of the strategy's random numbers.
    Raises:
        ValueError: if the size is out of range.

    Class attributes:
        honest: the size at which the strategy is honest, or None if there is none.
        sizes: the sizes that are tried by default.
        random: whether the strategy is randomised, so that its payoff must be averaged over rounds.
    """

    honest: ClassVar[float | None] = None
    sizes: ClassVar[tuple[float, ...]] = (1.0,)
    random: ClassVar[bool] = False

    def __init__(self, size: float, seed: int = 0) -> None:
        if not abs(size) < float("inf"):
            raise ValueError(f"size {size}: expected a finite number")
        self.size, self.seed = float(size), seed

    def lie(self, public: bool) -> Lie:
        """Return the misreport that the agent applies to its utility.

        Args:
            public: whether the good is public.
        """
        return Lie()

    def ask(self, wanted: Vector, seen: StrategyContext) -> Vector:
        """Return the quantity of each good to request, given the quantities that an honest agent would
        request.

        ``wanted`` is the best response or, for network mechanisms, the demand at the current price.
        """
        return wanted

    def repeat(self, owed: Matrix, seen: StrategyContext) -> Matrix:
        """Return the values that the agent forwards to its neighbours, which a strategy may falsify. ``owed``
        holds the honest values, and the result must have the same shape.
        """
        return owed

    def rng(self, seen: StrategyContext) -> np.random.Generator:
        """Return a random generator that depends only on the seed, the agent and the round."""
        name = int.from_bytes(hashlib.sha256(seen.agent.encode()).digest()[:8], "big")
        return np.random.default_rng([self.seed, name, seen.round])


def require_positive_size(size: float) -> float:
    """Return a strategy's ``size`` parameter, or raise ``ValueError`` if it is not positive."""
    if not size > 0.0:
        raise ValueError(f"size {size:g}: expected a number > 0")
    return size


def require_fraction_size(size: float) -> float:
    """Return a strategy's ``size`` parameter, or raise ``ValueError`` if it is outside [0, 1]."""
    if not 0.0 <= size <= 1.0:
        raise ValueError(f"size {size:g}: expected a number from 0 to 1")
    return size


def validate_strategy_output(given: object, instead_of: Matrix, method: str) -> Matrix:
    """Return a strategy's output as an array, or raise ``ValueError`` if it is misshapen or not finite."""
    array = np.asarray(given, dtype=np.float64)
    if array.shape != instead_of.shape or not np.isfinite(array).all():
        raise ValueError(
            f"{method} gave {array.tolist()}; expected finite numbers of shape {instead_of.shape}"
        )
    return array
