"""Run a user's function in host groups, with their real drivers, over the virtual network."""

import random

import networkx as nx
import pytest

from tests.costs import read_costs
from tests.runner import group_protocols
from vicinal._results.record.recording.send_logs import take_reported_logs
from vicinal.broker.virtual import Stalled
from vicinal.interface.registry import block_of
from vicinal.node._driver.agent import AgentDriver
from vicinal.node._process.hosted_drivers import HostGroup
from vicinal.node.protocol._measuring.send_log import unpack_costs
from vicinal.node.protocol.errors import AgentError
from vicinal.runner._launch.hosts.host_groups import plan_host_groups, warn_of_fallback
from vicinal.runner._modes.lockstep import run_scenario_in_lockstep
from vicinal.runner._observers import RunObservers
from vicinal.runner._virtual.simulated_agents import SimulatedWorld
from vicinal.runner._virtual.virtual_time import run_virtual
from vicinal.topologies import load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

GROUPS = {"broker.connections": "group", "record.every": 0}
COUNTED = ("result", "rounds", "received", "heard_from", "neighbours")


def load(graph, protocol, private, rules=None, **overrides):
    return scenario_from_arguments(
        graph, agent=protocol, private=private, rules=rules, overrides=GROUPS | overrides
    )


def run_in_groups(loaded, shares):
    """Return each agent's final report."""
    configs = loaded.parts("run")
    groups = {}
    for share, plan in zip(shares, plan_host_groups(loaded, configs, shares), strict=True):
        members = {i: configs[i] for i in sorted(share)}
        name = plan.start["host"]
        groups[name] = HostGroup(members, name, plan.start["homes"], len(shares), block_of)

    def make_driver(config, *arguments, **options):
        groups[config.agent].driver = AgentDriver(config, *arguments, **options)
        return groups[config.agent].driver

    seats = {name: group.seat for name, group in groups.items()}
    world = SimulatedWorld(
        seats, lambda own, resume: groups[own.agent].create_protocol(own, resume), 0, make_agent=make_driver
    )
    world.start()
    world.run(20)
    return {i: group.final_report(i) for group in groups.values() for i in group.agents}


def draw_network(rng):
    """Return two or three islands with one-way edges, and so with leaders, and a random placement."""
    graph = nx.DiGraph()
    for island in "abc"[: rng.randint(2, 3)]:
        names = [f"{island}{k}" for k in range(rng.randint(2, 5))]
        for k in range(1, len(names)):
            graph.add_edge(*rng.sample([names[k], rng.choice(names[:k])], 2))
        graph.add_edges_from(rng.sample(names, 2) for _ in names if rng.random() < 0.7)
    agents = rng.sample(sorted(graph), len(graph))
    hosts = rng.randint(2, 3)
    return graph, [agents[k::hosts] for k in range(hosts)]


def select(reports, keys):
    return {i: {key: report[key] for key in keys} for i, report in reports.items()}


@pytest.mark.extended(but=["0", "1", "2"])
@pytest.mark.parametrize("seed", range(40))
def test_groups_give_the_values_counts_costs_and_notices_of_single_agents(seed, tmp_path):
    rng = random.Random(seed)
    graph, shares = draw_network(rng)
    if seed % 2:  # each agent returns in a round of its own
        graph = graph.to_undirected()
        rounds = {i: rng.randint(0, 4) for i in graph}
        loaded = load(graph, group_protocols.chatter_until_all_return, rounds, {"diameter": 4})
    else:
        rounds = {"a": rng.randint(0, 4), "b": 3, "c": 5}
        loaded = load(graph, group_protocols.chatter, {i: rounds[i[0]] for i in graph})
    notices, lockstep_notices = [], []
    reports = run_in_groups(loaded, shares)
    take_reported_logs(reports, (), None, notices.append)
    in_lockstep, _ = run_scenario_in_lockstep(
        loaded.parts("run"), RunObservers(record_in=tmp_path, warn=lockstep_notices.append)
    )
    assert select(reports, COUNTED) == select(in_lockstep, COUNTED)
    assert notices == lockstep_notices
    costs = read_costs(tmp_path)
    rows = [row for i in sorted(reports) for row in unpack_costs(reports[i]["costs"], 99).tolist()]
    assert [row[1:] for row in rows] == [list(pair) for pair in zip(costs.messages, costs.bytes, strict=True)]
    with_drivers, _ = run_virtual(loaded.parts("run"), seed)
    assert select(reports, ("result", "rounds", "sent")) == select(with_drivers, ("result", "rounds", "sent"))


