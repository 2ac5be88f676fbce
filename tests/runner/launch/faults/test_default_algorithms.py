"""Compare the default algorithms in lockstep and in real processes, one of which crashes."""

import networkx as nx
import numpy as np
import pytest

import vicinal
from benchmarks.jobs import events
from tests.runner.launch.stage import SLOWLY
from vicinal.mechanisms.network._protocol.prices.fallback import PriceRuleFallback

pytestmark = [pytest.mark.processes, pytest.mark.extended("starts real processes")]


def run(graph, mechanism, problem, **options):
    return vicinal.run(graph, mechanism, **problem, out=False, warn=lambda notice: None, **options)


def assert_processes_equal(expected, *call, victim, at, delay=SLOWLY):
    """Run without faults, and then with ``victim`` killed in the round ``at``."""
    crash = events({"kind": "crash", "at": at, "agents": [victim], "down": 0.1})
    for faults in ([], [delay, crash, "recovery.restart=true", "recovery.durable=snapshot"]):
        result = run(*call, overrides=faults)
        assert result.passed
        assert result.restarts == bool(faults)
        assert (result.numbers, result.rounds) == (expected.numbers, expected.rounds)


def record_returns(monkeypatch, owner, name):
    """Return a list that will have whatever a function returns in this process."""
    function, returned = getattr(owner, name), []

    def record(*given):
        returned.append(function(*given))
        return returned[-1]

    monkeypatch.setattr(owner, name, record)
    return returned


def test_a_grid_that_prices_only_its_full_lines():
    grid = nx.complete_graph("abcde")
    incidence = nx.incidence_matrix(grid, oriented=True).toarray().T
    weighted = incidence / np.linspace(0.1, 0.3, len(incidence))[:, None]
    limits = {"balance": {"equal": 0}}
    for k, row in enumerate(weighted @ np.linalg.inv(incidence.T @ weighted + 1 / len(grid))):
        limits[f"line{k}"] = {"lower": -25, "upper": 25, "coefficients": dict(zip(grid, row, strict=True))}
    devices = {
        "a": {"device": "generator", "linear": 20, "quadratic": 0.02, "high": 200},
        "b": {"device": "generator", "linear": 35, "quadratic": 0.05, "high": 200},
    }
    for bus, peak in {"c": 20, "d": 30, "e": 45}.items():
        devices[bus] = {"device": "load", "power": np.linspace(10, peak, 5)}
    call = grid, "clearing", {"utilities": devices, "environment": {"limits": limits, "periods": 5}}
    expected = run(*call, lockstep=True)
    assert "steps of working-set" in str(expected.report())
    assert any(any(prices) for name, prices in expected.limit_prices.items() if name != "balance")
    assert_processes_equal(expected, *call, victim="a", at=expected.rounds // 3)


def test_a_network_that_falls_back_to_adaptive_prices(monkeypatch):
    links = {
        "AB": {"capacity": 9000, "coefficients": {"backup": 1000, "call": 1000}},
        "BC": {"capacity": 9, "agents": ["backup", "video"]},
    }
    valuations = {"families": ["log"], "w": 10.0, "s": 1.0}
    call = (
        {"topology": {"links": "hub"}},
        "unicast",
        {"environment": {"links": links, "valuations": valuations}},
    )
    switches = record_returns(monkeypatch, PriceRuleFallback, "observe_gap")
    expected = run(*call, lockstep=True)
    at = 2 * expected.rounds // 3
    assert switches.index(True) / len(switches) < 0.6  # so the crash comes after the fallback
    assert_processes_equal(expected, *call, victim="backup", at=at)


def test_a_game_that_leaves_its_slow_grid():
    entrant = {"types": ["new"], "prior": [1], "actions": ["in", "out"]}
    entrant["rewards"] = [[[[-1, 1], [0, 0]], [[-1, 1], [0, 0]]]]
    firm = {"types": ["hard", "soft"], "prior": [0.25, 0.75], "actions": ["fight", "yield"]}
    firm["rewards"] = [[[[1, 0], [3, 2]], [[-1, 0], [1, 2]]]]
    game = {"kind": "typed-game", "players": {"entrant": entrant, "firm": firm}, "stages": 2}
    call = [("entrant", "firm")], "dynamic-game", {"environment": game}
    expected = run(*call, lockstep=True)
    assert expected.rounds < run(*call, lockstep=True, overrides={"mechanism.grid": 11}).rounds
    # The entrant solves the game. Its few rounds must be slow for the crash to fall among them.
    assert_processes_equal(expected, *call, victim="entrant", at=6, delay="faults.delay=[0.1,0.11]")
