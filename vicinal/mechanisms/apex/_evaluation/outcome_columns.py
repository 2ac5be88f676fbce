"""Define the columns of the table that shows each agent's outcome of a vote, assignment or matching."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._results.judge.outcome_table import UNMATCHED
from vicinal.interface.outcome import ColumnLayout
from vicinal.mechanisms.apex._protocol.schema import TOTAL_RULE, typed_inputs, typed_rules

if TYPE_CHECKING:
    from vicinal.interface.game import Game


def list_partners(game: Game, agent: str, component: Collection[str]) -> list[str]:
    """Return the agents on the other side of a matching. A result names a partner by its index here."""
    sides = typed_inputs(game.private)[agent]["sides"]
    partners = list(sides[agent in sides[0]])
    if "revision" in game.rules:
        return partners
    # The results of a stored run with `defaults = 1` count only the partners in the agent's own component.
    return [partner for partner in partners if partner in component]


def list_outcome_columns(game: Game, components: Sequence[Sequence[str]]) -> list[ColumnLayout]:
    """Return the columns of the outcome table: what each agent got, the lottery that this was drawn from, the
    agent's utility and the tokens that it spent. The rule ``total`` has a score instead of the last three.
    """
    rules = typed_rules(game.rules)
    first_input = next(iter(typed_inputs(game.private).values()))
    if "sides" in first_input:
        component_of = {i: component for component in components for i in component}
        partners = {i: list_partners(game, i, component_of.get(i, game.private)) for i in game.private}
        drawn = ColumnLayout("partner", "drawn", "choice", own_names=partners, of_agents=True)
    elif rules["mechanism"] == "apex-voting":
        drawn = ColumnLayout("winner", "drawn", "winner", list(first_input["names"]))
    else:
        drawn = ColumnLayout(
            first_input.get("heading", "item"), "drawn", "choice", list(first_input.get("names", ()))
        )
    rank = [ColumnLayout("rank", "ranks")] if drawn.kind == "choice" else []
    if rules["rule"] == TOTAL_RULE:
        return [drawn, *rank, ColumnLayout("score", "scores")]
    chance = replace(drawn, name="chance", key="allocation", kind="lottery")
    if (
        "sides" in first_input and "forbidden" in first_input
    ):  # show the chance of staying unmatched even if it is 0
        chance = replace(chance, own_names={i: [*names, UNMATCHED] for i, names in drawn.own_names.items()})
    return [
        drawn,
        *(rank if "stated_ranks" in first_input else ()),
        chance,
        ColumnLayout("utility", "utilities"),
        ColumnLayout("tokens_spent", "spent"),
    ]
