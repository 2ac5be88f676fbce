"""Random goods problems for ``vicinal simulate``, and the properties that their results must have."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from vicinal._results.judge.simulated_run import find_wrong_counts
from vicinal.interface.game import Workload
from vicinal.mechanisms.game._schema import goods_rules

if TYPE_CHECKING:
    import random

    import networkx as nx

    from vicinal.interface.game import PrivateInput
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.mechanisms.game.outcome import AllocationResult
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

Sections = dict[str, Any]
Records = Sequence[Mapping[str, Mapping[str, float]]]


def workloads(name: str) -> Mapping[str, Workload]:
    """Return the synchronous and asynchronous workloads of the named mechanism."""
    sample = {"private-goods": _sample_private_goods, "public-goods": _sample_public_goods}[name]
    return {
        "rounds": Workload(
            sample, find_run_problems, directed=True, unconverged_checks=("reported-results",)
        ),
        "free": Workload(partial(sample, free=True), find_run_problems, directed=True, tick=0.05),
    }


def _sample_stopping_settings(agents: int, rng: random.Random) -> Sections:
    """Sample stopping settings that suit this number of agents."""
    stopping: Sections = {"tolerance": rng.choice((1e-1, 1e-2, 1e-3) if agents <= 10 else (0.3, 0.5))}
    if agents > 31:
        # Only small graphs run to convergence. A ring of 100 agents would need hundreds of rounds (its
        # contraction bound is 0.998), and a few rounds test the message handling just as well.
        stopping["max_rounds"] = rng.randint(5, 30)
    return stopping


def sample_problem(graph: nx.DiGraph, rng: random.Random, *, public: bool, may_search: bool) -> Sections:
    """Sample the environment and the utilities, and settings of the mechanism apart from its name.

    Half of the problems that ``may_search`` need the price search. The others get best responses.
    """
    n = len(graph)
    goods = rng.choice((1, 1, 2)) if n <= 31 else 1
    utilities = {i: _sample_quadratic_utility(goods, rng) for i in sorted(graph)}
    environment: Sections = {"kind": "public-goods", "features": goods, "floor": "none"}
    if not public:
        capacities = [round(rng.uniform(1.0, 2.0 * n), 3) for _ in range(goods)]
        environment = {"kind": "private-goods", "capacities": capacities, "floor": "none"}
    mechanism: Sections = {}
    family = "quadratic"
    if may_search and n <= 31 and rng.random() < 0.5:
        if public:
            mechanism["solver"] = "price-search"
        elif goods == 1 and rng.random() < 0.5:
            del environment["floor"]
            family = "log"
            utilities = {i: {"w": round(rng.uniform(1.0, 5.0), 3)} for i in utilities}
        else:  # with at_most, the ceilings leave a solution whoever departs
            environment |= {"floor": 0, "ceiling": round(rng.uniform(1.0, 4.0), 3), "at_most": True}
    else:
        if public and goods > 1 and rng.random() < 0.5:
            family = "quadratic-form"
            utilities = {i: _sample_non_separable_utility(goods, rng) for i in utilities}
        if n <= 10 and rng.random() < 1 / 3:
            mechanism["parameters"] = "eta"
            environment["eta"] = 25.0
    return {
        "environment": environment,
        "utilities": {"family": family, "agents": utilities},
        "mechanism": mechanism,
    }


def _sample_private_goods(graph: nx.DiGraph, rng: random.Random, *, free: bool = False) -> Sections:
    scenario = sample_problem(graph, rng, public=False, may_search=not free)
    scenario["mechanism"]["name"] = "private-goods"
    return scenario | {"stopping": _sample_stopping_settings(len(graph), rng)}


def _sample_public_goods(graph: nx.DiGraph, rng: random.Random, *, free: bool = False) -> Sections:
    scenario = sample_problem(graph, rng, public=True, may_search=not free)
    scenario["mechanism"]["name"] = "public-goods"
    scenario["stopping"] = _sample_stopping_settings(len(graph), rng)
    if not free and "solver" not in scenario["mechanism"]:
        dynamics = rng.choice(("cournot", "exponential", "k-period", "fictitious"))
        scenario["learning"] = {"dynamics": dynamics}
        if dynamics == "k-period":
            scenario["learning"]["k"] = rng.randint(1, 4)
        elif dynamics == "fictitious":
            # Limit the rounds, because fictitious play converges only at a polynomial rate.
            scenario["stopping"]["max_rounds"] = rng.randint(20, 60)
    return scenario


def _sample_quadratic_utility(goods: int, rng: random.Random) -> PrivateInput:
    return {
        "theta": [rng.uniform(-1.5, -0.4) for _ in range(goods)],
        "sigma": [rng.uniform(1.0, 20.0) for _ in range(goods)],
    }


def _sample_non_separable_utility(goods: int, rng: random.Random) -> PrivateInput:
    """Sample a non-separable quadratic utility with curvatures between 0.4 and 4."""
    couplings = [[rng.uniform(-0.4, 0.4) for _ in range(goods)] for _ in range(goods)]
    diagonal = [rng.uniform(-3.0, -1.2) for _ in range(goods)]
    return {
        "hessian": [
            [diagonal[k] if k == j else couplings[min(k, j)][max(k, j)] for j in range(goods)]
            for k in range(goods)
        ],
        "sigma": [rng.uniform(1.0, 20.0) for _ in range(goods)],
    }


def find_run_problems(
    configs: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, AllocationResult], records: Records
) -> Iterator[str]:
    """Describe what is wrong with the agents' counts, or with the way in which they have stopped."""
    first = next(iter(results.values()))
    yield from find_wrong_counts(configs, first.agents, first.diameter)
    yield from find_stopping_problems(configs, results, records, first.diameter)


