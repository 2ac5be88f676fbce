"""Select the agent class for a given mechanism and price rule."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
from vicinal.mechanisms.network._protocol.contracts.multicast import MulticastContract
from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract
from vicinal.mechanisms.network._protocol.prices.best_responder import create_best_responder
from vicinal.mechanisms.network._protocol.prices.linear_newton import LinearNewtonTaker
from vicinal.mechanisms.network._protocol.prices.linear_taker import LinearTaker
from vicinal.mechanisms.network._protocol.prices.multicast_newton import MulticastNewtonTaker
from vicinal.mechanisms.network._protocol.prices.multicast_taker import MulticastTaker
from vicinal.mechanisms.network._protocol.prices.newton_taker import UnicastNewtonTaker
from vicinal.mechanisms.network._protocol.prices.unicast_taker import UnicastTaker

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
    from vicinal.mechanisms.network._protocol.prices.price_taker import PriceTaker
    from vicinal.node.protocol.agent_config import AgentId


def create_taker(
    contract: UnicastContract | MulticastContract | LinearContract,
    dynamics: PriceDynamics,
    routes: Mapping[str, Mapping[AgentId, Mapping[str, float]]] | None = None,
) -> PriceTaker:
    """Create the object that chooses an agent's demands and updates its prices. It plays best responses if
    the price rule is "strategic", and otherwise takes prices as given.

    Args:
        contract: the agent's contract.
        dynamics: the price rule.
        routes: channel -> member -> that member's coefficient on each of its links or rows. The rule "newton"
            needs this, except in multicast.
    Raises:
        ValueError: if ``routes`` is needed but missing.
    """
    if dynamics.rule == "newton":
        if isinstance(contract, MulticastContract):
            return MulticastNewtonTaker(contract, dynamics)
        if routes is None:
            raise ValueError(f"agent {contract.me}: Newton's prices need the members' routes")
        if isinstance(contract, LinearContract):
            return LinearNewtonTaker(contract, dynamics, routes)
        return UnicastNewtonTaker(contract, dynamics, routes)
    if dynamics.rule == "strategic":
        return create_best_responder(contract, dynamics)
    match contract:
        case UnicastContract():
            return UnicastTaker(contract, dynamics)
        case MulticastContract():
            return MulticastTaker(contract, dynamics)
        case LinearContract():
            return LinearTaker(contract, dynamics)
