"""Check that a maxmin run reached the exact optimum and that no agent could gain by misreporting
its needs.
"""

import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from vicinal._base.amounts import format_amount
from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE
from vicinal.interface._judging.comparison import relative_error
from vicinal.interface._judging.missing_results import needs_all_results
from vicinal.interface.checks import DEVIATION, EFFICIENCY, FEASIBILITY, Check, measured, shown
from vicinal.mechanisms._unmet_conditions import report_first_unmet
from vicinal.mechanisms.maxmin._evaluation.claims import allocate_from_claims, collect_claims
from vicinal.mechanisms.maxmin._protocol.schema import typed_inputs, typed_results
from vicinal.mechanisms.trading._evaluation import optimum
from vicinal.mechanisms.trading._evaluation.judge import INFINITE_GAIN
from vicinal.mechanisms.trading._scenario.environment import BandwidthEnvironment

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.game import FinishedRun, Game
    from vicinal.mechanisms.maxmin._evaluation.claims import Reports

# The rounding error allowed when checking that the agents' shares of a link fit within its capacity.
CAPACITY_TOLERANCE = 1e-12
# The tolerance for progressive filling, whose repeated subtractions from capacities amplify rounding errors.
_FILLING_TOLERANCE = 1e-9


def evaluate_run(run: FinishedRun) -> dict[str, object]:
    """Compare the agents' allocations with the max-min optimum, separately in each connected component.

    Returns:
        allocation, optimal_allocation: agent -> [u_i], its bandwidth as reached, and at the optimum that the
            runner computes.
        off: the largest difference between a bandwidth and its optimum, in units of bandwidth.
        welfare, optimal_welfare: the smallest bandwidth as reached, and at the optimum that the runner
            computes.
        gain: the largest gain from reporting one link more or fewer, in units of bandwidth.
        overshoot: the largest relative excess over a supply.
        unmet_condition: an agent that no full link holds back; absent if there is none.
        dominant_shares: present under dominant resource fairness. Welfare is then the smallest dominant
            share, and ``off`` and ``gain`` are relative to each agent's own amount.

    Strategies:
        reported_links: reporter -> agent -> the links R_i that the reporter says the agent needs. In Plaut's
            Mechanism 1, each agent reports only its own. With ``truth = "nash"``, it reports those of all.
    """
    allocation: dict[str, list[float]] = {}
    optimal_allocation: dict[str, list[float]] = {}
    gain = overshoot = 0.0
    unmet = None
    for component in run.finished_components:
        game = run.game.among(component.agents)
        results = {i: typed_results(run.results)[i] for i in component.reported}
        amounts = {i: [float(r["allocation"][0])] for i, r in results.items() if r["allocation"]}
        optimal_amounts = optimum.optimal_bandwidths(game, -math.inf)
        allocation = allocation | amounts
        optimal_allocation = optimal_allocation | {i: [optimal_amounts[i]] for i in amounts}
        demands = optimum.demands_per_job(game)
        for link, supply in optimum.link_capacities(game.private).items():
            used = math.fsum(
                demands[i][link] * x[0] for i, x in amounts.items() if link in demands.get(i, ())
            )
            overshoot = max(overshoot, used / supply - 1.0)
        if not component.unheard:
            gain = max(gain, _max_gain_from_extra_link(game, collect_claims(results)))
            unmet = unmet or _find_agent_without_bottleneck(game, {i: x for i, (x,) in amounts.items()})
    served = [i for i, (x,) in optimal_allocation.items() if x]
    return {
        "allocation": allocation,
        "optimal_allocation": optimal_allocation,
        "off": max(
            (
                abs(_allocation_excess(run.game, x[0], optimal_allocation[i][0]))
                for i, x in allocation.items()
            ),
            default=0.0,
        ),
        "welfare": BandwidthEnvironment().welfare(run.game, {i: allocation[i] for i in served}),
        "optimal_welfare": BandwidthEnvironment().welfare(
            run.game, {i: optimal_allocation[i] for i in served}
        ),
        "gain": gain,
        "overshoot": overshoot,
        **report_first_unmet([unmet]),
        **({"dominant_shares": True} if "coefficients" in run.game.rules else {}),
    }


