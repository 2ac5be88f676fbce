"""The protocol of one decision. The members find out who takes part (the roll call), run the mechanism,
pause to store its result, and vote on that result. The vote uses the spanning tree that the roll call has
elected, which is valid because any change of the participants restarts the protocol.

With masked sums, the roll call and the vote aggregate only public numbers. Each is followed by a masked
aggregation of the private ones.

The protocol has no side effects. It leaves its results in attributes, on which the member acts.
"""

import enum
import json
from collections import deque
from collections.abc import Callable, Generator
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from vicinal._standing.member.decision import EXCESS_REASON
from vicinal._standing.member.limits import elementwise_minimum
from vicinal._standing.member.masked_terms import aggregate_masked
from vicinal._standing.member.mechanism_interface import AggregationTerms, NoDecision, RollCall
from vicinal._standing.member.plain_terms import aggregate_on_tree, elect_tree_and_aggregate
from vicinal._standing.member.roster import hash_name
from vicinal._standing.member.share_history import assess_roll_call
from vicinal.node._privacy.keyring import MASKED_SUMS
from vicinal.node.consensus._masked_tree import elect_masked_tree
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.errors import AgentError, ComponentTooSmall

if TYPE_CHECKING:
    from vicinal._standing.member.config import NetworkConfig
    from vicinal._standing.member.decision import Decision
    from vicinal._standing.member.mechanism_interface import MechanismRun, Proposal, Vector
    from vicinal._standing.member.share_history import ShareCensus, ShareHistory
    from vicinal.node.protocol import AgentConfig, Protocol

# A member reads its clock in every round to detect clock skew, and keeps this many readings. The number must
# exceed the diameter of the network.
_MAX_CLOCK_READINGS = 4096


class VetoReason(enum.Enum):
    """A reason to vote against a decision. The value is the text that the other participants report."""

    DEVICE = "a member's device did not acknowledge its schedule"
    LEDGER = "a member could not write its ledger"


@dataclass(frozen=True, slots=True)
class ReusableResult:
    """The result of a confirmed decision. Later decisions can reuse it as long as the participants and
    their inputs do not change.

    Attributes:
        token: a random number that identifies the decision.
        members: the number of participants.
        inputs: everything that this member contributed to the result.
        proposal: this member's result.
    """

    token: float
    members: int
    inputs: object
    proposal: Proposal


