"""The outcome of one iteration of a network mechanism, and its formats for telemetry and snapshots."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.network._protocol.contracts.contract import NO_LIMIT, AllocationAndTax
from vicinal.mechanisms.network._protocol.prices.price_taker import GapContribution

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract, Quotes


@dataclass(frozen=True, slots=True)
class CompletedStep:
    """One agent's outcome of a finished iteration, and whether that outcome has been proved accurate.

    Attributes:
        share, demand, quotes, factor: the step's outcome, the agent's messages, and the common factor.
        claim: the data needed to derive the agent's accuracy from the duality gap.
        part: the agent's contribution to the duality gap.
        unsettled: the fraction of its payments that would not be redistributed.
        gap: the duality gap of the whole network; ``NO_LIMIT`` until it is known.
        proved: 1 if the gap proves the requested accuracy; strictly between 0 and 1 if only rounding error
            prevents the proof.
    """

    share: AllocationAndTax
    demand: float
    quotes: Quotes
    factor: float
    claim: GapContribution
    part: float
    unsettled: float
    gap: float = NO_LIMIT
    proved: float = 0.0


def with_duality_gap(played: CompletedStep, gap: float, proved: float) -> CompletedStep:
    """Return a copy of an iteration's outcome that records its duality gap and whether it was proved
    accurate.
    """
    return replace(played, gap=gap, proved=proved)


def iteration_telemetry(
    last: CompletedStep | None,
    in_use: float,
    residual: float,
    step: int,
    depth: int,
    agents: int,
    diameter: int,
) -> dict[str, float]:
    """Return the telemetry values to record at the start of an iteration. The first iteration records the
    size of the network; later ones record the allocation, tax and prices of the previous iteration.
    """
    if last is None:
        return {"N": float(agents), "diameter": float(diameter), "depth": float(depth), "in_use": in_use}
    rows = {
        "step": float(step - 1),
        "allocation": last.share.allocation,
        "in_use": in_use,
        "tax": last.share.tax,
        "demand": last.demand,
        "price": last.claim.price,
        "factor": last.factor,
        "gap_part": last.part,
        "residual": residual,
    }
    for name, quote in last.quotes.items():
        rows.update({f"quote.{name}.{k}": v for k, v in enumerate(quote)})
    return rows


def pack_step(played: CompletedStep | None) -> tuple[object, ...] | None:
    """Return an iteration's outcome as plain values for a snapshot."""
    if played is None:
        return None
    claim, share = played.claim, played.share
    return (
        (share.allocation, share.tax),
        played.demand,
        tuple(played.quotes.items()),
        played.factor,
        (claim.price, claim.ideal, claim.allocation),
        played.part,
        played.unsettled,
        played.gap,
        played.proved,
    )


def unpack_snapshot(contract: NetworkContract, resume: tuple[Any, ...]) -> tuple[Any, ...]:
    """Decode a snapshot so that an agent can resume. The outcomes of the last two iterations become
    ``CompletedStep`` objects; the other values are unchanged.

    Args:
        contract: the contract whose valuation the agent uses in its accuracy proofs.
        resume: the snapshot.
    """
    *plain, last, before = resume

    def unpack_step(values: tuple[Any, ...] | None) -> CompletedStep | None:
        if values is None:
            return None
        share, demand, quotes, factor, (price, ideal, x), *rest = values
        claim = GapContribution(contract.valuation, price, ideal, contract.highest, x, contract.corners)
        return CompletedStep(AllocationAndTax(*share), demand, dict(quotes), factor, claim, *rest)

    return (*plain, unpack_step(last), unpack_step(before))
