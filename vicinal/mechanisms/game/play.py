"""Repeated play of a game: in each round an agent sends its best response to its neighbours' messages, until
the agents agree to stop.
"""

import math
from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface.learning.dynamics import OWN
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.errors import Diverged
from vicinal.node.protocol.numbers import Matrix

if TYPE_CHECKING:
    from vicinal.interface.contract import Contract, Outcome
    from vicinal.interface.learning import Learning

Snapshot = tuple[Matrix, float, bool, int, Any]
# A function that computes an agent's next message from the round of play (counted from 1) and the decoded
# messages of its neighbours.
type Answer = Callable[[int, Any], Matrix]
# A factory that takes an agent's contract and returns the function that computes the agent's messages.
type Answering = Callable[["Contract[Any]"], Answer]

# The rounding error of a message, relative to its largest entry. Residuals below it count as converged,
# because best responses could otherwise cycle between adjacent floats for ever.
ROUNDING = 16 * float(np.finfo(np.float64).eps)

# Play counts as diverged once a message's norm grows to this value. The limit is low enough that sums of
# squared message entries do not overflow a float64.
DIVERGED = 1e100


@dataclass(frozen=True, slots=True)
class ConvergenceTest:
    """The error limits within which an agent counts as converged. They are the same at every agent.

    Attributes:
        threshold: the limit on the residual |beta_i(m) - m_i| in the contract's norm; > 0.
        reach: the resulting bound on the distance from the equilibrium; >= threshold. Only dynamics with
            memory use it; see ``repeated_play``.
    """

    threshold: float
    reach: float = math.inf


@dataclass(frozen=True, slots=True)
class LocalGame:
    """The inputs of one agent's repeated play: its contract (allocation and tax rule), its convergence test,
    and the values to record when play begins.
    """

    contract: Contract[Any]
    rest: ConvergenceTest
    facts: dict[str, float]


@dataclass(frozen=True, slots=True)
class PlayResult:
    """The result of repeated play for one agent.

    Attributes:
        outcome: allocation, price and tax at the final message profile.
        message: the agent's message in that profile.
        rounds: the number of rounds of play.
        residual: the last computed |beta_i(m) - m_i|, in the contract's norm.
        satisfied: whether play ended because all agents converged in the same round. If it ended at
            ``max_rounds``, whether this agent had converged.
        stalled: why the agents gave up, or None.
    """

    outcome: Outcome
    rounds: int
    residual: float
    satisfied: bool
    message: Matrix | None = None
    stalled: str | None = None


