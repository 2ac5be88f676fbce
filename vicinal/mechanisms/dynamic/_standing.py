"""Adapt dynamic games to standing networks, which stay up and decide repeatedly. Each decision is one whole
game.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vicinal._standing.adapters.base import (
    PRIVATE_KEY_MESSAGE,
    StandingAdapter,
    check_input_keys,
    read_choice_index,
)
from vicinal.interface.errors import invalid
from vicinal.mechanisms.dynamic._scenario.environment import require_stated_order
from vicinal.mechanisms.dynamic._scenario.sections import TypedGameSection

if TYPE_CHECKING:
    from vicinal._standing.member.mechanism_interface import Vector
    from vicinal.interface.game import PrivateInput


class DynamicGameAdapter(StandingAdapter):
    """The adapter that runs a dynamic game in a standing network. Each player's private input is its
    initial type. A member that only relays messages has an empty input.
    """

    private_keys = ("types",)

    def check_public_settings(self) -> None:
        players = self.spec.environment.players
        for member, player in players.items() if isinstance(players, dict) else ():
            if player.type is not None:
                raise invalid(f"environment.players.{member}.type", "given", PRIVATE_KEY_MESSAGE)
        self._placeholders = self.build_private_inputs(self.spec)
        self.run_precheck(self._placeholders)

    def require_clear_settings(self) -> None:
        if isinstance(self.spec.environment, TypedGameSection):
            require_stated_order(self.spec.environment, {})  # a network file has only ids

    def read_input(self, member: str, values: Mapping[str, Any], fallback: Vector) -> PrivateInput:
        private_input, section = self._placeholders[member], self.spec.environment
        if "type" not in private_input:
            check_input_keys(values, ())
            return private_input
        key, types = (
            ("cost", section.costs) if "cost" in private_input else ("name", section.players[member].types)
        )
        type_index = read_choice_index(values, "type", types)
        return {**private_input, "type": type_index, key: types[type_index]}
