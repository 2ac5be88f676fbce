"""The base classes by which a fault event declares what it does."""

import enum
from abc import abstractmethod
from collections.abc import Iterable
from typing import TYPE_CHECKING

from vicinal.interface.section import Section

if TYPE_CHECKING:
    from vicinal.broker._faults.virtual_links import LinkOutage


class Effect(enum.Flag):
    """What an event does. From these, a run decides what it must start, and what it has to refuse."""

    BLOCKS_LINKS = enum.auto()
    HOLDS_MESSAGES = enum.auto()
    SUSPENDS_AGENTS = enum.auto()
    RESTARTS_AGENTS = enum.auto()
    REMOVES_AGENTS = enum.auto()
    ADDS_AGENTS = enum.auto()
    RESTARTS_BROKER = enum.auto()


class FaultEvent(Section):
    """An entry of ``[[faults.event]]``. A subclass has the fields ``kind`` and ``at``."""

    @property
    @abstractmethod
    def effects(self) -> Effect:
        """What the event does."""


class OutageEvent(FaultEvent):
    """An event that blocks links for the seconds in its field ``lasts``. Every injector supports it."""

    @property
    def effects(self) -> Effect:
        return Effect.BLOCKS_LINKS

    @abstractmethod
    def build_outage(self, start: float) -> LinkOutage:
        """Return the links that are blocked, and for how long, if the event begins at ``start``."""

    @abstractmethod
    def describe_targets(self) -> str:
        """Name the affected links or agents, for a trace."""


def has_effect(events: Iterable[FaultEvent], effects: Effect) -> bool:
    """Return whether any of the events has any of these effects."""
    return any(event.effects & effects for event in events)
