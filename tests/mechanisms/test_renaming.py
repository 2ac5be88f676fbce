"""Test that no name decides a number: a problem of each mechanism has the same outcome under other names.

Seeded draws follow the names, so no problem here has any.
"""

import itertools
import random

import numpy as np
import pytest

import vicinal
from vicinal.interface import plugins

HUB = {"topology": {"links": "hub"}}
LONG = "core-router-of-the-second-availability-zone.frankfurt-am-main.example.org"
STYLES = {
    "non-latin": [
        "東京",
        "大阪",
        "京都",
        "Αθήνα",
        "Πάτρα",
        "Βόλος",
        "Київ",
        "Львів",
        "서울",
        "부산",
        "قطر",
        "مصر",
    ],
    "long": [f"{LONG}-{k}" for k in range(12)],
    "dotted": ["a.0", "a.1", "a.0.1", "a.b", "b.a", "1.5", "1.50", "10.0.0.1", ".a", "a.", "a..b", "b.0"],
    "nearly-equal": ["r 1", "r_1", "r.1", "r/1", "R 1", "R_1", "r-1", "r_1-2", "ŕ 1", "r|1", "r--1", "r1"],
}


def path(*agents):
    return list(itertools.pairwise(agents))


def logs(*agents):
    return {agent: {"family": "log", "w": w} for w, agent in enumerate(agents, 2)}


def quadratics(*agents):
    return {agent: {"theta": -1 - k / 2, "sigma": [9 + k, 12 - k]} for k, agent in enumerate(agents)}


# Each function takes twelve names. It returns a graph, further arguments, and the numbers to compare.


def private_goods(a, b, c, x, y, *_):
    capacities = {x: 3, y: 5}
    return path(a, b, c), {"utilities": quadratics(a, b, c), "capacities": capacities}, "allocation taxes"


def public_goods(a, b, c, *_):
    return (
        path(a, b, c),
        {"utilities": quadratics(a, b, c), "environment": {"features": 2}},
        "allocation taxes",
    )


def backbone(f, g, h, i, s, wide, narrow, t, *_):
    edges = [[s, wide, 9], [wide, t, 7], [s, narrow, 2], [narrow, t, 3]]
    ends = {f: (s, t), g: (s, t), h: (s, wide), i: (wide, t)}
    environment = {
        "backbone": {"edges": edges},
        "flows": {x: {"from": a, "to": b} for x, (a, b) in ends.items()},
    }
    return HUB, {"utilities": logs(*ends), "environment": environment}, "allocation taxes"


def streams(a, b, c, d, link, *_):
    # One group has the name of a receiver that is in no group.
    environment = {"links": {link: {"capacity": 10, "agents": [a, b, c, d]}}, "groups": {d: [a, b, c]}}
    return HUB, {"utilities": logs(a, b, c, d), "environment": environment}, "allocation taxes"


def constraints(a, b, c, link, *_):
    # The group has the name of the constraint.
    row = {"capacity": 6, "coefficients": {a: 0.5, b: 0.5, c: 1}}
    environment = {"links": {link: row}, "groups": {link: [a, b]}}
    return HUB, {"utilities": logs(a, b, c), "environment": environment}, "allocation taxes"


def types(a, b, c, *_):
    environment = {"valuation": "grid", "types": [5, 15], "prior": [0.8, 0.2], "cost": 0.3, "minimum": 0.1}
    return path(a, b, c), {"environment": environment | {"values": {a: 5, b: 15, c: 5}}}, "allocation taxes"


def game(a, b, *names):
    # A battle of the sexes has two pure equilibria, of which each player prefers another.
    rewards = {a: [[[[3, 0], [0, 1]]]], b: [[[[1, 0], [0, 3]]]]}
    players = {
        player: {"types": [names[k]], "prior": [1], "actions": list(names[2:4]), "rewards": rewards[player]}
        for k, player in enumerate(rewards)
    }
    environment = {"kind": "typed-game", "players": players, "stages": 1, "order": [a, b]}
    return path(a, b), {"environment": environment}, "expected_payoffs"


def contributions(a, b, *_):
    environment = {"costs": [1.2, 0.2], "stages": 2, "types": {a: 0.2, b: 0.2}}
    environment["priors"] = {a: [0.1, 0.9], b: [0.15, 0.85]}
    return path(a, b), {"environment": environment}, "expected_payoffs"


def market(a, b, c, d, *_):
    players = {a: lambda x: 2 * x**0.5, b: lambda x: 1.5 * x}
    players |= {c: {"cost": lambda s: s**2 / 2, "capacity": 1}, d: {"cost": lambda s: s**3, "capacity": 2}}
    return HUB, {"utilities": players}, "allocation taxes"


def gossip_market(a, b, c, d, *_):
    _, arguments, numbers = market(a, b, c, d)
    return path(a, b, c, d, a), arguments, numbers


