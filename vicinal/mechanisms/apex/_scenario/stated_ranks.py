"""The ranks that agents gave to items or partners. They are shown with the outcome and do not affect it."""

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_got, invalid

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.schema import ApexInput

# The item that stands for getting no item.
NO_ITEM = "(nothing)"


def rank_scores(scores: Sequence[float]) -> list[int]:
    """Return the rank of each score, where 1 is the highest. Equal scores share the best of their ranks."""
    first: dict[float, int] = {}
    for rank, score in enumerate(sorted(scores, reverse=True), 1):
        first.setdefault(score, rank)
    return [first[score] for score in scores]


def rank_choices(scores: Mapping[str, float], unranked: Collection[str], names: Sequence[str]) -> list[int]:
    """Return an agent's rank for each of ``names``, or 0 if it did not rank that choice."""
    ranks = dict(zip(scores, rank_scores(list(scores.values())), strict=True))
    return [0 if name in unranked else ranks.get(name, 0) for name in names]


def read_stated_ranks(
    stated_ranks: Mapping[str, list[int]] | None, rows: Mapping[str, Sequence[float]]
) -> dict[str, dict[str, list[int]]]:
    """Return the entry that ``environment.stated_ranks`` adds to each agent's input.

    Raises:
        Invalid: for an unknown agent, or a list that does not match the agent's scores.
    """
    for agent, ranks in (stated_ranks or {}).items():
        if agent not in rows or len(ranks) != len(rows[agent]) or min(ranks) < 0:
            expected = "for an agent of the topology, one whole number >= 0 for each of its scores"
            raise invalid(f"environment.stated_ranks.{agent}", format_got(ranks), expected)
    return {i: {"stated_ranks": stated_ranks[i]} if stated_ranks and i in stated_ranks else {} for i in rows}


def to_stated_ranks_setting(private: Mapping[str, ApexInput]) -> dict[str, object]:
    """Convert the ranks in the agents' inputs back to the setting ``environment.stated_ranks``."""
    ranks = {
        i: private_input["stated_ranks"]
        for i, private_input in private.items()
        if "stated_ranks" in private_input
    }
    return {"stated_ranks": ranks} if ranks else {}
