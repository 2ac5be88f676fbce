"""The protocol of the rule ``total``, which chooses the outcome with the highest sum of scores.

There are no bids. One wave over the spanning tree adds the voters' scores, or collects the scores for items
or partners. Every agent then computes the same outcome, and breaks ties by the same draw.
"""

import math
import random
import re
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.assignment_protocol import (
    build_market,
    matching_sides,
    serialise_public_parameters,
)
from vicinal.mechanisms.apex._protocol.optimal_assignment import MAX_EXACT_WEIGHT, solve_assignment
from vicinal.mechanisms.apex._protocol.pipelined_aggregation import BiddingTimetable, aggregate_rounds
from vicinal.mechanisms.apex._protocol.schema import (
    MAX_SCORE,
    PUBLIC_INPUT_KEYS,
    list_candidates,
    typed_input,
    typed_rules,
)
from vicinal.mechanisms.apex._protocol.shared_results import reuse_last_result
from vicinal.node.consensus.spanning_tree import tree_sum
from vicinal.node.protocol.errors import ComponentTooSmall
from vicinal.node.protocol.shapes import ID, integer, many, row

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.market import AssignmentMarket
    from vicinal.mechanisms.apex._protocol.pipelined_aggregation import Aggregate, Alarm
    from vicinal.mechanisms.apex._protocol.schema import ApexInput
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.agent_config import AgentConfig

# In a vote, totals tie if they differ by at most this fraction of the largest. Three thirds then tie with 1.
TIE_TOLERANCE = 1e-12
# Every denominator up to 10 divides this number, so scaling by it turns the scores of ranks into integers.
_COMMON_DENOMINATOR = 2520
_FRACTION = re.compile(r"-?[0-9]{1,500}(/[1-9][0-9]{0,400})?")


@dataclass(frozen=True, slots=True)
class TotalResult:
    """One agent's result under the rule ``total``.

    Attributes:
        drawn: the index of the chosen alternative, item or partner. The index after the last partner means
            that the agent stays unmatched.
        allocation: 1 at that index, and 0 elsewhere.
        tied: the indices that the agent gets in some outcome with the highest total. Several mean a tie.
        alarm: the first inconsistency between the agents' sums; see ``pipelined_aggregation.Alarm``.
        spent, beta: always 0. They keep the fields that all APEX results have.
    """

    drawn: int
    allocation: tuple[float, ...]
    tied: tuple[int, ...]
    alarm: Alarm | None
    agents: int
    diameter: int
    satisfied: bool
    play_rounds: int = 1
    spent: float = 0.0
    beta: float = 0.0


def list_scores(private_input: ApexInput) -> list[float]:
    """Return an agent's score for each outcome. In a matching, the last one is for staying unmatched."""
    alone = [private_input.get("alone", min(private_input["scores"]))] if "sides" in private_input else []
    return [float(score) for score in (*private_input["scores"], *alone)]


class ScoreAdder:
    """A voter's role in the wave. It implements ``WaveParticipant``.

    Sums are exact fractions of the scores' decimal forms, so they do not depend on the shape of the tree.
    """

    def __init__(self, agent: str, private_input: ApexInput) -> None:
        self._agent = agent
        self._private_input = private_input
        self._scores = list_scores(private_input)

    def next_contribution(self) -> Aggregate:
        """Return this voter's scores."""
        return tuple(str(Fraction(repr(score))) for score in self._scores)

    def merge_partials(self, partials: Sequence[Aggregate]) -> Aggregate:
        """Add the scores of each alternative."""
        if len(partials) == 1:
            return partials[0]
        return tuple(str(sum(map(Fraction, column))) for column in zip(*partials, strict=True))

    def finalise_total(self, aggregate: Aggregate) -> Aggregate:
        """Return the root's sum unchanged."""
        return aggregate

    def process_total(self, total: Aggregate) -> Mapping[str, float]:
        """Return no measurements."""
        return {}

    def is_valid_partial(self, aggregate: object, agents: int) -> bool:
        """Return whether ``aggregate`` has one fraction per alternative."""
        return (
            type(aggregate) is tuple
            and len(aggregate) == len(self._scores)
            and all(type(text) is str and _FRACTION.fullmatch(text) for text in aggregate)
        )

    def is_valid_total(self, total: object, agents: int) -> bool:
        """Return whether ``total`` is a valid aggregate of all agents."""
        return self.is_valid_partial(total, agents)

    def choose(self, total: Aggregate, draw: int) -> tuple[int, tuple[int, ...]]:
        """Return this agent's outcome, and all outcomes that tie with it."""
        sums = {k: Fraction(total[k]) for k in list_candidates(self._private_input)}
        threshold = max(sums.values()) - Fraction(TIE_TOLERANCE) * max(map(abs, sums.values()))
        tied = tuple(k for k, score in sums.items() if score >= threshold)
        return tied[int(random.Random(f"{draw} {total}").random() * len(tied))], tied


