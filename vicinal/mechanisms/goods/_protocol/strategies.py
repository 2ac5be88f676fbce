"""Strategies for agents that deviate from playing best responses. They apply to the private-goods,
public-goods and "summary" mechanisms.
"""

import copy
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface.strategies.reported_utility import ReportedUtility
from vicinal.interface.strategies.strategy import StrategyContext, validate_strategy_output
from vicinal.mechanisms.goods._protocol.price_search.protocol import HonestSearchBehaviour
from vicinal.mechanisms.goods._protocol.proxies import Proxies
from vicinal.mechanisms.goods._protocol.scales import share_bounds

if TYPE_CHECKING:
    from vicinal.interface.contract import Outcome
    from vicinal.interface.strategies.strategy import Strategy
    from vicinal.mechanisms.game.play import Answer
    from vicinal.mechanisms.goods._protocol.contract import GoodsContract
    from vicinal.mechanisms.goods._protocol.price_search.participant import SearchParticipant
    from vicinal.node.protocol import AgentConfig, AgentId, Protocol
    from vicinal.node.protocol.numbers import Matrix, Vector


class StrategyAdapter(HonestSearchBehaviour):
    """An adapter that makes an agent follow a deviating strategy. It works both when agents play best
    responses and when they search for the clearing prices. Pass it as the ``answering`` argument of the
    protocol ``allocate`` or ``run_summary_agent``.
    """

    def __init__(self, agent: AgentId, strategy: Strategy) -> None:
        self.agent, self.strategy = agent, strategy

    def __call__(self, contract: Any) -> Answer:
        misreported = misreported_contract(contract, self.strategy)
        return lambda round_, view: strategic_message(
            self.agent, self.strategy, contract, misreported, view, round_
        )

    def respond(self, participant: SearchParticipant, round_: int, candidate: Vector) -> Vector:
        true = participant.contract.utility
        claimed = misreported_contract(participant.contract, self.strategy).utility
        price = claimed.gradient(candidate) if participant.public else candidate
        wanted = candidate if participant.public else claimed.demand(candidate)
        finite = np.where(np.isfinite(wanted), wanted, 0.0)
        context = StrategyContext(self.agent, round_, price, true, participant.public)
        extra = validate_strategy_output(self.strategy.ask(finite.copy(), context), finite, "ask") - finite
        # For a public good, an agent asks for more by overstating its marginal value instead of its demand.
        # Marginal value falls with quantity, so the agent overstates it by evaluating it at a smaller
        # quantity than the proposed one.
        return np.asarray(
            claimed.gradient(candidate - extra)
            if participant.public
            else np.clip(wanted + extra, *share_bounds(true))
        )

    def announce(
        self, participant: SearchParticipant, round_: int, outcome: Outcome, message: Matrix
    ) -> Matrix:
        context = StrategyContext(
            self.agent, round_, outcome.price, participant.contract.utility, participant.public
        )
        relayed = message[participant.contract.repeated]
        message[participant.contract.repeated] = validate_strategy_output(
            self.strategy.repeat(relayed.copy(), context), relayed, "repeat"
        )
        return message


def allocating(config: AgentConfig, resume: Any, strategy: Strategy) -> Protocol:
    """Return the protocol of an agent that follows ``strategy`` in the private-goods or public-goods
    mechanism.
    """
    from vicinal.mechanisms.goods._protocol.agent import allocate

    return allocate(config, resume, StrategyAdapter(config.agent, strategy))


def is_public_good(contract: GoodsContract) -> bool:
    """Return whether the contract is for a public good."""
    return bool(getattr(contract, "_public", False))


def misreported_contract(contract: GoodsContract, strategy: Strategy) -> GoodsContract:
    """Return the agent's contract (allocation and tax rule), with its true utility replaced by the strategy's
    misreported one.

    Raises:
        ValueError: if the contract has no best response to such a utility.
    """
    public = is_public_good(contract)
    misreport = strategy.lie(public)
    if misreport.truth:
        return contract
    if not (misreport.scale > 0.0 or public):
        raise ValueError("a utility of scale 0 demands a private good without bound; expected a scale > 0")
    misreported = copy.copy(contract)
    misreported.utility = ReportedUtility(contract.utility, misreport)
    return misreported


def strategic_message(
    agent: AgentId,
    strategy: Strategy,
    contract: GoodsContract,
    side: GoodsContract,
    view: object,
    round_: int,
) -> Matrix:
    """Return the message that the agent sends under its strategy.

    The allocation of each good is affine in the agent's demand, so the slope gives the demand for any amount.
    The agent's proxy of its own demand stays consistent with that demand.

    Args:
        contract: the agent's contract with its true utility.
        side: the same contract with the claimed utility.
        view: the decoded messages of its neighbours.
        round_: the round of play, from 1.
    """
    reply = side.best_response(view)
    outcome = side.outcome(reply, view)
    context = StrategyContext(agent, round_, outcome.price, contract.utility, is_public_good(contract))
    asked = validate_strategy_output(
        strategy.ask(outcome.allocation.copy(), context), outcome.allocation, "ask"
    )
    if not np.array_equal(asked, outcome.allocation):
        # The utility is undefined outside the agent's floor and ceiling, so keep the request between them.
        asked = np.clip(asked, *share_bounds(contract.utility))
        demand = reply[0] + (asked - outcome.allocation) / side.slope
        reply = _with_demand(side, reply, demand, view)
    relayed = reply[side.repeated]
    reply[side.repeated] = validate_strategy_output(
        strategy.repeat(relayed.copy(), context), relayed, "repeat"
    )
    return reply


def _with_demand(misreported: GoodsContract, reply: Matrix, demand: Matrix, view: Any) -> Matrix:
    if isinstance(misreported, Proxies):
        return misreported.repeating(demand, view)
    changed = reply.copy()
    changed[0] = demand
    return changed
