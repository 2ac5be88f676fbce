"""Test complete fair-sharing runs: invalid scenarios, misreports, broken commitments and random faults."""

import itertools
import random
from dataclasses import asdict, replace

import networkx as nx
import pytest

from tests.harness.network import Network
from vicinal import run
from vicinal._studies.simulate import instances
from vicinal.errors import UserError
from vicinal.interface import plugins
from vicinal.mechanisms.fair._protocol.agent import sharing
from vicinal.mechanisms.fair._protocol.reports import BrokenTypeCommitment
from vicinal.mechanisms.fair._protocol.strategies import reported_type_index
from vicinal.node.protocol import Heard, lockstep
from vicinal.topologies import ScenarioError, load_scenario

SMALL = """
[topology]
generator = "ring"
agents = 5
[environment]
kind = "types"
valuation = "corn"
types = [0.5, 1.0]
seed = 0
[mechanism]
name = "{}"
"""


def loaded(tmp_path, *overrides, mechanism="fair"):
    path = tmp_path / "small.toml"
    path.write_text(SMALL.format(mechanism))
    return load_scenario(path, overrides)


@pytest.mark.extended("takes over a quarter of a second")
def test_bundled_scenarios_meet_their_guarantees(tmp_path):
    found = run("fair-linear-50", lockstep=True, out=tmp_path / "linear", plot=False)
    assert found.passed
    assert f"{found.eps_max:.4f}" == "14.2857"
    assert f"{found.gini:.4f}" == "0.1761"
    grid = run("fair-grid-100", lockstep=True, out=tmp_path / "grid", plot=False)
    assert grid.passed
    assert grid.eps_max is None
    assert (f"{grid.gini:.4f}", f"{grid.efficient_gini:.4f}") == ("0.5463", "0.7284")


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        (["environment.types=[1.0, 0.5]"], r"environment\.types: got \[1\.0, 0\.5\].*larger than"),
        (["environment.types=[0.0, 0.5]"], r"environment\.types: .*numbers > 0"),
        (["environment.types=[0.5, 0.7, 1.0]"], r"environment\.types: got 3 types.*; expected two, because"),
        (["environment.prior=[0.5, 0.6]"], r"environment\.prior: .*summing to 1"),
        (["environment.prior=[0.0, 1.0]"], r"environment\.prior: .*a probability > 0"),
        (["environment.prior=[1.0]"], r"environment\.prior: .*2 numbers, one for each of environment\.types"),
        (["environment.counts=[3, 3]"], r"environment\.counts: got \[3, 3\], 6 in all.*; expected 5 in all"),
        (["environment.values={a00 = 0.5}"], r"environment\.values: no type for a01.*a type for every agent"),
        (
            ["environment.values={a00 = 0.6}"],
            r"environment\.values\.a00: got 0\.6.*one of environment\.types",
        ),
        (["environment.minimum=0.1"], r'environment\.minimum: .*no such key, because valuation = "corn"'),
        (["mechanism.eps=-0.1"], r"mechanism\.eps: got -0\.1.*; expected a finite number >= 0"),
        (["mechanism.eps=nan"], r"mechanism\.eps: got nan"),
    ],
)
def test_invalid_sharing_problem_is_refused_by_name(tmp_path, overrides, message):
    with pytest.raises(ScenarioError, match=message):
        loaded(tmp_path, *overrides)


def test_fairness_beyond_the_truthful_limit_is_refused_with_a_witness(tmp_path):
    too_fair = loaded(tmp_path, "mechanism.eps=3.0")
    expected = r"not implementable: .*agent a00 where \d of the other 4 .*expected at most eps_max = 0\.\d+"
    with pytest.raises(UserError, match=expected):
        run(too_fair, lockstep=True, out=tmp_path / "run")


def test_resolved_scenario_round_trips(tmp_path):
    import json

    first = loaded(tmp_path, "environment.counts=[3, 2]", "seed=7")
    (tmp_path / "again.json").write_text(json.dumps(first.resolved()))
    again = load_scenario(tmp_path / "again.json")
    assert (again.hash, again.private) == (first.hash, first.private)
    assert sorted(private["theta"] for private in again.private.values()) == [0.5, 0.5, 0.5, 1.0, 1.0]


