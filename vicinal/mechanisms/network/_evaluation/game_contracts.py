"""Build every agent's allocation and tax rule (its contract) for a network game."""

from collections.abc import Collection
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.agent.local_problem import build_contract
from vicinal.mechanisms.network._protocol.agent.restriction import restrict_private_input
from vicinal.mechanisms.network._protocol.schema import network_inputs, network_rules

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract


def build_game_contracts(game: Game, agents: Collection[str] | None = None) -> dict[str, NetworkContract]:
    """Build the allocation and tax rule of each participating agent.

    Args:
        game: the game with all agents.
        agents: the participants, to which the links are restricted; by default all agents.
    Raises:
        ValueError: if the restricted problem is invalid.
    """
    rules = network_rules(game)
    present = frozenset(game.private if agents is None else agents)
    contracts = {
        i: build_contract(i, rules, restrict_private_input(i, rules, private_input, present))
        for i, private_input in network_inputs(game).items()
        if i in present
    }
    if rules.get("corners"):
        proposals = [contract.propose_scales() for contract in contracts.values()]
        agreed = [max(column) for column in zip(*proposals, strict=True)]
        for contract in contracts.values():
            contract.adopt_scales(agreed, rules["relative"])
    return dict(contracts)
