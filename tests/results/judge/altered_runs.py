"""Small runs of every bundled mechanism, which are played once and then judged again with altered results."""

import copy
import itertools
import json
import re
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

import networkx as nx
import numpy as np

from vicinal._results.judge.components import MembershipLog, components_from_reports
from vicinal._results.judge.recorded_run import RecordedRun
from vicinal._results.judge.result import evaluate_reports
from vicinal._results.judge.run_statistics import RunReports
from vicinal.interface._run_data.record import Record
from vicinal.interface.game import FinishedRun, Game
from vicinal.mechanisms.testing import round_number_case
from vicinal.runner._check.run_checks import final_report_checks
from vicinal.runner._modes.lockstep import run_scenario_in_lockstep
from vicinal.runner._virtual.virtual_time import run_virtual
from vicinal.topologies._python_api.from_python import scenario_from_arguments

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario


@dataclass(frozen=True)
class PlayedRun:
    """A scenario with its agents' final reports."""

    loaded: LoadedScenario
    reports: dict
    roll: MembershipLog

    def judge(self, **options):
        return evaluate_reports(
            self.loaded, RunReports("run", "virtual", self.reports, 0.0, roll=self.roll), **options
        )

    def as_finished(self, record=None, *, free=False, thorough=False, **rules):
        """Return the run as a mechanism's judge gets it, with any of the public rules replaced."""
        game = self.loaded.game()
        game = Game({**game.rules, **rules}, game.private, game.graph)
        components = components_from_reports(self.reports, game.graph.edges)
        results = {agent: report["result"] for agent, report in self.reports.items()}
        return FinishedRun(game, components, results, free, record, thorough, self.loaded.environment)

    def measure(self, record=None, **options):
        """Return the numbers of the mechanism's judge. The options are those of ``as_finished``."""
        return self.loaded.family.judge(self.as_finished(record, **options))

    def under(self, scenario, overrides=()):
        """Return the same reports as the outcome of another scenario."""
        return replace(self, loaded=scenario_from_arguments(scenario, overrides=overrides))

    def without(self, agent):
        """Return a copy of the run in which an agent died after its last message, but before its report."""
        reports = {i: report for i, report in self.reports.items() if i != agent}
        return replace(self, reports=reports, roll=replace(self.roll, died={**self.roll.died, agent: 9.0}))

    def as_recorded(self, record=None):
        """Return an unsplit run as ``vicinal check`` would read it from a directory."""
        loaded = self.loaded
        reports = json.loads(json.dumps(self.reports))
        record = Record() if record is None else record
        return RecordedRun(Path("run"), "run", "lockstep", loaded, loaded, loaded.rules, reports, record)

    def verify(self, record=None):
        """Return the checks of ``vicinal check`` that need no files, by name."""
        checks = final_report_checks(self.as_recorded(record))
        return {check.name: check for check in checks if check.verdict != "shown"}

    def list_failures(self):
        return [check.name for check in self.judge().checks if check.verdict == "fail"]

    def find_largest(self, field, agents=None):
        """Return the agent with the largest number in a field of its result, and that number's size."""
        sizes = {}
        for agent in agents or self.reports:
            value = self.reports[agent]["result"][field]
            sizes[agent] = np.abs(list(value.values()) if isinstance(value, dict) else value).max(initial=0.0)
        agent = max(sizes, key=sizes.get)
        return agent, float(sizes[agent])

    def add(self, agent, field, error):
        """Return a copy of the run in which ``error`` is added to every number in a field of one result."""
        reports = copy.deepcopy(self.reports)
        result = reports[agent]["result"]
        value = result[field]
        if isinstance(value, dict):
            result[field] = {key: number + error for key, number in value.items()}
        else:
            result[field] = (np.array(value) + error).tolist()
        return replace(self, reports=reports)

    def read(self, field, agents):
        """Return a field that holds one number, as an array over these agents."""
        return np.array([np.ravel(self.reports[agent]["result"][field]).item() for agent in agents])

    def with_fields(self, agents, /, **fields):
        """Return a copy of the run in which these agents report other values."""
        reports = copy.deepcopy(self.reports)
        for agent in agents:
            reports[agent]["result"].update(fields)
        return replace(self, reports=reports)

    def scatter(self, seed, *fields, by=0.4):
        """Return a copy of the run in which each number of these fields has its own relative error."""
        rng = np.random.default_rng(seed)
        reports = copy.deepcopy(self.reports)
        for agent, field in itertools.product(sorted(reports), fields):
            result = reports[agent]["result"]
            value = result[field]
            if isinstance(value, dict):
                result[field] = {key: x * rng.uniform(1 - by, 1 + by) for key, x in value.items()}
            else:
                result[field] = (np.array(value) * rng.uniform(1 - by, 1 + by, np.shape(value))).tolist()
        return replace(self, reports=reports)

    def alter(self, field, relative_error, agents=None):
        """Return a copy of the run in which the largest value of a field is off by ``relative_error``."""
        agent, size = self.find_largest(field, agents)
        return self.add(agent, field, relative_error * (size or 1.0))


