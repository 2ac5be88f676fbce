"""Test that the network mechanisms' distributed protocol matches a centralised implementation, and that it
handles faults and malformed messages.
"""

import itertools
import math
from dataclasses import replace
from functools import cache

import pytest

from tests.harness.network import Network
from tests.mechanisms.network.capacity_in_use import CapacityMonitor
from tests.mechanisms.network.central_run import compute_final_taxes, run_centrally
from vicinal.mechanisms.network._evaluation import judge, outcome_measures
from vicinal.mechanisms.network._protocol.agent.local_problem import read_price_dynamics
from vicinal.mechanisms.network._protocol.agent.protocol import run_network_agent
from vicinal.mechanisms.network._protocol.agent.quote_exchange import (
    LinkParametersDiffer,
    LinkUsersUnreachable,
    QuoteWithheld,
)
from vicinal.mechanisms.network._protocol.agent.quote_flood import LinkChannel, flood_quotes
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.node.protocol import lockstep
from vicinal.node.protocol.agent_config import AgentConfig
from vicinal.topologies import load_scenario

SCENARIOS = ("network-corn-5", "network-multicast-9", "network-wireless-8", "network-microgrid-7")


@cache
def loaded(name, *overrides):
    return load_scenario(name, overrides)


def contracts_of(scenario):
    return judge.build_game_contracts(scenario.game())


def in_lockstep(parts, observe=None):
    return lockstep.run(
        {i: run_network_agent(p) for i, p in parts.items()},
        {i: p.in_neighbours for i, p in parts.items()},
        observe,
    )


