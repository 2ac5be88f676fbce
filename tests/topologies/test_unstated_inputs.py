"""Nothing is invented, and no sign or order is guessed. Each failure's advice is followed."""

import json
import re
import tomllib

import networkx as nx
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._loading import unstated_inputs
from vicinal.topologies.catalog import SCENARIO_FOLDER

PATH = [("a", "b"), ("b", "c")]
FLATS = {i: {"theta": -0.5, "sigma": sigma} for i, sigma in zip("abc", (12, 10, 2), strict=True)}
LOG = {"family": "log", "w": 1}


def run(*problem, out=False, **arguments):
    return vicinal.run(*problem, **arguments, lockstep=True, out=out)


def shares(result):
    return [amounts[0] for amounts in result.allocation.values()]


def list_failed(result):
    return [check.name for check in result.checks if check.verdict == "fail"]


# Drawn inputs


@pytest.mark.parametrize("is_file", [True, False])
def test_utilities_are_drawn_only_with_a_distribution_or_a_seed(is_file, tmp_path):
    text = 'topology.edges = [["a", "b"], ["b", "c"]]\nenvironment = { capacities = [6], floor = 0 }\n'
    text += "seed = 3\nutilities.sigma = 10\n"
    (path := tmp_path / "flats.toml").write_text(text)
    source = path if is_file else tomllib.loads(text)
    with pytest.raises(ScenarioError, match=r"utilities\.agents: missing"):
        run(source)
    assert shares(run(source, overrides={"utilities.theta": -1})) == pytest.approx([2, 2, 2], abs=1e-4)
    for stated in ({"utilities.theta": {"uniform": [-2, -1]}}, {"utilities.seed": 1}):
        assert len(set(shares(run(source, overrides=stated)))) == 3


@pytest.mark.extended("loads every bundled scenario", but=["star-9", "apex-matching-9"])
@pytest.mark.parametrize("name", sorted(path.stem for path in SCENARIO_FOLDER.glob("*.toml")))
def test_a_bundled_scenario_states_what_it_draws(name, monkeypatch, tmp_path):
    monkeypatch.setattr(unstated_inputs, "SCENARIO_FOLDER", tmp_path)  # as for a user's copy
    assert load_scenario(name).private


def test_overrides_replace_the_distribution_of_a_bundled_scenario():
    def return_one(node):
        return 1
        yield

    mean = {"environment": {"kind": "consensus"}, "mechanism.name": "consensus"}
    assert run("star-9", overrides=mean).passed
    assert run("star-9", return_one, overrides={"environment": {}}).values[0] == 1
    with pytest.raises(ScenarioError, match="utilities: "):
        load_scenario("star-9", mean | {"utilities.sigma": {"uniform": [1, 2]}})
    values = {f"environment.values.a{k:02}": k for k in range(6)}
    assert load_scenario("gossip-pairwise-6", values).spec.environment.values["a05"] == 5


def test_a_flow_without_a_utility_is_refused():
    links = {"uplink": {"capacity": 9, "agents": ["backup", "call", "video"]}}
    environment = {"kind": "network", "links": links, "valuations": {"agents": {"backup": LOG, "call": LOG}}}
    scenario = {"topology": {"links": "hub"}, "environment": environment, "mechanism": {"name": "unicast"}}
    with pytest.raises(ScenarioError, match="nothing for video"):
        run(scenario)
    followed = run(scenario, overrides={"environment.valuations.w": 1})
    assert followed.allocation["video"] == pytest.approx([3], abs=1e-4)


def test_a_player_without_a_cost_needs_a_prior():
    game = {"kind": "contribution", "costs": [1.2, 0.2], "types": {"a": 0.2}, "stages": 1}
    with pytest.raises(ScenarioError, match=r"environment\.types: nothing for b"):
        run([("a", "b")], "dynamic-game", environment=game)
    assert run([("a", "b")], "dynamic-game", environment=game | {"prior": [0.5, 0.5]}).passed


@pytest.mark.parametrize(
    "overrides",
    [
        {"utilities.file": "star.csv"},
        {"utilities.agents": {f"a0{k}": LOG for k in range(9)}},
        {"utilities.family": "log", "utilities.w": 1},
    ],
    ids=["file", "agents", "family"],
)
def test_overridden_utilities_replace_a_stated_distribution(overrides, tmp_path):
    (table := tmp_path / "star.csv").write_text("agent,w\n" + "".join(f"a0{k},1\n" for k in range(9)))
    overrides = {key: str(table) if key == "utilities.file" else x for key, x in overrides.items()}
    drawn = {"topology": {"generator": "star", "agents": 9}, "utilities": {"sigma": {"uniform": [1, 2]}}}
    for source in ("star-9", drawn | {"environment": {"capacities": [9]}}):
        assert shares(run(source, overrides=overrides)) == pytest.approx([1] * 9, abs=1e-4)


