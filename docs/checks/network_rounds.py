"""Count the steps that each price rule takes on the bundled networks, starting from price 1.

    python docs/checks/network_rounds.py

For each scenario and rule, the script prints the step after which max |x_i - x_i*| / max x* stays below 1e-2,
1e-4 and 1e-6, the step in which each accuracy is proved, and the largest regret at steps 0, 5, 20 and 40. It
also runs the naive iteration and prints each agent's gain from understating its demand.
"""

from __future__ import annotations

import itertools
import sys

from vicinal.mechanisms.network._evaluation import naive_prices, outcome_measures
from vicinal.mechanisms.network._evaluation.central_run import CentralIteration, run_centrally
from vicinal.mechanisms.network._evaluation.optimum import (
    NetworkOptimum,
    build_welfare_program,
    solve_welfare_program,
)
from vicinal.mechanisms.network._protocol.agent.protocol import build_local_problem
from vicinal.mechanisms.network._protocol.contracts.contract import group_quotes_by_link
from vicinal.mechanisms.network._protocol.prices import best_response
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.topologies import load_scenario

SCENARIOS = ("corn-5", "abilene-18", "nsfnet-24", "wireless-8", "microgrid-7", "multicast-9")
RULES = (
    PriceDynamics("padr"),
    PriceDynamics("fast"),
    PriceDynamics("fast", kappa=0.5),
    PriceDynamics("newton"),
    PriceDynamics("proved"),
    PriceDynamics("constant", gamma=0.03),
    PriceDynamics("constant", gamma=0.3),
    PriceDynamics("constant", gamma=3.0),
)
# The price rules for which regrets are computed.
SEARCHED = ("padr", "fast", "newton")
LIMIT = 3000
TOLERANCES = (1e-2, 1e-4, 1e-6)


def error(step: CentralIteration, optimum: NetworkOptimum) -> float:
    """Return the largest error of any agent's allocation, divided by the largest optimal allocation."""
    off = max(abs(step.shares[i].allocation - x) for i, x in optimum.allocation.items())
    return off / max(optimum.allocation.values())


def proved(step: CentralIteration, tolerance: float) -> bool:
    """Return whether this iteration's duality gap proves that every agent's share is within ``tolerance``
    of the optimum. The agents use the same test.
    """
    largest = max(share.allocation for share in step.shares.values())
    return all(
        c.proves_accuracy(step.gap, tolerance * largest / (1.0 + tolerance)) for c in step.claims.values()
    )


def main() -> None:
    """Print the tables."""
    out = sys.stdout.write
    for name in SCENARIOS:
        # Load the scenario with the price rule "newton", because that adds the routes to the agents' inputs.
        # The same contracts then serve for all price rules.
        parts = load_scenario(f"network-{name}", ["mechanism.prices=newton"]).parts("rounds")
        owns = {i: build_local_problem(part) for i, part in parts.items()}
        contracts = {i: own.contract for i, own in owns.items()}
        optimum = solve_welfare_program(
            build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
        )
        out(f"\n{name}\n")
        for dynamics in RULES:
            takers = {i: create_taker(own.contract, dynamics, own.routes) for i, own in owns.items()}
            late, certain, regrets = [0, 0, 0], [-1, -1, -1], {}
            for k, step in enumerate(itertools.islice(run_centrally(takers), LIMIT)):
                off = error(step, optimum)
                late = [k + 1 if off >= t else n for n, t in zip(late, TOLERANCES, strict=True)]
                certain = [
                    k if n < 0 and proved(step, t) else n for n, t in zip(certain, TOLERANCES, strict=True)
                ]
                if (
                    k in (0, 5, 20, 40)
                    and dynamics.rule in ("padr", "fast", "newton")
                    and dynamics.kappa == 1.0
                ):
                    regrets[k] = max(best_response.one_shot_regrets(contracts, step.tables).values())
                if off < 1e-10 and (min(certain) >= 0 or k > late[2] + 300):
                    break
            label = dynamics.rule + (f" {dynamics.gamma}" if dynamics.gamma else f" kappa={dynamics.kappa:g}")
            reached = "/".join(str(n) if n < LIMIT else "never" for n in late)
            shown = "/".join(str(n) if n >= 0 else "-" for n in certain)
            tail = "  regret " + ", ".join(f"{k}: {r:.1e}" for k, r in regrets.items()) if regrets else ""
            out(f"  {label:18} {reached:>18}   proved {shown:>14}{tail}\n")
        if name == "corn-5":
            _naive(contracts, optimum)


def _naive(contracts: dict, optimum: NetworkOptimum) -> None:
    out = sys.stdout.write
    for gamma in (0.1, 0.3, 1.0, 5.0):
        late = [0, 0, 0]
        for k, (_, demands) in enumerate(
            itertools.islice(naive_prices.iterate_dual_prices(contracts, gamma), LIMIT)
        ):
            off = max(abs(demands[i] - x) for i, x in optimum.allocation.items())
            off /= max(optimum.allocation.values())
            late = [k + 1 if off >= t else n for n, t in zip(late, TOLERANCES, strict=True)]
        out(f"  naive gamma={gamma:<6} {'/'.join(str(n) if n < LIMIT else 'never' for n in late):>18}\n")
    tables = group_quotes_by_link(outcome_measures.unicast_equilibrium_messages(contracts, optimum))
    for agent, contract in contracts.items():
        gains = []
        for report in (1.0, 0.7):
            rounds = naive_prices.iterate_dual_prices(contracts, 0.1, reports={agent: report})
            prices, demands = next(itertools.islice(rounds, 2000, None))
            gains.append(naive_prices.payoff_at_prices(contract, prices, demands))
        honest = best_response.payoff_given_quotes(contract, tables, 1e300)
        lie = best_response.best_quotes_for_demand(contract, tables, 1e300, 0.7 * tables["corn"][agent][0])
        lied = best_response.payoff_given_quotes(contract, tables, 1e300, lie)
        out(
            f"  {agent} says 0.7 of its demand: naive iteration {100 * (gains[1] / gains[0] - 1):+.1f} %, "
            f"mechanism {100 * (lied / honest - 1):+.1f} %\n"
        )


if __name__ == "__main__":
    main()
