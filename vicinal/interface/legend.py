"""What is shown of a run: numbers that agents come to, and what pictures call things."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from vicinal.interface.game import Amounts, Game
    from vicinal.runner.judge.components import Component
    from vicinal.runner.record.parquet import Record


@dataclass(frozen=True, slots=True)
class Quantity:
    """Numbers that agents (or links) come to: a column of the table, a panel of the figures, on the page.

    Attributes:
        name: of the measurement in the record (``name.0`` and so on for several numbers).
        key: how ``vicinal plot --what`` calls it.
        title: over a panel. unit: in words.
        values: agent or link -> its numbers in the end; empty: known from the record alone.
        targets: what they should be; empty: nobody knows.
        target: what that is, in words.
        each: what its several numbers are of: a good, a feature.
        of: what the keys are.
        log: whether it is a distance itself, which shrinks by factors.
        relative: whether its distance from the targets is relative to the largest of them.
        distance: what that distance is, in words.
        together: it has no target, but agents of a part are to come to the same.
        money: it adds up to zero.
        share: whether it is what agents get: a negative number is then given away.
        read: (record, game, part) -> rounds (R,), values (R, L) and names (L,), where it takes more than to
            read one measurement; ``part`` is the largest part of the network that has a result.
    """

    name: str
    key: str
    title: str
    unit: str
    values: Amounts = field(default_factory=dict)
    targets: Amounts = field(default_factory=dict)
    target: str = "the optimum"
    each: str = "good"
    of: Literal["agent", "link"] = "agent"
    log: bool = False
    relative: bool = True
    distance: str = ""
    together: bool = False
    money: bool = False
    share: bool = False
    read: Callable[[Record, Game, Component | None], tuple[Any, Any, tuple[str, ...]] | None] | None = None

    @property
    def off(self) -> float | None:
        """The distance in the end; None where there are no targets."""
        wanted = {name: self.targets[name] for name, x in self.values.items() if x and name in self.targets}
        if not wanted:
            return None
        pairs = [(x, y) for name, own in wanted.items() for x, y in zip(self.values[name], own, strict=True)]
        largest = max(abs(y) for _, y in pairs) if self.relative else 1.0
        return max(abs(x - y) for x, y in pairs) / (largest or 1.0)


@dataclass(frozen=True, slots=True)
class Link:
    """Something with a capacity that agents share: a link, a row of constraints, a pool.

    Attributes:
        name: as in quantities of links.
        capacity: None: it follows from play, as what suppliers offer does.
        users: agent -> how much of the capacity a unit of its amount takes; empty: nobody's business.
        ends: the two places that it joins; None if it joins none.
    """

    name: str
    capacity: float | None
    users: Mapping[str, float]
    ends: tuple[str, str] | None = None


@dataclass(frozen=True, slots=True)
class Legend:
    """The names that an environment has for what is played about. All public.

    Attributes:
        names: what several numbers are of (``Quantity.each``) -> their names, in order; absent: they go by
            number.
        links: what agents share.
        roles: agent -> what it is, in a few words.
        givers: agents whose amounts are what they give, and not what they get.
    """

    names: Mapping[str, Sequence[str]] = field(default_factory=dict)
    links: Sequence[Link] = ()
    roles: Mapping[str, str] = field(default_factory=dict)
    givers: frozenset[str] = frozenset()


def ends_of(name: str) -> tuple[str, str] | None:
    """The places of a link that is called after them: ``Denver--Seattle``."""
    first, _, second = name.partition("--")
    return (first, second) if first and second and "--" not in second else None
