"""Keep the range of an agent's scores from hiding its preferences, or say where it does."""

from __future__ import annotations

import itertools
import math
from collections.abc import Collection, Iterator, Sequence
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_name_list
from vicinal.mechanisms.apex._protocol.fixed_point import normalise_scores
from vicinal.mechanisms.apex._protocol.schema import TOTAL_RULE, list_counted_scores, typed_inputs
from vicinal.node._notice import Notice
from vicinal.topologies._sections.value_types import Uniform

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

# Impossible outcomes that still count get a notice beyond this factor, by plain choice.
_NOTICED_WIDENING = 100.0


def _measure_widening(scores: Sequence[float], impossible: Collection[int]) -> float:
    """Return the range of all scores divided by that of the possible outcomes, or 1 if those are tied."""
    possible = [score for k, score in enumerate(scores) if k not in impossible]
    width = max(possible, default=0.0) - min(possible, default=0.0)
    return (max(scores) - min(scores)) / width if width else 1.0


def list_scale_notices(loaded: LoadedScenario) -> Iterator[Notice]:
    """Yield a notice for given scores that become ties, and one for impossible outcomes that shrink them."""
    section = loaded.spec.environment
    is_sampled = isinstance(getattr(section, "scores", None), Uniform) and not getattr(section, "file", None)
    if is_sampled or getattr(loaded.spec.mechanism, "rule", TOTAL_RULE) == TOTAL_RULE:
        return
    ties, shrunk = {}, []
    for agent, own in typed_inputs(loaded.private).items():
        scores = list_counted_scores(own)
        if "alone" in own:
            scores.append(own["alone"])
        closed = [k for k, places in enumerate(own.get("capacities", ())) if not places]
        impossible = {*own.get("excluded", ()), *closed}
        if tie := _find_new_tie(scores, impossible):
            ties[agent] = tie
        if _measure_widening(scores, impossible) > _NOTICED_WIDENING:
            shrunk.append(agent)
    if ties:
        low, high = next(iter(ties.values()))
        text = (
            f"environment.scores of {format_name_list(list(ties))}: different scores, such as {low!r} and "
            f"{high!r}, count as ties, because an agent's range has only about a million steps; move its "
            "highest and lowest scores closer to the others"
        )
        yield Notice("mechanism-caveat", text)
    if shrunk:
        text = (
            f"environment.scores of {format_name_list(shrunk)}: outcomes that cannot occur make the range "
            f"over {_NOTICED_WIDENING:g} times as wide, so the other scores weigh little; score those "
            "outcomes within the range of the others"
        )
        yield Notice("mechanism-caveat", text)


def _find_new_tie(scores: Sequence[float], impossible: Collection[int]) -> tuple[float, float] | None:
    """Return two scores that differ by more than rounding but get the same utility, or None."""
    pairs = enumerate(zip(scores, normalise_scores(scores), strict=True))
    ascending = sorted(pair for k, pair in pairs if k not in impossible)
    for (low, low_utility), (high, high_utility) in itertools.pairwise(ascending):
        if low_utility == high_utility and not math.isclose(low, high, rel_tol=1e-15):
            return low, high
    return None
