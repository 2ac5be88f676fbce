"""Test that every consensus algorithm has the properties that it declares, and is refused without them."""

import inspect
import itertools
import pkgutil
from importlib import import_module

import numpy as np
import pytest

import vicinal
from tests.docs.blocks import DOCS
from vicinal.node.consensus import _gossip
from vicinal.node.consensus._gossip.mixers import Mixer
from vicinal.node.consensus._primitives.catalogue import ASYNCHRONOUS_ALGORITHMS, GOSSIP_AVERAGES, PRIMITIVES
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies import ScenarioError

# The degrees differ and the inputs have no symmetry, so that wrong weights give a wrong mean.
VALUES = {"a": 0.0, "b": 1.0, "c": 2.0, "d": 13.0}
EDGES = [["a", "b"], ["b", "c"], ["c", "a"], ["c", "d"]]
NEIGHBOURS = {"a": ("b", "c"), "b": ("a", "c"), "c": ("a", "b", "d"), "d": ("c",)}
REQUIRED_KEYS = {"trimmed": {"mechanism.f": 0, "stopping.max_rounds": 40}}
# a feature -> the keys that ask for it, and the primitives that declare it
FEATURES = {
    "plain": ({}, PRIMITIVES),
    "directed": (
        {"topology.directed": True, "topology.edges": [*EDGES, ["d", "a"]]},
        [name for name, each in PRIMITIVES.items() if each.accepts_directed],
    ),
    "asynchronous": ({"synchrony.mode": "free", "faults.loss": 0.2}, ASYNCHRONOUS_ALGORITHMS),
    "vectors": (
        {"environment.values": {agent: [x, -x * x] for agent, x in VALUES.items()}},
        PRIMITIVES.keys() - {"trimmed"},
    ),
    "weights": ({"environment.weights": {"a": 1, "b": 5, "c": 2, "d": 1}}, GOSSIP_AVERAGES),
    "varying": (
        {"mechanism.graphs": [EDGES[:2], EDGES[2:]]},
        [name for name, each in GOSSIP_AVERAGES.items() if each.accepts_varying_graphs],
    ),
    "accelerated": (
        {"mechanism.accelerate": True},
        [name for name, each in GOSSIP_AVERAGES.items() if each.accepts_acceleration],
    ),
}


def run_primitive(name, keys, out):
    scenario = {
        "topology": {"nodes": list(VALUES), "edges": EDGES},
        "environment": {"kind": "consensus", "values": VALUES},
        "mechanism": {"name": "consensus", "primitive": name},
        "stopping": {"max_rounds": 2000},
    }
    virtual = "faults.loss" in keys
    overrides = REQUIRED_KEYS.get(name, {}) | keys
    return vicinal.run(
        scenario, overrides=overrides, virtual=virtual, lockstep=not virtual, plot=False, out=out
    )


@pytest.mark.parametrize("feature", FEATURES)
@pytest.mark.parametrize("name", PRIMITIVES)
def test_a_feature_works_if_it_is_declared_and_is_refused_otherwise(name, feature, tmp_path):
    keys, declared_by = FEATURES[feature]
    if name in declared_by:
        assert run_primitive(name, keys, tmp_path / "run").passed
        assert not verify_run_directory(tmp_path / "run").failed
    else:
        with pytest.raises(ScenarioError, match=f"{name}|needs the primitive"):
            run_primitive(name, keys, tmp_path / "run")


def measure_mixing_matrix(average, rounds):
    """Return the weight of input j in the mass of agent i after some rounds."""
    mixers = dict(zip(NEIGHBOURS, map(average.mixer, np.eye(len(NEIGHBOURS))), strict=True))
    for step in range(rounds):
        sent = {i: mixer.send(NEIGHBOURS[i], step) for i, mixer in mixers.items()}
        for i, mixer in mixers.items():
            mixer.receive({j: sent[j][i] for j in NEIGHBOURS[i] if i in sent[j]})
    return np.array([mixer.mass for mixer in mixers.values()])


@pytest.mark.parametrize("name", GOSSIP_AVERAGES)
def test_a_mixer_conserves_mass_and_has_its_declared_weights(name):
    average = GOSSIP_AVERAGES[name]
    matrices = np.array([measure_mixing_matrix(average, rounds) for rounds in range(1, 10)])
    assert matrices.sum(axis=1) == pytest.approx(1)
    if average.is_convex:
        assert matrices.min() >= 0
    if average.accepts_acceleration:
        assert matrices[0] == pytest.approx(matrices[0].T)
    if average.edge_weights:
        adjacency = np.array([[j in NEIGHBOURS[i] for j in NEIGHBOURS] for i in NEIGHBOURS])
        declared = average.edge_weights(adjacency.sum(axis=0))
        assert adjacency * matrices[0] == pytest.approx(adjacency * declared)


def test_no_average_is_another_one_under_a_new_name():
    for first, second in itertools.combinations(GOSSIP_AVERAGES.values(), 2):
        assert not np.array_equal(measure_mixing_matrix(first, 5), measure_mixing_matrix(second, 5))


def test_the_manual_lists_every_primitive():
    page = (DOCS / "mechanisms/consensus.md").read_text("utf-8")
    assert [name for name in PRIMITIVES if f"`{name}`" not in page] == []


def test_every_mixer_belongs_to_a_declared_average():
    written = set()
    for module in pkgutil.iter_modules(_gossip.__path__, f"{_gossip.__name__}."):
        classes = inspect.getmembers(import_module(module.name), inspect.isclass)
        written |= {each for _, each in classes if issubclass(each, Mixer) and not inspect.isabstract(each)}
    declared = {mixer for each in GOSSIP_AVERAGES.values() for mixer in (each.mixer, each.asynchronous_mixer)}
    assert written == declared - {None}, "declare it in node/consensus/_primitives/catalogue.py"


@pytest.mark.parametrize("name", GOSSIP_AVERAGES)
def test_the_manual_gives_the_declared_options_of_an_average(name):
    page = (DOCS / "mechanisms/consensus.md").read_text("utf-8")
    table = page.partition("### Options of the averages")[2].partition("##")[0]
    rows = [line for line in table.splitlines() if line.startswith(f"| `{name}`")]
    assert rows, "add a row to docs/mechanisms/consensus.md"
    documented = [cell.strip() != "no" for cell in rows[0].split("|")[2:-1]]
    columns = ("weights", "directed", "varying", "asynchronous", "accelerated")
    assert documented == [name in FEATURES[feature][1] for feature in columns]
