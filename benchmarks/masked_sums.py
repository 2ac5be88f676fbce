"""Compare masked sums with plain ones: results, CPU time, and the inputs that all messages give away.

Usage: ``python -m benchmarks.masked_sums [--problems K] [--standing]``.
"""

import argparse
import json
import random
import time
from collections import defaultdict
from pathlib import Path
from typing import TYPE_CHECKING, Any
from unittest import mock

import networkx as nx
import numpy as np

from vicinal._standing.files.network import parse_network
from vicinal._standing.study.network import VirtualStandingNetwork
from vicinal.interface.game import Game
from vicinal.interface.registry import block_of, protocol_of
from vicinal.mechanisms.convex._experiments.workloads import WORKLOADS
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.goods._protocol.scales import compute_scales_centrally
from vicinal.node._privacy.keyring import MASKED_SUMS
from vicinal.node._privacy.keys import SecretKey
from vicinal.node._privacy.masks import decode_slots
from vicinal.node.consensus import _masked_tree
from vicinal.node.protocol import lockstep
from vicinal.topologies.scenario import resolve_scenario

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol import Say
    from vicinal.node.protocol.numbers import Vector
    from vicinal.topologies import LoadedScenario

Tables = dict[str, Any]
# The first candidates of the price search for goods, as multiples of its unit.
FIRST_CANDIDATES = np.arange(-12, 13) / 8


def load(tables: Tables, *, masked: bool, **privacy: int) -> LoadedScenario:
    data = {"record": {"every": 0}, **json.loads(json.dumps(tables))}
    if masked:
        data["privacy"] = {"sums": "masked", **privacy}
    return resolve_scenario(Path("problem.toml"), "", data, {})


