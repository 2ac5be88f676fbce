"""The measured protocols, for agents on a ring, and a bare loop that steps them without vicinal."""

from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import numpy as np

from benchmarks.real_data.regression import AGENTS, STEP, LogisticLoss
from vicinal.mechanisms import Say

if TYPE_CHECKING:
    from collections.abc import Callable

    from vicinal.mechanisms import Protocol

PIXELS = 784
RING = [(k, (k + 1) % AGENTS) for k in range(AGENTS)]


def train(config: Any) -> Protocol:
    """Fit a linear model by decentralised stochastic gradient descent, with batches of 32 rows."""
    rng = np.random.default_rng(0)
    weights = np.full((PIXELS, config.rules["weights"] // PIXELS), 0.01, np.float32)
    for _ in range(config.rules["rounds"]):
        batch = config.private[rng.integers(len(config.private), size=32)]
        residual = batch @ weights - 1
        weights = weights - 1e-4 * (batch.T @ residual)
        record: dict[str, Any] = {"loss": float(np.mean(residual**2))}
        if config.rules["records_model"]:
            record["estimate"] = weights
        heard = yield Say(weights, record=record)
        weights = (weights + sum(heard.broadcasts.values())) / 3
    return weights


def track(config: Any) -> Protocol:
    """Solve the logistic regression by gradient tracking."""
    gradient = LogisticLoss(config.private, config.rules["entries"]).subgradient
    x: Any = np.zeros(config.rules["entries"])
    tracker = local = gradient(x)
    for _ in range(config.rules["rounds"]):
        own = np.array([x, tracker])
        heard = yield Say(own, record={"estimate": x})
        mixed = (own + sum(heard.broadcasts.values())) / 3
        x = mixed[0] - STEP * tracker
        previous = local
        local = gradient(x)
        tracker = mixed[1] + local - previous
    return x


def run_bare_loop(agent: Callable[[Any], Any], private: dict[int, Any], rules: dict[str, Any]) -> Any:
    """Step the generators without copies, checks or a record, and return the first agent's value."""
    agents = [agent(SimpleNamespace(private=private[k], rules=rules)) for k in range(AGENTS)]
    bodies = [next(each).body for each in agents]
    values: list[Any] = []
    while not values:
        heard = [{-1: bodies[k - 1], 1: bodies[(k + 1) % AGENTS]} for k in range(AGENTS)]
        for k, each in enumerate(agents):
            try:
                bodies[k] = each.send(SimpleNamespace(broadcasts=heard[k])).body
            except StopIteration as stop:
                values.append(stop.value)
    return values[0]
