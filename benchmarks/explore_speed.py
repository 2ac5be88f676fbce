"""Measure searches with 3 and 30 clients, beside simloop: ``python -m benchmarks search``.

Both sides run the same agents without faults, for the same seeds. vicinal's time is that of one call of
``search``, with its audit, its spot checks and a condition after every step. The cost of a step is that of
one call of ``explore``. The sides and sizes take turns, and the least CPU time counts. If simloop is missing,
it is installed into a folder of its own inside the environment.
"""

import argparse
import asyncio
import contextlib
import gc
import time
from functools import partial

import networkx as nx

import vicinal
from benchmarks.async_agents import install_simulators
from vicinal._explore.searching.explorer import RUN_COST

SIZES = (3, 30)
DURATION = 2
SERVER = 0
PORT = 80
LINES = 10
COLUMNS = ("program", "clients", "vicinal, ms a run", "simloop, ms a run", "times as fast", "µs a step")


async def lock(node):
    """Serve a lock that survives crashes, or take it again and again."""
    await (serve_lock(node) if node.id == SERVER else use_lock(node))


async def serve_lock(node):
    async for message in node:
        verb, number = message.body
        ticket = (message.sender, number)
        holder = node.store.get("holder")
        if verb == "acquire" and holder is None and number > node.store.get(message.sender, -1):
            holder = node.store["holder"] = ticket
        elif verb == "release" and holder == ticket:
            node.store.update({"holder": None, message.sender: number})
        node.reply(message, holder == ticket)


async def use_lock(node):
    while True:
        number = node.store.get("number", 0)
        if not node.store.get("has_used"):
            while not await ask_server(node, ("acquire", number)):  # noqa: ASYNC110 - it polls the server
                await asyncio.sleep(node.random.uniform(0.05, 0.15))
            node.state["holds"] = True
            await asyncio.sleep(0.02)
            node.state.update(holds=False, has_succeeded=True)
            node.store["has_used"] = True
        await ask_server(node, ("release", number))
        node.store.update(number=number + 1, has_used=False)
        await asyncio.sleep(0.1)


async def ask_server(node, request):
    while True:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0.2):
                return await node.call(SERVER, request)


def at_most_one_holds(net):
    return sum(state.get("holds", False) for state in net.states.values()) <= 1


async def echo(node):
    """Return lines over TCP, or send some and compare the answers."""
    if node.id == SERVER:
        server = await asyncio.start_server(return_lines, "0.0.0.0", PORT)
        await server.serve_forever()
    await asyncio.sleep(0.1)
    with contextlib.suppress(OSError, asyncio.IncompleteReadError):
        reader, writer = await asyncio.open_connection(str(SERVER), PORT)
        with contextlib.closing(writer):
            for number in range(LINES):
                line = b"%d\n" % number
                writer.write(line)
                if await reader.readuntil() != line:
                    node.state["has_wrong_line"] = True
                await asyncio.sleep(0.1)
        node.state["has_succeeded"] = True
    await asyncio.Event().wait()


async def return_lines(reader, writer):
    with contextlib.closing(writer):
        while line := await reader.readline():
            writer.write(line)


def the_server_echoes(net):
    return not any(state.get("has_wrong_line") for state in net.states.values())


def a_client_has_succeeded(net):
    return any(state.get("has_succeeded") for state in net.states.values())


PROGRAMS = {
    lock: {"always": [at_most_one_holds]},
    echo: {"always": [the_server_echoes], "intercept": True},
}


def search_in_vicinal(agent, clients, runs):
    options = {"duration": DURATION, "eventually": [a_client_has_succeeded], **PROGRAMS[agent]}
    vicinal.search(nx.star_graph(clients), agent, seeds=range(runs), **options)
    return runs


def search_in_simloop(agent, clients, runs):
    from benchmarks.peers import with_simloop

    for seed in range(runs):
        final = with_simloop.run(agent, clients + 1, DURATION, seed)
        assert all(holds(final) for holds in (a_client_has_succeeded, *PROGRAMS[agent]["always"]))
    return runs


def explore_in_vicinal(agent, clients, steps):
    """Return the steps that agents have taken under faults. The budget also counts some for each run."""
    options = {"duration": DURATION, "steps": steps, "progress": False, **PROGRAMS[agent]}
    tried = vicinal.explore(nx.star_graph(clients), agent, **options)
    return tried.steps - RUN_COST * (tried.runs - 1)


def measure_least_costs(jobs, turns):
    """Return the least CPU seconds of each job, divided by the count that it returns."""
    costs = {name: [] for name in jobs}
    for _ in range(turns):
        for name, job in jobs.items():
            gc.collect()
            began = time.process_time()
            count = job()
            costs[name].append((time.process_time() - began) / count)
    return {name: min(found) for name, found in costs.items()}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=20, help="the seeds of a search (default: 20)")
    parser.add_argument("--steps", type=int, default=20_000, help="the budget of explore (default: 20,000)")
    parser.add_argument("--turns", type=int, default=3, help="the repetitions (default: 3)")
    arguments = parser.parse_args()
    install_simulators()
    sides = {
        search_in_vicinal: arguments.runs,
        search_in_simloop: arguments.runs,
        explore_in_vicinal: arguments.steps,
    }
    print(f"| {' | '.join(COLUMNS)} |")
    print("|---|--:|--:|--:|--:|--:|")
    for agent in PROGRAMS:
        for side in sides:
            side(agent, SIZES[0], sides[side] // 10 + 1)  # which does the imports
        # simloop ends each run with a full collection. Like its own workers, keep the imports out of that.
        gc.collect()
        gc.freeze()
        jobs = {(side, size): partial(side, agent, size, sides[side]) for size in SIZES for side in sides}
        costs = measure_least_costs(jobs, arguments.turns)
        for size in SIZES:
            ours, theirs, step = (costs[side, size] for side in sides)
            cells = f"{ours * 1e3:.1f} | {theirs * 1e3:.1f} | {theirs / ours:.2f} | {step * 1e6:.0f}"
            print(f"| {agent.__name__} | {size} | {cells} |", flush=True)


if __name__ == "__main__":
    main()
