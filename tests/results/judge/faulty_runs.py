"""A small network for every mechanism, the faults that it may meet, and what must hold for the verdicts."""

import json
from collections import Counter
from functools import cache
from itertools import combinations
from pathlib import Path

import vicinal
from tests.results.judge import sales
from tests.results.judge.altered_runs import build_scenario, build_split_scenario
from tests.results.judge.test_altered_outcomes import CANNOT_SPLIT
from vicinal.interface import plugins
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies._python_api.from_python import scenario_from_arguments

LATENCY = 0.01  # so a round takes this many seconds
AGENTS = ["a1", "a2", "a3", "a4"]
# The mechanisms without a registered name, with the private values of the four agents.
CLASSES = {
    "Sale": ({"name": f"{sales.__name__}:Sale"}, [4.0, 7.0, 5.0, 9.0]),
    "ClaimedSale": ({"name": f"{sales.__name__}:ClaimedSale"}, [4.0, 7.0, 5.0, 9.0]),
    "Budgeting": (
        {
            "name": "vicinal.mechanisms:Budgeting",
            "projects": ["p", "q"],
            "costs": [60, 45],
            "funds": 100,
            "rounds": 10,
        },
        [[9, 0], [8, 0], [0, 9], [0, 8]],
    ),
    "FairSharing": (
        {
            "name": "vicinal.mechanisms:FairSharing",
            "types": {"a1": [2, 4], "a2": [3], "a3": [3], "a4": [2, 5]},
            "priors": {"a1": [0.5, 0.5], "a4": [0.5, 0.5]},
            "capacity": 8,
            "eps": 0.005,
            "incentives": "bayesian",
        },
        [2, 3, 3, 5],
    ),
}
MECHANISMS = [*plugins.mechanism_names(), *CLASSES]


def partition(group, at=0.0):
    return {"kind": "partition", "at": at, "lasts": 5000.0, "groups": [group]}


def leave(agent, at=0.0):
    return {"kind": "leave", "at": at, "agents": [agent]}


def crash(agent, at=0.0):
    return {"kind": "crash", "at": at, "agents": [agent], "down": "forever"}


class Subject:
    """A mechanism on a small network.

    Attributes:
        split: the event that divides the network into two halves.
        agent: a buyer at the rim of the network.
        provider: the agent of a link or a market, or else a seller.
        tolerated: the departures that the mechanism survives.
    """

    def __init__(self, mechanism):
        self.split = partition(["a1", "a2"])
        if mechanism in CLASSES:
            settings, values = CLASSES[mechanism]
            self.sections = {
                "topology": {"edges": [["a1", "a2"], ["a2", "a3"], ["a3", "a4"]]},
                "environment": {"values": dict(zip(AGENTS, values, strict=True))},
                "mechanism": settings,
            }
        elif mechanism in CANNOT_SPLIT:
            self.sections = build_scenario(mechanism)
        else:
            self.sections = build_split_scenario(mechanism)
            (self.split,) = self.sections.pop("faults")["event"]
            self.sections.pop("recovery", None)
        if mechanism == "proportional-gossip":  # on a path, gossip would take thousands of rounds
            self.sections["topology"]["edges"] = list(combinations(self.sections["topology"]["nodes"], 2))
        loaded = scenario_from_arguments(self.sections)
        self.graph = loaded.graph
        self.agent = "a4-twin" if "a4-twin" in self.graph else "a4"
        self.provider = next(agent for agent in ("l1", "road", "a1") if agent in self.graph)
        self.tolerated = loaded.family.leaving
        if self.split["kind"] == "partition" and "silence" not in self.tolerated:
            self.split["lasts"] = 2.0  # the agents wait for its end

    def remove(self, agent, at=0.0):
        """Return a crash, or a leave if the mechanism refuses to go on without a silent agent."""
        return crash(agent, at) if "silence" in self.tolerated else leave(agent, at)

    def isolate(self, agent):
        if "silence" in self.tolerated:
            return [partition([agent])]
        return [leave(neighbour) for neighbour in self.graph[agent]]

    def build_scenario(self, events):
        recovery = {"on_down": "continue", "grace": 1.0} if "silence" in self.tolerated else {}
        return self.sections | {"recovery": recovery, "faults": {"latency": LATENCY, "event": list(events)}}

    def run(self, events, **options):
        return vicinal.run(self.build_scenario(events), **{"virtual": True, "plot": False} | options)


@cache
def get_subject(mechanism):
    return Subject(mechanism)


def add_up_overuse(sections, results):
    """Return the largest relative excess over a capacity of the scenario, given the agents' results."""
    environment, mechanism = sections["environment"], sections["mechanism"]
    if "funds" in mechanism:
        chosen = {k for result in results.values() for k, x in enumerate(result["sample"]) if x}
        return sum(mechanism["costs"][k] for k in chosen) / mechanism["funds"] - 1
    if environment.get("kind") == "alternatives":
        return len({result["drawn"] for result in results.values()}) - 1
    if environment.get("kind") == "items":
        return max(Counter(result["drawn"] for result in results.values()).values()) - 1
    if "needs" in environment:
        loads = Counter()
        for agent in environment["needs"].keys() & results:
            loads.update(dict.fromkeys(environment["needs"][agent], results[agent]["allocation"][0]))
        return max(loads[link] / supply for link, supply in environment["links"].items()) - 1
    if "links" in environment:
        groups = environment.get("groups", {agent: [agent] for agent in results}).values()
        return max(_measure_load(link, groups, results) for link in environment["links"].values()) - 1
    (capacity,) = (
        [1] if "Sale" in mechanism["name"] else environment.get("capacities", [mechanism.get("capacity")])
    )
    return sum(result["allocation"][0] for result in results.values()) / capacity - 1 if capacity else 0


def _measure_load(link, groups, results):
    """The members of a group share one stream, at the largest of their rates."""
    rates = {agent: results[agent]["allocation"] for agent in link["agents"] if agent in results}
    return sum(max(rates.get(agent, 0) for agent in group) for group in groups) / link["capacity"]


def read_results(result):
    reports = map(json.loads, Path(result.run_dir, "accounts.jsonl").read_text().splitlines())
    finished = result.component_size.keys() - result.stranded
    return {report["agent"]: report["result"] for report in reports if report["agent"] in finished}


def list_names(checks, *verdicts):
    return {check.name for check in checks if check.verdict in verdicts}


def assert_check_agrees(result):
    report = verify_run_directory(Path(result.run_dir))
    failures = [check for check in report.lines if check.verdict == "fail"]
    assert result.passed == (not failures), (result.verdict, failures)
    assert list_names(result.checks, "fail") <= set(report.failed)
    return report
