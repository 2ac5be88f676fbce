"""Draw the faults for each run of ``explore``: a general storm, or rules that aim at kinds of step.

Most plans use only a few kinds of fault, because a bug that needs one of them is often hidden by another.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.broker._faults.virtual_links import REORDER_DELAY
from vicinal.runner._agents.setup import list_edges
from vicinal.topologies.faults import FaultsSection

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Collection

    from vicinal.runner._agents.setup import Setup
    from vicinal.runner._agents.step_kinds import StepKind

# Each class of faults, and its actions. An action that is listed twice is drawn twice as often.
FAULT_CLASSES = {
    "loss": ("drop", "cut", "isolate", "isolate"),
    "duplicate": (),
    "delay": (),
    "crash": ("crash", "restart", "restart"),
    "pause": ("pause",),
}
# Each rate, its class and its largest value.
_RATES = (("loss", "loss", 0.8), ("duplicate", "duplicate", 0.6), ("reorder", "delay", 0.6))
_MUTE_CHANCES = {"drop": 1.0, "cut": 0.6, "isolate": 0.7, "crash": 0.6, "restart": 0.25}
_STORM_EVENTS = {"crash": "crash", "pause": "pause", "cut": "loss", "partition": "loss"}  # and their classes


def _is_any(kind: StepKind) -> bool:
    return True


def _sends(kind: StepKind) -> bool:
    return bool(kind.sent)


def _changes(kind: StepKind) -> bool:
    return bool(kind.changed) and kind.changed != ("restart",)


def _answers(kind: StepKind) -> bool:
    return bool(kind.changed and kind.sent and kind.received)


def _initiates(kind: StepKind) -> bool:
    return _changes(kind) and bool(kind.sent) and not kind.received


# The families of steps that a rule can aim at, and the shares of their kinds that it may select.
_FAMILIES = {
    _is_any: (0.1, 0.25),
    _sends: (0.15, 0.3),
    _changes: (0.2, 0.4, 1.0),
    _answers: (0.4, 1.0),
    _initiates: (0.5, 0.5, 1.0),
}


@dataclass(frozen=True)
class Rule:
    """After certain steps, do ``action`` for about ``seconds``.

    Attributes:
        family: whether a kind of step can be selected.
        share: the chance that it is. This is drawn when the kind first occurs in the run, so a rare kind is
            as likely as a frequent one.
        chance: the chance that a step of a selected kind is struck.
        mute: whether a strike also loses what the step has sent.
        spread: whether to strike some neighbours of the agent that took the step, instead of it or as well.
    """

    action: str
    seconds: float
    family: Callable[[StepKind], bool]
    share: float
    chance: float
    mute: bool = False
    spread: bool = False


@dataclass(frozen=True)
class Plan:
    """The faults of one run.

    Attributes:
        faults: the link rates, the drift and the storm.
        until: the time by which every fault has ended.
        patience: the run ends when no event has been in force for this long.
        begin: the time from which the rules apply.
        strikes: how often the rules may strike in all.
        target: the only agent to whose steps the rules apply, or None for all.
    """

    seed: int
    faults: FaultsSection
    until: float
    patience: float = math.inf
    rules: tuple[Rule, ...] = ()
    begin: float = 0.0
    strikes: int = 0
    target: str | None = None


class Planner:
    """Draws the plans of one exploration.

    Args:
        classes: the classes of fault to use.
        drift: the bound on the drift of clocks.
        until: the start of the quiet period.
        early_share: the share of runs that end once no fault has been in force for a while.
    """

    def __init__(
        self,
        setup: Setup,
        rng: random.Random,
        classes: Collection[str],
        *,
        drift: float,
        until: float,
        early_share: float,
    ) -> None:
        self._rng, self._drift, self._until, self._early_share = rng, drift, until, early_share
        self._agents = list(setup.configs)
        self._links = sorted((j, i) for i, j in list_edges(setup.configs))
        self._classes = [name for name in classes if self._links or name in ("crash", "pause")]
        self._actions = [action for name in self._classes for action in FAULT_CLASSES[name]]

    def draw(self, number: int, kinds: Collection[StepKind]) -> Plan:
        """Return the plan of a run, given the kinds of step seen so far. Two in five are storms."""
        rng, until = self._rng, self._until
        seed, patience = rng.randrange(10**6), math.inf
        if rng.random() < self._early_share:
            patience = self._draw_between(min(0.4, until / 10), until / 3)
        table: dict[str, object] = {"drift": self._drift} if self._drift and rng.random() < 0.7 else {}
        mild = rng.random() < 0.6
        if number % 5 in (1, 3) or not self._actions:
            table |= self._build_mild_rates() if mild else self._draw_rates(0.6)
            table |= self._draw_storm(mixed=mild)
            return Plan(seed, FaultsSection.model_validate(table), until, patience)
        flaps = "crash" in self._classes and rng.random() < 0.2
        if rng.random() < (0.3 if flaps else 0.5):
            table |= self._build_mild_rates() if mild else self._draw_rates(0.2)
        if flaps:
            # One agent restarts whenever it has sent something, while the others can make progress.
            target, rule = rng.choice(self._agents), Rule("restart", until, _sends, 1.0, 0.9)
            if "loss" in self._classes and rng.random() < 0.5 and (links := self._draw_bridge(target)):
                table = {"until": until, **table, "link": [{"links": links, "loss": 1.0}]}
            faults, strikes = FaultsSection.model_validate(table), rng.choice((6, 6, 40))
            return Plan(seed, faults, until, patience, (rule,), strikes=strikes, target=target)
        return Plan(
            seed,
            FaultsSection.model_validate(table),
            until,
            patience,
            tuple(self._draw_rule(kinds) for _ in range(rng.choice((1, 1, 1, 2, 2, 3)))),
            begin=until * rng.random() ** 2 if rng.random() < 0.15 else 0.0,
            strikes=rng.choice((2, 8, 25, 60, 60)),
        )

    def _draw_bridge(self, bridge: str) -> list[tuple[str, str]]:
        """Return the links between two halves of the other agents. Quorums then meet in ``bridge``."""
        others = [name for name in self._agents if name != bridge]
        half = set(self._rng.sample(others, len(others) // 2))
        return [(i, j) for i, j in self._links if bridge not in (i, j) and (i in half) != (j in half)]

    def _build_mild_rates(self) -> dict[str, object]:
        """Return every kind of link fault, at rates that leave most protocols room to make progress."""
        rates = {key: 0.1 for key, name, _ in _RATES if name in self._classes}
        until = math.floor(1000 * (self._until - REORDER_DELAY * ("reorder" in rates))) / 1000
        return {**rates, "until": until} if rates and until > 0 else {}

    def _draw_storm(self, *, mixed: bool) -> dict[str, object]:
        """Return a storm. A ``mixed`` one has every kind of event, in outages that are likely to overlap."""
        rng, until = self._rng, self._until
        kinds = [kind for kind, name in _STORM_EVENTS.items() if name in self._classes]
        counts = {kind: rng.choice((1, 2, 4, 8)) for kind in kinds if rng.random() < 0.6}
        longest = self._draw_between(until / 20, until * 0.7)
        # A storm rounds its times to milliseconds.
        latest = (until - longest - 0.002) * rng.choice((1, self._draw_between(0.03, 1)))
        if mixed:
            counts = {kind: rng.choice((4, 6)) if kind == "crash" else 2 for kind in kinds}
            longest = until * rng.uniform(0.15, 0.5)
            latest = until - longest - 0.002
        if latest <= 0 or not counts:
            return {}
        return {"storm": {"between": [0, latest], "lasts": [longest / 30, longest], **counts}}

    def _draw_rates(self, chance: float) -> dict[str, object]:
        """Return link rates, of which each is present with about this chance."""
        rng, classes, rates, longest = self._rng, self._classes, dict[str, object](), 0.0
        for key, name, most in _RATES:
            if (
                name in classes
                and rng.random() < chance
                and (key != "reorder" or self._until > 2 * REORDER_DELAY)
            ):
                rates[key] = round(0.03 + (most - 0.03) * rng.random() ** 2, 2)
        if "delay" in classes and rng.random() < 0.6:
            longest = round(self._draw_between(0.03, rng.choice((0.3, self._until / 4))), 3)
            rates["delay"] = [0.0, longest]
        if (name := rng.choice(("loss", "delay"))) in classes and rng.random() < 0.35:
            i, j = rng.choice(self._links)
            links = [(i, j), (j, i)] if (j, i) in self._links and rng.random() < 0.5 else [(i, j)]
            slow = round(self._draw_between(0.05, self._until / 2), 3) if name == "delay" else 0.0
            rates["link"] = [{"links": links, name: [0.0, slow] if name == "delay" else 1.0}]
            longest = max(longest, slow)
        # The last delayed message must arrive before the quiet period.
        until = math.floor(1000 * (self._until - longest - REORDER_DELAY * ("reorder" in rates))) / 1000
        return {**rates, "until": until} if rates and until > 0 else {}

    def _draw_rule(self, kinds: Collection[StepKind]) -> Rule:
        rng, until = self._rng, self._until
        action = rng.choice(self._actions)
        family = rng.choice([family for family in _FAMILIES if family is _is_any or any(map(family, kinds))])
        share = rng.choice(_FAMILIES[family])
        if action == "pause" and rng.random() < 0.5:
            family, share = _is_any, 0.5  # a step that only reads the clock leaves no other sign
        elif action == "drop" and family in (_is_any, _changes):
            family, share = _sends, 0.3
        seconds = self._draw_between(min(0.05, until / 50), until / 2)
        if action != "crash" and rng.random() < 0.6:
            seconds = until * rng.uniform(0.15, 0.5)
        return Rule(
            action,
            seconds,
            family,
            share=share,
            chance=rng.choice((0.25, 0.5, 0.8, 0.9)),
            mute="loss" in self._classes and rng.random() < _MUTE_CHANCES.get(action, 0.0),
            spread=rng.random() < 0.15,
        )

    def _draw_between(self, low: float, high: float) -> float:
        """Return a number between two others, with each order of magnitude equally likely."""
        return float(low * (high / low) ** self._rng.random())
