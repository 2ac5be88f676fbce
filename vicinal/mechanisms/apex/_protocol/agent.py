"""The protocol shared by all APEX mechanisms. An agent bids for a fixed number of rounds, then computes a
certificate: a bound on what it could have gained by deviating.
"""

from collections.abc import Generator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from vicinal.node.consensus.spanning_tree import ConvergecastResult, tree_sum
from vicinal.node.protocol.errors import ComponentTooSmall

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.pipelined_aggregation import AggregationSnapshot, Alarm, WaveTotals
    from vicinal.mechanisms.apex._protocol.schema import ApexRules
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.agent_config import AgentConfig

# The packed spanning tree, the exchanged data and the state of the bidding.
# ``Known`` is the data that agents exchange before the first bid.
type ApexSnapshot[Known] = tuple[tuple[Any, ...], Known, AggregationSnapshot | None]


@dataclass(frozen=True, slots=True)
class ApexResult:
    """One agent's result of an APEX run.

    Attributes:
        allocation: the agent's lottery over outcomes, averaged over all rounds.
        drawn: the index of the outcome sampled from that lottery. Every agent can repeat the draw.
        utility: the expected utility of the lottery, from 0 (worst outcome) to 1 (favourite).
        spent: the tokens spent, out of ``budget``.
        regret, bound, best: the fields of ``voting_lottery.GainCertificate``; ``best`` is its ``bid``.
        certified: the number of rounds that the certificate covers. Long runs use a sample.
        bids: the bid of every round, in units of 2^-20 of the mean budget per round.
        beta: the weight of the regulariser in the first round, or 0 if there is none.
        mark: the hash of the rules and of all sums.
        alarm: the first inconsistency between the agents' sums; see ``pipelined_aggregation.Alarm``.
        agents, diameter: the number of agents and the diameter of the spanning tree.
        play_rounds: the number of bidding rounds, T.
        satisfied: whether all agents hold the same sums.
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


class ApexSteps[Known](Protocol):
    """The steps of the APEX protocol that differ between mechanisms. An agent creates a new instance each
    time it starts or restarts.
    """

    config: AgentConfig

    def set_up(self, tree: ConvergecastResult) -> Generator[Say, Heard, Known]:
        """Exchange the data needed before the first bid, and return it as plain values."""

    def run_bidding(
        self, tree: ConvergecastResult, known: Known, resume: AggregationSnapshot | None
    ) -> Generator[Say, Heard, WaveTotals]:
        """Run all bidding rounds, and return the aggregate of all agents' bids for each round."""

    def build_result(self, tree: ConvergecastResult, known: Known, summed: WaveTotals) -> ApexResult:
        """Compute the agent's result from ``summed``, the aggregated bids of every round."""


def run_apex_agent[Known](
    decision: ApexSteps[Known], resume: ApexSnapshot[Known] | None
) -> Generator[Say, Heard, ApexResult]:
    """Run one agent's APEX protocol: build a spanning tree, then let ``decision`` set up, bid and compute the
    result.

    Raises:
        ComponentTooSmall: if the agent is alone in its component.
    """
    if resume is None:
        tree = yield from tree_sum(decision.config.agent, ())
        if tree.agents < 2:
            raise ComponentTooSmall("no other agent is left in its component; a decision needs 2 agents")
        exchanged, bidding_snapshot = (yield from decision.set_up(tree)), None
    else:
        tree = ConvergecastResult.unpack(resume[0])
        exchanged = resume[1]
        bidding_snapshot = resume[2]
    bidding = decision.run_bidding(tree, exchanged, bidding_snapshot)
    snapshot_prefix = (tree.pack(), exchanged)
    # Drive the bidding generator by hand instead of using `yield from`. The generator's restart snapshots
    # lack the spanning tree and the data exchanged before bidding, and this loop must add them.
    say = next(bidding)
    while True:
        if say.snapshot is not None:
            say.snapshot = (*snapshot_prefix, say.snapshot)
        heard = yield say
        try:
            say = bidding.send(heard)
        except StopIteration as stop:
            return decision.build_result(tree, exchanged, stop.value)


def sample_lottery(lottery: Sequence[float], number: float) -> int:
    """Sample an outcome from a lottery, given a uniform number in [0, 1)."""
    cumulative = 0.0
    for k, x in enumerate(lottery):
        cumulative += x
        if number < cumulative:
            return k
    # Rounding left the sum of the probabilities below 1, so fall back to the most likely outcome.
    return max(range(len(lottery)), key=lottery.__getitem__)


def count_bidding_rounds(rules: ApexRules) -> int:
    """Return the number of bidding rounds, limited by ``stopping.max_rounds``."""
    return int(min(rules["rounds"], rules["stopping"].get("max_rounds", rules["rounds"])))