# Prices above the cap


@pytest.mark.parametrize(
    ("agent", "problem", "price"),
    [
        ("private-goods", {"utilities": FLATS, "capacities": [6], "environment": {"floor": 0}}, 8),
        (
            "clearing",
            {
                "utilities": {i: {"device": "vehicle", "energy": 2, "power": 7} for i in "abc"},
                "environment": {"periods": 2, "tariff": [0.1, 0.3], "limits": {"cable": {"upper": 4}}},
            },
            0.2,
        ),
    ],
    ids=["goods", "devices"],
)
def test_a_market_price_above_the_cap_fails_the_run(agent, problem, price):
    above = run(PATH, agent, **problem, overrides={"environment.price_cap": 0.9 * price})
    assert list_failed(above) == ["price-cap"]
    assert "exceeds environment.price_cap" in above.verdict
    at_cap = run(PATH, agent, **problem, overrides={"environment.price_cap": price})
    assert (at_cap.passed, at_cap.notices) == (True, [])


# Negative shares


def share_flats(flats=FLATS, capacity=6, **environment):
    return run(PATH, "private-goods", utilities=flats, capacities=[capacity], environment=environment)


def test_a_negative_share_fails_until_the_scenario_states_a_floor():
    result = share_flats()
    assert list_failed(result) == ["floor"]
    assert "c gets the negative share -4" in result.verdict
    assert "floor = 0" in result.verdict
    assert 'floor = "none"' in result.verdict
    for floor, expected in ((0, [4, 2, 0]), ("none", [6, 4, -4])):
        followed = share_flats(floor=floor)
        assert (followed.passed, followed.notices) == (True, [])
        assert shares(followed) == pytest.approx(expected, abs=1e-4)


@pytest.mark.parametrize(
    ("stated", "passes"),
    [
        ({"ceilings": {"c": 0}}, True),
        ({"floors": {"c": -9}}, True),
        ({"capacity": 0}, True),
        ({"ceilings": {"c": 1}}, False),
        ({"floors": {"a": 0}}, False),
    ],
    ids=str,
)
def test_only_a_bound_of_the_seller_or_a_balance_allows_a_sale(stated, passes):
    result = share_flats(**stated)
    assert (min(shares(result)) < -1, result.passed) == (True, passes)


def test_a_share_of_exactly_zero_passes():
    assert share_flats(FLATS | {"c": {"theta": -0.5, "sigma": 8}}).passed


def test_a_function_beside_agents_that_may_sell_is_refused():
    flats = FLATS | {"b": lambda x: 2 * x - x**2 / 2}
    with pytest.raises(ScenarioError, match=r"environment\.floor = 0"):
        share_flats(flats, floor="none")
    assert shares(share_flats(flats, floor=0)) == pytest.approx([6, 0, 0], abs=1e-4)


def test_functions_run_on_a_bundled_scenario_that_allows_sales():
    result = run("star-9", utilities={f"a0{k}": lambda x: x**0.5 for k in range(9)})
    assert shares(result) == pytest.approx([1] * 9, abs=1e-4)


def test_the_check_of_a_stored_run_repeats_the_failure(tmp_path, capsys):
    run(PATH, "private-goods", utilities=FLATS, capacities=[6], out=tmp_path / "run")
    assert list_failed(vicinal.open_run(tmp_path / "run")) == ["floor"]
    assert main(["check", str(tmp_path / "run")]) == 1
    assert "negative share -4" in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize("mechanism", ["private-goods", "summary"])
def test_a_new_scenario_forbids_negative_shares(mechanism, tmp_path):
    assert main(["new", str(tmp_path / "new.toml"), "--mechanism", mechanism]) == 0
    assert load_scenario(tmp_path / "new.toml").spec.environment.floor == 0


@pytest.mark.parametrize("mechanism", ["private-goods", "summary"])
def test_a_new_scenario_says_how_to_read_a_table(mechanism, tmp_path):
    path = tmp_path / "new.toml"
    assert main(["new", str(path), "--mechanism", mechanism]) == 0
    text = path.read_text()
    assert 'replace these keys by file = "agents.csv"' in " ".join(text.replace("#", "").split())
    rows = "".join(f"{i},-1,7\n" for i in load_scenario(path).private)
    (tmp_path / "agents.csv").write_text(f"agent,theta,sigma\n{rows}")
    before, after = text.split("\n[utilities]\n")
    path.write_text(f'{before}\n[utilities]\nfile = "agents.csv"' + after[after.index("\n[") :])
    assert all(own["sigma"] == [7] for own in load_scenario(path).private.values())