def build_scenario(mechanism):
    """Return a scenario of four agents, as a dict."""
    scenario = round_number_case(mechanism).scenario(1.0, 1.0)
    if mechanism.startswith("apex"):
        scenario["mechanism"]["rounds"] = 12
    return scenario


def play(scenario, overrides=()):
    loaded = scenario_from_arguments(scenario, overrides=overrides)
    configs = {agent: replace(config, record_every=0) for agent, config in loaded.parts("run").items()}
    roll = MembershipLog()
    if loaded.spec.faults is None and loaded.spec.synchrony.mode == "rounds":
        reports, _ = run_scenario_in_lockstep(configs)
    else:
        reports, _ = run_virtual(configs, 0, faults=loaded.spec.faults, roll=roll)
    return PlayedRun(loaded, reports, roll)


def play_apart(scenario, overrides=()):
    """Play each component of a scenario from ``build_split_scenario`` in lockstep, which is much faster."""
    loaded = scenario_from_arguments(scenario, overrides=overrides)
    (event,) = scenario["faults"]["event"]
    leaving = event.get("agents", ())
    graph = loaded.graph.to_undirected()
    graph.remove_nodes_from(leaving)
    for group in event.get("groups", ()):
        graph.remove_edges_from(list(nx.edge_boundary(graph, group)))
    configs = {}
    for agent, config in loaded.parts("run").items():
        if agent in graph:
            present = tuple(sorted(graph[agent]))
            absent = tuple(j for j in config.in_neighbours if j not in present)
            configs[agent] = replace(
                config, in_neighbours=present, out_neighbours=present, absent=absent, record_every=0
            )
    reports = {}
    for members in nx.connected_components(graph):
        reports |= run_scenario_in_lockstep({agent: configs[agent] for agent in sorted(members)})[0]
    for agent, report in reports.items():
        report["absent"] = dict.fromkeys(configs[agent].absent, "down")
    return PlayedRun(loaded, dict(sorted(reports.items())), MembershipLog(left=dict.fromkeys(leaving, 0.0)))


@cache
def play_whole(mechanism):
    return play(build_scenario(mechanism))


@cache
def play_split(mechanism):
    return play_apart(build_split_scenario(mechanism))


def build_split_scenario(mechanism):
    """Return a scenario that splits at its start into two components, each of which reaches a result."""
    scenario = build_scenario(mechanism)
    if mechanism.startswith("apex"):
        scenario["topology"]["edges"] = [["a1", "a3"], ["a3", "a2"], ["a2", "a4"]]
        return scenario | _partition(["a1", "a3"])
    if scenario["environment"].get("kind") in ("network", "two-sided-network"):
        return _join_twins_by_leaving_agent(scenario)
    return _join_twins_by_cut_edge(scenario)


def _partition(group):
    return {
        "recovery": {"on_down": "continue", "grace": 1.0},
        "faults": {"event": [{"kind": "partition", "at": 0.0, "lasts": 5000.0, "groups": [group]}]},
    }


def _join_twins_by_cut_edge(scenario):
    graph = scenario_from_arguments(scenario).graph.to_undirected()
    edges = [list(edge) for edge in graph.edges]
    both = _merge(scenario, _rename(scenario)) | _partition(list(graph))
    both["topology"] = {
        "nodes": [*graph, *_rename(list(graph))],
        "edges": [*edges, *_rename(edges), ["a4", "a1-twin"]],
    }
    if "capacities" in both["environment"]:
        both["recovery"]["capacity"] = "members"
    return both


def _join_twins_by_leaving_agent(scenario):
    """In these environments the graph follows from the links, so add an agent that uses one of each twin."""
    both = _merge(scenario, _rename(scenario))
    environment = both["environment"]
    if environment["kind"] == "network":
        for link in ("l1", "l1-twin"):
            environment["links"][link]["agents"].append("bridge")
        environment["valuations"]["agents"]["bridge"] = environment["valuations"]["agents"]["a1"]
        if "groups" in environment:
            environment["groups"]["bridge"] = ["bridge"]
    else:
        environment["edges"]["road-twin"][0] = "there"
        players = environment["players"]
        players["bridge"] = players["a3"] | {"sink": "there-twin"}
        for twin in ("a3-twin", "a4-twin"):
            players[twin]["source"] = "there"
    return both | {"faults": {"event": [{"kind": "leave", "at": 0.0, "agents": ["bridge"]}]}}


def _rename(data):
    """Return a copy in which every agent, link and group has the name of its twin."""
    return json.loads(re.sub(r'"([alg]\d|road|here|there)"', r'"\1-twin"', json.dumps(data)))


def _merge(first, second):
    if not isinstance(first, dict):
        return first
    return second | {key: _merge(value, second.get(key, value)) for key, value in first.items()}
