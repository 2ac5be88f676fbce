"""Benchmark agents that schedule devices with convex costs under shared limits. Usage: ``python -m
benchmarks.convex waves|scale|random|rivals``.

``waves`` needs PYPOWER, and ``rivals`` needs disropt. Times are CPU seconds.
"""

import argparse
import itertools
import math
import resource
import sys
import time
from collections import Counter
from types import SimpleNamespace

import networkx as nx
import numpy as np

from tests.mechanisms.convex import instances
from tests.mechanisms.convex.reference import solve_centrally
from vicinal.interface.game import FinishedRun
from vicinal.interface.registry import block_of
from vicinal.mechanisms.convex._evaluation.judge import evaluate_run, list_checks
from vicinal.mechanisms.convex._protocol.clarabel_solver import prepare_quadratic_solver
from vicinal.mechanisms.convex._protocol.price_search import PriceSearchTask
from vicinal.node.protocol import lockstep
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def timed(function, *arguments):
    start = time.process_time()
    return function(*arguments), time.process_time() - start


def run_in_lockstep(game):
    return lockstep.run_block(block_of(game.parts("benchmark")), lambda round_, messages: None).results


def play(environment, rule, tolerance=1e-6):
    """Solve a scheduling problem with all agents in one process, and return the checked result with its CPU
    time. The time excludes loading and checking.
    """
    game = scenario_from_arguments(
        instances.scenario(environment, rule, stopping={"tolerance": tolerance})
    ).game()
    results, seconds = timed(run_in_lockstep, game)
    numbers = evaluate_run(FinishedRun(game, (), {agent: vars(result) for agent, result in results.items()}))
    root = results[min(results)]
    depth = nx.eccentricity(game.graph, min(results))
    found = SimpleNamespace(
        **numbers, numbers=numbers, seconds=seconds, rounds=root.play_rounds, game=game, depth=depth
    )
    # Count the solver's iterations ("waves"). Each is one pass up and down the agents' spanning tree. The
    # final rounds, which settle the outcome, do not count.
    found.waves = (root.play_rounds - root.diameter - 4) // (2 * depth)
    found.failed = [check.name for check in list_checks(found) if check.verdict == "fail"]
    return found


def dispatch(name, periods=1):
    from pypower import api

    case, agents = getattr(api, name)(), {}
    for k, (unit, cost) in enumerate(zip(case["gen"].tolist(), case["gencost"].tolist(), strict=True)):
        own = {
            "device": "generator",
            "low": unit[9],
            "high": unit[8],
            "quadratic": cost[4],
            "linear": cost[5],
        }
        agents[f"g{k:02}"] = own | ({"ramp": 0.04 * unit[8]} if periods > 1 else {})
    profile = 0.6 + 0.6 * instances.daily(periods, 7) if periods > 1 else 1
    agents["town"] = {"device": "load", "power": instances.rounded(case["bus"][:, 2].sum() * profile)}
    return {"periods": periods, "limits": {"balance": {"equal": 0.0}}, "agents": agents}


def overnight(count):
    draw = np.random.default_rng(0).uniform
    tariff = draw(0.019, 0.035, 24).tolist()
    agents = {
        f"ev{k:02}": {
            "device": "vehicle",
            "power": draw(3, 5),
            "energy": draw(8, 16) * (draw(0.55, 0.8) - draw(0.2, 0.5)),
            "efficiency": draw(0.925, 0.985),
        }
        for k in range(count)
    }
    return {
        "periods": 24,
        "hours": 1 / 3,
        "tariff": tariff,
        "limits": {"grid": {"upper": 3.0 * count}},
        "agents": agents,
    }


def waves(arguments):
    car = {"device": "vehicle", "energy": 20.0, "power": 11.0, "arrive": 6, "depart": 19}
    ties = {"periods": 24, "tariff": [0.3] * 10 + [0.2] * 6 + [0.3] * 8, "limits": {"grid": {"upper": 50.0}}}
    cases = {
        "case30": dispatch("case30"),
        "case118": dispatch("case118"),
        "case118 x 24, ramps": dispatch("case118", 24),
        "50 vehicles x 24": instances.fleet(),
        "50 vehicles x 96": instances.fleet(periods=96),
        "50 vehicles overnight": overnight(50),
        "20 equal vehicles": ties | {"agents": {f"ev{k:02}": car for k in range(20)}},
        "30 devices, 4 limits x 24": instances.feeder(),
        "30 devices, 4 limits x 96": instances.feeder(periods=96),
    }
    for name, environment in cases.items():
        best, seconds = timed(solve_centrally, environment)
        cells = [name, f"{seconds:.2f}"]
        for rule in [arguments.rule] if arguments.rule else ("newton", "admm"):
            run = play(environment, rule)
            error = abs(run.cost - best) / run.turnover
            cells += [f"{run.waves}, {run.seconds:.2f}", f"{error:.0e}, {run.violation:.0e}", *run.failed]
        print("|", " | ".join(cells), "|", flush=True)


def scale(arguments):
    environment = instances.fleet(periods=96)
    pairs = [
        (play(environment, arguments.rule).seconds, timed(solve_centrally, environment)[1]) for _ in range(7)
    ]
    agents, central = np.median(pairs, axis=0)
    print(f"50 x 96: {agents:.2f} s, central {central:.2f} s, ratio {agents / central:.1f}", flush=True)
    for count in (200, 2000):
        run = play(instances.fleet(count), arguments.rule)
        memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
        print(
            count,
            run.status,
            *run.failed,
            f"{run.waves} waves, {run.seconds:.1f} s, {memory:.0f} MiB",
            flush=True,
        )


