"""The interface between a member of a standing network and the mechanism that the network repeats.

The member runs the roll call and the vote, keeps the ledger and checks the capacity. Its ``MemberMechanism``
supplies everything that depends on the mechanism. One decision uses it as follows::

    mechanism_run = mechanism.create_mechanism_run(mechanism.check_input(update), context)
    # roll call: aggregate mechanism_run.terms and the fallback shares
    proposal = yield from mechanism_run.run_protocol(config, RollCall(members, pooled, totals))
    # vote: aggregate proposal.terms and proposal.steps
    verdict = mechanism_run.verify_outcome(roll_call, totals)

Vectors have one entry for each pooled resource. They are empty if the network has no fallback shares.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from vicinal.errors import VicinalError

if TYPE_CHECKING:
    from vicinal.node.consensus._tree_aggregation import MaskedTree
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentConfig, Heard, Say

Vector = tuple[float, ...]


class InputError(ValueError, VicinalError):
    """An owner's input is invalid. The message may quote the input, so it is for that owner only."""


class NoDecision(VicinalError):
    """The mechanism cannot reach a decision for this interval. The exception's message is shown to the
    member's owner as the reason.
    """


@dataclass(frozen=True, slots=True)
class AggregationTerms:
    """Numbers to be summed or maximised over all members. An instance holds either one member's
    contribution or the network-wide result. The vectors must have the same lengths at all members.
    With masked sums, every maximum must be a flag, 0 or 1.
    """

    sums: Vector = ()
    maxima: Vector = ()


@dataclass(frozen=True, slots=True)
class DecisionContext:
    """The information that a member has at the start of a decision, before it exchanges any messages.

    Attributes:
        number: the decision's number. It applies from ``number * interval`` in Unix time.
        fallback: what the member holds in this interval without a decision, and adds to the pool.
        secret: at least 16 random bytes that only this member knows, fresh for each decision.
        memory: the newest ``MechanismRun.memory`` in the member's ledger, or None.
        limit_of: returns the limit that applied to the member in an earlier interval, given its number.
        average_fallback: the mean of ``fallback`` over a cycle of turns, which is the member's share in the
            network file. It defaults to ``fallback``, as for a member that takes no turns.
    """

    number: int
    fallback: Vector
    secret: bytes
    memory: Mapping[str, Any] | None
    limit_of: Callable[[int], Vector]
    average_fallback: Vector = ()

    def __post_init__(self) -> None:
        object.__setattr__(self, "average_fallback", self.average_fallback or self.fallback)


@dataclass(frozen=True, slots=True)
class RollCall:
    """The result of a decision's first phase, which counts the participants and sums their fallback
    shares. Apart from their positions in the trees, it is the same at all participants.

    Attributes:
        members: the number of participants.
        pool: the sum of their fallback shares.
        totals: the totals of their ``MechanismRun.terms``.
        masked_tree: if sums are masked, the tree on which the mechanism must sum all private numbers.
        tree: this member's position in the roll call's spanning tree. Reusing it saves an election.
    """

    members: int
    pool: Vector
    totals: AggregationTerms
    masked_tree: MaskedTree | None = None
    tree: ConvergecastResult | None = None


@dataclass(frozen=True, slots=True)
class Proposal:
    """One member's outcome of the mechanism, before the vote.

    Attributes:
        steps: its share in whole steps, never negative.
        price: the price of each resource.
        payment: what it pays if the decision is confirmed; negative if it receives money.
        terms: its contribution to the verdict.
        result: further results for the owner, as JSON data.
    """

    steps: tuple[int, ...] = ()
    price: Vector = ()
    payment: float | None = None
    terms: AggregationTerms = AggregationTerms()
    result: Mapping[str, Any] | None = None


@dataclass(frozen=True, slots=True)
class OutcomeVerdict:
    """The result of checking the mechanism's outcome during the vote. It is the same at all participants.

    Attributes:
        faults: the reasons to reject the decision; empty if it is good.
        figures: the measurements behind the verdict, as JSON data.
    """

    faults: tuple[str, ...] = ()
    figures: Mapping[str, Any] = field(default_factory=dict)


class MechanismRun(ABC):
    """Base class for the object that runs the mechanism and checks its outcome, for one member in one
    decision.

    Attributes:
        terms: its contribution to the roll call.
        fingerprint: a private summary of everything that its proposal depends on. If the participants and all
            their fingerprints are those of the last confirmed decision, they may skip ``run_protocol`` and
            vote on the same proposals again. None means that the mechanism must run.
        memory: JSON data to store with the decision, whatever its status, or None.
    """

    terms: AggregationTerms = AggregationTerms()
    fingerprint: str | None = None
    memory: Mapping[str, Any] | None = None

    @abstractmethod
    def run_protocol(self, config: AgentConfig, roll_call: RollCall) -> Generator[Say, Heard, Proposal]:
        """Run the mechanism. All participants return in the same round.

        It is called again if the participants change during the interval.

        Args:
            config: the driver's configuration, of which the rules and the private input are ignored.
        Raises:
            NoDecision: at all participants in the same round, if they cannot decide.
            AgentError: if this member fails, so that the others continue without it.
        """

    @abstractmethod
    def verify_outcome(self, roll_call: RollCall, totals: AggregationTerms) -> OutcomeVerdict:
        """Check the mechanism's outcome. ``totals`` holds the sums and maxima of the numbers that the
        participants contributed in ``Proposal.terms``.
        """


class MemberMechanism(ABC):
    """One member's interface to the mechanism. It holds the public rules and the member's private input
    before any updates (the base input).
    """

    @abstractmethod
    def check_input(self, update: Mapping[str, Any]) -> Mapping[str, Any]:
        """Apply ``update`` to the member's base input, validate the result, and return it in the form that
        ``create_mechanism_run`` expects.

        The update is untrusted: it never causes an import or a file read. It excludes ``tag`` and
        ``expires``, which the member handles.

        Raises:
            InputError: naming the key, the value and what was expected.
        """

    def resolve_clock_times(self, update: Mapping[str, Any], now: float) -> Mapping[str, Any]:
        """Return an update that arrives at the Unix time ``now``, with Unix times for its local times."""
        return update

    def timestamp_reading(
        self, update: Mapping[str, Any], now: float, original: Mapping[str, Any]
    ) -> Mapping[str, Any]:
        """Return an update with the time of any reading in it; see ``StandingAdapter.timestamp_reading``."""
        return update

    def list_input_warnings(self, checked: Mapping[str, Any], now: float) -> list[str]:
        """Return warnings about a checked input that is out of date at the Unix time ``now``."""
        return []

    @abstractmethod
    def create_mechanism_run(self, checked: Mapping[str, object], context: DecisionContext) -> MechanismRun:
        """Return the object (a ``MechanismRun``) that runs the mechanism for one decision. ``checked`` is the
        member's input, as returned by ``check_input``.

        Raises:
            NoDecision: if the member cannot take part with this input.
        """