def binary_tree(agents: int) -> Tables:
    names = [f"a{k:0{len(str(agents))}}" for k in range(agents)]
    return {"nodes": names, "edges": [[names[(k - 1) // 2], names[k]] for k in range(1, agents)]}


def values_problem(agents: int) -> Tables:
    return {
        "topology": binary_tree(agents),
        "environment": {"kind": "consensus", "values": {"uniform": [0.0, 1.0]}},
        "mechanism": {"name": "consensus", "primitive": "tree"},
    }


def goods_problem(agents: int, *, public: bool = False) -> Tables:
    private = {"capacities": [1.0 * agents], "floor": "none"}
    return {
        "topology": binary_tree(agents),
        "environment": {"kind": "public-goods", "features": 2} if public else private,
        "utilities": {"sigma": {"uniform": [10.0, 20.0]}},
        "mechanism": {"name": "summary", "solver": "price-search"},
    }


def vehicles_problem(agents: int, periods: int = 24, seed: int = 0, unit: float = 1.0) -> Tables:
    rng, topology = random.Random(seed), binary_tree(agents)
    devices = {
        name: {
            "device": "vehicle",
            "energy": unit * rng.uniform(8, 40),
            "power": unit * rng.choice([7.4, 11.0]),
            "arrive": rng.randrange(periods // 3),
            "depart": rng.randrange(2 * periods // 3, periods + 1),
        }
        for name in topology["nodes"]
    }
    environment = {
        "kind": "convex",
        "periods": periods,
        "hours": 24 / periods,
        "tariff": [(0.15 + 0.2 * abs(t / periods - 0.5)) / unit for t in range(periods)],
        "limits": {"cable": {"upper": 2.6 * agents * unit}},
        "agents": devices,
    }
    return {
        "topology": topology,
        "environment": environment,
        "mechanism": {"name": "clearing", "prices": "admm"},
    }


def round_numbers_problem(seed: int) -> tuple[Tables, float, float]:
    """Return a small problem with ties, bounds and linear utilities, and its units of amount and money."""
    rng = random.Random(seed)
    topology = binary_tree(rng.randint(3, 6))
    amount, money = 10.0 ** rng.choice((-9, -3, 0, 0, 3, 9)), 10.0 ** rng.choice((-9, 0, 0, 9))
    utilities = {
        name: {
            "theta": -rng.choice((0, 0, 0.1, 0.5, 2)) * money / amount**2,
            "sigma": rng.choice((-3, 0, 1, 1, 5, 20)) * money / amount,
        }
        for name in topology["nodes"]
    }
    environment = {
        "capacities": [rng.choice((0.3, 3, 10)) * amount],
        "floor": rng.choice((0, 0, -1)) * amount,
        "ceiling": rng.choice((5, 10)) * amount,
        "at_most": rng.random() < 0.4,
    }
    tables = {"topology": topology, "environment": environment, "utilities": {"agents": utilities}}
    return tables | {"mechanism": {"name": "summary"}}, amount, money


def solve(loaded: LoadedScenario | Game) -> lockstep.LockstepResult:
    return lockstep.run_block(block_of(loaded.parts("run")), lambda round_, messages: None)


def relative_difference(first: Mapping[str, Any], second: Mapping[str, Any], least: float = 0.0) -> float:
    """Return the largest difference between two outcomes, relative to the largest number of its kind or to
    ``least`` if that is larger.
    """
    worst = 0.0
    for field in ("value", "allocation", "price", "tax"):
        a, b = (np.array([getattr(side[i], field, 0.0) for i in first]) for side in (first, second))
        worst = max(worst, np.abs(a - b).max() / (max(np.abs(a).max(), least) or 1.0))
    return worst


class Eavesdropper:
    """An observer of all messages of a run, who works out each agent's term of a sum by subtracting its
    children's subtotals from its own. The root sends no subtotal.
    """

    def __init__(self, loaded: LoadedScenario) -> None:
        self.sent: dict[str, list[Say]] = defaultdict(list)

        def observe(round_: int, messages: Any) -> None:
            for agent, say in messages.says.items():
                self.sent[agent].append(say)

        # A protocol function of its own makes every agent send its messages, without vectorising.
        block = block_of(loaded.parts("run"), lambda config, resume: protocol_of(config, resume))
        self.results = lockstep.run_block(block, observe).results
        self.elections = {i: [s for s in says if s.kind == "tree"][-1].body for i, says in self.sent.items()}
        self.parent = {i: body[2] for i, body in self.elections.items() if body[2] != i}
        self.root = min(self.sent)

    def subtract_children(self, subtotals: Mapping[str, Any]) -> dict[str, Any]:
        return {
            i: subtotals[i] - sum(subtotals[j] for j in self.parent if self.parent[j] == i)
            for i in self.parent
        }

    def read_wave(self, index: int) -> dict[str, Vector]:
        """Return each agent's term of a wave. Masked terms are decoded as if they had no mask."""
        up = {
            i: [s.to[p] for s in self.sent[i] if s.kind == "wave" and s.to][index]
            for i, p in self.parent.items()
        }
        if not isinstance(first := next(iter(up.values())), bytes):
            return self.subtract_children(up)
        terms = self.subtract_children({i: int.from_bytes(x, "little") for i, x in up.items()})
        size = len(first)
        return {i: decode_slots((x % 256**size).to_bytes(size, "little"), 1) for i, x in terms.items()}


def count_recovered_inputs(loaded: LoadedScenario) -> int:
    """Return for how many agents the messages give the value, the utility or the schedule to six digits."""
    spy, masked, private = Eavesdropper(loaded), loaded.spec.privacy is not None, loaded.private
    truth: dict[str, Any]
    if loaded.spec.mechanism.name == "consensus":
        truth = {i: own["value"] for i, own in private.items()}
        if masked:
            found = {i: term[:1] for i, term in spy.read_wave(0).items()}
        else:
            found = spy.subtract_children({i: np.sum(body[3][0][0]) for i, body in spy.elections.items()})
    elif loaded.spec.mechanism.name == "summary":
        truth = {i: own["theta"] + own["sigma"] for i, own in private.items()}
        if masked:
            reply = next(s.body for s in spy.sent[spy.root] if s.kind == "wave" and s.body is not None)
            unit, demands = reply / len(private), spy.read_wave(1)
        else:
            unit = compute_scales_centrally(goods_rules(loaded.rules), private.values()).price  # is broadcast
            bodies = {i: [s.body for s in says if s.kind == "price-search"] for i, says in spy.sent.items()}
            demands = spy.subtract_children(
                {i: next(b for b in x if b is not None) for i, x in bodies.items()}
            )
        lines = {i: np.polyfit(unit * FIRST_CANDIDATES, x[:75:3], 1) for i, x in demands.items()}
        found = {i: np.array([0.5, -at_zero]) / slope for i, (slope, at_zero) in lines.items()}
    else:
        truth = {i: result.allocation for i, result in spy.results.items()}
        # The last wave of "admm" sums regrets, the one before it begins with the loads, and one more follows.
        found = {i: term[: len(truth[i])] for i, term in spy.read_wave(-3).items()}
    return sum(np.abs(x - truth[i]).max() <= 1e-6 * np.abs(truth[i]).max() for i, x in found.items())


def count_recovered_without_masks(tables: Tables) -> int:
    """Attack a masked run in which agents have no partners. This shows that the attack reads its format."""
    with mock.patch.object(_masked_tree, "choose_partners", return_value=[]):
        return count_recovered_inputs(load(tables, masked=True))


def compare(name: str, tables: Tables, repeats: int, *, attack: bool) -> None:
    scenarios = [load(tables, masked=masked) for masked in (False, True)]
    seconds: list[list[float]] = [[], []]
    for _ in range(repeats):
        runs = []
        for loaded, times in zip(scenarios, seconds, strict=True):
            began = time.process_time()
            runs.append(solve(loaded))
            times.append(time.process_time() - began)
    (plain, masked), (fast, slow) = runs, map(min, seconds)
    cells = [name, f"{plain.rounds}, {masked.rounds}", f"{fast:.3f}, {slow:.3f}", f"{slow / fast:.1f}"]
    cells.append(f"{relative_difference(plain.results, masked.results):.0e}")
    recovered = (
        [*map(count_recovered_inputs, scenarios), count_recovered_without_masks(tables)] if attack else []
    )
    print("|", " | ".join([*cells, ", ".join(map(str, recovered))]), "|", flush=True)


def compare_random_devices(seed: int) -> tuple[float, float]:
    """Return how much masks change the result of a problem of ``vicinal simulate``, whose numbers are near 1.
    Also return how much another graph changes the plain result, by adding in another order.
    """
    graph = nx.path_graph("abcd").to_directed()
    rules, drawn = WORKLOADS["rounds"].draw(graph, random.Random(seed))
    private = {i: {**own, "rule": "admm"} for i, own in drawn.items()}
    games = [Game(each, private, graph) for each in (rules, {**rules, MASKED_SUMS: {"colluders": 7}})]
    games.append(Game(rules, private, nx.star_graph("abcd").to_directed()))
    plain, masked, star = (solve(game).results for game in games)
    return relative_difference(plain, masked, least=1.0), relative_difference(plain, star, least=1.0)


def start_standing_network(
    members: int, tables: Tables, inputs: list[Tables], *, keys: bool, masked: bool
) -> VirtualStandingNetwork:
    """Start a simulated ring of members that pool 3 units each. One interval later they have decided once."""
    names = [f"m{k:02}" for k in range(members)]
    data = {
        "topology": {"nodes": names, "edges": [[names[k - 1], name] for k, name in enumerate(names)]},
        "environment": {"capacities": [3.0 * members], **tables},
        "mechanism": {"name": "summary"},
        "decisions": {"interval": 60},
        "fallback": dict.fromkeys(names, 3.0),
        **({"keys": {name: SecretKey.generate().public for name in names}} if keys else {}),
        **({"privacy": {"sums": "masked", "min_participants": members}} if masked else {}),
    }
    file = parse_network(Path("ring.toml"), data)
    pools = {name: file.pool(name, own) for name, own in zip(names, inputs, strict=True)}
    return VirtualStandingNetwork(file.config, pools, start=6030.0)


def measure_standing_network(members: int, decisions: int) -> None:
    """Print the cost of a decision after a change of one input."""
    inputs = [{"theta": -0.3 - 0.01 * k, "sigma": 6.0 + 0.3 * k} for k in range(members)]
    sizes: list[int] = []
    for name, keys, masked in (
        ("plain", False, False),
        ("encrypted", True, False),
        ("masked too", True, True),
    ):
        with start_standing_network(members, {}, inputs, keys=keys, masked=masked) as world:
            world.run(1)
            sizes.clear()
            world.broker.connect("tap", lambda topic, payload: sizes.append(len(payload))).subscribe(["#"])
            began = time.process_time()
            for k in range(decisions):
                world.set_input("m01", {"sigma": 7.0 + k})
                world.run(1)
            cpu = (time.process_time() - began) / decisions / members
            last = world.sites["m00"].ledger.latest(1)[0]
            size = sum(sizes) / decisions / 1e3
            print(
                f"| {members} | {name} | {last.status} | {last.rounds} | {size:.0f} | {1e3 * cpu:.0f} |",
                flush=True,
            )


def compare_standing_decision(seed: int) -> bool:
    """Return whether plain and masked members confirm the same shares and prices, with ties and bounds."""
    rng, outcomes = random.Random(seed), []
    members, money = rng.randint(3, 5), 10.0 ** rng.choice((-6, 0, 0, 6))
    inputs = [
        {
            "theta": -money * rng.choice((0, 0, 1e-6, 0.1, 0.5)),
            "sigma": money * rng.choice((0, 0.3, 0.1 + 0.2, 1, 7, rng.random())),
            "ceiling": rng.choice((2, 5, 100)),
        }
        for _ in range(members)
    ]
    cap = rng.choice(({}, {}, {"price_cap": money}))
    for masked in (False, True):
        with start_standing_network(members, cap, inputs, keys=masked, masked=masked) as world:
            world.run(1)
            decisions = [site.ledger.latest(1)[0] for site in world.sites.values()]
        if any(decision.status != "confirmed" for decision in decisions):
            return False
        outcomes.append([[*(d.share or ()), *np.divide(d.price or (), money)] for d in decisions])
    return bool(np.allclose(outcomes[0], outcomes[1], rtol=0, atol=1e-10))


def measure_standing_networks(problems: int) -> None:
    print("| members | links and sums | status | rounds | kB | CPU ms a member |")
    measure_standing_network(6, 10)
    measure_standing_network(31, 2)
    different = [seed for seed in range(problems) if not compare_standing_decision(seed)]
    print(f"{problems} random decisions; not confirmed, or with other shares or prices: {different}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--problems", type=int, default=300, help="random problems with goods")
    parser.add_argument("--standing", action="store_true", help="measure standing networks instead")
    arguments = parser.parse_args()
    problems = arguments.problems
    if arguments.standing:
        return measure_standing_networks(problems // 3)
    print("| problem | rounds | CPU, s | ratio | difference | recovered: plain, masked, masks removed |")
    compare("sum of 31 values", values_problem(31), 5, attack=True)
    compare("a private good, 31 agents", goods_problem(31), 5, attack=True)
    compare("a private good, 1,023 agents", goods_problem(1023), 2, attack=False)
    compare("a public good, 63 agents", goods_problem(63, public=True), 3, attack=False)
    compare("31 vehicles, 24 periods", vehicles_problem(31), 2, attack=True)
    worst = 0.0
    for seed in range(problems):
        tables, amount, money = round_numbers_problem(seed)
        plain, masked = (solve(load(tables, masked=masked)).results for masked in (False, True))
        for i, result in plain.items():
            share, tax = result.allocation[0] - masked[i].allocation[0], result.tax - masked[i].tax
            worst = max(worst, abs(share) / amount, abs(tax) / money)
    print(f"{problems} problems in round numbers, units 1e-9 to 1e9: largest difference {worst:.0e} units")
    differences = []
    for seed in range(problems // 10):
        tables = vehicles_problem(6, 12, seed, 10.0 ** (seed % 4 * 3 - 3))
        differences.append(
            relative_difference(*(solve(load(tables, masked=m)).results for m in (False, True)))
        )
    print(
        f"{len(differences)} problems of 6 vehicles, units 1e-3 to 1e6: "
        f"{sum(x <= 1e-10 for x in differences)} within 1e-10, largest difference {max(differences):.0e}"
    )
    pairs = np.array([compare_random_devices(seed) for seed in range(problems // 3)])
    for name, column in zip(("masked", "plain on another graph"), pairs.T, strict=True):
        print(
            f"{len(column)} problems of 4 random devices, {name}: "
            f"{(column <= 1e-10).sum()} within 1e-10, largest difference {column.max():.0e}"
        )


if __name__ == "__main__":
    main()