def _find_agent_without_bottleneck(game: Game, amounts: Mapping[str, float]) -> str | None:
    """Describe an agent that could get more without harming a poorer one, or return None.

    Under dominant resource fairness, each agent needs a full link on which nobody has a larger dominant
    share. Otherwise all amounts must be equal, and fill some link.
    """
    supplies = optimum.link_capacities(game.private)
    demands = {i: demand for i, demand in optimum.demands_per_job(game).items() if demand}
    has_coefficients = "coefficients" in game.rules
    loads = dict.fromkeys(supplies, 0.0)
    highest = dict.fromkeys(supplies, 0.0)
    shares = {}
    for i, demand in demands.items():
        fractions = {link: units * amounts[i] / supplies[link] for link, units in demand.items()}
        shares[i] = max(fractions.values()) if has_coefficients else amounts[i]
        for link, fraction in fractions.items():
            loads[link] += fraction
            highest[link] = max(highest[link], shares[i])
    full = {link for link, load in loads.items() if load >= 1.0 - OWN_SIZE_TOLERANCE}
    for i, demand in demands.items():
        bottlenecks = full.intersection(demand) if has_coefficients else full
        if not any(
            math.isclose(shares[i], highest[link], rel_tol=OWN_SIZE_TOLERANCE) for link in bottlenecks
        ):
            return f"no full link explains why {i} gets {format_amount(amounts[i])}"
    return None


def _allocation_excess(game: Game, amount: float, reference: float) -> float:
    """Return by how much an agent's allocation ``amount`` exceeds ``reference``.

    Under dominant resource fairness the difference is relative, because allocations then count jobs, whose
    size differs between agents.
    """
    if "coefficients" not in game.rules:
        return amount - reference
    return math.copysign(
        min(relative_error(amount - reference, reference), INFINITE_GAIN), amount - reference
    )


def _max_gain_from_extra_link(game: Game, reports: Reports) -> float:
    """Return the largest gain that any agent can make by claiming one link that it does not need.

    Omitting a needed link is not tried, because the agent's payoff would be 0.
    """
    private = typed_inputs(game.private)
    before = allocate_from_claims(game, reports)
    max_gain = 0.0
    capacities = optimum.link_capacities(game.private)
    for i, claims in reports.items():
        if not claims[i] >= private[i]["needs"].keys():
            continue  # this agent cannot gain, because it needs a link whose manager has left
        for link in private[i].get("reach", {}).keys() & capacities:
            after = allocate_from_claims(game, {**reports, i: {**claims, i: claims[i] | {link}}})
            max_gain = max(max_gain, _allocation_excess(game, after[i], before[i]))
    return max_gain


@needs_all_results(lower_bounds=[DEVIATION, FEASIBILITY])
def list_checks(found: Result) -> Iterator[Check]:
    """Yield the checks of optimality, truthfulness and feasibility."""
    group = "outcome against the planner's optimum"
    name = "least amount"
    limit = 0.0
    text = "largest |amount - optimum|; exact"
    if found.numbers.get("dominant_shares"):
        name = "least dominant share"
        limit = _FILLING_TOLERANCE
        text = "largest relative error of jobs under dominant resource fairness; only rounding is allowed"
    yield shown(name, found.welfare, f"{format_amount(found.optimal_welfare, 9)} at most", group=group)
    text += "; a full link must hold each agent back"
    yield measured(EFFICIENCY, found.off, limit, text, found.numbers.get("unmet_condition"), group=group)
    group = "guarantees"
    yield measured(
        DEVIATION,
        found.gain,
        limit,
        "largest gain from reporting one extra link; there must be none",
        group=group,
        statement="nobody gains by reporting one extra link",
    )
    yield measured(
        FEASIBILITY,
        found.overshoot,
        CAPACITY_TOLERANCE,
        "largest excess over a supply; only rounding is allowed",
        group=group,
    )
