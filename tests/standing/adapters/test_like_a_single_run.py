"""Test that a standing network is as accurate as a single run, and guesses as little."""

import json

import pytest

from tests.standing.adapters.support import latest, make_network, start
from tests.standing.adapters.test_repeated import write
from vicinal._cli.entry_point import main
from vicinal._standing.files.network import load_network
from vicinal.interface.errors import Invalid
from vicinal.topologies import ScenarioError

FLATS = {i: {"theta": -0.5, "sigma": sigma} for i, sigma in zip("abc", (12, 10, 2), strict=True)}


def decide(network, inputs, folder):
    with start(network, {i: write(folder / f"{i}.json", own) for i, own in inputs.items()}) as world:
        world.run(1)
        return list(latest(world).values())


def confirm(network, inputs, folder):
    """Return the results of all members in one confirmed decision."""
    decisions = decide(network, inputs, folder)
    assert {decision.status for decision in decisions} == {"confirmed"}
    return [decision.result for decision in decisions]


@pytest.mark.extended("decides in a simulated network")
def test_the_placeholder_of_a_relay_costs_the_mean_no_accuracy(tmp_path):
    environment = {"kind": "consensus", "weights": {"a": 1, "b": 1, "c": 1, "d": 0}}
    network = make_network(environment, "consensus", None, members="abcd")
    clocks = {"a": 1.8e9 + 0.1, "b": 1.8e9 + 0.2, "c": 1.8e9 + 0.9, "d": 0.0}
    results = confirm(network, {i: {"value": x} for i, x in clocks.items()}, tmp_path)
    assert [result["value"][0] - 1.8e9 for result in results] == pytest.approx([0.4] * 4, abs=1e-5)


@pytest.mark.extended("decides in a simulated network")
def test_a_nearly_full_plant_sets_the_price(tmp_path):
    environment = {"kind": "convex", "periods": 1, "limits": {"balance": {"equal": 0}}}
    network = make_network(environment, "clearing", None, members="abcd", interval=3600)
    devices = {
        "a": {"device": "generator", "high": 5000, "linear": 20},
        "b": {"device": "generator", "high": 100, "linear": 30},
        "c": {"device": "generator", "high": 100, "linear": 90},
        "d": {"device": "load", "power": 5099.98},
    }
    prices = [result["price"][0] for result in confirm(network, devices, tmp_path)]
    assert prices == pytest.approx([30] * 4, rel=1e-3)


@pytest.mark.parametrize("mechanism", ["private-goods", "summary", {"payments": "vcg"}])
def test_a_negative_share_without_a_floor_is_not_confirmed(mechanism, tmp_path):
    if isinstance(mechanism, dict):
        mechanism = {"name": "private-goods", **mechanism}
    network = make_network({"capacities": [6]}, mechanism, None, members="abc")
    for decision in decide(network, FLATS, tmp_path):
        assert decision.status == "fallback"
        assert 'environment.floor = 0 to forbid this, or environment.floor = "none"' in decision.reason


@pytest.mark.parametrize(
    ("settings", "shares"),
    [
        ({"floor": 0}, [4, 2, 0]),
        ({"floor": "none"}, [6, 4, -4]),
        ({"ceilings": {"c": 0}}, [6, 4, -4]),
        ({"capacities": [18]}, [10, 8, 0]),  # rounding must not make the last share count as negative
        ({"capacities": [0]}, [4, 2, -6]),
    ],
)
def test_shares_of_a_clear_sign_are_confirmed(settings, shares, tmp_path):
    network = make_network({"capacities": [6], **settings}, "private-goods", None, members="abc")
    found = [result["allocation"][0] for result in confirm(network, FLATS, tmp_path)]
    assert found == pytest.approx(shares, abs=1e-4)


def test_a_supplier_must_state_its_capacity(tmp_path):
    market = {"name": "proportional-gossip", "sums": "tree"}
    network = make_network({"kind": "two-sided-market"}, market, None, members="abcd")
    buyers = {i: {"valuation": {"form": "log", "weight": 50.0, "scale": 1.0}} for i in "ab"}
    seller = {"cost": {"form": "quadratic", "slope": 1.0}}
    with pytest.raises(Invalid, match="capacity"):
        network.adapter.read_input("c", seller, ())
    results = confirm(network, buyers | dict.fromkeys("cd", seller | {"capacity": 1}), tmp_path)
    assert results[-1]["allocation"] == pytest.approx([1])


def test_a_new_network_file_must_state_an_unclear_order_of_players(tmp_path, capsys):
    newcomer = {"types": ["new"], "prior": [1], "actions": ["in", "out"], "rewards": [[[[2, 1], [0, 0]]]]}
    firm = {"types": ["any"], "prior": [1], "actions": ["fight", "yield"], "rewards": [[[[0, 1], [3, 4]]]]}
    game = {"kind": "typed-game", "players": {"newcomer": newcomer, "firm": firm}, "stages": 1}
    tables = {"topology": {"edges": [["newcomer", "firm"]]}, "decisions": {"interval": 60}}
    tables |= {"name": "entry", "environment": game, "broker": {"url": "mqtt://localhost:1883"}}
    file, folder = tmp_path / "entry.json", str(tmp_path / "operator")
    with pytest.raises(ScenarioError, match=r"environment\.order: missing"):
        load_network(write(file, tables))

    # A file that an operator has handed out keeps its reading, but nothing new is made from it.
    former = load_network(write(file, tables | {"revision": 0})).adapter.rules
    assert main(["network", "init", str(file), "--out", folder]) == 2
    assert "environment.order: missing" in capsys.readouterr().err
    by_id = tables | {"environment": game | {"order": ["firm", "newcomer"]}}
    assert json.dumps(load_network(write(file, by_id)).adapter.rules) == json.dumps(former)
    assert main(["network", "init", str(file), "--out", folder]) == 0
    assert main(["network", "update", folder, str(write(file, tables | {"revision": 0}))]) == 2
    assert "environment.order: missing" in capsys.readouterr().err

    listed = load_network(write(file, tables | {"environment": game | {"order": ["newcomer", "firm"]}}))
    results = confirm(listed, {"firm": {"type": "any"}, "newcomer": {"type": "new"}}, tmp_path)
    assert [result["allocation"] for result in results] == [[1], [0]]  # the firm yields to an entry