def random(arguments):
    counts, steps = Counter(), []
    for seed in range(*arguments.seeds):
        if counts and seed % 100 == 0:
            print(f"before seed {seed}:", dict(counts), flush=True)
        environment, power, money = instances.sample(seed)
        best = solve_centrally(environment)
        overload = 0.0 if math.isfinite(best) else solve_centrally(environment, overload=True)
        if math.isinf(overload):  # some device cannot meet its own constraints
            try:
                scenario_from_arguments(instances.scenario(instances.in_units(environment, power, money)))
            except ScenarioError:
                counts["refused", True] += 1
                continue
        run = play(instances.in_units(environment, power, money), arguments.rule)
        if run.status == "infeasible":
            error = abs(run.overload / power - overload) / max(1.0, overload)
            right = run.failed == ["feasibility"] and error <= 1e-6
        else:
            error = abs(run.cost - best * money) / run.turnover
            right = run.status == "optimal" and not run.failed and error <= 1e-6
        counts[run.status, bool(right)] += 1
        steps.append(run.steps)
        if not right:
            print(
                seed, run.status, run.failed, f"best {best:.3g}, error {error:.1e}", power, money, flush=True
            )
    print("(status, correct):", dict(counts), f"steps: median {np.median(steps):g}, most {max(steps)}")


def plain_admm(programs, upper, penalty):
    """Yield the agents' power schedules after each iteration of textbook ADMM for the sharing problem. Each
    iteration corresponds to one pass up and down the agents' spanning tree.
    """
    solvers = [prepare_quadratic_solver(program, penalty * np.eye(len(program.q))) for program in programs]
    uses, dual, shift = np.zeros((len(programs), len(programs[0].q))), 0.0, 0.0
    while True:
        uses = np.array(
            [
                solve(p.q - penalty * (use - shift)).z
                for solve, p, use in zip(solvers, programs, uses, strict=True)
            ]
        )
        yield uses
        updated = np.maximum(dual + uses.mean(0) - upper / len(programs), 0)
        dual, shift = updated, 2 * updated - dual


def dual_subgradient(programs, upper, graph, step):
    """Yield the agents' power schedules after each iteration of the disropt library's dual subgradient
    method. Prices are averaged with Metropolis weights in this process, instead of over MPI.
    """
    sys.modules["mpi4py"] = SimpleNamespace(MPI=None)
    from disropt.agents import Agent
    from disropt.algorithms import DualSubgradientMethod
    from disropt.communicators import Communicator
    from disropt.functions import Variable
    from disropt.problems import ConstraintCoupledProblem

    adjacent, methods = nx.to_numpy_array(graph, sorted(graph)), []
    mixing = adjacent / (1 + np.maximum.outer(adjacent.sum(0), adjacent.sum(0)))
    mixing += np.diag(1 - mixing.sum(0))
    for p in programs:
        x, zeros, link = Variable(len(p.q)), np.zeros((len(p.q), 1)), Communicator()
        link.rank, link.size = 0, 1
        agent = Agent([], [], link)
        rules = [p.G.T @ x <= p.h[:, None], p.A.T @ x == p.b[:, None]]
        agent.set_problem(
            ConstraintCoupledProblem(p.q[:, None] @ x, rules, x - (zeros + upper / len(programs)))
        )
        methods.append(DualSubgradientMethod(agent, zeros))
    for k in itertools.count(1):
        for method, price in zip(methods, mixing @ [method.x.ravel() for method in methods], strict=True):
            method._update_local_solution(price[:, None], stepsize=step * k**-0.6)
        yield np.array([method.x_hat.ravel() for method in methods])


def rivals(arguments):
    environment = overnight(10)
    best, upper = solve_centrally(environment), environment["limits"]["grid"]["upper"]
    for rule in ("newton", "admm"):
        run = play(environment, rule, 1e-4)
        print(
            rule,
            f"{run.rounds} rounds, {run.seconds:.2f} s,",
            f"error {max(abs(run.cost / best - 1), run.violation):.0e}",
        )
    programs = [PriceSearchTask.from_input(run.game.rules, own).program for own in run.game.private.values()]

    def converge(method, most):
        for count, uses in enumerate(method, 1):
            error = max(abs(uses.sum(0) @ programs[0].q / best - 1), uses.sum(0).max() / upper - 1)
            if error <= 1e-4 or count == most:
                return count, error

    penalties = (1e-5, 3e-5, 1e-4, 3e-4, 1e-3, 3e-3)
    (count, error), seconds, penalty = min(
        (*timed(converge, plain_admm(programs, upper, p), 200), p) for p in penalties
    )
    print(
        f"ADMM, penalty {penalty:g}: {count * 2 * run.depth} rounds, {seconds:.2f} s, error {error:.0e}",
        flush=True,
    )
    (count, error), seconds = timed(converge, dual_subgradient(programs, upper, run.game.graph, 1e-3), 1000)
    print(f"disropt: {count} rounds, {seconds:.1f} s, error {error:.0e}")


if __name__ == "__main__":
    jobs = {job.__name__: job for job in (waves, scale, random, rivals)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("job", choices=jobs)
    parser.add_argument(
        "--rule", choices=("newton", "admm"), help="default: both for waves, otherwise newton"
    )
    parser.add_argument("--seeds", type=int, nargs=2, default=(0, 1000), metavar=("FIRST", "END"))
    parsed = parser.parse_args()
    jobs[parsed.job](parsed)
