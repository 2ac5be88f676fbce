"""Run random dynamic games and fair-sharing problems, and compare the verdicts with independent oracles."""

import collections
import itertools
import sys
import tempfile
import time

import numpy as np
from scipy.optimize import minimize

import vicinal
from tests.mechanisms.dynamic.oracle import largest_endless_gain, largest_gain, policy_of
from vicinal.errors import RunFailed, UserError
from vicinal.mechanisms import FairSharing
from vicinal.topologies import ScenarioError, load_scenario


def draw_dynamic_game(number, first_seed=0):
    """Games 0-9 are contribution games. The others have random whole rewards, and types change in 16-19."""
    rng = np.random.default_rng(first_seed + number)
    game = {"delta": float(rng.choice([0.8, 0.9, 0.95, 1.0]))}

    def draw_prior():
        first = int(rng.integers(2, 9))
        return [first / 10, (10 - first) / 10]

    def draw_player():
        player = {"types": ["s", "t"], "actions": ["x", "y"], "prior": draw_prior()}
        player["rewards"] = rng.integers(-3, 6, (2, 2, 2, 2)).tolist()
        moves = [[[draw_prior(), draw_prior()] for _ in "xy"] for _ in "xy"]
        return player | ({"moves": moves} if number >= 16 else {})

    if number < 10:
        costs = [int(rng.integers(11, 16)) / 10, int(rng.integers(1, 8)) / 10]
        game |= {"kind": "contribution", "costs": costs, "prior": draw_prior(), "stages": 3 + number // 4}
    else:
        game |= {"kind": "typed-game", "players": {i: draw_player() for i in "ab"}, "stages": 2 + number % 2}
    topology = {"nodes": ["a", "b"], "edges": [["a", "b"]]}
    return {"topology": topology, "environment": game, "mechanism": {"name": "dynamic-game"}}


def draw_endless_game(number):
    """Draw endless games of the same kinds, from seeds on which the solver was not tuned."""
    tables = draw_dynamic_game(number, first_seed=7000)
    tables["environment"] |= {"endless": True, "delta": (0.8, 0.9, 0.95)[number % 3]}
    tables["mechanism"]["quick"] = True
    return tables


def is_equilibrium(tables, loaded, result):
    """Return whether no strategy gains more than the default tolerance."""
    book = policy_of(loaded)
    gain = largest_endless_gain(book) if book.terms.endless else largest_gain(book)
    print(f"  {type(book).__name__}, gain {gain:.1e}", result.numbers.get("searched", ""))
    return gain <= 1e-6 * book.game.largest_reward


def draw_sharing_problem(number):
    """Agents a and b are identical, and list their types in any order. In half the problems, so is c."""
    rng = np.random.default_rng(100 + number)
    agents = list("abcd"[: 3 + number % 2])
    types = {i: rng.choice(np.arange(1.0, 7.0), rng.integers(2, 4), replace=False).tolist() for i in agents}
    values = {i: float(rng.choice(types[i])) for i in agents}
    for twin in "bc"[: rng.integers(1, 3)]:
        types[twin], values[twin] = rng.permutation(types["a"]).tolist(), values["a"]
    mechanism = {"name": "vicinal.mechanisms:FairSharing", "types": types, "cost": 0.1 * (number % 4)}
    mechanism |= {
        "capacity": int(rng.integers(3, 13)),
        "incentives": "bayesian" if number % 3 else "dominant",
    }
    topology = {"nodes": agents, "edges": [list(edge) for edge in itertools.pairwise(agents)]}
    return {"topology": topology, "environment": {"values": values}, "mechanism": mechanism}


def is_fair_outcome(tables, loaded, result):
    """Check the shares against SciPy, and equal treatment, truthfulness and the budget by enumeration."""
    keys, values = tables["mechanism"], tables["environment"]["values"]
    types, agents, theta = keys["types"], list(values), np.array(list(values.values()))
    best = minimize(
        lambda x: keys["cost"] * x.sum() ** 2 + x @ x / 4 - theta @ x,
        np.zeros(len(agents)),
        bounds=[(0, None)] * len(agents),
        constraints={"type": "ineq", "fun": lambda x: keys["capacity"] - x.sum()},
        tol=1e-13,
    )
    own = FairSharing()
    vars(own).update({key: value for key, value in keys.items() if key != "name"})
    table = own._tabulate_shares_and_taxes(agents)
    paid = np.array([result.payment[i] for i in agents])
    errors = [*abs(np.ravel([result.allocation[i] for i in agents]) - best.x)]
    errors += [*abs(paid - table.taxes[:, *(types[i].index(values[i]) for i in agents)])]
    bayesian = keys["incentives"] == "bayesian"
    errors += [abs(paid.sum())] if bayesian else []
    for k, i in enumerate(agents):
        if set(types[i]) == set(types["a"]) and values[i] == values["a"]:
            errors.append(abs(paid[k] - paid[0]))
        x, tax = (np.moveaxis(a[k], k, 0).reshape(len(types[i]), -1) for a in (table.shares, table.taxes))
        for true, slope in enumerate(types[i]):
            payoff = slope * x - x * x / 4 - tax
            gains = payoff - payoff[true]
            errors.append((gains.mean(axis=1) if bayesian else gains).max())
    return max(errors) <= 1e-5


KINDS = {
    "dynamic": (20, draw_dynamic_game, is_equilibrium),
    "endless": (20, draw_endless_game, is_equilibrium),
    "fair": (15, draw_sharing_problem, is_fair_outcome),
}


def classify(tables, is_right):
    """Run one problem, and say how its verdict compares with the oracle's."""
    with tempfile.TemporaryDirectory() as folder:
        try:
            loaded = load_scenario("contribution-ring-5", tables)
            result = vicinal.run(loaded, lockstep=True, plot=False, out=f"{folder}/run")
        except (ScenarioError, UserError, RunFailed) as error:
            print(f"  {error}")
            return "refused or failed"
        if not result.passed:
            return "refused or failed"
        return "right" if is_right(tables, loaded, result) else "wrong but passed"


def main() -> None:
    """Run the kinds of problem named on the command line, or all."""
    for kind in sys.argv[1:] or KINDS:
        (many, draw, is_right), counts = KINDS[kind], collections.Counter()
        for number in range(many):
            began, verdict = time.process_time(), classify(draw(number), is_right)
            counts[verdict] += 1
            print(f"{kind} {number}: {verdict}, {time.process_time() - began:.1f} s", flush=True)
        print(f"{kind}: {dict(counts)}")


if __name__ == "__main__":
    main()
