"""The strategy of misreporting needs in the ``bandwidth`` environment."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, cast

from vicinal.interface.strategies import Strategy

if TYPE_CHECKING:
    from vicinal.mechanisms.trading._protocol.schema import BandwidthInput

    pass


class MisreportNeeds(Strategy):
    """Misreport needs: claim the first ``size`` additional links within reach, or omit links if ``size`` is
    negative; a whole number, honest at 0.
    """

    honest = 0.0
    sizes = (-1.0, 0.0, 1.0, 2.0, 3.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(size, seed)
        if size != int(size):
            raise ValueError(f"size {size:g}: expected a whole number of links")

    def claimed_needs(self, private: BandwidthInput) -> dict[str, str]:
        """Return the links that the agent claims to need, each mapped to the agent that manages it."""
        truth = dict(private["needs"])
        others = dict(private.get("reach", {}))
        size = int(self.size)
        if size < 0:
            return dict(sorted(truth.items())[: max(1, len(truth) + size)])
        return truth | dict(sorted(others.items())[:size])


def claimed_links(own: Mapping[str, object], strategy: Strategy | None) -> dict[str, str]:
    """Return the links that an agent claims, which are its true needs unless the strategy is
    ``MisreportNeeds``.
    """
    typed = cast("BandwidthInput", own)  # max-min sharing also calls this, with its own type of input
    return strategy.claimed_needs(typed) if isinstance(strategy, MisreportNeeds) else dict(typed["needs"])
