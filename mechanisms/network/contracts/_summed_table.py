"""Tables of quotes that keep their totals, for evaluating many deviations from one profile."""

from __future__ import annotations

import math
from collections.abc import Mapping
from itertools import starmap
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from vicinal.mechanisms.network.contracts.contract import Quote, Table
    from vicinal.node.protocol.part import AgentId

    # A function that returns what an agent's quote adds to each of a link's totals.
    Terms = Callable[[AgentId, Quote], tuple[float, ...]]


class SummedTable(Mapping[str, "Quote"]):
    """A link's quotes with their exact totals. Reading the totals or replacing a quote takes constant time.

    Attributes:
        parts: for each term, a few numbers whose exact sum is the total over all members.
    """

    def __init__(self, terms: Terms, table: Table, changes: Table, parts: list[tuple[float, ...]]) -> None:
        self._terms, self._table, self._changes, self.parts = terms, table, changes, parts

    @classmethod
    def of(cls, terms: Terms, table: Table) -> Table:
        """Return the table with its totals, or unchanged if a total is not finite."""
        parts = []
        for column in zip(*starmap(terms, table.items()), strict=True):
            negated: list[float] = []
            while remainder := math.fsum((*column, *negated)):
                if not math.isfinite(remainder):
                    return table
                negated.append(-remainder)
            parts.append(tuple(-value for value in negated))
        return cls(terms, table, {}, parts)

    def replaced(self, agent: AgentId, quote: Quote) -> SummedTable:
        """Return a copy in which ``agent`` sends ``quote``."""
        before, after = self._terms(agent, self[agent]), self._terms(agent, quote)
        parts = [(*part, -old, new) for part, old, new in zip(self.parts, before, after, strict=True)]
        return SummedTable(self._terms, self._table, {**self._changes, agent: quote}, parts)

    def __getitem__(self, agent: AgentId) -> Quote:
        return self._changes.get(agent) or self._table[agent]

    def __iter__(self) -> Iterator[AgentId]:
        return iter(self._table)

    def __len__(self) -> int:
        return len(self._table)


def with_quote(table: Table, agent: AgentId, quote: Quote) -> Table:
    """Return a copy of a table in which ``agent`` sends ``quote``."""
    return table.replaced(agent, quote) if isinstance(table, SummedTable) else {**table, agent: quote}
