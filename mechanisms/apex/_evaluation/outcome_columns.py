"""Define the columns of the table that shows each agent's outcome of a vote, assignment or matching."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.outcome import ColumnLayout
from vicinal.mechanisms.apex._protocol.schema import TOTAL_RULE, typed_inputs, typed_rules
from vicinal.mechanisms.apex._protocol.token_scaling import uses_current_revision
from vicinal.runner._judge.outcome_table import UNMATCHED

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.interface.game import Game


def list_outcome_columns(game: Game, components: Sequence[Sequence[str]]) -> list[ColumnLayout]:
    """Return the columns of the outcome table: what each agent got, the lottery that this was drawn from, the
    agent's utility and the tokens that it spent. The rule ``total`` has a score instead of the last three.
    """
    rules = typed_rules(game.rules)
    first = next(iter(typed_inputs(game.private).values()))
    if "sides" in first:
        one, other = map(list, first["sides"])
        partners = {i: other if i in one else one for i in game.private}
        # Results identify a partner by its index in a list of candidates. In results from version 0.1, that
        # list holds only the agents in the same connected component of the network.
        if not uses_current_revision(rules):
            partners |= {i: [j for j in partners[i] if j in part] for part in components for i in part}
        drawn = ColumnLayout("partner", "drawn", "choice", own_names=partners, of_agents=True)
    elif rules["mechanism"] == "apex-voting":
        drawn = ColumnLayout("winner", "drawn", "winner", list(first["names"]))
    else:
        drawn = ColumnLayout(first.get("heading", "item"), "drawn", "choice", list(first.get("names", ())))
    rank = [ColumnLayout("rank", "ranks")] if drawn.kind == "choice" else []
    if rules["rule"] == TOTAL_RULE:
        return [drawn, *rank, ColumnLayout("score", "scores")]
    chance = replace(drawn, name="chance", key="allocation", kind="lottery")
    if "sides" in first and "forbidden" in first:  # show the chance of staying unmatched even if it is 0
        chance = replace(chance, own_names={i: [*names, UNMATCHED] for i, names in drawn.own_names.items()})
    return [
        drawn,
        *(rank if "stated_ranks" in first else ()),
        chance,
        ColumnLayout("utility", "utilities"),
        ColumnLayout("tokens_spent", "spent"),
    ]
