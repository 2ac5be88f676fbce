"""Test that the positions of a backbone's nodes, which only the map reads, make no other scenario."""

import json
from pathlib import Path

import networkx as nx
import pytest

import vicinal


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def describe_problem(source, *, layout, capacity=5):
    backbone = nx.path_graph("xyz")
    nx.set_edge_attributes(backbone, capacity, "capacity")
    if layout is not None:
        points = nx.random_layout(backbone, seed=layout)
        nx.set_node_attributes(backbone, {node: point.tolist() for node, point in points.items()}, "pos")
    if source == "file":
        nx.write_gml(backbone, "backbone.gml")
        backbone = "backbone.gml"
    flows = {flow: {"from": "x", "to": "z"} for flow in "ab"}
    utilities = {flow: {"family": "log", "w": 1} for flow in flows}
    return {"environment": {"backbone": backbone, "flows": flows}, "utilities": utilities, "lockstep": True}


@pytest.mark.parametrize("source", ["graph", "file"])
def test_a_sweep_resumes_under_another_layout_but_not_under_another_capacity(source):
    def sweep(**changes):
        problem = describe_problem(source, **changes)
        return vicinal.sweep([("a", "b")], "unicast", **problem, out="sweep", resume=True)

    assert sweep(layout=1)["cpu_seconds"][0] == sweep(layout=2)["cpu_seconds"][0]
    with pytest.raises(vicinal.UserError, match="contains a sweep that differs"):
        sweep(layout=2, capacity=6)


def test_a_run_keeps_its_positions_outside_its_hash():
    for out, layout in (("plain", None), ("placed", 1)):
        vicinal.run([("a", "b")], "unicast", **describe_problem("graph", layout=layout), out=out, plot=False)

    def read(out, name):
        return json.loads(Path(out, name).read_text())

    assert read("plain", "meta.json")["hash"] == read("placed", "meta.json")["hash"]
    assert set(read("placed", "resolved.json")["environment"]["backbone"]["pos"]) == set("xyz")
    assert vicinal.open_run("placed").passed
