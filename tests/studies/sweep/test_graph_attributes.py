"""A sweep depends on the attributes of its graph only if its agents read them."""

from pathlib import Path

import pytest

import vicinal
from vicinal.errors import UserError


def weigh(config):
    yield vicinal.Say(0)
    return sum(edge["weight"] for edge in config.in_edges.values()) if config.rules["reads"] else 1


def sweep(weight, *, in_file, reads=True, **options):
    """Return whether the agents return 1."""
    source = [(0, 1, weight)]
    if in_file:
        Path("g.csv").write_text(f"source,target,weight\n0,1,{weight}\n")
        source = {"topology": {"file": "g.csv"}}
    options |= {"rules": {"reads": reads}, "expected": 1, "seeds": 1, "jobs": 1, "library": "pyarrow"}
    return vicinal.sweep(source, weigh, lockstep=True, **options)["kept"][0].as_py()


@pytest.mark.parametrize("in_file", [False, True])
def test_other_weights_get_a_directory_of_their_own(in_file, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert [sweep(weight, in_file=in_file) for weight in (1, 2, 1, 2)] == [True, False, True, False]
    assert [len(path.read_text().splitlines()) for path in tmp_path.rglob("cells.jsonl")] == [1] * 4


@pytest.mark.parametrize("in_file", [False, True])
def test_a_stated_directory_refuses_other_weights(in_file, tmp_path):
    sweep(1, in_file=in_file, out=tmp_path / "out")
    with pytest.raises(UserError, match=r"differs in its data \((the attributes of the graph|g.csv)\)"):
        sweep(2, in_file=in_file, out=tmp_path / "out", resume=True)


@pytest.mark.parametrize("in_file", [False, True])
def test_weights_that_nobody_reads_may_change(in_file, tmp_path):
    for weight in (1, 2):
        assert sweep(weight, in_file=in_file, reads=False, out=tmp_path / "out", resume=True)
    assert [len(log.read_text().splitlines()) for log in tmp_path.rglob("cells.jsonl")] == [1]


def test_weighted_edges_of_a_grid_replace_those_of_the_graph(tmp_path):
    assert sweep(2, in_file=False, grid={"topology.edges": [[(1, 0, 1)]]}, out=tmp_path / "out")


def own_node(config):
    yield vicinal.Say()
    return config.agent


def test_expected_labels_change_no_hash_but_get_a_directory_of_their_own(tmp_path, monkeypatch):
    pd = pytest.importorskip("pandas")
    monkeypatch.chdir(tmp_path)
    options = {"agent": own_node, "lockstep": True, "library": "pandas"}
    answers = ([1, 0], pd.Series([1, 0], index=[1, 0]))
    rows = pd.concat(vicinal.sweep([(0, 1)], expected=answer, **options) for answer in answers)
    assert rows["kept"].tolist() == [False, True]
    assert rows["hash"].nunique() == 1
