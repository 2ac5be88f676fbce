"""Test the dynamic-game protocol: honest runs, deviations, disagreements and invalid scenarios."""
# ruff: noqa: E501 (tables with one test case per line)

import json
import math
from dataclasses import asdict, replace

import numpy as np
import pytest

from tests.mechanisms.dynamic.games import play_and_judge, rules
from vicinal import run
from vicinal._cli.entry_point import main
from vicinal.errors import RunFailed, UserError
from vicinal.interface.game import Game
from vicinal.mechanisms.dynamic._evaluation.judge import guarantee_checks
from vicinal.mechanisms.dynamic._evaluation.payoffs import discounted_rewards
from vicinal.mechanisms.dynamic._protocol import reachable_beliefs
from vicinal.mechanisms.dynamic._protocol.agent import play
from vicinal.mechanisms.dynamic._protocol.requirements import NoEquilibrium
from vicinal.mechanisms.dynamic._protocol.solver import cached_solver
from vicinal.mechanisms.dynamic._protocol.strategies import ImitateNextType, TakeFirstAction, acting
from vicinal.mechanisms.testing import check_scenario
from vicinal.node.consensus.sealed import derive_secret
from vicinal.node.protocol import Heard, lockstep
from vicinal.node.protocol.agent_config import AgentConfig
from vicinal.node.protocol.errors import ComponentTooSmall
from vicinal.topologies import ScenarioError, load_scenario

# Agent w is not a player. It only relays messages between the players a and b.
PATH = {"a": ("w",), "w": ("a", "b"), "b": ("w",)}


def parts(contract, types=(1, 1), seed=0):
    """Return the configurations of three agents: two players, and one that relays their messages."""
    kinds = dict(zip("ab", types, strict=True))
    return {
        i: AgentConfig(
            i, "r", near, near, {"secret": derive_secret(seed, i), "type": kinds.get(i, 0)}, contract
        )
        for i, near in PATH.items()
    }


def played(configs, protocol=play):
    return lockstep.run({i: protocol(config) for i, config in configs.items()}, PATH)


def test_all_hold_the_same_public_beliefs_bit_for_bit():
    ended = played(parts(rules(0.9, stages=4, prior=0.33, refine=3)))
    first = ended.results["a"]
    assert first.players == ("a", "b")
    assert len(first.actions) == 4
    assert len(first.beliefs) == 5
    assert first.reached <= 1e-6
    public = [{**asdict(result), "allocation": None} for result in ended.results.values()]
    assert public[0] == public[1] == public[2]
    assert ended.results["w"].allocation == ()
    assert [int(x) for x in ended.results["b"].allocation] == [b for _, b in first.actions]


@pytest.mark.extended("takes over a quarter of a second")
def test_mean_payoffs_match_the_equilibrium_values():
    contract = rules(0.8, stages=2, priors={"a": 0.3, "b": 0.4})
    everything = reachable_beliefs.enumerate_reachable_beliefs(
        cached_solver(contract, ["a", "b"]).solve_policy()
    )
    expected = everything.expected_payoffs(0, reachable_beliefs.equilibrium_payoff)
    rng, found = np.random.default_rng(1), {0: [], 1: []}
    for seed in range(120):
        mine, theirs = int(rng.random() >= 0.3), int(rng.random() >= 0.4)
        configs = parts(contract, (mine, theirs), seed)
        results = played(configs).results
        game = Game(contract, {i: config.private for i, config in configs.items()}, None)
        found[mine].append(discounted_rewards(game, {i: results[i].allocation for i in "ab"})["a"])
    for kind, worth in found.items():
        error = np.std(worth) / math.sqrt(len(worth))
        assert np.mean(worth) == pytest.approx(expected[kind], abs=4.0 * error + 1e-9)


def test_agent_resumed_from_a_snapshot_sends_the_same_messages():
    configs = parts(rules(0.9, stages=3, prior=0.33))
    heard, snapshots = {i: [] for i in PATH}, {}

    def observe(round_, says):
        for i, say in says.items():
            heard[i].append(Heard({j: says[j].body for j in PATH[i]}))
            if say.snapshot is not None:
                snapshots[i] = (round_, say.snapshot, say.body)

    protocols = {i: play(config) for i, config in configs.items()}
    results = lockstep.run(protocols, PATH, observe).results
    for i, (round_, snapshot, said) in snapshots.items():
        again = play(configs[i], snapshot)
        assert next(again).body == said
        *before, last = heard[i][round_:]
        for words in before:
            again.send(words)
        with pytest.raises(StopIteration) as stop:
            again.send(last)
        assert stop.value.value == results[i]


def test_table_that_is_not_an_equilibrium_is_rejected():
    configs = parts(rules(0.5, stages=2))
    other = rules(0.5, stages=2)
    other["game"] = {**other["game"], "costs": [1.2, 0.9]}
    # Agent a solves the game and sends the equilibrium to the other agents. Give it wrong costs, so that it
    # sends a wrong equilibrium.
    configs["a"] = replace(configs["a"], rules=other)
    with pytest.raises(NoEquilibrium, match=r"values are still 0\.\d+ away from those of the prescriptions"):
        played({i: configs[i] for i in ("w", "b", "a")})


