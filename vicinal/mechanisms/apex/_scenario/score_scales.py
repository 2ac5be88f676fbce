"""Say where the range of an agent's scores hides its preferences."""

import itertools
import math
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice
from vicinal.interface.errors import format_name_list
from vicinal.mechanisms.apex._protocol.fixed_point import normalise_scores
from vicinal.mechanisms.apex._protocol.schema import TOTAL_RULE, list_counted_scores, typed_inputs
from vicinal.topologies._sections.value_types import Uniform

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario


def list_scale_notices(loaded: LoadedScenario) -> Iterator[Notice]:
    """Yield a notice for given scores that become ties."""
    section = loaded.spec.environment
    is_sampled = isinstance(getattr(section, "scores", None), Uniform) and not getattr(section, "file", None)
    if is_sampled or getattr(loaded.spec.mechanism, "rule", TOTAL_RULE) == TOTAL_RULE:
        return
    ties = {}
    for agent, own in typed_inputs(loaded.private).items():
        scores = list_counted_scores(own)
        if "alone" in own:
            scores.append(own["alone"])
        if tie := _find_new_tie(scores):
            ties[agent] = tie
    if ties:
        low, high = next(iter(ties.values()))
        text = (
            f"environment.scores of {format_name_list(list(ties))}: different scores, such as {low!r} and "
            f"{high!r}, count as ties, because an agent's range has only about a million steps; move its "
            "highest and lowest scores closer to the others"
        )
        yield Notice("mechanism-caveat", text)


def _find_new_tie(scores: Sequence[float]) -> tuple[float, float] | None:
    """Return two scores that differ by more than rounding but get the same utility, or None."""
    ascending = sorted(zip(scores, normalise_scores(scores), strict=True))
    for (low, low_utility), (high, high_utility) in itertools.pairwise(ascending):
        if low_utility == high_utility and not math.isclose(low, high, rel_tol=1e-15):
            return low, high
    return None
