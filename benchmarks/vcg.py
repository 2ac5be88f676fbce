"""Benchmark VCG payments. Usage: ``python -m benchmarks.vcg accuracy|search|cost``. Times are CPU seconds."""

import argparse
import tempfile
import time
from collections import Counter, defaultdict

import numpy as np

import vicinal
from tests.mechanisms.vcg import problems, reference
from vicinal._studies.deviate.input_search import search_false_inputs
from vicinal.broker import codec
from vicinal.interface.registry import block_of, protocol_of
from vicinal.node.protocol import lockstep
from vicinal.topologies._python_api.from_python import scenario_from_arguments

KINDS = ("private goods", "private goods", "public goods", "links", "devices")


def state_in_units(scenario, amount, money):
    """Return the scenario in these units. Without a floor, agents may sell a private good."""
    scaled = problems.in_units(scenario, amount, money)
    if "capacities" in scaled["environment"]:
        scaled["environment"].setdefault("floor", "none")
    return scaled


def measure_accuracy(seeds):
    """Compare the payoffs with cvxpy's, which solves each problem in its original units. Errors are relative
    to the mean magnitude of the problem's payoffs, or absolute in those units if all payoffs are 0.
    """
    errors, counts = defaultdict(list), Counter()
    for seed in seeds:
        scenario, amount, money = problems.sample(seed)
        kind, expected = KINDS[seed % 5], reference.solve_payoffs(scenario)
        with tempfile.TemporaryDirectory() as folder:
            scaled = state_in_units(scenario, amount, money) | {"record": {"every": 0}}
            result = vicinal.run(scaled, lockstep=True, plot=False, out=f"{folder}/run")
        if expected is None:
            counts[kind, "infeasible, and reported so" if result.status == "infeasible" else "WRONG"] += 1
            continue
        counts[kind, "passed" if result.passed else "FAILED"] += 1
        utility = (
            {i: -cost for i, cost in result.costs.items()}
            if kind == "devices"
            else result.presentation["utility"]
        )
        off = max(abs((utility[i] - result.taxes[i]) / money - payoff) for i, payoff in expected.items())
        scale = np.mean(np.abs([*expected.values()]))
        errors[kind].append(off / (scale if scale > 1e-8 else 1.0))
        if not result.passed or errors[kind][-1] > 1e-5:
            print(f"seed {seed}: error {errors[kind][-1]:.1e}; {result.verdict}", flush=True)
    for kind, found in errors.items():
        outcomes = ", ".join(f"{count} {what}" for (each, what), count in counts.items() if each == kind)
        print(f"{kind:14} largest error {max(found):.1e}, median {np.median(found):.1e}; {outcomes}")


def search_for_gains(seeds, runs):
    """Search for a false input that pays, for one random agent of each feasible problem."""
    findings = defaultdict(list)
    for seed in seeds:
        scenario, amount, money = problems.sample(seed)
        if not np.isfinite(reference.solve_welfare(scenario)):
            continue
        loaded = scenario_from_arguments(state_in_units(scenario, amount, money))
        agent = str(np.random.default_rng(seed).choice(loaded.agents))
        (found,) = search_false_inputs(loaded, [agent], runs)
        findings[KINDS[seed % 5]].append(found)
        if found.pays:
            print(f"seed {seed}: {found}", flush=True)
    for kind, found in findings.items():
        print(
            f"{kind:14} {len(found)} problems, {sum(one.runs - one.skipped for one in found)} false inputs "
            f"({sum(one.skipped for one in found)} more skipped), {sum(one.pays for one in found)} gains; "
            f"the largest is {max(one.gain / one.noise for one in found):.2g} times the tolerance"
        )


def run_once(scenario, rule, *, stepped):
    """Return the rounds and the least CPU time of lockstep runs, and the size of the largest message.

    With ``stepped``, every agent runs its own protocol, as over a network, instead of a vectorised form.
    """
    game = scenario_from_arguments(scenario, overrides={"mechanism.payments": rule}).game()
    seconds, largest = [], 0
    start_agent = (lambda config, resume: protocol_of(config, resume)) if stepped else protocol_of

    def measure_messages(round_, messages):
        nonlocal largest
        for i, say in list(messages.says.items())[:7]:
            for direct in [*say.to.values()] or [None]:
                size = len(codec.encode(codec.Prefix("run", i, 0), 0, round_, say.kind, say.body, direct))
                largest = max(largest, size)

    while len(seconds) < 5 and sum(seconds) < 1:
        start = time.process_time()
        ended = lockstep.run_block(block_of(game.parts("run"), start_agent), lambda round_, messages: None)
        seconds.append(time.process_time() - start)
    assert all(result.satisfied for result in ended.results.values())
    if rule == "vcg" and seconds[-1] < 6:
        lockstep.run_block(block_of(game.parts("run")), measure_messages)
    return ended.rounds, min(seconds), largest


def measure_cost(names):
    sizes = (3, 30, 1000)
    cases = {
        **{f"bounded-{n}": lambda n=n: problems.households(n) for n in sizes},
        **{f"unbounded-{n}": lambda n=n: problems.households(n, bounded=False) for n in sizes},
        **{f"vectorised-{n}": lambda n=n: problems.households(n, bounded=False) for n in (30, 1000)},
        **{f"public-{n}": lambda n=n: problems.shared_battery(n) for n in sizes},
        **{name: lambda name=name: name for name in ("network-corn-5", "network-abilene-18")},
        **{f"garage-{n}": lambda n=n: problems.garage(n) for n in (6, 30)},
    }
    for name in names or cases:
        (rounds, cpu, _), (more, slower, largest) = (
            run_once(cases[name](), rule, stepped="vectorised" not in name) for rule in ("market", "vcg")
        )
        print(
            f"{name:20} rounds {rounds:4} -> {more:4} (x {more / rounds:.1f})  "
            f"CPU {cpu:6.3f} -> {slower:6.3f} (x {slower / cpu:.1f})"
            + (f"  largest message {largest / 1000:.1f} kB" if largest else ""),
            flush=True,
        )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("what", choices=("accuracy", "search", "cost"))
    parser.add_argument("cases", nargs="*", help="for cost: the names of some cases")
    parser.add_argument("--seeds", type=int, nargs=2, default=(0, 200), metavar=("FIRST", "END"))
    parser.add_argument("--runs", type=int, default=12, help="for search: the runs per problem")
    arguments = parser.parse_args()
    if arguments.what == "accuracy":
        measure_accuracy(range(*arguments.seeds))
    elif arguments.what == "search":
        search_for_gains(range(*arguments.seeds), arguments.runs)
    else:
        measure_cost(arguments.cases)


if __name__ == "__main__":
    main()