def test_agent_with_different_beliefs_is_named():
    configs = parts(rules(0.5, stages=2, prior=0.5, priors={"a": 0.3}))
    configs["b"] = replace(configs["b"], rules=rules(0.5, stages=2, prior=0.5, priors={"a": 0.4}))
    with pytest.raises(ValueError, match=r"stage 1: the public beliefs of agent b have the fingerprint"):
        played(configs)


@pytest.mark.extended("takes over a quarter of a second")
def test_inexact_equilibrium_ends_the_game_unless_allowed():
    contract = rules(0.5, stages=3, unexpected="keep")
    with pytest.raises(NoEquilibrium, match="no exact solution: at the beliefs a "):
        played(parts(contract))
    found = played(parts({**contract, "unguaranteed": True})).results["a"]
    assert found.residual > 1e-3


def test_one_player_alone_has_no_game():
    configs = parts(rules(0.5, stages=1, players=("a", "x")))
    with pytest.raises(ComponentTooSmall, match="1 of the players left"):
        played(configs)


def test_beliefs_about_a_deviator_follow_its_actions():
    configs = parts(rules(0.0, stages=2, prior=0.5))
    honest = played(configs).results["a"]
    assert honest.actions[0] == (1, 1)
    lying = played(
        configs,
        lambda config: acting(config, None, TakeFirstAction(1.0)) if config.agent == "a" else play(config),
    )
    assert lying.results["a"].actions[0] == (0, 1)
    # Agent a did not contribute, so all agents infer that its cost is high.
    assert lying.results["a"].beliefs[1][0] == (1.0, 0.0)


@pytest.mark.extended("takes over a quarter of a second")
def test_no_strategy_gains_while_the_others_keep_to_the_equilibrium(tmp_path):
    loaded = load_scenario("contribution-ring-5", ["environment.stages=4"])
    for types in ("{a00=1.2, a02=1.2}", "{a00=0.2, a02=1.2}", "{a00=1.2, a02=0.2}", "{a00=0.2, a02=0.2}"):
        loaded = load_scenario("contribution-ring-5", ["environment.stages=4", f"environment.types={types}"])
        held = loaded.family.deviations.unilateral_payoffs(loaded.game(), {}, ("a00", "a02"))
        for payoff in held.values():
            honest = payoff(ImitateNextType(0.0), 1)
            for kind in loaded.family.deviations.strategies.values():
                assert all(payoff(kind(size), 1) <= honest + 1e-9 for size in kind.sizes)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("name", ["contribution-ring-5", "run-or-rest-path-4", "contribution-endless-ring-6"])
def test_bundled_scenarios_meet_their_guarantees(name, tmp_path):
    found = run(name, virtual=True, out=tmp_path / "run", plot=False)
    assert found.passed
    assert found.gain <= 1e-6
    assert found.astray == 0


def test_unguaranteed_shows_a_gain_between_grid_points_without_a_verdict():
    """With a discount factor of 0.95 and a prior of 0.5, play reaches beliefs between the grid points."""
    even = {"environment.prior": [0.5, 0.5], "environment.priors": {}, "environment.stages": 3}
    loaded = load_scenario("contribution-endless-ring-6", even | {"mechanism.unguaranteed": True})
    found = play_and_judge(loaded)
    held = {law.name: law for law in guarantee_checks(found)}
    assert held["equilibrium"].number <= 1e-6
    assert (held["best-deviation"].verdict, found.passed) == ("does not apply", True)
    assert 1e-6 < held["best-deviation"].number < found.approximate < 0.01


def test_only_a_finite_game_may_be_undiscounted():
    loaded = load_scenario("contribution-ring-5", ["environment.delta=1", "environment.stages=2"])
    assert play_and_judge(loaded).passed
    with pytest.raises(
        ScenarioError, match=r"environment\.delta: got 1.*below 1, because the game is endless"
    ):
        load_scenario("contribution-endless-ring-6", ["environment.delta=1"])


@pytest.mark.extended("draws figures")
def test_deviator_is_evaluated_with_changing_types_and_no_planner(tmp_path):
    out = tmp_path / "lies"
    configs = ["deviate", "run-or-rest-path-4", "--agent", "a00", "--strategy", "last-action", "--size", "1"]
    assert main([*configs, "--quiet", "--out", str(out)]) == 0
    report = json.loads((out / "deviation.json").read_text())
    assert report["optimal_welfare"] is None
    assert all(point["held"]["a00"] <= 1e-6 for point in report["points"])


def test_resolved_scenario_round_trips(tmp_path):
    for name in ("contribution-ring-5", "run-or-rest-path-4"):
        first = load_scenario(name, ["seed=9"])
        (tmp_path / "again.json").write_text(json.dumps(first.resolved()))
        again = load_scenario(tmp_path / "again.json")
        assert (again.hash, again.private) == (first.hash, first.private)


def test_mechanism_passes_the_conformance_checks():
    report = check_scenario(load_scenario("contribution-ring-5", ["environment.stages=3"]), storms=4)
    assert not report.broken, str(report)


