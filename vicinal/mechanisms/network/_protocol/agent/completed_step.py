"""The outcome of one iteration of a network mechanism, and its format in snapshots."""

from dataclasses import dataclass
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


def unpack_step(contract: NetworkContract, values: tuple[Any, ...] | None) -> CompletedStep | None:
    """Invert ``pack_step``. The agent uses the valuation of ``contract`` in its accuracy proofs."""
    if values is None:
        return None
    share, demand, quotes, factor, (price, ideal, x), *rest = values
    claim = GapContribution(contract.valuation, price, ideal, contract.highest, x, contract.corners)
    return CompletedStep(AllocationAndTax(*share), demand, dict(quotes), factor, claim, *rest)