def find_stopping_problems(
    configs: Mapping[AgentId, AgentConfig],
    results: Mapping[AgentId, AllocationResult],
    records: Records,
    hops: int,
) -> Iterator[str]:
    """Yield a message unless the agents have stopped together, and after converging or at their limit."""
    config, first = next(iter(configs.values())), next(iter(results.values()))
    rules = goods_rules(config.rules)
    for field in ("agents", "diameter", "stopped" if config.free else "play_rounds"):
        if any(getattr(result, field) != getattr(first, field) for result in results.values()):
            yield f"the agents disagree on {field}"
    if first.play_rounds == rules["stopping"].get("max_rounds"):
        return
    if not all(result.satisfied for result in results.values()):
        yield f"stopped unsatisfied after {first.play_rounds} rounds"
    if not config.free:
        yield from _find_early_stops(first.play_rounds, hops, records, _stopping_threshold_factor(rules))


def _stopping_threshold_factor(rules: GoodsRules) -> float:
    """Return the factor by which the stopping threshold is multiplied under the run's learning dynamics.
    It is 1 for Cournot dynamics, and 1/2 for dynamics that also use messages from earlier rounds.
    """
    return 1.0 if rules["learning"] == "cournot" else 0.5


def _find_early_stops(play_rounds: int, hops: int, records: Records, share: float) -> Iterator[str]:
    """Yield an error message if the agents stopped too early. If D is the network's diameter (``hops``),
    every agent must already have converged 2 * D rounds before the run stops.

    Detecting convergence takes D rounds, and announcing the stop takes D more. On a tree, D is its depth.
    """
    play = len(records) - play_rounds
    limits = {share * row["threshold"] for row in records[play].values() if "threshold" in row}
    due = len(records) - 1 - 2 * hops
    if due < play + 1:
        yield f"stopped after {play_rounds} rounds of play, fewer than {2 * hops}"
        return
    if not limits:  # without a recorded threshold, only the accuracy of the result can be checked
        return
    late = {i: row["residual"] for i, row in records[due].items() if row["residual"] > max(limits)}
    if late:
        name, residual = max(late.items(), key=lambda item: item[1])
        yield (
            f"early stop: {2 * hops} rounds before the end {len(late)} agents were unsatisfied, "
            f"{name} with a residual of {residual:.3g}; threshold {max(limits):.3g}"
        )
