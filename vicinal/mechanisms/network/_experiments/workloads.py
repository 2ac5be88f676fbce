"""Random network problems for ``vicinal simulate``, and the invariants that their runs must satisfy."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.interface.game import Workload
from vicinal.mechanisms.network._evaluation import outcome_measures
from vicinal.mechanisms.network._protocol.agent.local_problem import build_contract
from vicinal.mechanisms.network._protocol.agent.restriction import restrict_private_input
from vicinal.mechanisms.network._protocol.schema import (
    ResolvedLink,
    ValuationParameters,
    network_input,
    network_rules,
)
from vicinal.mechanisms.network._scenario.rules import (
    BALANCE_OPTIONS,
    MAX_STEP_BY_PRICE_RULE,
)

if TYPE_CHECKING:
    import random

    from vicinal._results.judge.simulated_run import MeasurementRounds
    from vicinal.mechanisms.network._protocol.agent.protocol import NetworkAgentResult
    from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
    from vicinal.mechanisms.network._protocol.contracts.multicast import MulticastContract
    from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

    Contracts = Mapping[AgentId, UnicastContract | MulticastContract | LinearContract]

# A run with 11 to 31 agents gets one of these iteration limits at random. Larger networks get two iterations,
# because simulating their faults is slow.
ITERATION_LIMITS = (2, 3, 4, 5, 12)


def sample_network_scenario(mechanism: str, graph: nx.DiGraph, rng: random.Random) -> dict[str, Any]:
    """Return a random scenario's sections. The agents that share a link are connected in ``graph``."""
    agents = sorted(graph)
    # The setting balance = "everywhere" needs at least five agents on every link.
    balances_everywhere = mechanism == "linear" and len(agents) >= 5 and rng.random() < 0.25
    links = _sample_links(graph, rng, large=balances_everywhere)
    price_rule = rng.choice(_list_price_rules(mechanism, len(agents)))
    families = ["log", "square-root", "alpha-fair", "exponential"]
    valuations = {i: _sample_valuation(rng.choice(families), rng) for i in agents}

    is_stepwise = price_rule in MAX_STEP_BY_PRICE_RULE
    may_sum_over_trees = mechanism != "multicast" and not is_stepwise
    settings: dict[str, Any] = {
        "name": mechanism,
        "balance": "everywhere" if balances_everywhere else rng.choice(BALANCE_OPTIONS[mechanism][:2]),
        "prices": price_rule,
    }
    if rng.random() < 0.5:  # otherwise the defaults choose both
        settings["exchange"] = "convergecast" if may_sum_over_trees and len(links) % 2 else "flood"
        settings["moves"] = 1 if is_stepwise else 1 + len(links) % 3

    groups: dict[str, tuple[str, ...]] = {}
    if mechanism == "multicast":
        groups = _split_into_multicast_groups(agents, links)
    elif mechanism == "linear" and not balances_everywhere:
        groups = _sample_public_good(graph, links, rng)
    return {
        "environment": {
            "kind": "network",
            "links": links,
            "groups": groups,
            "valuations": {"agents": valuations},
        },
        "mechanism": settings,
        "stopping": {"tolerance": 1e-2, "max_rounds": _sample_iteration_limit(len(agents), rng)},
    }


def _sample_links(graph: nx.DiGraph, rng: random.Random, *, large: bool) -> dict[str, ResolvedLink]:
    """Draw at least two links, until every agent uses one. ``large`` links have five users or more."""
    agents = sorted(graph)
    links: dict[str, ResolvedLink] = {}
    uncovered = set(agents)
    while uncovered or len(links) < 2:
        start = rng.choice(sorted(uncovered) or agents)
        size = rng.randint(5, 7) if large else rng.randint(2, 6)
        members = _random_connected_set(graph, start, size, rng)
        has_relay = not large and rng.random() < 0.25
        relays = _choose_relay(graph, members) if has_relay else []
        users = [i for i in members if i not in relays]
        links[f"l{len(links):02d}"] = {
            "capacity": round(rng.uniform(0.5, 1.0) * len(users), 3),
            "coefficients": {i: round(rng.uniform(0.5, 1.5), 3) for i in sorted(users)},
            "relays": relays,
        }
        uncovered -= set(users)
    return links


