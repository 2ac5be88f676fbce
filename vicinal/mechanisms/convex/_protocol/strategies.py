"""The strategy of misreporting costs."""

from vicinal.interface.strategies.strategy import Strategy, require_positive_size


class OverstateCosts(Strategy):
    """Act as if all own costs were ``size`` times the true ones; size > 0, honest at 1."""

    honest = 1.0
    sizes = (0.8, 0.9, 1.0, 1.05, 1.1, 1.2, 1.5)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(require_positive_size(size), seed)


def claimed_cost_factor(strategy: Strategy | None) -> float:
    """Return the factor by which a strategy multiplies the agent's costs."""
    if isinstance(strategy, OverstateCosts):
        return strategy.size
    if strategy is None or type(strategy) is Strategy:
        return 1.0
    raise ValueError("the mechanism clearing supports only the strategy overstate")