@pytest.mark.extended(but=["fast-network-corn-5"])
@pytest.mark.parametrize("name", SCENARIOS)
@pytest.mark.parametrize("prices", ["fast", "padr"])
def test_the_agents_do_what_sequential_play_does_bit_for_bit(name, prices):
    scenario = loaded(name, f"mechanism.prices={prices}", "stopping.max_rounds=25")
    ended = in_lockstep(scenario.parts("test"))
    contracts = contracts_of(scenario)
    takers = {i: create_taker(c, read_price_dynamics(scenario.rules)) for i, c in contracts.items()}
    first = next(iter(ended.results.values()))
    assert first.moves == max(1, 2 * first.diameter // first.depth)
    steps = list(itertools.islice(run_centrally(takers, first.moves), first.steps - 1))
    more = (first.steps - 1) * (first.moves - 1) * first.depth
    assert ended.rounds > first.steps * (first.depth + first.diameter) + more
    # Find the iteration that produced the result. Agents stop two iterations after it if they proved that it
    # meets the tolerance, and one iteration after it otherwise.
    step = steps[-2 if first.satisfied else -1]
    tables, shares = compute_final_taxes(takers, step)
    for i, result in ended.results.items():
        assert (result.allocation, result.tax) == (step.shares[i].allocation, shares[i].tax)
        assert result.quotes == {name: tables[name][i] for name in contracts[i].channels}
        assert result.factor == contracts[i].closing(step.factor)
        assert result.gap == step.gap


@pytest.mark.extended(but=["network-corn-5"])
@pytest.mark.parametrize("name", SCENARIOS)
def test_agents_stop_when_accuracy_is_certified_and_it_holds(name):
    from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program, solve_welfare_program

    scenario = loaded(name)
    ended = in_lockstep(scenario.parts("test"))
    contracts = contracts_of(scenario)
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    assert all(r.satisfied for r in ended.results.values())
    off = max(abs(r.allocation - optimum.allocation[i]) for i, r in ended.results.items())
    assert off <= scenario.rules["stopping"]["tolerance"] * max(optimum.allocation.values())
    welfare = math.fsum(contracts[i].valuation.value(r.allocation) for i, r in ended.results.items())
    # The welfare loss may slightly exceed the duality gap, because agents shrink their allocations by a
    # relative 1e-12 to stay within capacity.
    assert optimum.welfare - welfare <= next(iter(ended.results.values())).gap + 1e-12 * welfare


# These settings give a run of exactly twelve iterations, because the tolerance is too small to be reached.
TWELVE = ("stopping.max_rounds=12", "stopping.tolerance=1e-14", "mechanism.moves=2")
STORM = {"loss": 0.2, "duplicate": 0.2, "delay": [0.001, 0.08]}


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("name", ["network-corn-5", "network-multicast-9", "network-wireless-8"])
def test_no_capacity_is_exceeded_at_any_instant_whatever_the_network_does(name, seed):
    scenario = loaded(name, *TWELVE)
    configs = scenario.parts("test")
    made = []
    ledger = CapacityMonitor(contracts_of(scenario), lambda: made[0].agents if made else {})
    net = Network(configs, ledger.monitored_protocol, seed=seed, faults={**STORM, "seed": seed})
    made.append(net)
    victims = sorted(configs)
    net.advance(1.5)
    net.kill(victims[seed], 0.5)
    net.advance(1.0)
    net.kill(victims[-1], 0.3)
    net.run()
    net.assert_equals_lockstep()
    assert ledger.changes > 20 * len(configs)
    assert ledger.over == 0
    assert ledger.amounts == {i: agent.result.allocation for i, agent in net.agents.items()}


class LateReleaseMonitor(CapacityMonitor):
    """A capacity monitor that simulates a bug: agent a1 reduces its usage too late, when other agents are
    already increasing theirs.
    """

    def _record_usage(self, agent, stamp, amount):
        super()._record_usage(
            agent, stamp, max(amount, self.amounts[agent]) if agent == "a1" and stamp % 2 else amount
        )


def test_agent_that_releases_capacity_too_late_is_detected():
    configs = loaded("network-corn-5", *TWELVE).parts("test")
    made = []
    ledger = LateReleaseMonitor(
        contracts_of(loaded("network-corn-5", *TWELVE)), lambda: made[0].agents if made else {}
    )
    made.append(Network(configs, ledger.monitored_protocol, seed=1))
    made[0].run()
    assert ledger.over > 0
    assert ledger.fullest > 1.0 + 1e-6


def test_using_allocations_at_once_would_exceed_a_capacity():
    # If agents applied new shares at once, some could use their new share while others still use their old
    # one. Show that this mix overloads the link.
    scenario = loaded("network-corn-5")
    contracts = contracts_of(scenario)
    takers = {i: create_taker(c, read_price_dynamics(scenario.rules)) for i, c in contracts.items()}
    one, two = itertools.islice(run_centrally(takers), 2)
    mixed = {i: max(one.shares[i].allocation, two.shares[i].allocation) for i in contracts}
    assert outcome_measures.worst_overload(contracts, mixed) > 1e-3


@pytest.mark.extended("takes over a quarter of a second")
def test_state_loss_restarts_all_agents_within_the_capacities():
    scenario = loaded("network-wireless-8", "stopping.max_rounds=12")
    configs = scenario.parts("test")
    made = []
    ledger = CapacityMonitor(contracts_of(scenario), lambda: made[0].agents if made else {})
    net = Network(configs, ledger.monitored_protocol, seed=5)
    made.append(net)
    net.advance(1.0)
    net.kill("t4", 0.5, forget=True)
    net.run()
    assert min(agent.epoch for agent in net.agents.values()) > 0
    expected = net.lockstep().results
    assert {i: agent.result for i, agent in net.agents.items()} == expected
    assert ledger.over == 0


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("name", SCENARIOS)
def test_agent_resumed_from_a_snapshot_sends_the_same_messages(name):
    scenario = loaded(name, *TWELVE)
    configs = scenario.parts("test")
    in_neighbours = {i: p.in_neighbours for i, p in configs.items()}
    words = []
    protocols = {i: run_network_agent(p) for i, p in configs.items()}
    snapshots = {}

    def observe(round_, says):
        words.append({i: (s.kind, s.body, dict(s.to)) for i, s in says.items()})
        # Collect state snapshots only in rounds in which no agent is inside a sub-protocol (``yield from``).
        if all(p.gi_yieldfrom is None for p in protocols.values()):
            assert all(s.snapshot is not None for s in says.values())
            snapshots[round_] = {i: (s.snapshot, dict(s.record)) for i, s in says.items()}

    ended = lockstep.run(protocols, in_neighbours, observe)
    assert len(snapshots) == ended.results[min(configs)].steps >= 10
    for round_ in sorted(snapshots)[1::4]:
        saved, again = snapshots[round_], []

        def listen(k, says, again=again, saved=saved):
            if k == 0:
                assert {i: dict(s.record) for i, s in says.items()} == {i: r for i, (_, r) in saved.items()}
            again.append({i: (s.kind, s.body, dict(s.to)) for i, s in says.items()})

        resumed = lockstep.run(
            {i: run_network_agent(p, saved[i][0]) for i, p in configs.items()}, in_neighbours, listen
        )
        assert again == words[round_:]
        assert resumed.results == ended.results


def test_only_members_and_relays_receive_a_links_messages():
    scenario = loaded("network-abilene-18", "stopping.max_rounds=3")
    carriers = {}
    for i, private in scenario.private.items():
        for name in private["links"]:
            carriers.setdefault(name, set()).add(i)
    told = 0

    def observe(round_, says):
        nonlocal told
        for i, say in says.items():
            if say.kind not in ("tables", "prices", "measure", "settlement"):
                continue
            assert say.body is None
            for j, news in say.to.items():
                for name, entries in news:
                    told += len(entries)
                    assert {i, j} <= carriers[name]

    in_lockstep(scenario.parts("test"), observe)
    assert told > 100


RELAYED = """
[topology]
nodes = ["a", "b", "c", "r"]
edges = [["a", "r"], ["r", "b"], ["b", "c"]]
[environment]
kind = "network"
[environment.links.one]
capacity = 1.0
agents = ["a", "b"]
relays = ["r"]
[environment.links.two]
capacity = 2.0
agents = ["b", "c", "r"]
[environment.valuations]
w = 3.0
[mechanism]
name = "unicast"
[stopping]
tolerance = 1e-4
"""


def test_relays_carry_a_link_whose_members_are_not_neighbours(tmp_path):
    path = tmp_path / "relayed.toml"
    path.write_text(RELAYED)
    scenario = load_scenario(path)
    ended = in_lockstep(scenario.parts("test"))
    assert all(r.satisfied for r in ended.results.values())
    assert {r.depth for r in ended.results.values()} == {2}
    used = outcome_measures.capacity_fractions_used(
        contracts_of(scenario), {i: r.allocation for i, r in ended.results.items()}
    )
    assert used["one"] == pytest.approx(1.0)


def test_members_that_cannot_reach_one_another_are_named(tmp_path):
    path = tmp_path / "relayed.toml"
    path.write_text(RELAYED)
    configs = load_scenario(path).parts("test")
    # Disconnect the link's users from each other, by configuring no agent to forward their messages.
    lamed = {}
    for i, config in configs.items():
        own = dict(config.private)
        own["relays"] = {name: [] for name in own["relays"]}
        own["forwards"] = {}
        lamed[i] = AgentConfig(
            **{f: getattr(config, f) for f in AgentConfig.__slots__ if f != "private"}, private=own
        )
    with pytest.raises(LinkUsersUnreachable, match="link one: agent a cannot be reached by b; expected"):
        in_lockstep(lamed)


def test_conflicting_link_parameters_are_detected_before_the_first_step():
    configs = loaded("network-corn-5").parts("test")
    own = dict(configs["a2"].private)
    own["links"] = {"corn": {**own["links"]["corn"], "capacity": 5.0}}
    configs["a2"] = AgentConfig(
        **{f: getattr(configs["a2"], f) for f in AgentConfig.__slots__ if f != "private"}, private=own
    )
    with pytest.raises(LinkParametersDiffer, match="agents a1 and a2 have different settings for link corn"):
        in_lockstep(configs)


@pytest.mark.parametrize(
    ("exchange", "who", "message"),
    [
        (
            "flood",
            "a2",
            "link corn: no quote arrived from a2; the sender or a forwarding agent",
        ),
        ("convergecast", "a1", "link corn: a1 did not send the totals"),
    ],
)
def test_what_a_neighbour_withholds_is_named(exchange, who, message):
    configs = loaded("network-corn-5", f"mechanism.exchange={exchange}").parts("test")

    def withholding(config):
        protocol = run_network_agent(config)
        say = next(protocol)
        while True:
            say = protocol.send((yield replace(say, to={}) if say.kind == "tables" else say))

    protocols = {
        i: withholding(config) if i == who else run_network_agent(config) for i, config in configs.items()
    }
    with pytest.raises(QuoteWithheld, match=message):
        lockstep.run(protocols, {i: config.in_neighbours for i, config in configs.items()})


def flooding(me="a", rounds=2):
    channels = {"l": LinkChannel("l", ("a", "b", "c")), "m": LinkChannel("m", ("b", "c"), ("a",))}
    return flood_quotes(me, ("b", "c"), channels, {"l": (1.0, 2.0)}, {"l": 2, "m": 1}, rounds, "tables")


@pytest.mark.parametrize(
    ("told", "good"),
    [
        ((), True),
        ((("l", (("b", (1.0, 2.0)),)),), True),
        ((("l", (("b", (1.0, 2.0)), ("c", (0.0, 0.0)))), ("m", (("c", (3.0,)),))), True),
        ((("l", (("b", (1.0,)),)),), False),  # a number is missing
        ((("l", (("z", (1.0, 2.0)),)),), False),  # the agent z does not use this link
        ((("l", (("b", (1.0, -2.0)),)),), False),  # a negative price
        ((("l", (("b", (1, 2)),)),), False),  # ints instead of floats
        ((("x", ()),), False),  # an unknown link name
        ((("l", (([], (1.0, 2.0)),)),), False),  # a list instead of an agent id
        ((("l", ((("b",), (1.0, 2.0)),)),), False),
        (((7, ()),), False),
        ((("l",),), False),
        ("l", False),
        ({"l": 1}, False),
        ((("l", "b"),), False),
    ],
)
def test_malformed_tables_are_not_accepted(told, good):
    say = next(flooding())
    assert say.accepts_direct(told, "b") is good
    assert say.accepts(None, "b")
    assert not say.accepts(1.0, "b")


def test_entry_is_forwarded_once_and_not_back_to_its_sender():
    from vicinal.node.protocol import Heard

    protocol = flooding()
    first = next(protocol)
    assert first.to == {"b": (("l", (("a", (1.0, 2.0)),)),), "c": (("l", (("a", (1.0, 2.0)),)),)}
    said = {"b": None, "c": None}
    second = protocol.send(Heard(said, {"b": (("l", (("b", (3.0, 4.0)),)), ("m", (("b", (5.0,)),)))}))
    assert second.to == {"c": (("l", (("b", (3.0, 4.0)),)), ("m", (("b", (5.0,)),)))}
    with pytest.raises(StopIteration) as stop:
        protocol.send(Heard(said, {"c": (("l", (("b", (3.0, 4.0)), ("c", (6.0, 7.0)))),)}))
    found = stop.value.value
    assert found.tables == {"l": {"a": (1.0, 2.0), "b": (3.0, 4.0), "c": (6.0, 7.0)}}
    assert found.missing == {}
    assert max(found.rounds.values()) == 2
