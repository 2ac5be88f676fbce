"""Adapt the fair-sharing mechanisms to standing networks, which stay up and decide repeatedly."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vicinal._standing.adapters.base import StandingAdapter, read_choice_index
from vicinal._standing.adapters.custom import CustomAdapter

if TYPE_CHECKING:
    from vicinal._standing.member.mechanism_interface import Vector
    from vicinal.interface.game import PrivateInput


class FairSharingAdapter(StandingAdapter):
    """The adapter that runs fair sharing in a standing network. Each member's private input is its type.
    The possible types and the priors are public.
    """

    private_keys = ("values", "counts", "seed")

    def check_public_settings(self) -> None:
        self._placeholders = self.build_private_inputs(self.spec)
        self.run_precheck(self._placeholders)

    def read_input(self, member: str, values: Mapping[str, Any], fallback: Vector) -> PrivateInput:
        types = self.spec.environment.types
        kind = read_choice_index(values, "value", types)
        return {**self._placeholders[member], "theta": types[kind], "kind": kind}


class CustomSharingAdapter(CustomAdapter):
    """The adapter that runs a user's ``FairSharing`` mechanism in a standing network. Each member has its
    own public list of possible types.
    """

    def check_public_settings(self) -> None:
        types = self.spec.mechanism.types
        first = {i: (types.get(i) or [0.0])[0] for i in self.network.graph}
        self._placeholders = self.build_private_inputs(
            self.scenario_with_changes({"environment.values": first})
        )

    def read_input(self, member: str, values: Mapping[str, Any], fallback: Vector) -> PrivateInput:
        types = self.spec.mechanism.types[member]
        return {**self._placeholders[member], "value": types[read_choice_index(values, "value", types)]}
