"""Select the agent class for a given mechanism and price rule."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.mechanisms.network.contracts.linear import LinearContract
from vicinal.mechanisms.network.contracts.multicast import MulticastContract
from vicinal.mechanisms.network.contracts.unicast import UnicastContract
from vicinal.mechanisms.network.prices.best_responder import responder
from vicinal.mechanisms.network.prices.linear_newton import LinearNewton
from vicinal.mechanisms.network.prices.linear_taker import LinearTaker
from vicinal.mechanisms.network.prices.multicast_newton import MulticastNewton
from vicinal.mechanisms.network.prices.multicast_taker import MulticastTaker
from vicinal.mechanisms.network.prices.newton_taker import UnicastNewton
from vicinal.mechanisms.network.prices.unicast_taker import UnicastTaker

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.mechanisms.network.prices.row_price import Dynamics
    from vicinal.mechanisms.network.prices.taker import Taker
    from vicinal.node.protocol.part import AgentId


def taker(
    contract: UnicastContract | MulticastContract | LinearContract,
    dynamics: Dynamics,
    routes: Mapping[str, Mapping[AgentId, Mapping[str, float]]] | None = None,
) -> Taker:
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
            return MulticastNewton(contract, dynamics)
        if routes is None:
            raise ValueError(f"agent {contract.me}: Newton's prices need the members' routes")
        if isinstance(contract, LinearContract):
            return LinearNewton(contract, dynamics, routes)
        return UnicastNewton(contract, dynamics, routes)
    if dynamics.rule == "strategic":
        return responder(contract, dynamics)
    match contract:
        case UnicastContract():
            return UnicastTaker(contract, dynamics)
        case MulticastContract():
            return MulticastTaker(contract, dynamics)
        case LinearContract():
            return LinearTaker(contract, dynamics)
