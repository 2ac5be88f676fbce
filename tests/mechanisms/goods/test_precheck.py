"""Test the convergence check before a run: its contraction bound, its spectral radius and its refusal of
settings that may not converge.
"""

import json

import networkx as nx
import numpy as np
import pytest

from tests.mechanisms.goods.test_norms import Joint
from tests.node.instances import GRAPHS, Forms, forms, routes, thesis
from vicinal._cli import entry_point
from vicinal._cli.show_command import format_scenario
from vicinal._results.judge import precheck
from vicinal.errors import UserError
from vicinal.mechanisms.goods._evaluation.precheck import (
    MAX_JACOBIAN_SIZE,
    estimate_contraction,
    spectral_radius,
)
from vicinal.mechanisms.goods._protocol.agent import allocate
from vicinal.node.consensus._analysis import robustness
from vicinal.node.protocol import lockstep
from vicinal.node.utilities import LogCosh, build
from vicinal.topologies import load_scenario

VOID = 'mechanism={parameters="explicit", xi=0.99, delta=30.0}'
SLOW = 'mechanism={parameters="explicit", xi=0.9999, delta=3.0}'
MIXED = ("utilities.curvature={uniform=[0.41, 2.4]}", 'topology={generator="ring", agents=3}')


@pytest.mark.parametrize(
    ("name", "overrides"),
    [
        ("binary-tree-31", ['topology={generator="binary-tree", agents=7}']),
        ("directed-8", []),
        ("feeder-8", []),
        ("public-tree-31", ['topology={generator="binary-tree", agents=7}', "mechanism.parameters=proof"]),
        ("bundles-12", []),
    ],
)
def test_the_certificate_is_known_before_the_run_bit_for_bit(name, overrides):
    loaded = load_scenario(name, [*overrides, "stopping.max_rounds=1"])
    seen = estimate_contraction(loaded.game())
    protocols = {i: allocate(config) for i, config in loaded.parts("r").items()}
    ended = lockstep.run(protocols, {i: tuple(loaded.graph.successors(i)) for i in loaded.agents})
    for result in ended.results.values():
        certificate = seen.certificate
        assert result.parameters == {"xi": certificate.xi, "delta": certificate.delta}
        assert (result.bound, result.norm, result.guaranteed) == (certificate.bound, certificate.norm, True)
    assert seen.spectral_radius is None
    assert seen.warning() is None


def test_a_consensus_scenario_has_no_certificate():
    loaded = load_scenario("consensus-tree-path-31")
    assert precheck.require_solvable(loaded, pytest.fail) == {}


def test_parameters_that_void_the_guarantee_are_refused_with_bound_norm_and_fix():
    with pytest.raises(UserError) as caught:
        precheck.require_solvable(load_scenario("binary-tree-31", [VOID]), pytest.fail)
    text = str(caught.value)
    assert "\n" not in text
    for part in (
        "binary-tree-31.toml: mechanism: no guarantee: at xi = 0.99, delta = 30.0",
        "the contraction bound is 1.0294734",
        "in the maximum norm over all messages; expected below 1",
        "The spectral radius of the whole Jacobian is 0.940469",
        "which is not a norm bound",
        "mechanism.unguaranteed",
    ):
        assert part in text


def test_with_unguaranteed_there_is_a_warning_instead():
    warned = []
    radius = precheck.require_solvable(
        load_scenario("binary-tree-31", [VOID, "mechanism.unguaranteed=true"]), warned.append
    )["spectral_radius"]
    (text,) = warned
    assert f"{radius:.9g}" in text
    assert "eventually converges" in text


def test_warning_mentions_divergence():
    warned = []
    radius = precheck.require_solvable(
        load_scenario("binary-tree-31", [SLOW, "mechanism.unguaranteed=true"]), warned.append
    )["spectral_radius"]
    assert radius > 1
    assert "play diverges" in warned[0]


def test_goods_that_interact_too_strongly_for_the_block_norm_are_refused_with_the_spectral_radius():
    loaded = load_scenario("bundles-12", MIXED)
    with pytest.raises(UserError, match=r"in the block norm.*spectral radius of the whole Jacobian is 0\."):
        precheck.require_solvable(loaded, pytest.fail)


def test_explicit_parameters_that_contract_need_no_flag():
    loaded = load_scenario("binary-tree-31", ['mechanism={parameters="explicit", xi=0.99999, delta=40.0}'])
    assert precheck.require_solvable(loaded, pytest.fail) == {"spectral_radius": None}


def test_a_xi_that_cannot_be_decoded_is_a_mistake_of_the_user():
    loaded = load_scenario(
        "binary-tree-31",
        ['mechanism={parameters="explicit", xi=1e-30, delta=40.0, unguaranteed=true}'],
    )
    with pytest.raises(UserError, match=r"mechanism: xi = 1e-30.*expected a xi nearer to 1"):
        precheck.require_solvable(loaded, pytest.fail)


# The command line ---------------------------------------------------------------------------------------


