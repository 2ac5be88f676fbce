"""Random fair-sharing instances for ``vicinal simulate``."""

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING

from vicinal.interface.game import Workload
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem
from vicinal.mechanisms.fair._protocol.dominant_taxes import find_untruthful_case
from vicinal.mechanisms.fair._protocol.valuations import VALUATION_NAMES
from vicinal.node.consensus.sealed import derive_secret

if TYPE_CHECKING:
    import random

    import networkx as nx

    from vicinal.interface.game import PrivateInput, Rules


# Agents may leave during a simulated run only in graphs of up to this size.
MAX_AGENTS_WITH_DEPARTURES = 31


def workloads(name: str) -> Mapping[str, Workload]:
    """Return the instance generators for the named mechanism."""
    return {"rounds": Workload(partial(_sample_instance, name), directed=True)}


def _sample_instance(
    name: str, graph: nx.DiGraph, rng: random.Random
) -> tuple[Rules, dict[str, PrivateInput]]:
    form = "grid" if name == "peak-price" else rng.choice(VALUATION_NAMES)
    low = rng.uniform(0.5, 5.0)
    types = [low, low * rng.uniform(1.1, 3.0)]
    grid = form == "grid"
    problem = SharingProblem(
        form,
        tuple(types),
        eps=rng.uniform(0.0, 0.4 / types[1] ** 2) if rng.random() < 0.8 else 0.0,
        cost=rng.uniform(0.05, 1.0) if grid else 0.0,
        minimum=rng.choice((0.0, 0.1)) if grid else 0.0,
    )
    agent_counts = range(1, len(graph) + 1) if len(graph) <= MAX_AGENTS_WITH_DEPARTURES else (len(graph),)
    if any(find_untruthful_case(problem, agents) is not None for agents in agent_counts):
        # At the randomly chosen fairness parameter eps, no taxes make truthful reporting dominant for some
        # number of agents that can occur in this run. Turn fairness off (eps = 0) instead.
        problem = problem.with_fairness(0.0)
    mechanism_settings: Rules = {}
    if name == "fair":
        mechanism_settings = {"eps": problem.eps, "taxes": rng.choice(("highest", "strict"))}
    # Sample only independent types. Correlated types need SciPy, and an example scenario in the package
    # covers them.
    elif name == "fair-bayesian":
        mechanism_settings = {
            "eps": problem.eps,
            "taxes": rng.choice(("balanced", "least")),
            "margin": 0.0,
            "nudge": 0.0,
        }
    rules: Rules = {
        "mechanism": name,
        "life": f"vicinal.mechanisms.fair._protocol.agent:{'buying' if name == 'peak-price' else 'sharing'}",
        **mechanism_settings,
        "valuation": form,
        "types": types,
        "weather": [1.0],
        "priors": [[0.5, 0.5]],
        "cost": problem.cost,
        "minimum": problem.minimum,
        "capacity": 1.0,
        "stopping": {"tolerance": 1e-9},
    }
    return rules, {i: private_input_for_type(form, types, rng.randrange(2), i) for i in sorted(graph)}


def private_input_for_type(form: str, types: list[float], kind: int, agent: str) -> PrivateInput:
    """Return the private input of an agent of this type."""
    return {
        "family": "type",
        "valuation": form,
        "theta": types[kind],
        "kind": kind,
        "secret": derive_secret(0, agent),
    }
