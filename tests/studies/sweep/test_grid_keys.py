"""Which keys of a grid count as unused, and which mappings may hold them."""

import networkx as nx
import pytest

import vicinal
from tests.runner.small_problems import PAIR, list_named
from vicinal.mechanisms import Say


def test_a_key_that_changes_only_some_results_gets_no_notice(caplog):
    def bid_against(config):
        (other,) = (yield Say(config.private)).broadcasts.values()
        return config.private > other

    options = {"private": lambda bid: {0: bid, 1: 3.0}, "lockstep": True, "out": False}
    vicinal.sweep(PAIR, bid_against, grid={"bid": [1.0, 2.0, 4.0]}, **options)
    assert not list_named(caplog, "unused-input")
    vicinal.sweep(PAIR, bid_against, grid={"bid": [1.0, 2.0]}, **options)
    assert len(list_named(caplog, "unused-input")) == 1


@pytest.mark.parametrize("look_up", [dict.get, dict.__getitem__], ids=["get", "getitem"])
def test_a_grid_may_offer_its_keys_as_attributes(look_up):
    class Settings(dict):
        __getattr__ = look_up

    def degree(config):
        return len((yield Say(1)).broadcasts)

    options = {"lockstep": True, "out": False, "library": "pyarrow"}
    table = vicinal.sweep(lambda n: nx.path_graph(n), degree, Settings(n=[2, 4]), **options)
    assert table["mean"].to_pylist() == [2 / 2, 6 / 4]
