"""A step of a network mechanism that is over: what is kept, recorded and judged of it."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.network.contracts.contract import FREE, Share
from vicinal.mechanisms.network.prices.taker import GapContribution

if TYPE_CHECKING:
    from vicinal.mechanisms.network.contracts.contract import NetworkContract, Quotes


@dataclass(frozen=True, slots=True)
class CompletedStep:
    """One finished step, as far as its proof has come.

    Attributes:
        share, demand, quotes, factor: of the step.
        claim: what its accuracy is held against.
        part: the agent's part of the duality gap.
        unsettled: the part of its payments that would go to nobody.
        gap: of the whole network; ``FREE`` while it is not known.
        proved: 1 if the gap proves the accuracy asked for; between 0 and 1 if rounding is all that keeps it
            from that.
    """

    share: Share
    demand: float
    quotes: Quotes
    factor: float
    claim: GapContribution
    part: float
    unsettled: float
    gap: float = FREE
    proved: float = 0.0


def judged(played: CompletedStep, gap: float, proved: float) -> CompletedStep:
    """The same step, now that the gap of the whole network is known."""
    return replace(played, gap=gap, proved=proved)


def measured(
    last: CompletedStep | None,
    in_use: float,
    residual: float,
    step: int,
    depth: int,
    agents: int,
    diameter: int,
) -> dict[str, float]:
    """What is recorded with the first message of a step: the facts of the run, then the step before."""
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


def packed_step(played: CompletedStep | None) -> tuple[Any, ...] | None:
    """As plain values, for a snapshot."""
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


def restored(contract: NetworkContract, resume: tuple[Any, ...]) -> tuple[Any, ...]:
    """A snapshot whose last two values, packed steps, are steps again.

    Args:
        contract: the side by which the agent makes its claims.
        resume: the snapshot.
    """
    *plain, last, before = resume

    def step(values: tuple[Any, ...] | None) -> CompletedStep | None:
        if values is None:
            return None
        share, demand, quotes, factor, (price, ideal, x), *rest = values
        claim = GapContribution(contract.valuation, price, ideal, contract.highest, x, contract.corners)
        return CompletedStep(Share(*share), demand, dict(quotes), factor, claim, *rest)

    return (*plain, step(last), step(before))
