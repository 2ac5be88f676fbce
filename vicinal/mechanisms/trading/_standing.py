"""Adapt the trading post and max-min sharing to standing networks, which stay up and decide repeatedly."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vicinal._standing.adapters.base import StandingAdapter, check_input_keys
from vicinal.interface.errors import format_got, format_name_list, invalid

if TYPE_CHECKING:
    from vicinal._standing.member.mechanism_interface import Vector
    from vicinal.interface.game import PrivateInput


class NeedsAdapter(StandingAdapter):
    """The adapter that runs the bandwidth mechanisms in a standing network, whose members stay online and
    decide repeatedly. The links that each member may need are public, because they determine the
    communication graph.

    An owner's input selects the links that it needs now; by default all of them.
    """

    private_keys = ("draw",)

    def check_public_settings(self) -> None:
        self._public = self.build_private_inputs(self.spec)

    def read_input(self, member: str, values: Mapping[str, Any], fallback: Vector) -> PrivateInput:
        private_input = dict(self._public[member])
        informed = self.spec.environment.is_informed(self.spec.mechanism)
        check_input_keys(values, (), ["needs"] if private_input["needs"] and not informed else [])
        if "needs" not in values:
            return private_input
        needs, allowed = values["needs"], list(private_input["needs"])
        if not isinstance(needs, list) or not all(link in allowed for link in needs):
            raise invalid("needs", format_got(needs), f"a list with any of {format_name_list(allowed)}")
        for key in private_input.keys() & {"needs", "coefficients", "opening"}:
            private_input[key] = {link: value for link, value in private_input[key].items() if link in needs}
        if not needs:
            private_input.pop("reach", None)
            private_input["idle"] = True
        return private_input
