"""Test that a standing network can run every mechanism repeatedly, given a public network file and one
private input file per member.
"""

import json
from pathlib import Path

import pytest

from tests.standing.adapters.support import latest, make_network, start
from vicinal._standing.adapters import bids
from vicinal._standing.files.network import load_network
from vicinal.interface import plugins
from vicinal.interface.game import Game
from vicinal.interface.registry import protocol_of
from vicinal.node.protocol import lockstep
from vicinal.node.protocol.plain_data import to_plain_data
from vicinal.topologies.scenario import load_scenario

ROOT = Path(__file__).parents[3]
RING = {"topology": {"generator": "ring", "agents": 4}}
TYPES = {"kind": "types", "valuation": "grid", "types": [1.0, 1.5], "cost": 0.1, "seed": 0}
LINKS = {
    "kind": "network",
    "valuations": {"seed": 0},
    "links": {
        "east": {"capacity": 4, "agents": ["a00", "a01", "a02"]},
        "west": {"capacity": 3, "coefficients": {"a02": 2, "a03": 1}},
    },
}
NEEDS = {"kind": "bandwidth", "links": {"x": 2, "y": 3}, "needs": {"a": ["x"], "b": ["x", "y"], "c": ["y"]}}
BUYER, SELLER = {"w": 3.0, "s": 1.0}, {"capacity": 1.0, "cost": {"form": "quadratic", "slope": 1.0}}
PLAYERS = {"a00": BUYER, "a01": {**BUYER, "w": 2.0}, "a02": SELLER, "a03": SELLER}
MARKET = {"kind": "two-sided-market", "players": PLAYERS}
ROUTED = {
    i: own | ({"edge": "e"} if "cost" in own else {"source": "s", "sink": "t"}) for i, own in PLAYERS.items()
}
DRAWN = {"scores": {"uniform": [0.0, 1.0]}}
HUB, FEW = {"topology": {"links": "hub"}}, {"mechanism.rounds": 5}
# The test case for each mechanism, as (an environment table or a scenario, overrides of its settings).
CASES = {
    "apex-voting": ({"kind": "alternatives", "alternatives": ["x", "y", "z"], **DRAWN}, FEW),
    "apex-allocation": (
        {"kind": "items", "items": ["x", "y"], "capacities": 2, "forbidden": {"a00": ["x"]}, **DRAWN},
        FEW,
    ),
    "apex-matching": ({"kind": "partners", "alone": {"a01": 0.5}, **DRAWN}, FEW),
    "consensus": ({"kind": "consensus", "seed": 0}, {"mechanism.primitive": "metropolis"}),
    "clearing": ("convex-street-3", {}),
    "dynamic-game": (
        {"kind": "contribution", "players": ["a00", "a02"], "stages": 2, "prior": [0.5, 0.5]},
        {"mechanism.grid": 3},
    ),
    "typed game": ("run-or-rest-path-4", {"environment.stages": 2}),
    **dict.fromkeys(("fair", "fair-bayesian", "clarke", "peak-price"), (TYPES, {})),
    **dict.fromkeys(
        ("private-goods", "summary"), ({"capacities": [3, 5], "floor": 0}, {"utilities.seed": 0})
    ),
    "public-goods": ({"kind": "public-goods", "eta": 1.5}, {"stopping.tolerance": 1e-2, "utilities.seed": 0}),
    **dict.fromkeys(("maxmin", "trading-post"), (NEEDS, HUB)),
    "unicast": (LINKS, {"stopping.tolerance": 1e-2}),
    **dict.fromkeys(
        ("multicast", "linear"), (LINKS | {"groups": {"g": ["a00", "a01"]}}, {"stopping.tolerance": 0.1})
    ),
    "proportional": (MARKET, HUB),
    "proportional-gossip": (MARKET, {"mechanism.sums": "tree"}),
    "proportional-network": (
        {"kind": "two-sided-network", "edges": {"e": ["s", "t"]}, "players": ROUTED},
        HUB,
    ),
    "own DirectMechanism": (ROOT / "docs/examples/auction/auction.toml", {}),
    "own ApexMechanism": (ROOT / "topologies/apex-budgeting-4.toml", {"mechanism.rounds": 2}),
    "own FairSharing": (ROOT / "docs/examples/tenants/tenants.toml", {}),
    "own Environment": (ROOT / "docs/examples/pool/pool.toml", RING),
    "own Environment without a table": (ROOT / "tests/mechanisms/own/road.toml", {}),
}


def split(loaded):
    """Split a scenario into its public configuration tables and each agent's private input."""
    data = loaded.resolved()
    section, inputs = data["environment"], {}
    del data["recovery"], data["record"]
    match section["kind"]:
        case "private-goods" | "public-goods":
            inputs = data.pop("utilities")["agents"]
        case "alternatives" | "items" | "partners":
            inputs = {i: {"scores": row} for i, row in section.pop("scores").items()}
            for i, score in section.pop("alone", {}).items():
                inputs[i]["alone"] = score
        case "consensus" | "types" | "private-inputs":
            inputs = {i: {"value": value} for i, value in section.pop("values").items()}
        case "convex":
            inputs = section.pop("agents")
        case "contribution":
            inputs = {i: {"type": cost} for i, cost in section.pop("types").items()}
        case "typed-game":
            inputs = {i: {"type": private.pop("type")} for i, private in section["players"].items()}
        case "network":
            inputs = section.pop("valuations")["agents"]
        case "two-sided-market" | "two-sided-network":
            for i, private in section["players"].items():
                inputs[i] = {
                    key: private.pop(key) for key in ("valuation", "cost", "capacity") if key in private
                }
        case "levelling:Pool":
            inputs = {i: {"value": private["claim"]} for i, private in loaded.private.items()}
        case "convoy:Road":
            inputs = loaded.private
    return {**data, "decisions": {"interval": 3600 * section.get("hours", 1)}}, inputs