def network_market(buyer, cheap, dear, s, t, *sellers):
    players = {buyer: {"source": s, "sink": t, "valuation": lambda d: 2 * d**0.5}}
    players |= {seller: {"edge": cheap, "cost": lambda x: x**2, "capacity": 1} for seller in sellers[:2]}
    players |= {seller: {"edge": dear, "cost": lambda x: 9 * x**2, "capacity": 1} for seller in sellers[2:4]}
    environment = {"edges": {cheap: [s, t], dear: [s, t]}, "shortest_routes": 1}
    return HUB, {"utilities": players, "environment": environment}, "allocation taxes"


def needs(a, b, c, north, south, bridge, *_):
    environment = {"links": {north: 10, south: 4, bridge: 6}}
    environment["needs"] = {a: [north, bridge, south], b: [north], c: [south, bridge]}
    return HUB, {"environment": environment}, "allocation"


def hosted_needs(*names):
    graph, arguments, numbers = needs(*names)
    return graph, {"environment": arguments["environment"] | {"hosted": True}}, f"{numbers} prices"


def vote(a, b, c, *names):
    scores = {a: [9, 6, 0], b: [0, 7, 2], c: [1, 3, 9]}
    return path(a, b, c), {"environment": {"alternatives": list(names[:3]), "scores": scores}}, "allocation"


def items(a, b, c, *names):
    scores = {a: [9, 6, 0], b: [8, 7, 1], c: [7, 2, 4]}
    return path(a, b, c), {"environment": {"items": list(names[:3]), "scores": scores}}, "allocation"


def partners(a, b, c, d, *_):
    scores = {a: {c: 5, d: 1}, b: {c: 4, d: 3}, c: {a: 1, b: 6}, d: {a: 2, b: 7}}
    return path(a, b, c, d), {"environment": {"side": [a, b], "scores": scores}}, "allocation"


def devices(a, b, cable, fuse, *_):
    car = {"device": "vehicle", "energy": 9, "power": 7}
    agents = {a: car, b: [car | {"energy": 4}, car | {"energy": 3}]}
    limits = {cable: {"upper": 9}, fuse: {"upper": 3, "agents": [b]}}
    environment = {"periods": 3, "tariff": [0.1, 0.2, 0.4], "limits": limits}
    return path(a, b), {"utilities": agents, "environment": environment}, "allocation taxes"


def average(a, b, c, *_):
    return path(a, b, c), {"private": {a: 0, b: 0, c: 9}}, "values"


PROBLEMS = [
    ("private-goods", private_goods),
    ("summary", private_goods),
    ("public-goods", public_goods),
    ("unicast", backbone),
    ("multicast", streams),
    ("linear", constraints),
    ({"name": "linear", "prices": "newton"}, constraints),
    *((name, types) for name in ("fair", "fair-bayesian", "clarke", "peak-price")),
    ("dynamic-game", game),
    ("dynamic-game", contributions),
    ("proportional", market),
    ("proportional-gossip", gossip_market),
    ("proportional-network", network_market),
    ("trading-post", needs),
    ("trading-post", hosted_needs),
    ("maxmin", needs),
    ("apex-voting", vote),
    ("apex-allocation", items),
    ("apex-matching", partners),
    ("clearing", devices),
    ("consensus", average),
]


def name_mechanism(mechanism):
    return mechanism if isinstance(mechanism, str) else mechanism["name"]


def solve(mechanism, problem, names):
    """Return each number of the outcome, under the place of its agent or link among the names."""
    graph, arguments, attributes = problem(*names)
    result = vicinal.run(graph, mechanism, **arguments, lockstep=True, out=False)
    assert result.passed
    assert not [notice for notice in result.notices if "left out" in notice or "ids" in notice]
    places = {name: place for place, name in enumerate(names)}
    return {
        (attribute, places.get(name, name), k): x
        for attribute in attributes.split()
        for name, value in getattr(result, attribute).items()
        for k, x in enumerate(np.ravel(list(value.values()) if isinstance(value, dict) else value))
    }


def test_every_mechanism_has_a_problem():
    assert {name_mechanism(mechanism) for mechanism, _ in PROBLEMS} == set(plugins.mechanism_names())


@pytest.mark.extended("runs each mechanism six times")
@pytest.mark.parametrize(
    ("mechanism", "problem"), PROBLEMS, ids=[f"{name_mechanism(x)}-{y.__name__}" for x, y in PROBLEMS]
)
def test_renaming_everything_changes_no_number(mechanism, problem):
    plain = list("abcdefghijkl")
    expected = solve(mechanism, problem, plain)
    rng = random.Random(0)
    for names in (plain[::-1], *(rng.sample(names, len(names)) for names in STYLES.values())):
        # The order of the names decides who talks to whom, and so where agents stop within their accuracy.
        assert solve(mechanism, problem, names) == pytest.approx(expected, rel=1e-4, abs=1e-4), names
