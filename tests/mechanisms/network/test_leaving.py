"""Test that when agents leave a network mechanism, the others continue without them or report why they
cannot.
"""

import json
from dataclasses import replace
from functools import cache, partial

import pytest

from tests.harness.network import Network
from tests.mechanisms.network.capacity_in_use import CapacityMonitor
from vicinal.mechanisms.network._protocol.agent.local_problem import build_contract
from vicinal.mechanisms.network._protocol.agent.protocol import run_network_agent
from vicinal.node.protocol import lockstep
from vicinal.node.protocol.errors import ComponentTooSmall
from vicinal.topologies import load_scenario


@cache
def loaded(name, *overrides):
    return load_scenario(name, overrides)


def without(parts, gone):
    """Return the configurations of the remaining agents after those in ``gone`` have left."""
    return {
        i: replace(
            config,
            in_neighbours=tuple(j for j in config.in_neighbours if j not in gone),
            out_neighbours=tuple(j for j in config.out_neighbours if j not in gone),
            absent=tuple(j for j in config.in_neighbours if j in gone),
        )
        for i, config in parts.items()
        if i not in gone
    }


def in_lockstep(parts):
    return lockstep.run(
        {i: run_network_agent(p) for i, p in parts.items()}, {i: p.in_neighbours for i, p in parts.items()}
    )


def reason(parts):
    """Return the reason why the agents cannot continue. Assert that all agents report this reason in the
    same round.
    """
    protocols, told = {i: run_network_agent(config) for i, config in parts.items()}, {}

    def caught(i):
        def run():
            try:
                return (yield from protocols[i])
            except ComponentTooSmall as few:
                told[i] = str(few)

        return run()

    # The lockstep runner itself checks that all agents finish in the same round.
    lockstep.run({i: caught(i) for i in parts}, {i: p.in_neighbours for i, p in parts.items()})
    assert sorted(told) == sorted(parts)
    (said,) = set(told.values())
    return said


def rewritten(scenario, gone, path):
    """Write and load a copy of the scenario that omits the agents in ``gone``."""
    plain = json.loads(json.dumps(scenario.resolved()))
    environment, topology = plain["environment"], plain["topology"]
    for name, link in list(environment["links"].items()):
        for i in gone:
            link["coefficients"].pop(i, None)
        if not link["coefficients"]:
            del environment["links"][name]
    for name, members in list(environment.get("groups", {}).items()):
        environment["groups"][name] = [i for i in members if i not in gone]
        if not environment["groups"][name]:
            del environment["groups"][name]
    for i in gone:
        environment["valuations"]["agents"].pop(i)
        environment.get("flows", {}).pop(i, None)
    topology["nodes"] = [i for i in topology["nodes"] if i not in gone]
    for i in gone:
        topology.get("labels", {}).pop(i, None)
    topology["edges"] = [edge for edge in topology["edges"] if not set(edge) & set(gone)]
    path.write_text(json.dumps(plain))
    return load_scenario(path)


@pytest.mark.extended(but=["network-corn-5-gone0-newton"])
@pytest.mark.parametrize(
    ("name", "gone", "prices"),
    [
        ("network-corn-5", ("a2",), "newton"),
        ("network-abilene-18", ("f12",), "newton"),
        ("network-abilene-18", ("f06", "f12"), "fast"),
        ("network-multicast-9", ("game-3",), "fast"),
        ("network-microgrid-7", ("house-2",), "fast"),  # one of the three agents that share the battery
        ("network-microgrid-7", ("house-2",), "newton"),
        ("network-microgrid-7", ("school", "house-4"), "fast"),
    ],
)
def test_remaining_agents_match_the_reduced_scenario_bit_for_bit(tmp_path, name, gone, prices):
    scenario = loaded(name, f"mechanism.prices={prices}", "stopping.tolerance=1e-2")
    written = rewritten(scenario, gone, tmp_path / "without.json")
    expected = in_lockstep(written.parts("test"))
    found = in_lockstep(without(scenario.parts("test"), gone))
    assert found.results == expected.results
    # The run takes longer if agents have left. The others must flood the network twice more, and measure the
    # hop distances between each link's users again.
    assert found.rounds > expected.rounds


@pytest.mark.parametrize(
    ("name", "gone"), [("network-corn-5", ("a1",)), ("network-microgrid-7", ("house-2",))]
)
def test_remaining_agents_match_the_reduced_scenario_with_convergecast(name, gone):
    ended = {
        exchange: in_lockstep(
            without(
                loaded(
                    name, f"mechanism.exchange={exchange}", "mechanism.moves=1", "topology.links=ring"
                ).parts("test"),
                gone,
            )
        ).results
        for exchange in ("flood", "convergecast")
    }
    depths = {exchange: {r.depth for r in results.values()} for exchange, results in ended.items()}
    assert depths["flood"] != depths["convergecast"]
    plain = {
        exchange: {i: replace(r, depth=0) for i, r in results.items()} for exchange, results in ended.items()
    }
    assert plain["flood"] == plain["convergecast"]
    assert all(r.satisfied for r in ended["flood"].values())


