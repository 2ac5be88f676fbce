"""Test that network files and private inputs are read correctly, and that invalid ones are rejected with
an error that names the cause.
"""

import builtins
import io
import json
import math
import re
import sys

import numpy as np
import pytest

from tests.standing.adapters.support import START, latest, make_network, start
from tests.standing.adapters.test_horizon import car, garage
from tests.standing.adapters.test_repeated import HUB, LINKS, MARKET, PLAYERS, TYPES
from vicinal._standing.files.network import load_network
from vicinal._standing.member.mechanism_interface import InputError
from vicinal.interface.errors import ScenarioError
from vicinal.node.utilities import BoundedUtility, Quadratic

GARAGE = """
name = "garage"
broker = { url = "mqtt://127.0.0.1:1883" }
environment = { capacities = [20.0], floor = 0 }
mechanism = { name = "summary" }
topology = { nodes = ["a", "b", "c"], edges = [["a", "b"], ["b", "c"], ["c", "a"]] }
fallback = { a = 8.0, b = 6.0, c = 6.0 }
[decisions]
interval = 60
guard = 10
grace = 2
step = 0.001
"""
OWN = {"family": "quadratic", "theta": -0.5, "sigma": 7}
CONVEX = {"kind": "convex", "periods": 2, "limits": {"grid": {"upper": 20}}}


@pytest.fixture
def path(tmp_path):
    (tmp_path / "garage.toml").write_text(GARAGE)
    return tmp_path / "garage.toml"


def test_a_file_a_dict_and_an_object_are_inputs(path):
    (own := path.with_name("a.toml")).write_text("theta = -0.5\r\nsigma = 9\r\n", encoding="utf-8-sig")
    utility = BoundedUtility(Quadratic(np.array([-0.5]), np.array([7.0])), np.zeros(1), np.array([np.inf]))
    with start(load_network(path), {"a": own, "b": OWN, "c": utility}) as world:
        world.run(1)
        assert [(one.status, *one.limit) for one in latest(world).values()] == [
            ("confirmed", x) for x in (8, 6, 6)
        ]


def test_defaults_scale_with_the_units_and_members_are_not_in_the_digest():
    small, large = (
        make_network({"capacities": [20 * k]}, "summary", {}, "ab", interval=6 * k).config for k in (1, 1000)
    )
    assert (small.step, small.guard, small.grace) == (0.001, 1, 0.6)
    assert (large.step, large.guard, large.grace) == (1, 1000, 600)
    for name in ("summary", "unicast", "clearing"):
        digests = set()
        for members in ("ab", "abc"):
            links = {"kind": "network", "links": {"x": {"capacity": 4, "agents": [*members]}}}
            section = {"summary": {"capacities": [4]}, "unicast": links, "clearing": CONVEX}[name]
            digests.add(make_network(section, name, {"a": 4}, members).config.digest())
        assert len(digests) == 1


def test_the_order_of_alternatives_is_in_the_digest():
    sections = [{"kind": "alternatives", "alternatives": [*names]} for names in ("xy", "yx")]
    assert len({make_network(one, "apex-voting", None, "ab").config.digest() for one in sections}) == 2


@pytest.mark.parametrize(
    ("override", "message"),
    [
        ("utilities.sigma=3", "utilities: given.*public"),
        ("fallback.a=9", "sum to 21, above the capacity"),
        ("fallback.d=0", "fallback.d: no member"),
        ("fallback.a=7.0005", "fallback.a.*multiple"),
        ("fallback.a=-1", "fallback.a: got -1"),
        ("fallback.a=true", "fallback.a: got true"),
        ("fallback.a=[1,2]", "fallback.a: got 2 numbers"),
        ("fallback.a={heat=1}", "no shared resource"),
        ("fallbak.a=1", "did you mean.*fallback"),
        ("decisions.guard=60", "decisions.guard"),
        ("decisions.grace=61", "decisions.grace"),
        ("decisions={}", "decisions.interval: missing"),
        ("decisions.interval=1min", "decisions.interval: got"),
        ("decisions.stp=1", "decisions.stp.*did you mean"),
        ("environment.floor=-1", "environment.floor"),
        ("environment.floor=6.5", "fallback.b.*floor"),
        ("environment=3", "environment"),
        ("environment={kind='public-goods'}", "fallback: given"),
        ("mechanism.name=sumary", "mechanism.name.*summary"),
        ("mechanism.solver=best-response", "price search"),
        ("synchrony.mode=free", "synchrony.mode"),
        ("topology.directed=true", "topology"),
        ("defaults=1", "defaults: got 1.*expected 2"),
    ],
)
def test_a_bad_network_file_is_refused_in_one_line(path, override, message):
    with pytest.raises(ScenarioError, match=f"^{re.escape(str(path))}: .*{message}.*$"):
        load_network(path, override)


