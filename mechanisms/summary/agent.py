"""The whole life of an agent under a summary contract: build a tree, take a place on it, play, stop together.

Nothing that an agent does or keeps grows with the number of agents: there is no survey.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface import learning
from vicinal.mechanisms.game._supervision import supervise
from vicinal.mechanisms.game.outcome import AllocationResult, rows_of, scale_of
from vicinal.mechanisms.game.play import ConvergenceTest, LocalGame, PlayResult, repeated_play
from vicinal.mechanisms.goods._scales import Scales, contribute, derive, may_search
from vicinal.mechanisms.goods._search import seats
from vicinal.mechanisms.goods._search.protocol import search_price
from vicinal.mechanisms.goods.agent import utility_of
from vicinal.mechanisms.goods.free_play import free_play
from vicinal.mechanisms.goods.private_contraction import NoGuarantee
from vicinal.mechanisms.summary import (
    AnchoredContract,
    AnchoredPublicContract,
    EchoContract,
    TreePosition,
    terms,
)
from vicinal.mechanisms.summary.place import roles
from vicinal.mechanisms.summary.variants import CAP, most_capped
from vicinal.mechanisms.summary.weights import contribution, contribution_of
from vicinal.node.consensus.counters import tree_counters
from vicinal.node.consensus.spanning_tree import ConvergecastResult, convergecast
from vicinal.node.protocol.errors import TooFew
from vicinal.node.protocol.free_run import AsynchronousPlan, free_run
from vicinal.node.protocol.in_rounds import throughout

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping

    from vicinal.mechanisms.game.play import Answering
    from vicinal.mechanisms.summary import SummaryContract, SummaryParameters
    from vicinal.node.protocol import AgentConfig, Heard, Protocol, Say
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility

Snapshot = tuple[Any, ...]

# See ``vicinal.mechanisms.summary.weights``.
NORM = "maximum norm weighted along the tree"


@dataclass(frozen=True, slots=True)
class SummarySetup:
    """What an agent finds out before play.

    Attributes:
        tree: what the wave has gathered.
        place: the agent's place on it.
        maxima: from which scales are derived; empty if they are not.
    """

    tree: ConvergecastResult
    place: TreePosition
    maxima: tuple[float, ...] = ()

    def _scales(self, rules: Mapping[str, Any]) -> Scales | None:
        return derive(self.maxima, rules, self.tree.agents) if self.maxima else None

    def _completed(self, rules: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return the rules with the derived ``stopping.scale``."""
        scales = self._scales(rules)
        return scales.complete(rules) if scales else rules

    def _seat(self, part: AgentConfig, utility: Utility) -> seats.Seat | None:
        """Return this agent's seat in the price search, or None if the agents play best responses."""
        scales = self._scales(part.rules)
        return (
            seats.on_tree(part, utility, self.tree, self.place, scales) if scales and scales.search else None
        )

    def pack(self) -> tuple[Any, ...]:
        """As plain values; ``unpack`` is the inverse."""
        return (self.tree.pack(), self.place.pack(), *self.maxima)

    @classmethod
    def unpack(cls, values: tuple[Any, ...]) -> SummarySetup:
        """Inverse of ``pack``."""
        return cls(ConvergecastResult.unpack(values[0]), TreePosition.unpack(values[1]), tuple(values[2:]))

    def result(
        self, agreed: SummaryParameters, played: PlayResult, stopped: int | None = None
    ) -> AllocationResult:
        """What an agent knows at the end."""
        return AllocationResult(
            allocation=tuple(played.outcome.allocation.tolist()),
            price=tuple(played.outcome.price.tolist()),
            tax=played.outcome.tax,
            agents=self.tree.agents,
            diameter=self.tree.diameter,
            parameters=parameters_of(agreed),
            bound=agreed.bound(self.tree.diameter),
            norm=NORM,
            guaranteed=agreed.guaranteed,
            play_rounds=played.rounds,
            residual=played.residual,
            satisfied=played.satisfied,
            stopped=stopped,
            message=rows_of(played.message),
            stalled=played.stalled,
        )