def test_no_misreport_pays_for_any_types_of_the_others(tmp_path):
    """Truthful reporting is strictly optimal for every agent in every type profile."""
    for types in itertools.product((0.5, 1.0), repeat=5):
        given = ", ".join(f"a0{k} = {theta}" for k, theta in enumerate(types))
        scenario = loaded(
            tmp_path, f"environment.values={{{given}}}", "mechanism.eps=0.3", 'mechanism.taxes="strict"'
        )
        found = lockstep.run(
            {i: sharing(config) for i, config in scenario.parts("r").items()},
            {i: sorted(scenario.graph.successors(i)) for i in scenario.agents},
        )
        results = {i: asdict(result) for i, result in found.results.items()}
        held = scenario.family.deviations.unilateral_payoffs(scenario.game(), results, scenario.agents)
        for i, paid in held.items():
            own = scenario.private[i]["kind"]
            assert paid(1 - own, 0) < paid(own, 0)


def test_revealing_another_type_than_committed_ends_the_run_everywhere(tmp_path):
    configs = loaded(tmp_path).parts("r")
    protocols = {i: sharing(config) for i, config in configs.items()}
    says = {i: next(p) for i, p in protocols.items()}
    ended = {}
    while not ended:
        said = {i: say.body for i, say in says.items()}
        if says["a00"].kind == "opening" and said["a00"][:1] == ("a00",):
            _, nonce, kind = said["a00"]
            said["a00"] = ("a00", nonce, 1 - kind)
        for i, protocol in protocols.items():
            try:
                says[i] = protocol.send(Heard({j: said[j] for j in configs[i].in_neighbours}))
            except BrokenTypeCommitment as error:
                ended[i] = str(error)
            except StopIteration:
                ended[i] = None
    for i in ("a01", "a02", "a03", "a04"):
        assert ended[i].startswith("agent a00 opened another value than it had committed to")


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("topology", ["small", "small-directed"])
def test_random_faults_do_not_change_the_result(topology):
    names = [n for n in plugins.mechanism_names() if "types" in plugins.load_mechanism(n).environments]
    for number, name in itertools.product(range(3), names):
        instance = instances.build_instance(topology, name, number)
        assert instance.reference_run().broken == []
        net = Network(
            instance.configs,
            instance.protocol,
            seed=number,
            fate=lambda rng, src, dst, topic, now: () if rng.random() < 0.2 else (rng.uniform(0.0, 0.05),),
        )
        assert {i: replace(r) for i, r in net.run().items()} == instance.reference_run().results


def test_remaining_agents_recompute_their_shares(tmp_path):
    """After a household leaves, the others restart and share the full capacity."""
    scenario = loaded(tmp_path, "topology.agents=6")
    configs = scenario.parts("r")
    gone = random.Random(1).choice(scenario.agents)
    left = [i for i in scenario.agents if i != gone]
    rest = nx.DiGraph(scenario.graph).subgraph(left)
    smaller = {
        i: replace(
            config,
            in_neighbours=tuple(sorted(rest.successors(i))),
            out_neighbours=tuple(sorted(rest.predecessors(i))),
        )
        for i, config in configs.items()
        if i != gone
    }
    found = lockstep.run(
        {i: sharing(p) for i, p in smaller.items()}, {i: p.in_neighbours for i, p in smaller.items()}
    )
    assert {sum(r.counts) for r in found.results.values()} == {5}
    assert sum(r.allocation[0] for r in found.results.values()) == pytest.approx(1.0)


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_processes_match_lockstep(tmp_path):
    """Test that runs in separate processes and in lockstep give the same shares and taxes, in a scenario
    where one agent computes the taxes for all.
    """
    over = run("fair-weather-9", hosts=2, out=tmp_path / "over", plot=False)
    alone = run("fair-weather-9", lockstep=True, out=tmp_path / "alone", plot=False)
    assert over.passed
    assert (over.allocation, over.taxes) == (alone.allocation, alone.taxes)


def test_another_utility_is_reported_as_the_nearest_type():
    types, strategies = (5.0, 9.0, 15.0), plugins.load_mechanism("fair").deviations.strategies
    assert [reported_type_index(strategies["scale"](size), 1, types) for size in (0.5, 1.0, 1.5)] == [0, 1, 2]
    assert [reported_type_index(strategies["shift"](size), 1, types) for size in (-2.0, 0.0, 3.1)] == [
        0,
        1,
        2,
    ]
    assert [reported_type_index(strategies["misreport"](size), 1, types) for size in (-5.0, 0.0, 1.0)] == [
        0,
        1,
        2,
    ]
    with pytest.raises(ValueError, match="whole number of steps"):
        strategies["misreport"](0.5)
