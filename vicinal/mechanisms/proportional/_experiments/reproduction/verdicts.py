"""Compare the published claims with the results of the runs."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from vicinal.interface.reproduction import Claim
from vicinal.mechanisms._reproductions import same_if
from vicinal.mechanisms.proportional._experiments.reproduction.cases import (
    PUBLISHED_MONOPSONY_RATIO,
    REFERENCE_ROUNDS,
)

if TYPE_CHECKING:
    from vicinal.mechanisms.proportional._experiments.reproduction.run_case import MarketRun

# The tolerance for the published worst-case welfare ratio with two suppliers, 0.588727.
TWO_SUPPLIER_TOLERANCE = 1e-6
# The tolerance for the published limit for many suppliers, 0.64, which the runs approximate with 100.
MANY_SUPPLIER_TOLERANCE = 1e-4
MONOPSONY_NOTE = (
    "the paper's number is the slope of the costs where the ratio is least, and not that ratio: with V(d) = "
    "d and C(s) = 0.7321 s²/2 it is (2 + √3)/(3√3) = 0.718234 for many suppliers; "
    "docs/design/errata.md"
)
THEOREM_6_NOTE = "not reproduced: the paper leaves the class of mechanisms to its full version"
SMOOTH_FAMILY_NOTE = "the price is raised to the power c, with quadratic costs; the paper has no such family"


def evaluate_claims(runs: Sequence[MarketRun]) -> list[Claim]:
    """Compare each published claim with the runs that test it, and return the verdicts."""
    return [
        *_competition_claims(runs),
        *_monopsony_claims(runs),
        *_cost_claims(runs),
        *_remaining_claims(runs),
        *_round_count_claims(runs),
    ]


def welfare_ratios_of_experiment(
    runs: Sequence[MarketRun], family: str, market: str | None = None
) -> dict[float, float]:
    """Return one experiment's ratios of equilibrium to optimal welfare, keyed by the parameter that it varies
    (such as the number of consumers).

    ``family`` names the experiment, and ``market`` optionally selects one of its markets.
    """
    return {run.at: run.ratio for run in runs if run.family == family and market in (None, run.market)}


def extrapolate_ratio(ratios: dict[float, float]) -> float:
    """Estimate the ratio of equilibrium to optimal welfare for infinitely many consumers.

    This extrapolates from the two largest markets in ``ratios``, assuming that the error with Q consumers is
    proportional to 1/(Q-1).
    """
    (q, first), (larger_q, second) = sorted(ratios.items())[-2:]
    return ((larger_q - 1) * second - (q - 1) * first) / (larger_q - q)


def _competition_claims(runs: Sequence[MarketRun]) -> Iterator[Claim]:
    ratios_by_suppliers = {r: welfare_ratios_of_experiment(runs, "worst", f"R = {r}") for r in (2, 10, 100)}
    ratios_by_suppliers = {r: ratios for r, ratios in ratios_by_suppliers.items() if len(ratios) > 1}
    for r, source, printed, value, tolerance in (
        (2, "Corollary 1", "0.588727", 0.588727, TWO_SUPPLIER_TOLERANCE),
        (100, "Corollary 2", "0.64, R → ∞", 0.64, MANY_SUPPLIER_TOLERANCE),
    ):
        if r in ratios_by_suppliers:
            least, q = extrapolate_ratio(ratios_by_suppliers[r]), max(ratios_by_suppliers[r])
            ours = f"{least:.6f}, R = {r} ({ratios_by_suppliers[r][q]:.6f} at Q = {q:g})"
            same = abs(least - value) <= tolerance
            yield Claim(source, "worst ratio", printed, ours, same_if(same))
    if len(ratios_by_suppliers) > 1:
        limits = [extrapolate_ratio(ratios) for ratios in ratios_by_suppliers.values()]
        ours = " < ".join(f"{x:.4f}" for x in limits)
        verdict = same_if(limits == sorted(limits))
        yield Claim("Section 3", "more suppliers waste less", "rises with R", ours, verdict)
        falling = all(
            list(ratios.values()) == sorted(ratios.values(), reverse=True)
            for ratios in ratios_by_suppliers.values()
        )
        ours = (
            " > ".join(f"{x:.4f}" for x in ratios_by_suppliers[2].values())
            if 2 in ratios_by_suppliers
            else "falls"
        )
        yield Claim("", "more consumers waste more", "falls with Q", ours, same_if(falling))


def _monopsony_claims(runs: Sequence[MarketRun]) -> Iterator[Claim]:
    least = min((run for run in runs if run.family == "monopsony" and run.suppliers >= 1000), default=None,
                key=lambda run: run.ratio)  # fmt: skip
    published = ("Corollary 3", "worst ratio, Q = 1", f"{PUBLISHED_MONOPSONY_RATIO:.4f}")
    if least is None:
        yield Claim(*published, "", "open", "needs 1000 suppliers")
        return
    ours = f"{least.ratio:.6f}, R = {least.suppliers}"
    same = least.ratio >= PUBLISHED_MONOPSONY_RATIO - 5e-5
    note = "" if same else MONOPSONY_NOTE
    yield Claim(*published, ours, same_if(same), note, known=not same)


def _cost_claims(runs: Sequence[MarketRun]) -> Iterator[Claim]:
    if len(monomial := welfare_ratios_of_experiment(runs, "monomial")) > 1:
        scaled = [d * d * ratio for d, ratio in sorted(monomial.items())]
        ours = ", ".join(f"{ratio:.3f}" for ratio in monomial.values())
        verdict = same_if(scaled == sorted(scaled))
        statement = f"costs s^(1+1/d), d = {min(monomial):g} to {max(monomial):g}"
        yield Claim("Corollary 4", statement, "Ω(1/d²)", ours, verdict, "d² times the ratio rises with d")
    if linear := welfare_ratios_of_experiment(runs, "linear"):
        ours = ", ".join(f"{ratio:.3f}" for ratio in linear.values())
        near = all(abs(ratio - (1.0 - slope)) < 0.01 for slope, ratio in linear.items())
        note = f"slopes {', '.join(f'{slope:g}' for slope in linear)}: the ratio is 1 minus the slope"
        yield Claim("Section 3", "linear costs", "0", f"{ours} → 0", same_if(near), note)


def _remaining_claims(runs: Sequence[MarketRun]) -> Iterator[Claim]:
    for run in runs:
        if run.family == "price takers":
            verdict = same_if(abs(run.ratio - 1.0) < 1e-9)
            yield Claim("Theorem 1", "price takers reach the optimum", "1", f"{run.ratio:.9f}", verdict)
    prices: dict[str, list[float]] = {}
    for run in runs:
        if run.family == "rounds":
            prices.setdefault(run.market, []).append(run.price)
    if repeated_prices := [market_prices for market_prices in prices.values() if len(market_prices) > 1]:
        spread = max(max(market_prices) / min(market_prices) - 1.0 for market_prices in repeated_prices)
        ours = f"{len(repeated_prices)} markets, prices within {spread:.0e}"
        verdict = same_if(spread < 1e-8)
        yield Claim("Theorem 2", "one equilibrium, whatever the dynamics", "unique", ours, verdict)
    if len(smooth := welfare_ratios_of_experiment(runs, "smooth")) > 1:
        ours = ", ".join(f"{ratio:.3f}" for ratio in smooth.values())
        best = max(smooth, key=lambda c: smooth[c]) == 1.0
        statement = f"proportional is best, c = {min(smooth):g} to {max(smooth):g}"
        yield Claim(
            "Other prices", statement, "c = 1", ours, same_if(best), SMOOTH_FAMILY_NOTE, own_reference=True
        )
    yield Claim("Theorem 6", "proportional is best in its class", "yes", "", "open", THEOREM_6_NOTE)


def _round_count_claims(runs: Sequence[MarketRun]) -> Iterator[Claim]:
    """Check that the runs need at most 10 % more rounds than a centralised simulation of the same markets."""
    for dynamics in ("posting", "sequential", "damped"):
        runs_by_market = {
            run.market: run for run in runs if run.family == "rounds" and run.dynamics == dynamics
        }
        if not runs_by_market:
            continue
        targets = {name: REFERENCE_ROUNDS[name][dynamics] or 0 for name in runs_by_market}
        near = all(
            run.reached is not None and run.reached <= 1.1 * targets[name]
            for name, run in runs_by_market.items()
        )
        expected = ", ".join(map(str, targets.values()))
        ours = ", ".join(str(run.reached) for run in runs_by_market.values())
        note = f"simulated without agents; markets: {'; '.join(REFERENCE_ROUNDS)}"
        yield Claim("Rounds", dynamics, expected, ours, same_if(near), note, own_reference=True)
