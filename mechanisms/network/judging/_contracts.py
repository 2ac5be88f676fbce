"""Build every agent's allocation and tax rule (its contract) for a network game."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.mechanisms.network.agent.facts import contract_of
from vicinal.mechanisms.network.agent.restriction import among
from vicinal.mechanisms.network.schema import network_inputs, network_rules

if TYPE_CHECKING:
    from collections.abc import Collection

    from vicinal.interface.game import Game
    from vicinal.mechanisms.network.contracts.contract import NetworkContract


def contracts_of(game: Game, agents: Collection[str] | None = None) -> dict[str, NetworkContract]:
    """Build the allocation and tax rule of each participating agent.

    Args:
        game: the game with all agents.
        agents: the participants, to which the links are restricted; by default all agents.
    Raises:
        ValueError: if the restricted problem is invalid.
    """
    there = frozenset(game.private if agents is None else agents)
    contracts = {
        i: contract_of(i, network_rules(game), among(i, network_rules(game), own, there))
        for i, own in network_inputs(game).items()
        if i in there
    }
    if network_rules(game).get("corners"):
        proposals = [c.propose_scales() for c in contracts.values()]
        agreed = [max(column) for column in zip(*proposals, strict=True)]
        for c in contracts.values():
            c.adopt_scales(agreed, network_rules(game)["relative"])
    return dict(contracts)
