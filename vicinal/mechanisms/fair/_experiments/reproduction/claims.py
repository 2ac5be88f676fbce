"""Compare the values published in sections 5.2, 5.6 and 5.7 of Sinha's thesis with the computed ones."""

import itertools
import math
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from vicinal.interface.reproduction import Claim
from vicinal.mechanisms._reproductions import same_if
from vicinal.mechanisms.fair._evaluation.inequality import (
    coefficient_of_variation,
    gini_index,
    sample_standard_deviation,
)
from vicinal.mechanisms.fair._experiments.reproduction.data_points import (
    BELIEFS,
    GRID_RULES,
    HIGHS,
    HOUSEHOLDS,
    LIKELY,
    SHARERS,
)
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem
from vicinal.mechanisms.fair._protocol.bayesian_taxes import lowest_truthful_taxes
from vicinal.mechanisms.fair._protocol.beliefs import multinomial_type_counts
from vicinal.mechanisms.fair._protocol.dominant_taxes import find_untruthful_case, largest_truthful_eps
from vicinal.mechanisms.fair._protocol.outcome_rules import clarke_outcome, posted_price_outcome

if TYPE_CHECKING:
    from vicinal.mechanisms.fair._experiments.reproduction.data_points import (
        FairnessPoint,
        IncentiveMarginPoint,
    )

TRUNCATION_NOTE = "some published values are truncated, so one unit in the last digit is allowed"
ERRATA_PAGE = "docs/design/errata.md"


def compare_with_thesis(
    points: Sequence[FairnessPoint], rooms: Sequence[IncentiveMarginPoint]
) -> list[Claim]:
    """Compare each published result with the computed one, in the order of Sinha's thesis."""
    return [
        *_compare_table_2(points),
        *_compare_figure_16(points),
        *_compare_figure_17(rooms),
        *_compare_figure_18(points),
        *_compare_tax_deviations(),
    ]


def compare_published_number(where: str, claim: str, published: str, ours: float, note: str = "") -> Claim:
    """Compare the computed value ``ours`` with a published number, allowing one unit in its last digit."""
    digits = len(published.rstrip(" %").partition(".")[2])
    unit = 10.0**-digits
    same = abs(ours - float(published.rstrip(" %"))) < unit
    text = f"{ours:.{digits + 2}f}" + (" %" if published.endswith("%") else "")
    return Claim(where, claim, published, text, same_if(same), note or TRUNCATION_NOTE)


def _compare_table_2(points: Sequence[FairnessPoint]) -> Iterator[Claim]:
    (point,) = (p for p in points if p.mechanism == "clarke")
    valuations = point.share_values()
    rows = (
        ("share", point.expand_to_agents(point.shares), ("1.477", "0.100", "0.4152", "175 %", "53 %")),
        ("valuation", valuations, ("21.608", "0.498", "6.36", "244 %", "74 %")),
        ("VCG tax", point.expand_to_agents(point.taxes), ("21.01", "1.43", "5.90", "174 %", "53 %")),
    )
    for name, values, (high, low, spread, relative, index) in rows:
        yield compare_published_number("Table 2", f"{name}: high type", high, values[0])
        yield compare_published_number("Table 2", f"{name}: low type", low, values[-1])
        yield compare_published_number("Table 2", f"{name}: sigma", spread, sample_standard_deviation(values))
        yield compare_published_number(
            "Table 2", f"{name}: sigma/mu", relative, 100.0 * coefficient_of_variation(values)
        )
        yield compare_published_number(
            "Table 2", f"{name}: Gini", index, 100.0 * gini_index(values, corrected=True)
        )


def _compare_figure_16(points: Sequence[FairnessPoint]) -> Iterator[Claim]:
    linear = SharingProblem("linear", (0.75, 1.0))
    limit = largest_truthful_eps(linear, SHARERS) or math.nan
    yield compare_published_number("Fig. 16", "eps_max, in the text", "14", limit)
    formula = 0.5 * (51 / 1.75 + 0.75**2 / (1.75 * 49))
    fails = find_untruthful_case(linear.with_fairness(formula), SHARERS) is not None
    yield Claim(
        "Fig. 16",
        "eps_max, by (5.20)",
        f"{formula:.4f}",
        f"{limit:.4f}",
        "differs" if fails else "same",
        f"no taxes are truthful at the value of the published formula: {ERRATA_PAGE}",
        known=True,
    )
    for high in HIGHS:
        curve = sorted(
            (p.eps, gini_index(p.share_values())) for p in points if (p.valuation, p.high) == ("linear", high)
        )
        first, last = curve[0][1], curve[-1][1]
        falls = all(b <= a + 1e-12 for (_, a), (_, b) in itertools.pairwise(curve))
        text = f"{first:.2f} to {last:.3f}"
        yield Claim("Fig. 16", f"Gini falls with eps, m = {high}", "falls", text, same_if(falls))