def scalable(
    part: AgentConfig, resume: Snapshot | None = None, answering: Answering | None = None
) -> Generator[Say, Heard, AllocationResult]:
    """Find this agent's share of the capacities, or its view of the public features, its price and its tax.

    The phases, and how many rounds they take on a tree of height h and diameter D <= 2h:

    1. the wave (``convergecast``): the tree, N, D, sums and maxima of curvatures; at most 3 h + 1;
    2. ``roles``: who carries whose echo; 1;
    3. play, until all are at rest: D + 1 until the message is exact if all utilities are quadratic, and the
       contract anchored; one more to see it;
    4. stopping (``tree_counters``), beside play: 2 h after all are at rest.

    An agent is at rest if its residual in the norm of ``vicinal.mechanisms.summary.weights`` is at most
    tolerance x scale / amplification (and small enough for dynamics that remember), or as small as rounding
    lets it be. When everybody is at rest in the same round the allocation is within tolerance x scale of
    the optimum, by the last argument there, and it stays so until all have stopped, because the norm of
    the residual never grows.

    Args:
        part: what this agent knows.
        resume: a snapshot taken during play, or None.
        answering: how the agent answers under its contract; None: by best responses, as the rule says.
    Raises:
        ValueError, NoGuarantee: as ``prepare`` and ``agree``.
    """
    rules = part.rules
    utility = utility_of(part)
    if resume is None:
        ground = yield from prepare(part, utility)
        inner = None
    else:
        ground, inner = SummarySetup.unpack(resume[:-1]), resume[-1]
    if seat := ground._seat(part, utility):
        return (yield from search_price(seat, answering))
    rules, tree = ground._completed(rules), ground.tree
    agreed = agree(tree, utility, rules)
    game = game_of(ground, utility, agreed, rules, rest_of(agreed, rules, tree.agents))
    play = supervise(
        lambda max_rounds, resume: repeated_play(
            game.contract,
            learning.build(rules["learning"]),
            game.rest,
            max_rounds,
            game.facts,
            resume,
            measure=part.record_every > 0,
            answer=None if answering is None else answering(game.contract),
        ),
        lambda resume: tree_counters(tree.parent, tree.children, tree.depth, resume),
        rules,
        (tree.agents, tree.diameter),
        ground.pack(),
        inner,
    )
    # Not `yield from`: a snapshot counts only if the outermost generator yields it, its own variables in it.
    say = next(play)
    while True:
        heard = yield say
        try:
            say = play.send(heard)
        except StopIteration as stop:
            return ground.result(agreed, stop.value)


def scalable_freely(part: AgentConfig, resume: Any = None) -> Protocol:
    """The same with no barrier between the agents; see ``vicinal.mechanisms.goods.free_play`` for how it
    stops.

    The argument there, for a summary contract: the profile of all anchors has residuals of at most the
    threshold r in the norm at kappa = 1, in which best response does not expand. So it is within distance x r
    of the equilibrium, all messages within (distance + 1/2) r from then on, and allocations within
    sensitivity times that of the optimum. An echo is looked after by the agent whose it is, and repeats what
    was said a round before: two rounds more of rest make sure that all of it is within the anchors, too.

    Raises:
        ValueError: as ``scalable``, and for a learning dynamics that is not Cournot's.
        NoGuarantee: as ``scalable``.
    """
    rules = part.rules
    if rules["learning"] != "cournot":
        # Beliefs that are averages over ticks would depend on who ticks how fast.
        raise ValueError(f"learning dynamics {rules['learning']!r}: free mode supports only 'cournot'")
    utility = utility_of(part)

    def work(ground: SummarySetup, state: Any) -> Protocol:
        agreed = agree(ground.tree, utility, rules)
        accuracy = rules["stopping"]["tolerance"] * scale_of(ground._completed(rules), ground.tree.agents)
        rest = ConvergenceTest(accuracy / agreed.sensitivity / (agreed.distance + 0.5))
        game = game_of(ground, utility, agreed, rules, rest)
        return free_play(game, len(part.in_neighbours), rules["stopping"].get("max_rounds"), state)

    def rule(ground: SummarySetup, state: Any) -> Protocol:
        tree = ground.tree
        return tree_counters(tree.parent, tree.children, tree.depth + 2, state)

    plan = AsynchronousPlan(
        set_up=partial(prepare, part, utility),
        rule=rule,
        fold=throughout,
        work=work,
        result=lambda ground, played, stopped, ticks: ground.result(
            agree(ground.tree, utility, rules), played, stopped
        ),
        pack=SummarySetup.pack,
        unpack=SummarySetup.unpack,
    )
    return free_run(plan, part, resume)


