"""Define the columns of the table that shows each player's outcome of a dynamic game."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal.interface.outcome import ColumnLayout
from vicinal.mechanisms.dynamic._evaluation.equilibrium_table import CONTRIBUTION_ACTIONS
from vicinal.mechanisms.dynamic._protocol.schema import dynamic_rules

if TYPE_CHECKING:
    from vicinal.interface.game import Game


def list_outcome_columns(game: Game, components: Sequence[Sequence[str]]) -> list[ColumnLayout]:
    """Return the outcome table's columns: each player's action in every stage, and its discounted payoff."""
    rules = dynamic_rules(game)["game"]
    if rules["kind"] == "contribution":
        actions = ColumnLayout("action", "actions_of", "actions", list(CONTRIBUTION_ACTIONS))
    else:
        names = {i: list(player["actions"]) for i, player in rules["agents"].items()}
        actions = ColumnLayout("action", "actions_of", "actions", own_names=names)
    return [actions, ColumnLayout("payoff", "payoffs", "private")]