def _compare_figure_17(margins: Sequence[IncentiveMarginPoint]) -> Iterator[Claim]:
    alone = max(r.eps for r in margins if all(s.alone > 0.0 for s in margins if s.eps <= r.eps))
    yield compare_published_number(
        "Fig. 17", "H > 0 up to", "0.025", alone, f"without the supplier in the sum: {ERRATA_PAGE}"
    )
    together = max((r.eps for r in margins if r.with_supplier > 0.0), default=0.0)
    yield Claim(
        "Fig. 17",
        "H is stricter than A by nearly ten",
        "0.025, 0.2",
        f"{together:.4f}, 0.2",
        "differs" if together > 0.1 else "same",
        f"the supplier's cost belongs in the sum, and closes the gap: {ERRATA_PAGE}",
        known=True,
    )
    room = max(r.eps for r in margins if r.room > 0.0)
    yield compare_published_number(
        "Fig. 17",
        "A > 0 up to",
        "0.2",
        room,
        f"beyond this value the shares do not depend on types: {ERRATA_PAGE}",
    )


def _compare_figure_18(points: Sequence[FairnessPoint]) -> Iterator[Claim]:
    grid = {p.eps: p for p in points if (p.mechanism, p.valuation) == ("fair", "grid")}
    for eps, published in ((0.0, "73 %"), (0.025, "55 %"), (0.2, "15 %")):
        yield compare_published_number(
            "Fig. 18", f"Gini at eps = {eps:g}", published, 100.0 * gini_index(grid[eps].share_values())
        )
    spread = [sample_standard_deviation(grid[eps].share_values()) for eps in sorted(grid)]
    falls = all(b <= a + 1e-12 for a, b in itertools.pairwise(spread))
    text = f"{spread[0]:.2f} to {spread[-1]:.2f}"
    yield Claim("Fig. 18", "sigma falls with eps", "falls", text, same_if(falls))


def _compare_tax_deviations() -> Iterator[Claim]:
    """Compare the standard deviations of taxes with those in section 5.7 of Sinha's thesis. Only the value
    for VCG taxes can be reproduced.
    """
    grid = SharingProblem("grid", (5.0, 15.0), cost=0.3, minimum=0.1)
    spread = math.fsum(
        p * sample_standard_deviation([t[1]] * n[1] + [t[0]] * n[0])
        for n, p in multinomial_type_counts((0.9, 0.1), HOUSEHOLDS).items()
        for t in (clarke_outcome(GRID_RULES, n).taxes,)
    )
    yield compare_published_number("section 7", "sigma of VCG taxes, mean", "6", spread)
    note_on_solutions = (
        f"the printed program has many solutions, and sigma depends on which one is taken: {ERRATA_PAGE}"
    )
    for eps, published in ((0.0, "0.51"), (0.025, "0.26"), (0.2, "0.026")):
        low, high = lowest_truthful_taxes(grid.with_fairness(eps), BELIEFS, HOUSEHOLDS, 0.0)
        computed = sample_standard_deviation([high] * LIKELY + [low] * (HOUSEHOLDS - LIKELY))
        text = f"{computed:.3f}"
        yield Claim(
            "section 7",
            f"sigma of taxes, eps = {eps:g}",
            published,
            text,
            "differs",
            note_on_solutions,
            known=True,
        )
    taxes = posted_price_outcome(GRID_RULES, (HOUSEHOLDS - LIKELY, LIKELY)).taxes
    computed = sample_standard_deviation([taxes[1]] * LIKELY + [taxes[0]] * (HOUSEHOLDS - LIKELY))
    note = f"0.597 is the standard deviation of the allocations at that price: {ERRATA_PAGE}"
    yield Claim(
        "section 7", "sigma of peak-price taxes", "0.59", f"{computed:.2f}", "differs", note, known=True
    )