def prepare(part: AgentConfig, utility: Utility) -> Generator[Say, Heard, SummarySetup]:
    """Build the tree, gather curvatures on it, and take a place; all agents leave in the same round.

    Raises:
        ValueError: if the part names an unknown choice of parameters or stopping rule, a curvature is out of
            range, or the graph has edges of one direction.
    """
    rules = part.rules
    if rules["stopping"]["rule"] != "counters":
        raise ValueError(f"unknown stopping rule {rules['stopping']['rule']!r}; expected 'counters'")
    if part.in_neighbours != part.out_neighbours:
        raise ValueError(f"agent {part.agent}: the summary mechanism needs links in both directions")
    extra = contribute(utility) if "solver" in rules else ()
    try:
        if may_search(rules) and not utility.curvature[0].all():
            # A linear utility makes all agents use the price search, which ignores these numbers.
            own = contribution(np.ones(utility.goods), np.ones(utility.goods), utility.separable)
        else:
            own = contribution_of(utility, rules)
    except ValueError as error:
        raise ValueError(f"agent {part.agent}: {error}") from None
    most = most_capped(rules.get("cap", CAP))
    tree = yield from convergecast(part.agent, own.sums, (*own.maxima, *extra), own.middles, most)
    least = 2 if rules["variant"] == "anchored" else 3
    if tree.agents < least:
        raise TooFew(
            f"{tree.agents} left in its connected component; the contract needs at least {least} agents"
        )
    place = yield from roles(part.agent, tree)
    split = len(own.maxima)
    return SummarySetup(replace(tree, maxima=tree.maxima[:split]), place, tree.maxima[split:])


def agree(tree: ConvergecastResult, utility: Utility, rules: Mapping[str, Any]) -> SummaryParameters:
    """Weights, price scale and certificate.

    Raises:
        NoGuarantee: at every agent alike, if the certificate is not below 1 and the rules do not say
            ``unguaranteed``.
        ValueError: as ``terms``.
    """
    agreed = terms(tree, contribution_of(utility, rules), rules, "features" in rules)
    if not agreed.guaranteed and not rules.get("unguaranteed", False):
        raise NoGuarantee(
            f"variant {rules['variant']!r}, delta = {_numbers(agreed.delta)}: the certificate L is "
            f"{agreed.limit:.9g}, expected below 1"
        )
    return agreed


def rest_of(agreed: SummaryParameters, rules: Mapping[str, Any], agents: int) -> ConvergenceTest:
    """When an agent counts as at rest in rounds; ``scalable`` says why."""
    accuracy = rules["stopping"]["tolerance"] * scale_of(rules, agents)
    if agreed.bounded:
        return ConvergenceTest(accuracy / agreed.amplification)
    reach = accuracy / agreed.sensitivity
    return ConvergenceTest(min(accuracy / agreed.amplification, reach / agreed.distance), reach)


def game_of(
    ground: SummarySetup,
    utility: Utility,
    agreed: SummaryParameters,
    rules: Mapping[str, Any],
    rest: ConvergenceTest,
) -> LocalGame:
    """What this agent plays, once all have agreed."""
    contract, share = contract_of(rules, ground.tree.agents)
    side = contract(ground.place, utility, agreed, share)
    if scales := ground._scales(rules):
        side.penalty = scales.penalty
    return LocalGame(side, rest, facts_of(agreed, ground.tree, rest))


def facts_of(agreed: SummaryParameters, tree: ConvergecastResult, rest: ConvergenceTest) -> dict[str, float]:
    """What is recorded once, when play begins; the same at every agent."""
    return {
        "N": float(tree.agents),
        "diameter": float(tree.diameter),
        **parameters_of(agreed),
        "contraction_bound": agreed.bound(tree.diameter),
        "threshold": rest.threshold,
    }


def parameters_of(agreed: SummaryParameters) -> dict[str, float]:
    """The numbers of the contract that are equal at all agents, by name."""
    return {**_named("delta", agreed.delta), "largest_weight": agreed.largest, "L": agreed.limit}


def contract_of(rules: Mapping[str, Any], agents: int) -> tuple[type[SummaryContract], Vector]:
    """The contract that the public rules name, and c/N."""
    if "features" in rules:
        return AnchoredPublicContract, np.zeros(rules["features"])
    share = np.asarray(rules["capacities"], dtype=np.float64) / agents
    return (AnchoredContract if rules["variant"] == "anchored" else EchoContract), share


def _named(name: str, values: np.ndarray) -> dict[str, float]:
    """One number under its name, several under ``name.0``, ``name.1``, ..."""
    if values.size == 1:
        return {name: float(values[0])}
    return {f"{name}.{k}": v for k, v in enumerate(values.tolist())}


def _numbers(values: np.ndarray) -> str:
    return ", ".join(f"{v:.6g}" for v in values)
