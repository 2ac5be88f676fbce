"""Test which columns of a table a utility function gets."""

import sys

import pytest

import vicinal
from vicinal.topologies import load_scenario

CODE = """
def root(x, w): return w * x**0.5
def power(x, w, p=0.5): return w * x**p
def both(x, w, W): return (w + 2 * W) * x**0.5
def anything(x, w, **more): return w * x**0.5
class Peak:
    curvature = (1.0, 1.0)
    def __init__(self, Sigma, sigma): self.peak = Sigma + sigma
    def value(self, x): return float(sum(self.peak * x - x * x / 2))
    def gradient(self, x): return self.peak - x
"""


@pytest.fixture
def load(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", [*sys.path])
    (tmp_path / "column_tastes.py").write_text(CODE)

    def load(function, headings, first, second=None):
        (tmp_path / "farms.csv").write_text(f"agent,{headings}\na,{first}\nb,{second or first}\n")
        text = 'topology.edges = [["a", "b"]]\nenvironment.capacities = [5.0]\nutilities.file = "farms.csv"\n'
        if function:
            text += f'utilities.function = "column_tastes:{function}"\n'
        (tmp_path / "s.toml").write_text(text)
        return load_scenario(tmp_path / "s.toml")

    yield load
    sys.modules.pop("column_tastes", None)


@pytest.mark.parametrize(
    ("function", "headings", "cells", "arguments"),
    [
        ("root", "W,Remarks,x", "2,new,7", {"w": 2}),
        (None, "Function,W,Remarks", "column_tastes:root,2,new", {"w": 2}),
        ("root", "W,w", "3,2", {"w": 2}),
        ("both", "W,w", "3,2", {"w": 2, "W": 3}),
        ("power", "w,P,Remarks", "2,0.25,new", {"w": 2, "p": 0.25}),
        ("anything", "W,Remarks", "2,new", {"w": 2, "Remarks": "new"}),
    ],
)
def test_a_function_gets_the_columns_that_it_names(load, function, headings, cells, arguments):
    private = load(function, headings, cells).private["a"]
    assert {key: private[key] for key in private.keys() & {"w", "W", "p", "P", "x", "Remarks"}} == arguments


def test_an_unused_column_beside_a_default_may_be_misspelt(load):
    with pytest.raises(vicinal.ScenarioError, match=r"column 'pp'.*default for p"):
        load("power", "w,pp", "2,0.25")


@pytest.mark.extended("a whole run")
def test_a_row_may_have_a_family_in_place_of_the_common_function(load):
    loaded = load("root", "W,family,s,Remarks", "1,,,new", "2,square-root,0,old")
    result = vicinal.run(loaded.path, lockstep=True, plot=False)
    assert result.allocation["b"] == pytest.approx([4], rel=1e-5)  # shares go by w^2
    assert any("not read" in notice and "Remarks" in notice for notice in result.notices)


def test_a_class_beside_a_function_keeps_its_columns(load):
    loaded = load(None, "function,w,class,Sigma,sigma", "column_tastes:root,2,,,", ",,column_tastes:Peak,3,4")
    assert loaded.private["b"]["parameters"] == {"Sigma": 3, "sigma": 4}


def test_a_misspelt_function_is_reported_with_its_line(load):
    with pytest.raises(vicinal.ScenarioError, match=r"rot.*line 3"):
        load(None, "function,w", "column_tastes:root,2", "column_tastes:rot,2")