def test_vicinal_run_refuses_before_anything_is_written(tmp_path, capsys):
    out = tmp_path / "run"
    arguments = ["run", "binary-tree-31", "--virtual", "--quiet", f"--set={VOID}", f"--out={out}"]
    assert entry_point.main(arguments) == 2
    assert not out.exists()
    error = capsys.readouterr().err
    assert error.startswith("vicinal: ")
    assert error.count("\n") == 1
    assert "--unguaranteed" in error


@pytest.mark.extended("takes over a quarter of a second")
def test_vicinal_run_unguaranteed_runs_without_a_guarantee(tmp_path, capsys):
    out = tmp_path / "run"
    overrides = [
        'topology={generator="binary-tree", agents=7}',
        "record.every=0",
        VOID.replace("0.99", "0.8"),
    ]
    arguments = ["run", "binary-tree-31", "--virtual", "--quiet", "--json", "--unguaranteed", f"--out={out}"]
    assert entry_point.main([*arguments, *(f"--set={override}" for override in overrides)]) == 0
    printed = capsys.readouterr()
    result = json.loads(printed.out)
    assert result["guaranteed"] is False
    assert result["contraction_bound"] >= 1
    assert 0 < result["spectral_radius"] < 1
    assert "no guarantee" in printed.err


# The spectral radius ------------------------------------------------------------------------------------


@pytest.mark.extended(but=["1-one-way ring with chords-public"])
@pytest.mark.parametrize("kind", ["private", "public"])
@pytest.mark.parametrize("name", ["er", "directed", "one-way ring with chords"])
@pytest.mark.parametrize("goods", [1, 2])
def test_spectral_radius_is_that_of_the_jacobian_built_number_by_number(kind, name, goods):
    graph = GRAPHS[name]
    utilities = thesis(graph, 2) if goods == 1 else forms(graph, 2, goods, 0.2, 4.0)
    delta = 20.0 if kind == "private" else 0.4
    beta = Joint(kind, graph, utilities, 0.97, delta)
    size = int(np.prod(beta.shape))
    expected = np.abs(np.linalg.eigvals(beta.jacobian().reshape(size, size))).max()
    built = {i: build(utilities.spec(i)) for i in beta.agents}
    got = spectral_radius(f"{kind}-goods", routes(graph), built, 0.97, delta)
    # The tolerance is loose because the eigenvalues are ill-conditioned. Because demands are relayed from
    # agent to agent, the Jacobian has Jordan blocks. A block of size k limits accuracy to the k-th root of
    # machine precision.
    assert got == pytest.approx(float(expected), rel=1e-6)


def test_spectral_radius_of_utilities_that_are_not_quadratic_is_not_known():
    graph, one = GRAPHS["er"], np.array([1.0])
    curved = dict.fromkeys(sorted(graph), LogCosh(0.3 * one, 3.0 * one, 8.0 * one, one, one))
    assert spectral_radius("private-goods", routes(graph), curved, 0.97, 20.0) is None


def test_spectral_radius_of_a_network_that_is_too_large_is_not_computed():
    graph = GRAPHS["er"]
    n, goods = len(graph), MAX_JACOBIAN_SIZE // len(graph) + 1
    many = Forms(tuple(sorted(graph)), np.array([-np.eye(goods)] * n), np.ones((n, goods)))
    built = {i: build(many.spec(i)) for i in many.agents}
    assert spectral_radius("private-goods", routes(graph), built, 0.97, 20.0) is None


def test_trimmed_averaging_is_refused_if_robustness_cannot_be_decided(tmp_path, monkeypatch):
    monkeypatch.setattr(robustness, "find_disjoint_closed_sets", lambda near, r, effort=0: (None, False))
    path = tmp_path / "dense.toml"
    edges = [[f"n{i:02d}", f"n{j:02d}"] for i, j in nx.random_regular_graph(12, 40, seed=7).edges]
    path.write_text(
        f"[topology]\nnodes={[f'n{i:02d}' for i in range(40)]}\nedges={edges}\n"
        '[environment]\nkind="consensus"\nseed=0\n[mechanism]\nname="consensus"\nprimitive="trimmed"\nf=2\n'
        "[stopping]\nmax_rounds=10\n"
    )
    with pytest.raises(UserError, match=r"neither proven nor refuted.*mechanism.unguaranteed") as caught:
        precheck.require_solvable(load_scenario(path), pytest.fail)
    assert "f = 2 Byzantine agents need a 5-robust graph" in str(caught.value)
    warned: list[str] = []
    precheck.require_solvable(load_scenario(path, ["mechanism.unguaranteed=true"]), warned.append)
    assert len(warned) == 1
    assert "neither proven nor refuted" in format_scenario(load_scenario(path))


def test_mechanism_that_needs_no_proof_also_runs_with_unguaranteed(capsys, tmp_path):
    out = tmp_path / "run"
    asked = ["run", "network-corn-5", "--unguaranteed", "--lockstep", "--quiet", "--out", str(out)]
    assert entry_point.main([*asked, "--set", "record.plot=false"]) == 0
    assert "--unguaranteed changes nothing: unicast" in " ".join(capsys.readouterr().err.split())
