"""Compare what a user of ``explore`` waits for in this installation and in another, in CPU time.

The installations take turns, and each measurement has a process of its own. Searches have the default
duration, apart from that with a table. ``--planted`` searches and shrinks each bug of ``planted_bugs.py``.
"""

import argparse
import asyncio
import contextlib
import importlib
import json
import subprocess
import sys
import time
from pathlib import Path
from statistics import median

import vicinal

ROWS = 3000
FLOATS = 19_000
PLANTED_STEPS = 20_000


def load_planted_bugs():
    """Import them without the checkout's root on the path, which would hide the other installation."""
    sys.path.append(str(Path(__file__).parent))
    return importlib.import_module("planted_bugs")


def find_and_shrink(protocol, bug, seed, steps):
    """Return the CPU seconds from the call to the shrunk failure and its number of faults, or None."""
    graph, agent, options = load_planted_bugs().PROTOCOLS[protocol]
    options = {key: value for key, value in options.items() if key != "duration"}
    explore = vicinal.explore  # which does the imports
    began = time.process_time()
    try:
        explore(graph, agent, rules={"bug": bug}, seed=seed, steps=steps, progress=False, **options)
    except vicinal.Failure as failure:
        rates = failure.faults.keys() - {"event", "until"}
        return time.process_time() - began, len(rates) + len(failure.faults.get("event", ()))
    return None


async def look_up(node):
    if node.id == "map":
        async for request in node:
            node.reply(request, node.rules.get("places", {}).get(request.body))
    while True:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0.2):
                node.state["place"] = await node.call("map", "stop 2")
        await asyncio.sleep(0.1)


def all_are_right(net):
    return all(state.get("place") in (None, [2, 1]) for state in net.states.values())


def time_search(rows, steps):
    rules = {"places": {f"stop {k}": [k, k / 2] for k in range(rows)}} if rows else {}
    options = {"duration": 3, "always": [all_are_right], "steps": steps, "progress": False}
    began = time.process_time()
    vicinal.explore({"map": ["a", "b", "c", "d"]}, look_up, rules=rules, **options)
    return time.process_time() - began


def compare_tables():
    """Return how many times as long a search takes with a table in its rules as without."""
    time_search(0, 2000)  # which does the imports
    return time_search(ROWS, 6000) / time_search(0, 6000)


async def exchange_floats(node):
    numbers = [node.random.random() for _ in range(FLOATS)]
    while True:
        node.broadcast(numbers)
        await node.receive()
        await asyncio.sleep(0.1)


def time_message():
    """Return the CPU seconds for each delivered message."""
    simulation = vicinal.Simulation([("a", "b")], exchange_floats, duration=8)
    began = time.process_time()
    delivered = simulation.run().delivered
    return (time.process_time() - began) / delivered


def measure(pythons, function, *arguments):
    """Return the result of a function of this file in each installation."""
    call = json.dumps([function.__name__, *arguments])
    commands = ([python, "-P", __file__, "--call", call] for python in pythons)
    return [
        json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout) for command in commands
    ]


def report_shrinking(name, pairs):
    both = [pair for pair in pairs if all(pair)]
    found = [sum(map(bool, side)) for side in zip(*pairs, strict=True)]
    seconds = [median(seconds for seconds, _ in side) for side in zip(*both, strict=True)]
    faults = [sum(faults for _, faults in side) for side in zip(*both, strict=True)]
    ratio = median(ours[0] / theirs[0] for ours, theirs in both)
    print(
        f"{name}: found {found[0]} and {found[1]} times in {len(pairs)} searches; {seconds[0]:.1f} and "
        f"{seconds[1]:.1f} s, median ratio {ratio:.2f}; {faults[0]} and {faults[1]} faults",
        flush=True,
    )


def report_ratios(pythons, seeds):
    pairs = [
        measure(pythons, find_and_shrink, "raft", "always-truncate", seed, 300_000) for seed in range(seeds)
    ]
    report_shrinking("always-truncate", pairs)
    tables = [measure(pythons, compare_tables) for _ in range(3)]
    ours, theirs = map(median, zip(*tables, strict=True))
    print(f"{ROWS:,} rows in the rules: {ours:.1f} and {theirs:.1f} times as long as without", flush=True)
    messages = [measure(pythons, time_message) for _ in range(3)]
    ours, theirs = map(median, zip(*messages, strict=True))
    print(f"{FLOATS:,} floats: {ours * 1e3:.1f} and {theirs * 1e3:.1f} ms, {theirs / ours:.1f} times as fast")


def report_planted(pythons, seeds):
    pairs = []
    for protocol, bug in load_planted_bugs().BUGS:
        for seed in range(seeds):
            pairs.append(measure(pythons, find_and_shrink, protocol, bug, seed, PLANTED_STEPS))
            print(bug, seed, *pairs[-1], file=sys.stderr)
    report_shrinking("planted bugs", pairs)


def main():
    """Print each figure for this installation, and then for the other."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", nargs="?", help="the Python of the other installation")
    parser.add_argument("--seeds", type=int, default=5, help="the searches for each bug (default: 5)")
    parser.add_argument("--planted", action="store_true", help="measure all planted bugs instead")
    parser.add_argument("--call", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.call is not None:
        name, *values = json.loads(arguments.call)
        print(json.dumps(globals()[name](*values)))
    elif arguments.other is None:
        parser.error("expected the Python of another installation")
    else:
        report = report_planted if arguments.planted else report_ratios
        report([sys.executable, arguments.other], arguments.seeds)


if __name__ == "__main__":
    main()
