"""Adapt voting, item allocation and matching to standing networks, whose agents run continuously and make
one decision after another.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, ClassVar

from vicinal._standing.adapters.base import StandingAdapter, check_input_keys
from vicinal._standing.adapters.custom import CustomAdapter
from vicinal.interface.errors import format_got, format_name_list, invalid

if TYPE_CHECKING:
    from vicinal._standing.member.mechanism_interface import Vector
    from vicinal.interface.game import PrivateInput


class ScoresAdapter(StandingAdapter):
    """The adapter for votes, allocations and matchings, in which each member's private input is its
    scores. The alternatives, items, sides and forbidden pairs are public.
    """

    private_keys = ("scores", "alone", "file", "common", "stated_ranks")
    input_keys: ClassVar[Mapping[str, str]] = {"environment.scores": "scores", "environment.alone": "alone"}
    lottery_rule = "draw"

    def check_public_settings(self) -> None:
        self._placeholders = self.build_private_inputs(self.spec)

    def allocation_entry_names(self, member: str) -> Sequence[str]:
        names = self._list_score_names(member)
        return [*names, "alone"] if "sides" in self._placeholders[member] else names

    def _list_score_names(self, member: str) -> Sequence[str]:
        public = self._placeholders[member]
        return list(public["sides"][member in public["sides"][0]] if "sides" in public else public["names"])

    def read_input(self, member: str, values: Mapping[str, object], fallback: Vector) -> PrivateInput:
        public = self._placeholders[member]
        check_input_keys(values, ["scores"], ["alone"] if "sides" in public else [])
        names, scores = self._list_score_names(member), values["scores"]
        if isinstance(scores, dict):
            check_input_keys(scores, names, within="scores")
            scores = [scores[name] for name in names]
        if not isinstance(scores, list) or len(scores) != len(names) or {*map(type, scores)} - {int, float}:
            raise invalid(
                "scores",
                format_got(scores),
                f"one number for each of {format_name_list(names)}",
            )
        table = {i: private_input["scores"] for i, private_input in self._placeholders.items()} | {
            member: scores
        }
        alone = {"environment.alone": {member: values["alone"]}} if "alone" in values else {}
        return self.build_private_inputs(self.scenario_with_changes({"environment.scores": table, **alone}))[
            member
        ]


class OptimiserAdapter(CustomAdapter):
    """The adapter for a user-defined ``ApexMechanism``. Each decision samples its outcome with a new seed."""

    lottery_rule = "draw"
