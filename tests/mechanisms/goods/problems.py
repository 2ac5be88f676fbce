"""Test helpers that build small allocation problems with quadratic or linear utilities, in chosen units."""

import numpy as np

import vicinal


def scenario(theta, sigma, capacity=None, *, summary=False, amount=1.0, money=1.0, at_most=None, **bounds):
    """Return a scenario in which agents on a path graph divide ``capacity`` units of a private good. If
    ``capacity`` is None, they choose the level of a public good instead.
    """
    ids = [f"a{k}" for k in range(len(theta))]
    environment = {"kind": "public-goods"} if capacity is None else {"capacities": [capacity * amount]}
    if "floor" in bounds:
        environment["floor"] = bounds.pop("floor")
    for key, values in bounds.items():
        pairs = zip(ids, np.broadcast_to(values, len(ids)), strict=True)
        environment[key] = {i: float(x * amount) for i, x in pairs if np.isfinite(x)}
    agents = {
        i: {"theta": float(t * money / amount**2), "sigma": float(s * money / amount)}
        for i, t, s in zip(ids, theta, sigma, strict=True)
    }
    return {
        "topology": {"nodes": ids, "edges": [ids[k : k + 2] for k in range(len(ids) - 1)]},
        "environment": environment | ({"at_most": True} if at_most else {}),
        "utilities": {"agents": agents},
        **({"mechanism": {"name": "summary"}} if summary else {}),
    }


def random_problem(seed):
    """Return random arguments for ``scenario``. Round numbers make ties and solutions at bounds common."""
    rng = np.random.default_rng(seed)
    n = int(rng.integers(2, 6))
    floors = rng.choice([0.0, 0.0, 1.0, -2.0], n)
    ceilings = floors + rng.choice([0.0, 1.0, 2.0, 5.0, np.inf], n)
    return {
        "theta": rng.choice([0.0, 0.0, -0.01, -0.5, -2.0], n),
        "sigma": rng.choice([-10.0, 0.0, 2.0, 2.0, 10.0], n),
        "capacity": float(min(floors.sum() + rng.integers(0, 9), ceilings.sum())),
        "floors": floors,
        "ceilings": ceilings,
        "at_most": seed % 3 == 0,
        "summary": seed % 2 == 0,
    }


class Bent:
    """A user-defined, non-quadratic utility whose derivative is ``money * (3 - x - tanh(x))``."""

    def __init__(self, money):
        self.money, self.curvature = money, (money, 2.0 * money)

    def value(self, x):
        return self.money * float((3.0 * x - x * x / 2.0 - np.log(np.cosh(x))).sum())

    def gradient(self, x):
        return self.money * (3.0 - x - np.tanh(x))


def play(problem, out, overrides=(), how="lockstep"):
    return vicinal.run(problem, out=out, overrides=overrides, plot=False, **{how: True})


def column(values):
    return np.array([values[i] for i in sorted(values)]).ravel()