CONTRIBUTION = [
    ("environment.delta=1.1", r"environment\.delta: got 1\.1.*; expected a number in \[0, 1\]"),
    ("environment.delta=-0.1", r"environment\.delta: got -0\.1.*; expected a number in \[0, 1\]"),
    (
        "environment.costs=[0.2, 1.2]",
        r"environment\.costs: got \[0\.2, 1\.2\].*; expected decreasing numbers",
    ),
    (
        "environment.costs=[0.2, 0.2]",
        r"environment\.costs: got \[0\.2, 0\.2\].*; expected decreasing numbers",
    ),
    ("environment.costs=[inf, 0.2]", r"environment\.costs\[0\]: got inf"),
    ("environment.prior=[0.5, 0.6]", r"environment\.prior: got \[0\.5, 0\.6\].*; expected .* whose sum is 1"),
    ("environment.prior=[1.5, -0.5]", r"environment\.prior: got \[1\.5, -0\.5\].*; expected .*numbers >= 0"),
    ("environment.prior=[1.0]", r"environment\.prior: got 1 probability.*; expected 2"),
    ('environment.players=["a00"]', r"environment\.players: got \[\"a00\"\].*; expected at least two agents"),
    ('environment.players=["a00", "a9"]', r"environment\.players: names \"a9\".*; expected one of a00"),
    ("environment.types={a00=0.3}", r"environment\.types\.a00: got 0\.3.*; expected one of \[1\.2, 0\.2\]"),
    ("environment.types={a01=0.2}", r"environment\.types: names \"a01\".*; expected one of a00, a02"),
    ("mechanism.grid=1", r"mechanism\.grid: got 1.*; expected a whole number from 2"),
    ("mechanism.tolerance=0.5", r"mechanism\.tolerance: got 0\.5"),
    ("environment.stages=0", r"environment\.stages: got 0"),
]
TYPED = [
    (
        "environment.players.a00.types=[]",
        r"environment\.players\.a00\.types: got \[\].*; expected a list of names",
    ),
    ("environment.players.a00.prior=[1.0]", r"environment\.players\.a00\.prior: got 1 probability"),
    (
        "environment.players.a00.rewards=[[1.0]]",
        r"a00\.rewards: got 1 by 1.*; expected lists of 2 by 2 by 2 by 2",
    ),
    ("environment.players.a00.rewards=[nan]", r"environment\.players\.a00\.rewards: .*finite numbers"),
    (
        "environment.players.a00.moves=[[[[1, 0], [1, 0]], [[1, 0], [1, 0]]], [[[1, 0], [1, 1]], [[1, 0], [1, 0]]]]",
        r"a00\.moves\[1\]\[0\]\[1\]: got \[1\.0, 1\.0\].*; expected numbers >= 0 whose sum is 1",
    ),
    ("environment.players.a00.type=rusty", r"a00\.type: got \"rusty\".*; expected one of sound, worn"),
    ("mechanism.unexpected=intuitive2", r'mechanism\.unexpected: got "intuitive2".*; expected "keep"'),
]


@pytest.mark.parametrize(
    ("name", "override", "message"),
    [("contribution-ring-5", *case) for case in CONTRIBUTION]
    + [("run-or-rest-path-4", *case) for case in TYPED],
)
def test_invalid_game_is_refused_by_name(name, override, message):
    with pytest.raises(ScenarioError, match=message):
        load_scenario(name, [override])


def test_too_many_players_are_refused_quickly():
    with pytest.raises(
        ScenarioError, match=r"environment: 12 players .* have 282,429,536,481 support patterns"
    ):
        load_scenario("ring-12", ["environment={kind='contribution'}", "mechanism={name='dynamic-game'}"])


def test_too_many_beliefs_are_refused_quickly():
    with pytest.raises(
        ScenarioError, match=r"mechanism\.grid: got 101, which makes [\d,]+ beliefs about 5 players"
    ):
        load_scenario(
            "contribution-ring-5",
            ['environment.players=["a00", "a01", "a02", "a03", "a04"]', "mechanism.grid=101"],
        )


@pytest.mark.extended("takes over a quarter of a second")
def test_a_run_without_an_equilibrium_is_refused_before_it_starts(tmp_path):
    with pytest.raises(
        (UserError, RunFailed), match=r"no exact solution: at the beliefs a00 .*mechanism.unguaranteed"
    ):
        run(
            "contribution-ring-5",
            overrides=["mechanism.unexpected=keep", "environment.stages=2"],
            virtual=True,
            out=tmp_path / "run",
        )


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.broker
def test_processes_match_lockstep_bit_for_bit(tmp_path):
    loaded = load_scenario("contribution-ring-5", ["environment.stages=3"])
    stepped = run(loaded, lockstep=True, out=tmp_path / "stepped", plot=False)
    over_broker = run(loaded, out=tmp_path / "broker", plot=False)
    assert over_broker.passed
    for number in ("actions_of", "believed", "payoffs", "reached"):
        assert getattr(over_broker, number) == getattr(stepped, number)
