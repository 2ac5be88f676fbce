"""VCG payments in a standing network that pools its members' fallback shares. Each decision is a single run
in which a member's endowment is its fallback share.
"""

from collections.abc import Callable, Generator
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._standing.member.mechanism_interface import AggregationTerms, MechanismRun, OutcomeVerdict
from vicinal.mechanisms.vcg._protocol.settlement import FAILED_ELSEWHERE

if TYPE_CHECKING:
    from vicinal._standing.member.mechanism_interface import Proposal, RollCall
    from vicinal.mechanisms.vcg._protocol.settlement import VcgPayment
    from vicinal.node.protocol import AgentConfig, Heard, Say

    PaymentProtocol = Callable[[AgentConfig, RollCall, Proposal], Generator[Say, Heard, VcgPayment]]


class VcgBid(MechanismRun):
    """One member's run of a decision whose payments are VCG taxes.

    Args:
        market: its run of the market. The first sum of that run's proposal must be its payment.
        compute_payment: the protocol that computes its payment for the market's proposal.
        rule: "vcg" or "vcg-balanced".
    """

    def __init__(self, market: MechanismRun, compute_payment: PaymentProtocol, rule: str) -> None:
        self._market = market
        self._compute_payment = compute_payment
        self._rule = rule
        self.terms, self.fingerprint = market.terms, market.fingerprint

    def run_protocol(self, config: AgentConfig, roll_call: RollCall) -> Generator[Say, Heard, Proposal]:
        proposal = yield from self._market.run_protocol(config, roll_call)
        payment = yield from self._compute_payment(config, roll_call, proposal)
        failed = payment.failure is not None
        return replace(
            proposal,
            payment=payment.tax,
            terms=AggregationTerms(
                (payment.tax, *proposal.terms.sums[1:]),
                (*proposal.terms.maxima, float(failed), payment.imbalance),
            ),
            result={
                **(proposal.result or {}),
                "market_tax": proposal.payment,
                **({"stalled": payment.failure} if failed and payment.failure != FAILED_ELSEWHERE else {}),
            },
        )

    def verify_outcome(self, roll_call: RollCall, totals: AggregationTerms) -> OutcomeVerdict:
        *maxima, failed, imbalance = totals.maxima
        verdict = self._market.verify_outcome(roll_call, AggregationTerms(totals.sums, tuple(maxima)))
        faults = verdict.faults or (("a member could not compute its VCG tax",) if failed else ())
        # The figure "imbalance" is what the payments sum to, so a shared one needs another name.
        key = "imbalance" if self._rule == "vcg" else "shared_imbalance"
        return OutcomeVerdict(faults, {**verdict.figures, key: imbalance})