@pytest.mark.parametrize(
    ("name", "gone", "said"),
    [
        ("network-corn-5", ("a1", "a2", "a3", "a4"), "agent a5: link corn: used by a5 alone; expected at"),
        (
            "network-abilene-18",
            ("f05",),
            "agent f09: link NewYork--Washington: agent f09 cannot be reached by f17; expected its members",
        ),
        ("network-multicast-9", ("film-3",), "agent game-2: link east--e2: used by game-2 alone"),
        (
            "network-wireless-8",
            ("t2",),
            "agent t1: row north: has 4 agents; balance off the equilibrium needs at least 5",
        ),
    ],
)
def test_unsolvable_remainder_stops_all_in_one_round_naming_agent_and_link(name, gone, said):
    assert said in reason(without(loaded(name, "mechanism.prices=strategic").parts("test"), gone))


def test_the_last_user_of_a_link_gets_all_of_it_for_free():
    scenario = loaded("network-corn-5")
    result = in_lockstep(without(scenario.parts("test"), ("a1", "a2", "a3", "a4"))).results["a5"]
    assert result.allocation == pytest.approx(scenario.private["a5"]["links"]["corn"]["capacity"])
    assert (result.tax, result.satisfied) == (0.0, True)


PATH = """
[topology]
nodes = ["a", "b", "c", "d", "e"]
edges = [["a", "b"], ["b", "c"], ["c", "d"], ["d", "e"], ["a", "c"]]
[environment]
kind = "network"
[environment.links.long]
capacity = 1.0
agents = ["a", "b", "e"]
relays = ["c", "d"]
[environment.links.short]
capacity = 2.0
agents = ["a", "b", "c", "d"]
[environment.valuations]
w = 3.0
[mechanism]
name = "unicast"
[stopping]
tolerance = 1e-3
"""


def path_parts(tmp_path):
    path = tmp_path / "path.toml"
    path.write_text(PATH)
    return load_scenario(path).parts("test")


def test_share_of_a_disconnected_member_is_not_reallocated(tmp_path):
    parts = without(path_parts(tmp_path), ("d",))
    cut_off = {i: config for i, config in parts.items() if i != "e"}
    said = reason(cut_off)
    assert "agent a: link long: e cannot be reached and is not known to have left" in said
    # Agent e is alone in the other component, and does not know what happened to a and b.
    assert "agent e: link long: a, b cannot be reached" in reason({"e": parts["e"]})


def test_share_of_a_member_known_to_have_left_is_reallocated(tmp_path):
    # Agent e, a user of link "long", leaves. Only its neighbour d sees this, and d does not use that link.
    ended = in_lockstep(without(path_parts(tmp_path), ("e",)))
    assert all(r.satisfied and r.agents == 4 for r in ended.results.values())
    # Agents a and b now fill link "long" alone, to within the scenario's tolerance.
    assert sum(ended.results[i].allocation for i in "ab") == pytest.approx(1.0, rel=1e-3)


def test_lost_relay_matters_only_without_an_alternative_path(tmp_path):
    parts = path_parts(tmp_path)
    closer = {
        i: replace(config, in_neighbours=more, out_neighbours=more)
        for i, config in parts.items()
        if (more := config.in_neighbours)
    }
    # Add an edge between e and a, so that the members of link "long" no longer need the relays c and d.
    closer["e"] = replace(parts["e"], in_neighbours=("a", "d"), out_neighbours=("a", "d"))
    closer["a"] = replace(parts["a"], in_neighbours=("b", "c", "e"), out_neighbours=("b", "c", "e"))
    ended = in_lockstep(without(closer, ("d",)))
    assert all(r.satisfied and r.agents == 4 for r in ended.results.values())
    far = {i: config for i, config in without(parts, ("d",)).items() if i != "e"}
    assert "cannot be reached" in reason(far)


def test_silence_is_not_taken_as_zero_usage():
    parts = {
        i: replace(part, on_down="continue")
        for i, part in without(loaded("network-corn-5").parts("test"), ("a2",)).items()
    }
    assert "agent a1: link corn: a2 cannot be reached and is not known to have left" in reason(parts)


