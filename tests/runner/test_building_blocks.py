"""Every public protocol that a user's function can call works on the graph's own nodes."""

import importlib
import inspect
import pkgutil

import networkx as nx
import pytest

import vicinal.mechanisms
from vicinal._base.annotations import read_signature
from vicinal.mechanisms import Say, shapes, survey, together, until_all_return
from vicinal.node import consensus
from vicinal.node.consensus import (
    counters,
    diameter,
    extremes,
    flooding,
    flow,
    metropolis,
    ratio,
    sealed,
    spanning_tree,
    trimmed,
    windows,
)
from vicinal.node.protocol.in_rounds import in_rounds

# Each is a path in ascending order, whose agents hold 1, 2 and 6.
PATHS = {"integers": [0, 9, 10], "tuples": [(0, 0), (0, 1), (1, 0)], "mixed": [0, "hub", (1, "x")]}


def report_until_decided(report):
    while (yield Say(report=report)).decision is None:
        pass
    return "stopped"


def list_calls(config):
    """Return name -> (the protocol, a test of its result)."""
    me, x, near, path = config.agent, config.private, config.in_neighbours, tuple(config.rules["path"])
    inputs = dict(zip(path, (1.0, 2.0, 6.0), strict=True))
    place = path.index(me)

    def stop_by(rule, report=True):
        return together(lambda _: report_until_decided(report), lambda _: rule), lambda r: r == "stopped"

    def reveal():
        _, opening = yield from sealed.surveyed(me, x, "secret", "test")
        return (yield from opening)

    def is_mean(result):
        return result.estimate == pytest.approx(3, abs=0.01)

    return {
        "survey": (survey(me), lambda r: r.agents == path and r.distance[path[0]] == place),
        "until_all_return": (until_all_return(survey(me), diameter=2), lambda r: r.agents == path),
        "together": stop_by(in_rounds(lambda _: counters.counters(2), near)),
        "counters": stop_by(counters.counters(2)),
        "tree_counters": stop_by(
            counters.tree_counters((None, *path)[place], path[place + 1 : place + 2], 2)
        ),
        "windows": stop_by(windows.windows(2, 10.0), x),
        "asynchronous_windows": stop_by(windows.asynchronous_windows(2, 10.0), x),
        "confirm_diameter": (diameter.confirm_diameter(me, 2), lambda r: r == 3),
        "minimum": (extremes.minimum((x,), 2), lambda r: r == (1,)),
        "maximum": (extremes.maximum((x,), 2), lambda r: r == (6,)),
        "set_flooding": (flooding.set_flooding(me, x, near, 2, accepts=shapes.REAL), lambda r: r == inputs),
        "flow_updating": (flow.flow_updating(x, near, max_rounds=40), is_mean),
        "metropolis": (metropolis.metropolis(x, near, max_rounds=40), is_mean),
        "ratio": (ratio.ratio(x, near, max_rounds=40), is_mean),
        "sealed": (sealed.sealed(me, x, path, 2, "secret", "test"), lambda r: r.values == inputs),
        "surveyed": (reveal(), lambda r: r.values == inputs),
        "tree_sum": (spanning_tree.tree_sum(me, [x]), lambda r: r.total == (9,) and r.root == path[0]),
        "convergecast": (spanning_tree.convergecast(me, maxima=[x]), lambda r: r.maxima == (6,)),
        "verify_minimum_degree": (trimmed.verify_minimum_degree(me, near, 0, 2), lambda r: r is None),
        # Plain averaging weighs the agents 2 : 3 : 2.
        "trimmed": (trimmed.trimmed(x, 0, max_rounds=40), lambda r: r.estimate == pytest.approx(20 / 7)),
    }


def call_all(config):
    is_right = {}
    for name, (protocol, test) in list_calls(config).items():
        is_right[name] = test((yield from protocol))
    return is_right


def list_building_blocks():
    names = [module.name for module in pkgutil.iter_modules(consensus.__path__) if module.name[0] != "_"]
    for module in (
        vicinal.mechanisms,
        *(importlib.import_module(f"{consensus.__name__}.{x}") for x in names),
    ):
        for name in getattr(module, "__all__", vars(module)):
            member = getattr(module, name)
            returns = read_signature(member).return_annotation if inspect.isfunction(member) else ""
            if name[0] != "_" and str(returns).startswith(("Generator[Say", "Protocol")):
                yield member.__name__


@pytest.mark.parametrize("path", PATHS.values(), ids=PATHS)
def test_every_building_block_takes_nodes(path):
    private = dict(zip(path, (1.0, 2.0, 6.0), strict=True))
    result = vicinal.run(nx.path_graph(path), call_all, private=private, rules={"path": path}, virtual=True)
    assert result.values == {node: dict.fromkeys(list_building_blocks(), True) for node in path}
    assert not shapes.ID(path[0])  # mechanisms get only text