class ScoreCollector(ScoreAdder):
    """An agent's role in the wave for items or partners, which collects a row (agent, side, scores) from
    each agent.
    """

    def next_contribution(self) -> Aggregate:
        """Return this agent's row."""
        sides = matching_sides(self._private_input)
        return ((self._agent, int(sides is not None and self._agent in sides[1]), tuple(self._scores)),)

    def merge_partials(self, partials: Sequence[Aggregate]) -> Aggregate:
        """Concatenate the rows."""
        return tuple(entry for aggregate in partials for entry in aggregate)

    def finalise_total(self, aggregate: Aggregate) -> Aggregate:
        """Sort the rows by agent id."""
        return tuple(sorted(aggregate))

    def is_valid_partial(self, aggregate: object, agents: int) -> bool:
        """Return whether ``aggregate`` holds complete rows of exactly ``agents`` distinct agents."""
        sides = matching_sides(self._private_input)
        rows = many(row(ID, integer(0, int(sides is not None)), _is_score_row), agents, agents)
        if not (
            isinstance(aggregate, tuple)
            and rows(aggregate)
            and len({entry[0] for entry in aggregate}) == agents
        ):
            return False
        if sides is None:
            return all(len(scores) == len(self._scores) for _, _, scores in aggregate)
        return all(
            i in sides[side] and len(scores) == len(sides[1 - side]) + 1 for i, side, scores in aggregate
        )

    def choose(self, total: Aggregate, draw: int) -> tuple[int, tuple[int, ...]]:
        """Return this agent's item or partner, and all that it gets in some optimal assignment."""
        public = {key: value for key, value in self._private_input.items() if key in PUBLIC_INPUT_KEYS}
        return _assign(total, public, draw)[self._agent]


def _is_score_row(scores: object) -> bool:
    return type(scores) is tuple and all(type(x) is float and abs(x) <= MAX_SCORE for x in scores)


@reuse_last_result
def _assign(rows: Aggregate, public: dict[str, object], draw: int) -> dict[str, tuple[int, tuple[int, ...]]]:
    """Return each agent's outcome and its tied outcomes. The cache lets agents in a process share the solve.

    Args:
        public: the public entries of the agents' inputs.
    """
    market = build_integer_market(rows, typed_input(public))[0]
    # The solver breaks ties by position, so shuffle both sides.
    rng, columns = random.Random(f"{draw} {rows}"), range(len(market.places))
    keys = [rng.random() for _ in range(market.size + max(len(scores) for _, _, scores in rows))]
    first = next((i for i, side, _ in rows if side == 0), None)
    outcomes = [j if first is None else market.to_outcome_index(first, j) for j in columns]
    down = np.argsort([rng.random() for _ in range(market.size)], kind="stable")
    across = np.argsort([keys[k] for k in outcomes], kind="stable")
    shuffled = np.ix_(down, across)
    weights = (market.own + market.theirs)[shuffled]
    allowed = np.ones(weights.shape, bool) if market.allowed is None else market.allowed[shuffled]
    best = solve_assignment(weights, allowed, market.places[across])
    column, optimal = across[best.column][down.argsort()], np.zeros(weights.shape, bool)
    optimal[shuffled] = (best.loss == weights) & allowed
    return {
        i: (
            market.to_outcome_index(i, market.assigned_matrix_index(column, i)),
            tuple(
                sorted({market.to_outcome_index(i, j) for j in optimal.take(k, side).nonzero()[0].tolist()})
            ),
        )
        for i, (side, k) in market.seats.items()
    }


def build_integer_market(rows: Aggregate, private_input: ApexInput) -> tuple[AssignmentMarket, float]:
    """Return the assignment problem with scores rounded to integers, and the score that 1 stands for.

    All agents share one scale, and each agent's lowest score becomes 0. The scale keeps decimals exact, as
    far as the solver's 53 bits allow.
    """
    span = max(max(scores) - min(scores) for _, _, scores in rows)
    size = max(
        len(rows), sum(min(c, len(rows)) for c in private_input.get("capacities", [1] * len(rows[0][2])))
    )
    room = MAX_EXACT_WEIGHT / (4 * (size + 1) * min(size + 1, 1025)) / _COMMON_DENOMINATOR
    scale = _COMMON_DENOMINATOR * 10.0 ** math.floor(math.log10(room / max(span, 1 / MAX_SCORE)))
    preferences = []
    for agent, side, scores in rows:
        lowest = Fraction(repr(min(scores)))
        preferences.append(
            (agent, side, tuple(round(float(Fraction(repr(x)) - lowest) * scale) for x in scores))
        )
    return build_market(typed_rules({}), private_input, tuple(preferences)), 1.0 / scale


def create_participant(vote: bool, agent: str, private_input: ApexInput) -> ScoreAdder:
    """Return an agent's role in the wave."""
    return (ScoreAdder if vote else ScoreCollector)(agent, private_input)


def choose_highest_total(config: AgentConfig, resume: None = None) -> Generator[Say, Heard, TotalResult]:
    """Run one agent's protocol. It takes no snapshots: a restarted agent replays the few messages.

    Raises:
        ComponentTooSmall: if the agent is alone in its component.
    """
    rules, private_input = typed_rules(config.rules), typed_input(config.private)
    tree = yield from tree_sum(config.agent, ())
    if tree.agents < 2:
        raise ComponentTooSmall("no other agent is left in its component; a decision needs 2 agents")
    participant = create_participant(rules["mechanism"] == "apex-voting", config.agent, private_input)
    public, timetable = serialise_public_parameters(rules, private_input), BiddingTimetable(1, 1, tree.depth)
    aggregation = aggregate_rounds(config.agent, tree, timetable, public, participant, {}, kind="apex-total")
    say = next(aggregation)
    while True:
        say.snapshot = None
        heard = yield say
        try:
            say = aggregation.send(heard)
        except StopIteration as stop:
            wave_totals = stop.value
            break
    drawn, tied = participant.choose(wave_totals.totals[0], rules["draw"])
    allocation = tuple(float(k == drawn) for k in range(len(list_scores(private_input))))
    return TotalResult(
        drawn,
        allocation,
        tied,
        wave_totals.alarm,
        tree.agents,
        tree.diameter,
        satisfied=wave_totals.alarm is None,
    )