@pytest.mark.extended(but=["0", "1"])
@pytest.mark.parametrize("seed", range(30))
def test_an_early_return_ends_as_in_lockstep_wherever_the_cut_is(seed):
    rng = random.Random(seed)
    graph, shares = draw_network(rng)
    early = rng.choice(sorted(graph))
    loaded = load(graph, group_protocols.chatter, {i: rng.randint(0, 2) if i == early else 3 for i in graph})
    in_lockstep, _ = run_scenario_in_lockstep(loaded.parts("run"))
    assert select(run_in_groups(loaded, shares), COUNTED) == select(in_lockstep, COUNTED)


MISTAKES = {
    "raises": r"^agent b, round 1: KeyError: 'price' \(.*group_protocols.py, line \d+\)$",
    "not finite": r"^agent b, round 1: ValueError: a number in the message is not finite",
    "not encodable": r"^agent b, round 1: TypeError: got a value of type object",
    "other kind": r"b sent (kind )?'other'|^agent b, round 1: neighbour . sent kind ''",
    "refuses": r"agent b, round 1: accepts rejected the message 1.0 from [ac]",
    "refuses direct": r"agent b, round 1: accepts_direct rejected the message 2.0 from [ac]",
    "validator raises": r"^agent b, round 1: accepts raised TypeError: .* on the message 1.0 from [ac]$",
}


@pytest.mark.parametrize("shares", [["b", "acd"], ["abc", "d"]], ids=["at the border", "inside"])
@pytest.mark.parametrize("mistake", MISTAKES)
def test_an_error_names_the_member(mistake, shares):
    loaded = load(nx.path_graph("abcd"), group_protocols.misbehave, dict.fromkeys("acd", "") | {"b": mistake})
    with pytest.raises((AgentError, Stalled), match=MISTAKES[mistake]):
        run_in_groups(loaded, shares)


def test_a_kind_that_is_no_text_is_refused_before_it_leaves_the_host():
    loaded = load(nx.path_graph("abc"), group_protocols.misbehave, dict.fromkeys("abc", "no text as kind"))
    with pytest.raises(AgentError, match=r"^agent [ac], round 1: TypeError: Say\(kind=5\)"):
        run_in_groups(loaded, ["ab", "c"])


def test_a_bundle_that_is_too_long_names_its_senders_and_the_limit_that_suffices():
    graph, private = nx.cycle_graph("abcd"), {"a": "long", "b": "long", "c": "", "d": ""}
    # Each body has 600,000 bytes and a header of five.
    expected = r"agent a \(600,005 bytes\), agent b \(600,005 bytes\) leave host-0 .*max_message_mib = 2 "
    with pytest.raises(AgentError, match=expected):
        run_in_groups(load(graph, group_protocols.misbehave, private), ["ab", "cd"])
    loaded = load(graph, group_protocols.misbehave, private, **{"mechanism.max_message_mib": 2})
    assert {report["result"]["value"] for report in run_in_groups(loaded, ["ab", "cd"]).values()} == {1}


@pytest.mark.parametrize(
    ("overrides", "hosts", "reason"),
    [
        ({}, 1, "there is only one host"),
        ({}, 4, "each agent has a process of its own"),
        ({"recovery.durable": "round"}, 2, 'recovery.durable = "round"'),
        ({"faults.event": [{"kind": "pause", "at": 1, "agents": ["a"], "lasts": 1}]}, 2, "[faults]"),
        ({"synchrony.mode": "free", "synchrony.exact": False}, 2, 'synchrony.mode = "rounds"'),
    ],
)
def test_a_run_that_cannot_have_groups_says_why(overrides, hosts, reason):
    notices = []
    private = dict.fromkeys("abcd", 1)
    loaded = load(nx.path_graph("abcd"), group_protocols.chatter, private, **overrides)
    warn_of_fallback(loaded, hosts, notices.append)
    assert len(notices) == 1
    assert reason in notices[0]
    assert plan_host_groups(loaded, loaded.parts("run"), ["abcd"[k::hosts] for k in range(hosts)]) is None


def test_only_the_value_group_gives_a_function_groups_or_a_notice():
    overrides = {"broker.connections": "host"}
    loaded = load(nx.path_graph("abcd"), group_protocols.chatter, dict.fromkeys("abcd", 1), **overrides)
    assert plan_host_groups(loaded, loaded.parts("run"), ["ab", "cd"]) is None
    warn_of_fallback(loaded, 2, pytest.fail)
    warn_of_fallback(load_scenario("summary-tree-31", ["broker.connections=group"]), 2, pytest.fail)