@pytest.mark.parametrize("key", ["agent", "name"])
def test_async_agents_are_refused_by_the_key_that_names_them(path, key):
    value = {"agent": "asyncio:sleep", "name": "async"}[key]
    path.write_text(GARAGE.replace('name = "summary"', f'{key} = "{value}"').replace("environment =", "#"))
    with pytest.raises(ScenarioError, match=f'mechanism.{key}: got "{value}".*no repeated decision'):
        load_network(path)


# A network file is public, so it states no seed for the inputs.
PUBLIC_LINKS = {key: value for key, value in LINKS.items() if key != "valuations"}
PUBLIC_TYPES = {key: value for key, value in TYPES.items() if key != "seed"}


@pytest.mark.parametrize(
    ("section", "name", "fallback", "message"),
    [
        (MARKET, "proportional-gossip", None, "players.a00.*public"),
        (PUBLIC_TYPES | {"counts": [2, 2]}, "fair", None, "counts.*public"),
        (PUBLIC_LINKS | {"valuations": {}}, "unicast", None, "valuations.*public"),
        (PUBLIC_LINKS, "linear", {}, "cannot guarantee"),
        (CONVEX | {"hours": 1}, "clearing", {}, "environment.hours"),
        (CONVEX | {"tariff": [1, 2]}, "clearing", {}, "horizon moves"),
        (CONVEX | {"limits": {"grid": {"equal": 0}}}, "clearing", {}, "only one number"),
        (PUBLIC_TYPES, {"name": "fair-bayesian", "nudge": 99}, None, "mechanism.nudge"),
    ],
)
def test_private_data_and_impossible_promises_are_refused(section, name, fallback, message):
    with pytest.raises(ScenarioError, match=message):
        make_network(section, name, fallback, PLAYERS)


def test_missing_files_and_unknown_members_are_named(path):
    with pytest.raises(ScenarioError, match=r"none\.toml: cannot be read"):
        load_network(path).pool("a", path.with_name("none.toml"))
    with pytest.raises(ScenarioError, match='no member "d"'):
        load_network(path).pool("d", OWN)


@pytest.mark.parametrize(
    ("update", "message"),
    [
        ("unavailable", "input: .*JSON object"),
        (0, "input: .*JSON object"),
        *(
            ({"sigma": x}, "sigma: got")
            for x in ("12", "unavailable", math.nan, None, True, 10**400, [], {"uniform": [1, 2]})
        ),
        ({"sigma": [1, 2]}, "sigma: got 2 numbers"),
        ({"sigma": json.loads("[" * 99 + "]" * 99)}, "sigma: is nested"),
        ({"sigmaa": 1}, "sigmaa: .*did you mean"),
        ({"theta": 1}, "theta: "),
        ({"theta": -20}, "theta: .*environment.eta"),
        ({"floor": 8.5}, "floor: .*fallback share"),
        ({"floor": 2, "ceiling": 1}, "ceiling: .*at least the floor"),
        ({"ceiling": "3"}, "ceiling: got"),
        ({"family": ["x"]}, "family: got"),
        ({"family": "log-cosh"}, "low: missing"),
    ],
)
def test_a_bad_update_is_refused_by_its_key(path, update, message):
    with pytest.raises(InputError, match=f"^{message}"):
        load_network(path, "environment.eta=25").pool("a", OWN).check_input(update)