class DecisionProtocol:
    """One member's protocol and state for one decision. The driver restarts the protocol by calling
    ``run`` again whenever the participants change.

    Args:
        config: the network's configuration.
        blank: the decision that applies if there is no result.
        mechanism_run: the member's input to the mechanism.
        token: a random integer below 2^48, for the decision's id.
        renewal: the last confirmed result, or None.
        clock: returns Unix time.
        history: what the member knows about changes of fallback shares.
        claim: if the member waits for its fallback share, the ``blank`` and ``mechanism_run`` that apply once
            the roll call has shown room for it.
    Attributes:
        prepared: the unconfirmed decision that must be stored and scheduled before the vote.
        paused: whether the protocol is waiting for ``proceed_to_vote``.
        veto: this member's reason to vote against the decision.
        voted: whether the member's vote may have been sent.
        outcome: the final decision, once the vote is complete.
        failure: why the latest attempt ended without a vote.
        census: what the latest roll call showed about fallback shares. It is not set before the first.
        excess: a description of how that roll call's pool exceeded the capacity, or None.
        saw_everybody: whether no participant of that roll call missed a neighbour.
        all_prepared: whether the vote showed that every participant's disk and device hold the proposal, and
            that the clocks agree. The mechanism's verdict may still have rejected the decision.
    """

    census: ShareCensus

    def __init__(
        self,
        config: NetworkConfig,
        blank: Decision,
        mechanism_run: MechanismRun,
        token: int,
        renewal: ReusableResult | None,
        clock: Callable[[], float],
        history: ShareHistory,
        claim: tuple[Decision, MechanismRun] | None = None,
    ) -> None:
        self._config = config
        self._blank = blank
        self._mechanism_run = mechanism_run
        self._token = token
        self._clock = clock
        self._history = history
        self._without_claim = (blank, mechanism_run)
        self._claim = claim
        reusable = (
            renewal and not claim and mechanism_run.fingerprint is not None and renewal.inputs == self._inputs
        )
        self.renewal = renewal if reusable else None
        self.prepared: Decision | None = None
        self.outcome: Decision | None = None
        self.veto: VetoReason | None = None
        self.failure: str | None = None
        self.excess: str | None = None
        self.paused = self.voted = self.saw_everybody = self.all_prepared = False
        self._readings: deque[float] = deque(maxlen=_MAX_CLOCK_READINGS)

    @property
    def _inputs(self) -> object:
        return self._mechanism_run.fingerprint, self._blank.fallback, self._config.digest()

    @property
    def _masked(self) -> bool:
        return MASKED_SUMS in self._config.rules

    @property
    def _unmasked_terms(self) -> AggregationTerms:
        """The mechanism's terms that the roll call may show to the neighbours."""
        return AggregationTerms() if self._masked else self._mechanism_run.terms

    def proceed_to_vote(self, veto: VetoReason | None) -> None:
        """Let the paused protocol proceed to the vote. The member votes in favour of the decision, unless
        ``veto`` is given.
        """
        self.paused, self.veto = False, veto

    def run(self, agent: AgentConfig, resume: object = None) -> Protocol:
        """Make one attempt at the decision, reading the clock before each round."""
        if self.voted:
            # Never vote twice on one decision. Other members may have confirmed the result of the first vote,
            # so a second vote could allocate this member's fallback share twice.
            raise AgentError("the participants changed during the vote")
        self.paused, self.failure = False, None
        phases = self._decide(agent)
        try:
            say = next(phases)
            while True:
                self._readings.append(self._clock())
                say = phases.send((yield say))
        except StopIteration:
            return
        except (NoDecision, ComponentTooSmall) as error:
            self.failure = str(error)
        finally:
            phases.close()

    def _decide(self, agent_config: AgentConfig) -> Protocol:
        self._blank, self._mechanism_run = self._without_claim
        config = self._config
        renewal = self.renewal
        fallback = self._blank.fallback
        previous = renewal.token if renewal and not self._masked else -1.0
        tree, (terms, pool, claims, census) = yield from elect_tree_and_aggregate(
            agent_config.agent,
            self._unmasked_terms,
            AggregationTerms(fallback),
            self._history.contribute(config, agent_config.agent),
            AggregationTerms(
                (hash_name(agent_config.agent),), (self._token, len(agent_config.absent), previous, -previous)
            ),
        )
        # Measure clock skew with two readings: one from ``diameter`` rounds ago and one from now. Every
        # participant took its first reading before any took its second. So if one participant's first reading
        # exceeds another's second, their clocks differ by at least that much.
        clocks = AggregationTerms(
            maxima=(self._readings[-min(tree.diameter, len(self._readings))], -self._clock())
        )
        token, absent, highest, negated_lowest = census.maxima
        roll_call = RollCall(tree.agents, pool.sums, terms, tree=tree)
        # Even if the participants are exactly the members listed in the local network file, there may be a
        # new member that the file does not list yet. So also require that no participant has an absent
        # neighbour.
        everybody = not absent and census.sums[0] == sum(map(hash_name, config.neighbours))
        self.census = assess_roll_call(
            config, claims, roll_call.members, absent=bool(absent), everybody=everybody
        )
        self.excess, self.saw_everybody = config.describe_excess(roll_call.pool), not absent
        self._check_participants(roll_call, complete=everybody)
        if self.census.anyone_waiting:
            # A waiting member that has found room adds its share to this very decision, so sum again.
            if self._claim is not None and self.census.has_room:
                self._blank, self._mechanism_run = self._claim
            terms, pool = yield from aggregate_on_tree(
                tree, self._unmasked_terms, AggregationTerms(self._blank.fallback)
            )
            roll_call = replace(roll_call, pool=pool.sums, totals=terms)

        unchanged = highest == -negated_lowest
        if self._masked:
            roll_call, unchanged = yield from self._sum_private_terms(agent_config, roll_call)
        if renewal and unchanged and roll_call.members == renewal.members:
            proposal, method = renewal.proposal, "renewed"
        else:
            proposal = yield from self._mechanism_run.run_protocol(agent_config, roll_call)
            method = "computed"
        decision_id = f"{self._blank.number}.{agent_config.epoch}.{tree.root}.{int(token):012x}"
        self.prepared = prepared = self._prepare(
            proposal, id=decision_id, members=roll_call.members, method=method, roster=int(census.sums[0])
        )
        self.paused = True
        yield Say(kind="prepare")

        self.voted = True
        faults, verdict = yield from self._vote(roll_call, proposal, clocks)
        self.renewal = None if faults else ReusableResult(token, roll_call.members, self._inputs, proposal)
        self.outcome = replace(
            prepared,
            status="fallback" if faults else "confirmed",
            reason="; ".join(faults) or None,
            verdict=verdict,
        )

    def _sum_private_terms(
        self, agent_config: AgentConfig, roll_call: RollCall
    ) -> Generator[Say, Heard, tuple[RollCall, bool]]:
        """Complete the roll call with a masked sum. Also return whether all participants can renew the same
        result. A token in the clear would show the neighbours when this member's input has changed.
        """
        tree = yield from elect_masked_tree(replace(agent_config, rules=self._config.rules))
        token = self.renewal.token if self.renewal else 0.0
        terms, tokens = yield from aggregate_masked(
            tree, self._mechanism_run.terms, AggregationTerms((token,))
        )
        return replace(roll_call, totals=terms, masked_tree=tree), tokens.sums[0] == tree.agents * token

    def _check_participants(self, roll_call: RollCall, *, complete: bool) -> None:
        if roll_call.members < 2:
            raise NoDecision("no neighbour takes part")
        if self._config.fallback is None and not complete:
            raise NoDecision("a network without fallback shares needs every member and edge")
        if self.excess is not None:
            raise NoDecision(EXCESS_REASON + self.excess)

    def _prepare(self, proposal: Proposal, **fields: Any) -> Decision:
        if len(proposal.steps) != self._config.resource_count or any(steps < 0 for steps in proposal.steps):
            raise AgentError(f"the mechanism returned an invalid share of {proposal.steps} steps")
        share = tuple(map(self._config.steps_to_amount, proposal.steps))
        # A claimed share counts only once the vote has shown that the other devices have lowered theirs.
        fallback = self._without_claim[0].fallback
        return replace(
            self._blank,
            status="unconfirmed",
            reason="the outcome of the vote is unknown",
            share=share,
            limit=elementwise_minimum(share, fallback),
            price=tuple(map(float, proposal.price)),
            payment=proposal.payment,
            result=_json_round_trip(proposal.result),
            **fields,
        )

    def _vote(
        self, roll_call: RollCall, proposal: Proposal, clocks: AggregationTerms
    ) -> Generator[Say, Heard, tuple[list[str], dict[str, Any]]]:
        """Run the vote, and return any reasons to reject the decision together with the supporting
        measurements. All participants get the same result.
        """
        config = self._config
        vetoes = tuple(self.veto is veto for veto in VetoReason)
        assert roll_call.tree is not None
        if roll_call.masked_tree is None:
            terms, votes, clocks = yield from aggregate_on_tree(
                roll_call.tree, proposal.terms, AggregationTerms(proposal.steps, vetoes), clocks
            )
        else:
            (clocks,) = yield from aggregate_on_tree(roll_call.tree, clocks)
            try:
                terms, votes = yield from aggregate_masked(
                    roll_call.masked_tree, proposal.terms, AggregationTerms(proposal.steps, vetoes)
                )
            except NoDecision as error:
                return [str(error)], {}
        verdict = self._mechanism_run.verify_outcome(roll_call, terms)
        faults = [veto.value for veto, cast in zip(VetoReason, votes.maxima, strict=True) if cast]
        skew = max(0.0, sum(clocks.maxima))
        figures = {**verdict.figures, "clock_skew": skew}
        if config.resource_count:
            figures |= {
                "pool": roll_call.pool,
                "allocated": [config.steps_to_amount(steps) for steps in votes.sums],
            }
            if skew > config.guard / 2:
                faults.append(
                    f"the members' clocks differ by at least {skew:.3g} s, over half the guard time"
                )
            self.all_prepared = not faults
            if self._exceeds_capacity(votes.sums, roll_call.pool):
                faults.append("the shares exceed the sum of the participants' fallback shares")
        return [*faults, *verdict.faults], _json_round_trip(figures)

    def _exceeds_capacity(self, steps: Vector, pool: Vector) -> bool:
        return any(used > self._config.count_steps(amount) for used, amount in zip(steps, pool, strict=True))


def _json_round_trip(data: object) -> Any:
    """Return the data in the form that it will have when it is read back from the ledger. Tuples become
    lists.
    """
    return json.loads(json.dumps(data))
