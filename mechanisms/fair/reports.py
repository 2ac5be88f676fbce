"""What all mechanisms here begin and end with: everybody's reports, and that all made the same of them."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.node.consensus.sealed import sealed, surveyed
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.errors import AgentError
from vicinal.node.protocol.shapes import integer, real, row

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping

    from vicinal.node.consensus.sealed import RevealedValues
    from vicinal.node.protocol.part import AgentConfig, AgentId
    from vicinal.node.protocol.routes import Routes

# Amounts and money are compared in whole millionths: what is below is noise of whoever solved for them.
GRAIN = 1e6


class BrokenSeal(AgentError):
    """An agent was not bound by what it had committed to; the text names it and says what it did."""


class Disagreement(AgentError):
    """A neighbour made something else of the same reports."""


class BadTaxes(AgentError):
    """What one agent has solved for does not make the truth best, or does not add up."""


@dataclass(frozen=True, slots=True)
class Reports:
    """What all have said, the same at every agent.

    Attributes:
        kinds: agent -> the number of the type that it says it is; ids ascending.
        nudges: agent -> what it asks for beside its share; empty where nobody may.
        counts: how many report each type.
    """

    kinds: Mapping[AgentId, int]
    nudges: Mapping[AgentId, float]
    counts: tuple[int, ...]


def reporting(
    part: AgentConfig, routes: Routes | None, kind: int, nudge: float
) -> Generator[Say, Heard, tuple[Routes, Reports]]:
    """Commit to a type and open it; nobody learns a report before its own is bound.

    Args:
        routes: None: commitments travel with the survey.
        kind: the number of the type to report.
        nudge: what to ask for beside the share, if the rules allow it.
    Raises:
        BrokenSeal: at every agent in the same round.
    """
    types, most = len(part.rules["types"]), float(part.rules.get("nudge", 0.0))

    accepts = row(integer(0, types - 1), real(-most, most)) if most else integer(0, types - 1)

    value, secret = (kind, nudge) if most else kind, part.private["secret"]
    context = part.context("types")
    if routes is None:
        routes, opening = yield from surveyed(part.agent, value, secret, context, accepts)
    else:
        agents, far = routes.agents, routes.diameter
        opening = sealed(part.agent, value, agents, far, secret, context, accepts)
    facts = {"N": float(len(routes.agents)), "diameter": float(routes.diameter)}
    opened = yield from _recorded(opening, facts)
    if opened.broken:
        agent, fault = next(iter(opened.broken.items()))
        more = (
            f" (and {len(opened.broken) - 1} others also broke their commitments)"
            if len(opened.broken) > 1
            else ""
        )
        asked = f" and a nudge of at most {most:g}" if most else ""
        raise BrokenSeal(
            f"agent {agent} {fault}{more}; expected one type of {types}{asked}, committed and revealed"
        )
    kinds = {i: value[0] if most else value for i, value in opened.values.items()}
    said = [*kinds.values()]
    nudges = {i: value[1] for i, value in opened.values.items()} if most else {}
    return routes, Reports(kinds, nudges, tuple(said.count(k) for k in range(types)))


def _recorded(
    sealing: Generator[Say, Heard, RevealedValues], facts: dict[str, float]
) -> Generator[Say, Heard, RevealedValues]:
    """The same, with how many reports this agent knows in each round."""
    try:
        say = next(sealing)
        while True:
            say.record = {**facts, "known": float(say.report if say.kind == "opening" else 0)}
            facts = {}
            say = sealing.send((yield say))
    except StopIteration as end:  # at once where an agent is alone
        opened: RevealedValues = end.value
        return opened


def settling(
    part: AgentConfig, computed: tuple[float, ...], record: Mapping[str, float]
) -> Generator[Say, Heard, None]:
    """Compare what was computed with the neighbours: on a connected graph all then have the same.

    Args:
        computed: amounts and money that every agent computes.
        record: what this agent comes to.
    Raises:
        Disagreement: naming the neighbour.
    """
    own = hashlib.sha256(repr([round(x * GRAIN) for x in computed]).encode()).digest()

    def accepts(body: Any, src: AgentId) -> bool:
        return type(body) is bytes and len(body) == len(own)

    heard = yield Say(own, kind="settling", accepts=accepts, record=dict(record))
    for j, theirs in heard.messages.items():
        if theirs != own:
            raise Disagreement(
                f"agent {part.agent} and its neighbour {j} computed different shares from the same "
                "reports; expected agreement to six decimals"
            )
