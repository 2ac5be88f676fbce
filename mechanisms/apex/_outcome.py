"""The outcome table of votes, assignments and matchings."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.outcome import _ColumnLayout
from vicinal.mechanisms.apex._scaling import is_revised

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.interface.game import Game


def list_columns(game: Game, components: Sequence[Sequence[str]]) -> list[_ColumnLayout]:
    """Return the drawn outcome, the lottery that it was drawn from, the utility and the tokens spent."""
    first = next(iter(game.private.values()))
    if "sides" in first:
        one, other = map(list, first["sides"])
        partners = {i: other if i in one else one for i in game.private}
        if not is_revised(game.rules):  # version 0.1 numbers only the partners in the agent's component
            partners |= {i: [j for j in partners[i] if j in part] for part in components for i in part}
        drawn = _ColumnLayout("partner", "drawn", "choice", own_names=partners, of_agents=True)
    elif game.rules["mechanism"] == "apex-voting":
        drawn = _ColumnLayout("winner", "drawn", "winner", list(first["names"]))
    else:
        drawn = _ColumnLayout("item", "drawn", "choice", list(first.get("names", ())))
    return [
        drawn,
        replace(drawn, name="chance", key="allocation", kind="lottery"),
        _ColumnLayout("utility", "utilities"),
        _ColumnLayout("tokens_spent", "spent"),
    ]