def repeated_play[View](
    contract: Contract[View],
    learning: Learning,
    rest: ConvergenceTest | float,
    max_rounds: int | None = None,
    record: dict[str, float] | None = None,
    resume: Snapshot | None = None,
    *,
    measure: bool = True,
    answer: Answer | None = None,
) -> Generator[Say, Heard, PlayResult]:
    """Send this agent's best response to its neighbours in every round, and return its final outcome. A
    separate stopping rule, which runs in the same rounds, decides when play ends.

    Each round reports whether this agent has converged. Under Cournot dynamics that means |beta_i(m) - m_i|
    <= threshold, where beta is the best response and m the latest profile. If this holds for all agents in
    one round and beta contracts by L, then m and every later profile are within reach = threshold / (1 - L)
    of the equilibrium. (A separate argument gives summary contracts a smaller reach.)

    Under dynamics with memory, old messages can pull an agent away from the equilibrium again. The reply is
    then not beta_i(m), so both are computed. The agent has converged if |beta_i(m) - m_i| <= threshold / 2
    and its remembered messages are within reach / 2 of its newest. If this holds for all agents in one round,
    m is within reach / 2 of the equilibrium and all remembered messages are within reach. Later beliefs are
    averages of these, so they and all later profiles stay within reach.

    Args:
        contract: this agent's contract.
        learning: the learning dynamics. Their memory is restored from ``resume``.
        rest: the convergence test, or just its threshold.
        max_rounds: the limit on rounds of play, the same at every agent.
        record: values to record with the first message.
        resume: a snapshot, or None.
        measure: whether to record allocation, price and tax as well as the residual.
        answer: computes the next message in place of the best response (``vicinal.interface.strategies``).
            Such an agent has converged when its answers stop changing.

    Raises:
        ValueError: if the threshold is not positive.
        Diverged: if the messages grow without bound.
    """
    test = rest if isinstance(rest, ConvergenceTest) else ConvergenceTest(rest)
    if not test.threshold > 0:
        raise ValueError(f"expected a threshold > 0, got {test.threshold}")
    if resume is None:
        message = contract.opening()
        residual = math.inf
        has_converged = False
        rounds = 0
    else:
        message, residual, has_converged, rounds, memory = resume
        learning.restore(memory)
    respond = _best_response_answer(contract) if answer is None else answer
    next_record = record if rounds == 0 else None
    while True:
        heard = yield Say(
            message,
            kind="play",
            accepts=contract.accepts,
            report=has_converged,
            record=next_record,
            snapshot=(message, residual, has_converged, rounds, learning.state()),
        )
        rounds += 1
        view = contract.view(heard.messages)
        all_converged = heard.decision is not None
        if all_converged or rounds == max_rounds:
            outcome = contract.outcome(message, view)
            return PlayResult(outcome, rounds, residual, has_converged or all_converged, message)

        profile = {**heard.messages, OWN: message}
        beliefs = learning.update(profile)
        if beliefs is profile:  # the dynamics have no memory
            reply = respond(rounds, view)
            residual = contract.residual(reply, message, view)
            _require_bounded(residual)
            has_converged = _is_within(residual, test.threshold, contract, reply)
        else:
            # The beliefs include this agent's own message. Decode only those about the neighbours.
            reply = respond(rounds, contract.view({j: beliefs[j] for j in heard.messages}))
            residual = contract.residual(respond(rounds, view), message, view)
            _require_bounded(2.0 * residual)
            has_converged = _is_within(2.0 * residual, test.threshold, contract, reply)
            if has_converged:
                has_converged = _is_within(
                    2.0 * contract.spread(learning.spread), test.reach, contract, reply
                )

        if measure:
            next_record = measurements(contract.outcome(message, view), residual)
        else:
            next_record = {"residual": residual}
        message = reply


def _require_bounded(residual: float) -> None:
    if not residual < DIVERGED:
        raise Diverged(f"the residual has grown to {residual:g}")


def _is_within[View](distance: float, limit: float, contract: Contract[View], message: Matrix) -> bool:
    """Return whether a distance is within a limit, or within the rounding error of a message."""
    return distance <= limit or distance <= ROUNDING * contract.size(message)


def _best_response_answer[View](contract: Contract[View]) -> Answer:
    return lambda round_, view: contract.best_response(view)


def measurements(outcome: Outcome, residual: float) -> dict[str, float]:
    """Return the values that an agent records each round: allocation, price, tax and residual."""
    rows = {"residual": residual, "tax": outcome.tax}
    if outcome.price.size == 1:
        rows["allocation"] = float(outcome.allocation[0])
        rows["price"] = float(outcome.price[0])
    else:
        for k, (x, p) in enumerate(zip(outcome.allocation.tolist(), outcome.price.tolist(), strict=True)):
            rows[f"allocation.{k}"] = x
            rows[f"price.{k}"] = p
    return rows


def threshold(tolerance: float, scale: float, bound: float, amplification: float) -> float:
    """Return how close all messages must be to their best responses to guarantee an allocation within
    ``tolerance * scale`` of the optimum.

    If max |beta(m) - m| <= r over all agents and beta contracts by ``bound``, then m and all later profiles
    are within r / (1 - bound) of the equilibrium in the maximum norm. The allocation error is at most
    ``amplification`` times that distance.
    """
    return tolerance * scale * (1.0 - bound) / amplification
