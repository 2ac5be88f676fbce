"""Test that a result depends neither on a mechanism's private names nor on its module."""

import pickle
import sys
from pathlib import Path

import pytest

import vicinal

MECHANISM = """
from vicinal.mechanisms import Allocation, DirectMechanism, Say

class Gift(DirectMechanism[float]):
    def protocol(self, agent, value, routes):
        yield Say(None)
        return self._move()

    def _move(self):
        return Allocation([1.0])

    def utility(self, value, allocation):
        return value * allocation[0]
"""


@pytest.fixture
def result(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("free_gift.py").write_text(MECHANISM)
    Path("gift.toml").write_text("""
        topology.edges = [["a", "b"]]
        environment.values = { a = 1.0, b = 3.0 }
        mechanism.name = "free_gift:Gift"
    """)
    yield vicinal.run("gift.toml", lockstep=True, plot=False, out="run")
    sys.modules.pop("free_gift", None)


def test_a_private_method_of_the_mechanism_is_not_shown(result):
    assert "rounds" in str(result)
    assert "_move" not in str(result)


def test_an_unpickled_result_knows_its_attributes_without_the_module(result, monkeypatch):
    pickled = pickle.dumps(result)
    monkeypatch.setitem(sys.modules, "free_gift", None)  # so that the import fails
    loaded = pickle.loads(pickled)
    assert not hasattr(loaded, "price")
    assert "rounds" in dir(loaded)