# The order of players


def test_a_game_counts_its_players_in_the_stated_order(tmp_path):
    # The newcomer gains by entering whatever the firm does, and the firm then yields.
    newcomer = {"types": ["new"], "prior": [1], "actions": ["in", "out"]}
    newcomer["rewards"] = [[[[2, 1, 1], [0, 0, 0]]] * 2]
    firm = {"types": ["hard", "soft"], "prior": [1, 0], "actions": ["fight", "yield", "quit"]}
    firm["rewards"] = [[[[0, 1, -1], [3, 4, -1]], [[0, 5, -1], [3, 4, -1]]]]
    # A hard firm turns soft if it yields to a newcomer that has entered.
    stays, softens = [[1, 0], [0, 1]], [[0, 1], [0, 1]]
    firm["moves"] = [[stays, softens, stays], [stays] * 3]
    game = {"kind": "typed-game", "players": {"newcomer": newcomer, "firm": firm}, "stages": 2, "delta": 1}
    problem = ([("newcomer", "firm")], "dynamic-game")
    with pytest.raises(ScenarioError, match=r'environment\.order: missing.*\["newcomer", "firm"\]'):
        run(*problem, environment=game)
    with pytest.raises(ScenarioError, match=r"environment\.order: .*each of the players"):
        run(*problem, environment=game | {"order": ["firm"]})
    result = run(*problem, environment=game | {"order": ["newcomer", "firm"]}, out=tmp_path / "run")
    assert result.payoffs == pytest.approx({"newcomer": 2, "firm": 6})
    assert run(tmp_path / "run/resolved.json").payoffs == result.payoffs


@pytest.mark.parametrize("source", ["call", "scenario", "graph file"])
@pytest.mark.parametrize(
    "names",
    [["Zed Co", "Acme & Sons"], ["Zoe", "Émile"], ['Zed "Z" Co ' * 4 + "Ltd", "Acme " * 9 + "Ltd"]],
    ids=["spaces", "accent", "long"],
)
def test_both_suggested_orders_have_the_users_names_and_can_be_pasted(tmp_path, names, source):
    player = {"types": ["t"], "prior": [1], "actions": ["x", "y"], "rewards": [[[[0.5, 1], [0, 0.5]]]]}
    game = {"kind": "typed-game", "players": dict.fromkeys(names, player), "stages": 1}
    problem, given = ([tuple(names)], "dynamic-game"), {"environment": game}
    if source != "call":
        nx.write_graphml(nx.Graph([names]), tmp_path / "firms.graphml")
        topology = {"edges": [names]} if source == "scenario" else {"file": "firms.graphml"}
        (file := tmp_path / "game.json").write_text(json.dumps({"topology": topology, **given}))
        problem, given = (file,), {}
    with pytest.raises(ScenarioError, match=r"environment\.order: missing") as refusal:
        run(*problem, **given)
    orders = re.search(r"(\[.*\]) as they are listed, or (\[.*\])", str(refusal.value)).groups()
    assert list(map(json.loads, orders)) == [names, names[::-1]]
    for order in orders:
        result = run(*problem, **given, overrides=f"environment.order={order}")
        played = {row["agent"]: row["action"] for row in result.equilibrium if row["probability"] == 1}
        assert played == dict(zip(json.loads(order), "xy", strict=True))


@pytest.mark.parametrize("labels", [{"z": "Zed", "a": "Acme"}, {"z": "A firm", "a": "A firm"}])
def test_a_suggested_order_has_no_label_that_a_scenario_would_refuse(labels):
    player = {"types": ["t"], "prior": [1], "actions": ["x", "y"], "rewards": [[[[0.5, 1], [0, 0.5]]]]}
    game = {"kind": "typed-game", "players": {"z": player, "a": player}, "stages": 1}
    with pytest.raises(ScenarioError, match=r'\["z", "a"\] as they are listed'):
        run([("z", "a")], "dynamic-game", environment=game, overrides={"topology.labels": labels})


def test_a_stored_game_keeps_its_order(tmp_path):
    resolved = load_scenario("run-or-rest-path-4").resolved()
    resolved["environment"]["players"] = dict(reversed(resolved["environment"]["players"].items()))
    (tmp_path / "resolved.json").write_text(json.dumps(resolved))
    assert load_scenario(tmp_path / "resolved.json").rules == load_scenario("run-or-rest-path-4").rules
