"""The notice that a run's prices have not converged in time."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result


def describe_round_limit(result: Result, limit: int | None) -> Iterator[str]:
    """Yield a notice if the price rule "fast" has used up ``stopping.max_rounds``, which is ``limit``."""
    if limit is not None and result._is_unconverged and result.numbers.get("price_rule") == "fast":
        text = (
            f"the prices have not converged within stopping.max_rounds = {limit}. Raise that, or set "
            'mechanism.prices = "adaptive", which is faster if links have different units, '
            "or if a flow takes nearly all or nothing of a link"
        )
        yield Notice("round-limit", text)
