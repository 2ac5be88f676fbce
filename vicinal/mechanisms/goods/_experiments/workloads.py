"""Random goods problems for ``vicinal simulate``, and the properties that their results must have."""

import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._results.judge.simulated_run import find_tax_sum_errors, find_wrong_counts
from vicinal.interface.game import Workload
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.game.outcome import allocation_error_scale
from vicinal.mechanisms.goods._evaluation.judge import build_welfare_problem

if TYPE_CHECKING:
    import networkx as nx

    from vicinal.interface.game import PrivateInput, Rules
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.mechanisms.game.outcome import AllocationResult
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

ProblemSampler = Callable[["nx.DiGraph", random.Random], "tuple[Rules, dict[AgentId, PrivateInput]]"]
Records = Sequence[Mapping[str, Mapping[str, float]]]


def workloads(name: str) -> Mapping[str, Workload]:
    """Return the synchronous and asynchronous workloads of the named mechanism."""
    sampler = {"private-goods": _sample_private_goods, "public-goods": _sample_public_goods}[name]
    return {
        "rounds": Workload(sampler, find_run_problems, directed=True),
        "free": Workload(asynchronous_sampler(sampler), find_asynchronous_problems, directed=True, tick=0.05),
    }


def _sample_stopping_settings(agents: int, rng: random.Random) -> Rules:
    """Sample stopping settings that suit this number of agents."""
    stopping: Rules = {"rule": "counters", "tolerance": rng.choice((0.3, 0.5)), "scale": None}
    if agents > 31:
        # Only small graphs run to convergence. A ring of 100 agents would need hundreds of rounds (its
        # contraction bound is 0.998), and a few rounds test the message handling just as well.
        stopping["max_rounds"] = rng.randint(5, 30)
    elif agents <= 10:
        stopping["tolerance"] = rng.choice((1e-1, 1e-2, 1e-3))
    return stopping


def _sample_private_goods(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
    n = len(graph)
    goods = rng.choice((1, 1, 2)) if n <= 31 else 1
    stopping = _sample_stopping_settings(n, rng)
    rules = {
        "mechanism": "private-goods",
        "capacities": [round(rng.uniform(1.0, 2.0 * n), 3) for _ in range(goods)],
        "eta": 25.0,
        "parameters": rng.choice(("tuned", "tuned", "eta")) if n <= 10 else "tuned",
        "learning": "cournot",
        "stopping": stopping,
    }
    return rules, {i: sample_quadratic_utility(goods, rng) for i in sorted(graph)}


def _sample_public_goods(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
    n = len(graph)
    features = rng.choice((1, 1, 2)) if n <= 31 else 1
    stopping = _sample_stopping_settings(n, rng)
    learning: Any = rng.choice(("cournot", "cournot", "exponential", "k-period", "fictitious"))
    if learning == "k-period":
        learning = {"dynamics": learning, "k": rng.randint(1, 4)}
    elif learning == "fictitious":
        # Limit the rounds, because fictitious play converges only at a polynomial rate.
        stopping["max_rounds"] = rng.randint(20, 60)
    rules = {
        "mechanism": "public-goods",
        "features": features,
        "eta": 25.0,
        "parameters": rng.choice(("tuned", "tuned", "eta")) if n <= 10 else "tuned",
        "learning": learning,
        "stopping": stopping,
    }
    sampler = (
        _sample_non_separable_utility if features > 1 and rng.random() < 0.5 else sample_quadratic_utility
    )
    return rules, {i: sampler(features, rng) for i in sorted(graph)}


def sample_quadratic_utility(goods: int, rng: random.Random) -> PrivateInput:
    return {
        "family": "quadratic",
        "theta": [rng.uniform(-1.5, -0.4) for _ in range(goods)],
        "sigma": [rng.uniform(1.0, 20.0) for _ in range(goods)],
    }


def _sample_non_separable_utility(goods: int, rng: random.Random) -> PrivateInput:
    """Sample a non-separable quadratic utility with curvatures between 0.4 and 4."""
    couplings = [[rng.uniform(-0.4, 0.4) for _ in range(goods)] for _ in range(goods)]
    diagonal = [rng.uniform(-3.0, -1.2) for _ in range(goods)]
    return {
        "family": "quadratic-form",
        "hessian": [
            [diagonal[k] if k == j else couplings[min(k, j)][max(k, j)] for j in range(goods)]
            for k in range(goods)
        ],
        "sigma": [rng.uniform(1.0, 20.0) for _ in range(goods)],
    }


def asynchronous_sampler(draw: ProblemSampler) -> ProblemSampler:
    """Adapt a problem sampler to asynchronous mode: Cournot dynamics and no round limit."""

    def sample(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
        rules, utilities = draw(graph, rng)
        rules["stopping"].pop("max_rounds", None)
        return {**rules, "learning": "cournot"}, utilities

    return sample


def find_run_problems(
    parts: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, AllocationResult], records: Records
) -> Iterator[str]:
    """Check a simulated run, and describe each problem found.

    The allocation must be accurate, and no agent may stop early. The sum of taxes must be finite.
    """
    rules, first = goods_rules(next(iter(parts.values())).contract), next(iter(results.values()))
    yield from find_wrong_counts(parts, first.agents, first.diameter)
    yield from find_accuracy_problems(parts, results)
    if first.play_rounds != rules["stopping"].get("max_rounds"):
        yield from find_early_stops(
            first.play_rounds, first.diameter, records, stopping_threshold_factor(rules)
        )


def find_accuracy_problems(
    parts: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, AllocationResult], *, free: bool = False
) -> Iterator[str]:
    rules = goods_rules(next(iter(parts.values())).contract)
    stopping = rules["stopping"]
    first = next(iter(results.values()))
    stop = "stopped" if free else "play_rounds"
    for field in ("agents", "diameter", "parameters", "bound", "norm", "guaranteed", stop):
        if any(getattr(result, field) != getattr(first, field) for result in results.values()):
            yield f"the agents disagree on {field}"
    satisfied = all(result.satisfied for result in results.values())
    if not satisfied and first.play_rounds != stopping.get("max_rounds"):
        yield f"stopped unsatisfied after {first.play_rounds} rounds"
    if satisfied:
        optimum = build_welfare_problem(rules, {i: config.private for i, config in parts.items()}).optimum()
        scale = allocation_error_scale(rules, len(parts))
        error = max(float(np.abs(results[i].allocation - optimum.allocation[i]).max()) for i in parts)
        if error > stopping["tolerance"] * scale:
            yield f"satisfied, but {error / scale:.3g} off the optimum; promised {stopping['tolerance']:g}"
    yield from find_tax_sum_errors([result.tax for result in results.values()])


def find_asynchronous_problems(
    parts: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, AllocationResult], records: Records
) -> Iterator[str]:
    """Check a simulated asynchronous run, and describe each problem found. The allocation must be accurate,
    and all agents must stop in the same round of termination detection.
    """
    first = next(iter(results.values()))
    yield from find_wrong_counts(parts, first.agents, first.diameter)
    yield from find_accuracy_problems(parts, results, free=True)


def stopping_threshold_factor(rules: GoodsRules) -> float:
    """Return the factor by which the stopping threshold is multiplied under the run's learning dynamics.
    It is 1 for Cournot dynamics, and 1/2 for dynamics that also use messages from earlier rounds.
    """
    return 1.0 if rules["learning"] == "cournot" else 0.5


def find_early_stops(play_rounds: int, hops: int, records: Records, share: float) -> Iterator[str]:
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
