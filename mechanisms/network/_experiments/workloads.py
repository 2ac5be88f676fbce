"""Random network problems for ``vicinal simulate``, and the invariants that their runs must satisfy."""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING, Any, cast

import networkx as nx

from vicinal.interface.game import Workload
from vicinal.mechanisms.network._evaluation import outcome_measures
from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program, solve_welfare_program
from vicinal.mechanisms.network._protocol.agent.local_problem import build_contract
from vicinal.mechanisms.network._protocol.agent.restriction import restrict_private_input
from vicinal.mechanisms.network._protocol.contracts.contract import AllocationAndTax
from vicinal.mechanisms.network._protocol.schema import (
    NetworkRules,
    ResolvedLink,
    ValuationParameters,
    network_input,
    network_rules,
)
from vicinal.mechanisms.network._scenario import link_network
from vicinal.mechanisms.network._scenario.rules import BALANCE_OPTIONS, MAX_STEP_BY_PRICE_RULE
from vicinal.mechanisms.network._scenario.sections import LinkEnvironmentSection, LinkMechanismSection
from vicinal.runner._judge.simulated_run import MeasurementRounds, find_tax_sum_errors

if TYPE_CHECKING:
    import random
    from collections.abc import Iterator, Mapping, Sequence

    from vicinal.mechanisms.network._protocol.agent.protocol import NetworkAgentResult
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

# A run with 11 to 31 agents gets one of these iteration limits at random. Larger networks get two iterations,
# because simulating their faults is slow.
ITERATION_LIMITS = (2, 3, 4, 5, 12)

PrivateInputsByAgent = dict[str, dict[str, Any]]


def sample_network_problem(
    mechanism: str, graph: nx.DiGraph, rng: random.Random
) -> tuple[dict[str, Any], PrivateInputsByAgent]:
    """Generate a random network problem, and return its public rules and each agent's private input. The
    agents that share a link are connected in ``graph``.

    In a directed graph all agents are on every link, because subgraphs need not be strongly connected.
    """
    agents = sorted(graph)
    both = all(graph.has_edge(j, i) for i, j in graph.edges)
    links: dict[str, ResolvedLink] = {}
    uncovered = set(agents)
    # The setting balance = "everywhere" needs at least five agents on every link.
    everywhere = mechanism == "linear" and len(agents) >= 5 and rng.random() < 0.25
    while uncovered or len(links) < 2:
        start = rng.choice(sorted(uncovered) or agents)
        size = rng.randint(5, 7) if everywhere else rng.randint(2, 6)
        members = _random_connected_set(graph, start, size, rng) if both else agents
        relays = _choose_relay(graph, members) if both and not everywhere and rng.random() < 0.25 else []
        members = [i for i in members if i not in relays]
        links[f"l{len(links):02d}"] = {
            "capacity": round(rng.uniform(0.5, 1.0) * len(members), 3),
            "coefficients": {i: round(rng.uniform(0.5, 1.5), 3) for i in sorted(members)},
            "relays": relays,
        }
        uncovered -= set(members)
    groups: dict[str, tuple[str, ...]] = {}
    if mechanism == "multicast":
        groups = {
            k: tuple(i for n, i in enumerate(agents) if n % 2 == r) for r, k in enumerate(("even", "odd"))
        }
        if any(len({i in groups["even"] for i in link["coefficients"]}) < 2 for link in links.values()):
            groups = {}  # a link needs two multicast groups, so give each agent its own group
    small = len(agents) <= 10
    # Avoid the price rule "newton" in large multicast problems. They have one price per receiver and link, so
    # a Newton step takes seconds with 31 agents.
    newton = ("newton",) if small or mechanism != "multicast" else ()
    spec = LinkMechanismSection(
        name=mechanism,  # type: ignore[arg-type]
        prices=rng.choice(("fast", "fast", "fast", "padr", "proved", "strategic", *newton)),
    )
    stepwise = spec.prices in MAX_STEP_BY_PRICE_RULE
    families = ["log", "square-root", "alpha-fair", "exponential"]
    values = {i: _sample_valuation(rng.choice(families), rng) for i in agents}
    rules = {
        "mechanism": mechanism,
        "balance": "everywhere" if everywhere else rng.choice(BALANCE_OPTIONS[mechanism][:2]),
        "eta": 0.02,
        "xi": 0.02,
        "zeta": 1.0,
        # Sum along trees (convergecast) only if the graph's edges go in both directions.
        "exchange": "convergecast"
        if mechanism != "multicast" and both and not stepwise and len(links) % 2
        else "flood",
        "dynamics": {
            "rule": spec.prices,
            "kappa": 1.0,
            "gamma": None,
            "start": 1.0,
            "moves": 1 if stepwise else 1 + len(links) % 3,
        },
        "stopping": {
            "rule": "proof",
            "tolerance": 1e-2,
            "scale": None,
            "max_rounds": rng.randint(4, 60)
            if small
            else (rng.choice(ITERATION_LIMITS) if len(agents) <= 31 else 2),
        },
    }
    shares = mechanism == "linear" and both and not everywhere
    if shares and (pairs := _public_good_pairs(graph, links)) and rng.random() < 0.5:
        groups = {"shared": rng.choice(pairs)}
    network = link_network.LinkNetwork(links, groups, tuple(agents))
    return rules, cast(
        "PrivateInputsByAgent",
        link_network.private_inputs_from_network(
            network, LinkEnvironmentSection(kind="network"), spec, values
        ),
    )


