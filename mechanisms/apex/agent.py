"""The life of an agent in any of the three: set up, decide T times, certify."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from vicinal.node.consensus.spanning_tree import ConvergecastResult, tree_sum
from vicinal.node.protocol.errors import TooFew

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping, Sequence

    from vicinal.mechanisms.apex.waves import Alarm, WaveTotals
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.part import AgentConfig


@dataclass(frozen=True, slots=True)
class ApexResult:
    """What an agent knows at the end.

    Attributes:
        allocation: the outcome as far as it concerns the agent, a lottery: the mean of all rounds.
        drawn: what was drawn by it, from 0; all agents can draw it again.
        utility: what the lottery is worth to it: 1 for its favourite, 0 for what it likes least.
        spent: tokens, of ``budget``.
        regret, bound, best: see ``ballot.Certificate``.
        certified: the rounds that the certificate is of: all, or a sample of many.
        bids: of every round, in units of 2^-20 of the budget per round (of a token with ``defaults = 1``).
        beta: the weight of the regulariser; 0 without one.
        mark: hash of the rules and of all sums.
        alarm: where sums differed; see ``waves.Alarm``.
        agents, diameter: N, and the largest distance on the tree.
        play_rounds: T.
        satisfied: whether all hold the same sums.
    """

    allocation: tuple[float, ...]
    drawn: int
    utility: float
    spent: float
    budget: float
    regret: float
    bound: float
    best: float
    certified: int
    bids: tuple[int, ...]
    beta: float
    mark: str
    alarm: Alarm | None
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool
    tax: float = 0.0


class Decision(Protocol):
    """What one of the three has of its own; made anew for every life of an agent."""

    part: AgentConfig

    def set_up(self, tree: ConvergecastResult) -> Generator[Say, Heard, Any]:
        """What has to be known before the first bid, as plain values."""

    def begin(self, tree: ConvergecastResult, known: Any, resume: Any) -> Generator[Say, Heard, WaveTotals]:
        """All rounds."""

    def end(self, tree: ConvergecastResult, known: Any, summed: WaveTotals) -> ApexResult:
        """What has come of them."""


def deciding(decision: Decision, resume: Any = None) -> Generator[Say, Heard, ApexResult]:
    """Play it.

    Raises:
        TooFew: if nobody else is there.
    """
    if resume is None:
        tree = yield from tree_sum(decision.part.agent, ())
        if tree.agents < 2:
            raise TooFew("no other agent is left in its component; a decision needs 2 agents")
        known, inner = (yield from decision.set_up(tree)), None
    else:
        tree, known, inner = ConvergecastResult.unpack(resume[0]), resume[1], resume[2]
    play, before = decision.begin(tree, known, inner), (tree.pack(), known)
    # Not `yield from`: a snapshot counts only if the outermost generator yields it.
    say = next(play)
    while True:
        if say.snapshot is not None:
            say.snapshot = (*before, say.snapshot)
        heard = yield say
        try:
            say = play.send(heard)
        except StopIteration as stop:
            return decision.end(tree, known, stop.value)


def drawn(lottery: Sequence[float], number: float) -> int:
    """The outcome on which a number in [0, 1) falls."""
    reached = 0.0
    for k, x in enumerate(lottery):
        reached += x
        if number < reached:
            return k
    return max(range(len(lottery)), key=lottery.__getitem__)  # by rounding


def rounds_of(rules: Mapping[str, Any]) -> int:
    """T: no more than the stopping rule lets anybody play."""
    return int(min(rules["rounds"], rules["stopping"].get("max_rounds", rules["rounds"])))
