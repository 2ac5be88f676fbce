"""Test that the averaging examples find the mean where degrees differ and the inputs have no symmetry."""

import ast
import sys
from types import SimpleNamespace

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.docs.blocks import DOCS, blocks
from vicinal.node.protocol import lockstep
from vicinal.topologies._authoring.template import _OWN_EXAMPLES, TEMPLATE_MODULES

# A star with a tail. A fixed step that suits a ring diverges at its hub.
GRAPH = nx.Graph([*(("a", leaf) for leaf in "bcdefghi"), ("i", "j")])
NEIGHBOURS = {agent: tuple(sorted(GRAPH[agent])) for agent in GRAPH}
VALUES = dict(zip("abcdefghij", [40, 0, 1, 2, 3, 5, 8, 13, 21, 7], strict=True))
MEAN = 10.0
ROUNDS = 400


def read_definitions(page, marker):
    """Return the imports and functions of a page, up to the first block that contains ``marker``."""
    names = {}
    for block in blocks(DOCS / page):
        if block.language == "python" and not block.mark:
            module = ast.parse(block.text)
            module.body = [
                node
                for node in module.body
                if isinstance(node, ast.Import | ast.ImportFrom | ast.FunctionDef)
            ]
            exec(compile(module, block.where, "exec"), names)
            if marker in block.text:
                return names
    raise AssertionError(f"{page} has no block with {marker!r}")


def run_protocol(protocol, **rules):
    return list(vicinal.run(GRAPH, protocol, private=VALUES, rules=rules, lockstep=True).values.values())


def test_the_first_algorithm_approaches_the_mean():
    results = run_protocol(read_definitions("index.md", "def average")["average"])
    assert np.mean(results) == pytest.approx(MEAN, abs=1e-12)
    # The example fixes its rounds. The error shrinks by 6 % in each, so 100 leave 0.2 % of it.
    np.testing.assert_allclose(results, MEAN, atol=0.02)


def test_the_protocol_with_a_stopping_rule_finds_the_mean(monkeypatch):
    # An earlier example of the page imports the reader's own module, which this protocol does not use.
    monkeypatch.setitem(sys.modules, "moulin", SimpleNamespace(Moulin=None))
    find_mean = read_definitions("guides/adding-a-mechanism.md", "def find_mean")["find_mean"]
    protocols = {i: find_mean(VALUES[i], len(GRAPH), nx.diameter(GRAPH)) for i in GRAPH}
    np.testing.assert_allclose(list(lockstep.run(protocols, NEIGHBOURS).results.values()), MEAN)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("links", [{"up": 0.5}, {"up": [True, False]}, {"delay": [0, 5]}], ids=str)
def test_the_push_sum_of_the_experiments_finds_the_mean_over_switching_and_slow_links(links):
    push_sum = read_definitions("guides/experiments.md", "def push_sum")["push_sum"]
    result = vicinal.run(
        GRAPH, push_sum, private=VALUES, rules={"rounds": ROUNDS}, links=links, lockstep=True
    )
    np.testing.assert_allclose(list(result.values.values()), MEAN, rtol=1e-6)


def test_the_template_finds_the_mean():
    names = {}
    exec(TEMPLATE_MODULES["protocol"]["my_protocol.py"], names)
    rules = _OWN_EXAMPLES["protocol"]["mechanism"]["rules"]
    np.testing.assert_allclose(run_protocol(names["diffuse"], **rules), MEAN)