def _choose_relay(graph: nx.DiGraph, members: Sequence[AgentId]) -> list[AgentId]:
    """Choose an agent to forward a link's messages: the first of ``members`` whose removal would disconnect
    the others. Return it in a list, which is empty if there is no such agent.
    """
    for i in sorted(members):
        others = set(members) - {i}
        if len(others) > 1 and not nx.is_strongly_connected(graph.subgraph(others)):
            return [i]
    return []


def _public_good_pairs(graph: nx.DiGraph, links: Mapping[str, ResolvedLink]) -> list[tuple[str, str]]:
    """Return the pairs of neighbouring agents that may share a public good. A pair qualifies if every link
    that either agent uses also has a user outside the pair.
    """
    rows = [set(link["coefficients"]) for link in links.values()]
    return [
        (i, j) for i, j in sorted(graph.edges) if i < j and all(row - {i, j} for row in rows if row & {i, j})
    ]


SAMPLERS = {name: partial(sample_network_problem, name) for name in ("unicast", "multicast", "linear")}


def _random_connected_set(graph: nx.DiGraph, start: str, size: int, rng: random.Random) -> list[str]:
    """Return a random connected set of up to ``size`` agents that contains ``start``."""
    members, border = [start], sorted(graph.successors(start))
    while border and len(members) < size:
        members.append(border.pop(rng.randrange(len(border))))
        border = sorted({j for i in members for j in graph.successors(i)} - set(members))
    return members


def _sample_valuation(family: str, rng: random.Random) -> ValuationParameters:
    own: ValuationParameters = {"family": family, "w": round(rng.uniform(2.0, 6.0), 3), "s": 1.0}
    return {**own, "alpha": 2.0} if family == "alpha-fair" else own


def find_violated_guarantees(
    parts: Mapping[AgentId, AgentConfig],
    results: Mapping[AgentId, NetworkAgentResult],
    records: MeasurementRounds,
) -> Iterator[str]:
    """Yield a message for each guarantee that a simulated run violates. Agents must agree on shared values,
    respect capacities in every round, balance their taxes, and be as accurate as they claim.
    """
    rules = network_rules(next(iter(parts.values())))
    contracts = {
        i: build_contract(i, rules, restrict_private_input(i, rules, network_input(part), parts))
        for i, part in parts.items()
    }
    first = next(iter(results.values()))
    for fact in ("agents", "diameter", "depth", "steps", "factor", "gap", "satisfied"):
        if any(getattr(result, fact) != getattr(first, fact) for result in results.values()):
            yield f"the agents disagree on {fact}"
    amounts = {i: result.allocation for i, result in results.items()}
    for what in ("allocation", "in_use"):
        for k, rows in enumerate(records):
            if len(rows) == len(parts) and all(what in row for row in rows.values()):
                over = outcome_measures.worst_overload(contracts, {i: row[what] for i, row in rows.items()})
                if over > 0.0:
                    yield f"round {k}: {what} exceeds a capacity by {over:.3g}"
    if outcome_measures.worst_overload(contracts, amounts) > 0.0:
        yield f"the result exceeds a capacity by {outcome_measures.worst_overload(contracts, amounts):.3g}"
    yield from find_tax_sum_errors([result.tax for result in results.values()])
    yield from _find_tax_imbalance(rules, results)
    if len(parts) > 31:
        return  # skip the accuracy check, because computing the optimum would take too long
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    missing = optimum.welfare - math.fsum(c.valuation.value(amounts[i]) for i, c in contracts.items())
    if missing > first.gap + 1e-11 * abs(optimum.welfare):
        yield f"welfare {missing:.3g} below the optimum, but the proved bound is {first.gap:.3g}"
    if first.satisfied:
        largest = max(optimum.allocation.values())
        off = max(abs(x - optimum.allocation[i]) for i, x in amounts.items()) / largest
        if off > rules["stopping"]["tolerance"]:
            yield f"an accuracy of {rules['stopping']['tolerance']:g} was proved, but the error is {off:.3g}"
    elif first.steps != rules["stopping"]["max_rounds"]:
        yield f"stopped without a proof after {first.steps} steps"


def _find_tax_imbalance(rules: NetworkRules, results: Mapping[AgentId, NetworkAgentResult]) -> Iterator[str]:
    """Yield an error message if the run's settings require taxes to sum to zero and they do not.

    This must hold even before convergence, because all members of a link quote the same price.
    """
    if rules["balance"] == "weak":
        return
    if rules["balance"] == "equilibrium" and not results[min(results)].satisfied:
        return  # Skip the check: before convergence, penalties for unused capacity are not refunded.
    if rules["dynamics"]["rule"] == "strategic":
        return  # skip the check, because strategic agents propose different prices for the same link
    shares = {i: AllocationAndTax(result.allocation, result.tax) for i, result in results.items()}
    off = outcome_measures.relative_budget_imbalance(
        shares, {i: result.price for i, result in results.items()}
    )
    if off > outcome_measures.BALANCE_TOLERANCE:
        yield f"taxes add up to {outcome_measures.tax_sums(shares)[0]:.3g}, a relative imbalance of {off:.3g}"


def workloads_for(name: str) -> Mapping[str, Workload]:
    """Return the random test problem (workload) that ``vicinal simulate`` runs for this mechanism. There is
    only one, and it uses synchronous rounds.
    """
    return {"rounds": Workload(SAMPLERS[name], find_violated_guarantees, directed=True)}