STORM = {"loss": 0.1, "duplicate": 0.1, "delay": [0.001, 0.05]}


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("name", "gone", "overrides"),
    [
        ("network-corn-5", ("a1", "a4"), ()),
        ("network-multicast-9", ("game-3",), ()),
        ("network-wireless-8", ("t8", "t1"), ("mechanism.balance=equilibrium",)),
    ],
)
@pytest.mark.parametrize("seed", range(2))
def test_leaving_agent_is_unwound_and_no_capacity_is_ever_exceeded(name, gone, overrides, seed):
    scenario = loaded(name, "stopping.max_rounds=12", "stopping.tolerance=1e-14", *overrides)
    parts, made = scenario.parts("test"), []
    contracts = {i: build_contract(i, scenario.rules, private) for i, private in scenario.private.items()}
    ledger = CapacityMonitor(contracts, lambda: made[0].agents if made else {})
    net = Network(parts, ledger.monitored_protocol, seed=seed, faults={**STORM, "seed": seed})
    made.append(net)
    for k, i in enumerate(gone):
        net.run_until(lambda k=k: min(a.result is None and a.round for a in net.agents.values()) > 20 - 8 * k)
        ledger.release_share(i)
        net.leave(i)
        net.advance(0.3)
        net.kill(sorted(net.agents)[seed], 0.4)  # crash and restart one of the remaining agents
    net.run()
    expected = in_lockstep(without(parts, gone))
    assert {i: agent.result for i, agent in net.agents.items()} == dict(expected.results)
    assert {agent.round + 1 for agent in net.agents.values()} == {expected.rounds}
    assert ledger.over == 0
    assert ledger.changes > 10 * len(parts)
    assert ledger.amounts == {
        **dict.fromkeys(gone, 0.0),
        **{i: agent.result.allocation for i, agent in net.agents.items()},
    }


class StaleShareMonitor(CapacityMonitor):
    """A capacity monitor that simulates a bug: agent a3 keeps using its old share after the computation
    restarts.
    """

    def _record_usage(self, agent, stamp, amount):
        living = self._agents()
        if agent != "a3" or agent not in living or not living[agent].epoch:
            super()._record_usage(agent, stamp, amount)


def test_agent_that_keeps_a_stale_allocation_is_detected():
    scenario = loaded("network-corn-5", "stopping.tolerance=1e-4")
    contracts = {i: build_contract(i, scenario.rules, private) for i, private in scenario.private.items()}
    made = []
    ledger = StaleShareMonitor(contracts, lambda: made[0].agents if made else {})
    made.append(Network(scenario.parts("test"), ledger.monitored_protocol, seed=1))
    net = made[0]
    net.run_until(lambda: min(agent.round for agent in net.agents.values()) > 20)
    # Make one agent lose its state. All agents then restart from the initial prices, so their shares change.
    net.kill("a2", 0.3, forget=True)
    net.run_until(lambda: ledger.over > 0, limit=60.0)


def test_agent_in_a_too_small_component_stops_using_capacity():
    scenario = loaded("network-corn-5", "mechanism.prices=strategic")
    parts, made = scenario.parts("test"), []
    contracts = {i: build_contract(i, scenario.rules, private) for i, private in scenario.private.items()}
    ledger = CapacityMonitor(contracts, lambda: made[0].agents if made else {})
    made.append(Network(parts, ledger.monitored_protocol, seed=2))
    net = made[0]
    net.run_until(lambda: min(ledger.amounts.values()) > 0.0)
    for i in ("a1", "a2", "a3", "a4"):
        ledger.release_share(i)
        net.leave(i)
    net.run()
    assert "used by a5 alone" in net.agents["a5"].protocol_instance.stranded
    assert ledger.amounts == dict.fromkeys(parts, 0.0)


@pytest.mark.extended("takes over a quarter of a second")
def test_agent_resumed_from_a_snapshot_continues_with_the_remaining_agents():
    scenario = loaded("network-abilene-18", "stopping.tolerance=1e-14", "stopping.max_rounds=8")
    configs = without(scenario.parts("test"), ("f12",))
    in_neighbours = {i: p.in_neighbours for i, p in configs.items()}
    protocols, saved = {i: run_network_agent(p) for i, p in configs.items()}, []

    def observe(round_, says):
        if says["f01"].snapshot is not None and protocols["f01"].gi_yieldfrom is None:
            saved.append({i: say.snapshot for i, say in says.items()})

    ended = lockstep.run(protocols, in_neighbours, observe)
    resumed = lockstep.run({i: run_network_agent(p, saved[4][i]) for i, p in configs.items()}, in_neighbours)
    assert resumed.results == ended.results


def test_late_joiner_is_waited_for():
    scenario = loaded("network-corn-5")
    configs = scenario.parts("test")
    join = {"event": [{"kind": "join", "at": 2.0, "agents": ["a3"]}]}
    net = Network(configs, partial(run_network_agent), seed=4, faults=join)
    net.advance(1.9)
    assert all(agent.result is None for agent in net.agents.values())
    net.run()
    net.assert_equals_lockstep()