def _list_price_rules(mechanism: str, agents: int) -> tuple[str, ...]:
    """Return the price rules to choose from, with the default three times."""
    rules = ("fast", "fast", "fast", "padr", "proved", "strategic")
    if mechanism == "multicast" and agents > 10:
        return rules  # with one price per receiver and link, a Newton step takes seconds for 31 agents
    return (*rules, "newton")


def _sample_iteration_limit(agents: int, rng: random.Random) -> int:
    if agents <= 10:
        return rng.randint(4, 60)
    return rng.choice(ITERATION_LIMITS) if agents <= 31 else 2


def _split_into_multicast_groups(
    agents: Sequence[AgentId], links: Mapping[str, ResolvedLink]
) -> dict[str, tuple[str, ...]]:
    """Put the agents into two groups in turn. A link needs two groups, so if one would carry only one of
    them, return none: each agent is then its own group.
    """
    even = tuple(agents[0::2])
    for link in links.values():
        if len({i in even for i in link["coefficients"]}) < 2:
            return {}
    return {"even": even, "odd": tuple(agents[1::2])}


def _sample_public_good(
    graph: nx.DiGraph, links: Mapping[str, ResolvedLink], rng: random.Random
) -> dict[str, tuple[str, ...]]:
    """Return a group of two neighbours that share a public good, in half of the cases where some could."""
    pairs = _public_good_pairs(graph, links)
    if pairs and rng.random() < 0.5:
        return {"shared": rng.choice(pairs)}
    return {}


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


def _random_connected_set(graph: nx.DiGraph, start: str, size: int, rng: random.Random) -> list[str]:
    """Return a random connected set of up to ``size`` agents that contains ``start``."""
    members, border = [start], sorted(graph.successors(start))
    while border and len(members) < size:
        members.append(border.pop(rng.randrange(len(border))))
        border = sorted({j for i in members for j in graph.successors(i)} - set(members))
    return members


def _sample_valuation(family: str, rng: random.Random) -> ValuationParameters:
    parameters: ValuationParameters = {"family": family, "w": round(rng.uniform(2.0, 6.0), 3), "s": 1.0}
    return {**parameters, "alpha": 2.0} if family == "alpha-fair" else parameters


def find_violated_guarantees(
    configs: Mapping[AgentId, AgentConfig],
    results: Mapping[AgentId, NetworkAgentResult],
    records: MeasurementRounds,
) -> Iterator[str]:
    """Yield a message for each guarantee that a simulated run violates. Agents must agree on shared values,
    respect capacities in every round, and stop only with a proof or at their limit.
    """
    rules = network_rules(next(iter(configs.values())))
    contracts = {
        i: build_contract(i, rules, restrict_private_input(i, rules, network_input(config), configs))
        for i, config in configs.items()
    }
    first = next(iter(results.values()))
    for field in ("agents", "diameter", "depth", "steps", "factor", "gap", "satisfied"):
        if any(getattr(result, field) != getattr(first, field) for result in results.values()):
            yield f"the agents disagree on {field}"
    yield from _find_overloaded_rounds(contracts, records)
    if not first.satisfied and first.steps != rules["stopping"].get("max_rounds"):
        yield f"stopped without a proof after {first.steps} steps"


def _find_overloaded_rounds(contracts: Contracts, records: MeasurementRounds) -> Iterator[str]:
    """Yield a message for each round in which the allocations or the amounts in use exceed a capacity."""
    for quantity in ("allocation", "in_use"):
        for k, rows in enumerate(records):
            if len(rows) == len(contracts) and all(quantity in row for row in rows.values()):
                overload = outcome_measures.worst_overload(
                    contracts, {i: row[quantity] for i, row in rows.items()}
                )
                if overload > 0.0:
                    yield f"round {k}: {quantity} exceeds a capacity by {overload:.3g}"


def workloads_for(name: str) -> Mapping[str, Workload]:
    """Return the random test problem (workload) that ``vicinal simulate`` runs for this mechanism. There is
    only one, and it uses synchronous rounds.
    """
    workload = Workload(
        partial(sample_network_scenario, name),
        find_violated_guarantees,
        graph=lambda graph: graph.to_undirected().to_directed(),  # quotes go both ways
        directed=True,
        unconverged_checks=("reported-results", "feasibility", "proved gap"),
    )
    return {"rounds": workload}