def write(path, data):
    path.write_text(json.dumps(data))
    return path


def test_the_cases_cover_every_mechanism():
    assert set(plugins.mechanism_names()) <= set(CASES)


@pytest.mark.extended(but=["fair-bayesian"])
@pytest.mark.parametrize("name", CASES)
def test_two_decisions_equal_single_runs(name, tmp_path, monkeypatch):
    source, overrides = CASES[name]
    if isinstance(source, dict):
        source = write(tmp_path / "single.json", {**RING, "environment": source, "mechanism": {"name": name}})
    loaded = load_scenario(source, overrides)
    public, inputs = split(loaded)
    network = load_network(write(tmp_path / "network.json", public))
    configs = {}

    def observe(config):
        configs[config.agent] = config
        return protocol_of(config)

    monkeypatch.setattr(bids, "protocol_of", observe)
    random = [own["secret"] for own in loaded.private.values() if "secret" in own]
    random += [loaded.rules["draw"]] if "draw" in loaded.rules else []
    with start(network, {i: write(tmp_path / f"{i}.json", own) for i, own in inputs.items()}) as world:
        for _ in range(2):
            world.run(1)
            # Compare the network's latest decision with an ordinary single run of the scenario. That run
            # keeps the scenario's settings and inputs, but uses the same random numbers as the network's
            # members.
            rules, private = loaded.rules, {i: dict(own) for i, own in loaded.private.items()}
            first = configs[loaded.agents[0]]
            pairs = [
                (rules, first.rules, "draw"),
                *((private[i], configs[i].private, "secret") for i in private),
            ]
            for single, standing, key in pairs:
                if key in single:
                    single[key] = standing[key]
                    random.append(standing[key])
            parts = Game(rules, private, loaded.graph).parts(first.run)
            results = lockstep.run(
                {i: protocol_of(part) for i, part in parts.items()}, network.config.neighbours
            ).results
            for i, decision in latest(world).items():
                assert (decision.status, decision.reason) == ("confirmed", None)
                expected = json.loads(json.dumps(to_plain_data(results[i])))
                assert {key: decision.result[key] for key in expected} == expected
    assert len(set(random)) == len(random)


def test_equal_inputs_give_different_draws():
    section = {"kind": "alternatives", "alternatives": ["x", "y"]}
    network = make_network(section, {"name": "apex-voting", "rounds": 1}, None, "ab")
    with start(network, {"a": {"scores": {"y": 0, "x": 1}}, "b": {"scores": [0, 1]}}) as world:
        world.run(12)
        a, b = ([one.result["drawn"] for one in site.ledger.latest(12)] for site in world.sites.values())
    assert a == b
    assert set(a) == {0, 1}


@pytest.mark.extended(but=["maxmin-True"])
@pytest.mark.parametrize("hosted", [False, True])
@pytest.mark.parametrize("name", ["maxmin", "trading-post"])
def test_a_member_can_need_fewer_links(name, hosted):
    with start(make_network(NEEDS | {"hosted": hosted}, name, None, "ab", HUB), {}) as world:
        for needs, expected in [
            ({"b": ["y"], "a": []}, [0, 1.5, 1.5]),
            ({"b": [], "c": []}, [0, 0, 0]),
            ({"a": ["x"]}, [2, 0, 0]),
        ]:
            for i, links in needs.items():
                world.set_input(i, {"needs": links})
            world.run(1)
            assert {(one.status, one.reason) for one in latest(world).values()} == {("confirmed", None)}
            assert [latest(world)[i].result["allocation"][0] for i in "abc"] == pytest.approx(
                expected, rel=1e-5
            )


def test_a_market_without_competition_falls_back_and_recovers():
    network = make_network(MARKET | {"players": {i: {} for i in PLAYERS}}, "proportional", None, "ab", HUB)
    with start(network, PLAYERS) as world:
        for update, reason in [
            ({"valuation": {"form": "linear", "slope": 1}}, "3 consumers and 1 suppliers"),
            ({"capacity": 1e12}, "lost in rounding"),
        ]:
            world.set_input("a03", update)
            world.run(2)
            assert all(one.status == "fallback" and reason in one.reason for one in latest(world).values())
        world.set_input("a03", {})
        world.run(1)
        assert latest(world)["a00"].due > 0


def test_parameters_without_a_guarantee_fall_back():
    mechanism = {"name": "private-goods", "parameters": "explicit", "xi": 0.1, "delta": 0.01}
    network = make_network({"capacities": [3]}, mechanism, None, "abc")
    with start(network, {i: {"theta": -1, "sigma": 3} for i in "abc"}) as world:
        world.run(1)
        assert {one.status for one in latest(world).values()} == {"fallback"}
        assert any("guarantee" in one.reason.lower() for one in latest(world).values())
