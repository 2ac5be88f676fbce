"""Test that sweeps of a graph file keep the default folders that version 0.6.0 gave them."""

from pathlib import Path

import networkx as nx
import pytest

import vicinal


@pytest.mark.parametrize(
    ("options", "folder"),
    [
        ({"overrides": {"topology.directed": False}}, "sweep-graph-ce685a63"),
        ({"grid": {"topology.directed": [False]}}, "sweep-graph-1a3ffac9"),
    ],
)
def test_a_directed_file_that_is_swept_as_undirected_keeps_its_folder(options, folder, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    nx.write_graphml(nx.DiGraph(["ac", "cb", "bd", "da"]), "ring.graphml")
    mechanism = {"name": "consensus", "primitive": "ratio"}
    vicinal.sweep("ring.graphml", agent=mechanism, lockstep=True, library="pyarrow", **options)
    assert [path.name for path in Path("runs").iterdir()] == [folder]