@pytest.mark.extended(but=["update3-depart: .*UTC offset", "update5-device: .*only consumes"])
@pytest.mark.parametrize(
    ("update", "message"),
    [
        *(({"depart": x}, "depart: .*UTC offset") for x in (7, "07:00", "2027-01-06T07:00", START * 1000)),
        ({"energy": -1}, "energy: got -1"),
        ({"device": "battery"}, "device: .*only consumes"),
        ({"device": "load", "power": 7}, "power: .*fallback share"),
        ({"tariff": {"start": START, "values": ["1"]}}, "tariff.values"),
        ({"tariff": "high"}, "tariff: got"),
    ],
)
def test_a_bad_device_is_refused_by_its_key(update, message):
    with pytest.raises(InputError, match=f"^{message}"):
        garage({"a": 6, "b": 6}).pool("a", car(5, 3)).check_input(update)


OWN_CODE = """
class Utility:
    curvature = (1, 1)
    def __init__(self, level, table):
        self.level = level
    def value(self, x):
        return self.level * x[0] - x[0] ** 2 / 2
    def gradient(self, x):
        return self.level - x
"""


def test_only_the_private_file_names_code_and_updates_read_no_file(path, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))
    (home := path.parent / "home").mkdir()
    for module in ("owners_utility", "never_imported"):
        (home / f"{module}.py").write_text(OWN_CODE)
    (home / "a.toml").write_text('class = "owners_utility:Utility"\nlevel = 3\ntable = "own.csv"')
    network, name = load_network(path), "never_imported:Utility"
    custom = network.pool("a", home / "a.toml")
    market = make_network(MARKET | {"players": {i: {} for i in PLAYERS}}, "proportional", None, "ab", HUB)
    cases = [
        (network.pool("a", OWN), {"family": "custom", "class": name}),
        (network.pool("a", OWN), {"family": "mixed", "agents": {"a": {"family": "custom", "class": name}}}),
        (network.pool("a", OWN), {"file": "other.csv"}),
        (custom, {"class": name}),
        (custom, {"table": "other.csv"}),
        (custom, {"level": [["other.csv"]]}),
        (market.pool("a02", PLAYERS["a02"]), {"capacity": 1.0, "cost": {"form": name}}),
        (garage({"a": 6, "b": 6}).pool("a", car(5, 3)), {"device": "model", "function": name}),
    ]
    opened = []
    with monkeypatch.context() as patch:
        for module in (builtins, io):
            patch.setattr(module, "open", lambda file, *rest, **options: opened.append(file))
        assert custom.check_input({"level": 4})["parameters"] == {"level": 4, "table": "own.csv"}
        for pool, update in cases:
            with pytest.raises(InputError, match="expected"):
                pool.check_input(update)
    assert opened == []
    assert "never_imported" not in sys.modules


GARAGE_WITH_TARIFF = """
name = "garage"
topology = { nodes = ["a", "b"], edges = [["a", "b"]] }
fallback = { a = 6, b = 6 }
decisions = { interval = 900, guard = 10 }

[environment]
kind = "convex"
periods = 56
limits.grid.upper = 12
tariff = { start = 2027-01-01T00:00:00+01:00, every = 21600, values = [0.2, 0.3, 0.3, 0.4], repeat = true }
"""


def test_a_garage_with_a_tariff_plans_the_cheap_night(path):
    path.write_text(GARAGE_WITH_TARIFF)
    own = path.with_name("car.toml")
    own.write_text('device = "vehicle"\nenergy = 20\npower = 11\ndepart = 2027-01-06T07:00:00+01:00\n')
    with start(load_network(path), {"a": own, "b": own}) as world:
        world.run(1)
        assert sum(latest(world)["a"].result["plan"][20:44]) / 4 == pytest.approx(20, abs=0.05)
