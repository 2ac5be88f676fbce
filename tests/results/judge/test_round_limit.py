"""A mechanism that fails at ``stopping.max_rounds`` names that limit wherever its verdict is read."""

import json

import networkx as nx
import pytest

import vicinal
from vicinal._results.judge.verdict_summary import summarise_stored_verdict

HUB = {"topology": {"links": "hub"}}
PLAYERS = {
    "a": lambda d: 2 * d**0.5,
    "b": lambda d: 1.5 * d,
    "m": {"cost": lambda s: s**2 / 2, "capacity": 1},
    "n": {"cost": lambda s: s**3 / 2, "capacity": 2},
}
VOTE = {"name": "apex-voting", "rule": "steady", "max_gain": 0.02, "rounds": 150}
BALLOTS = {
    "alternatives": list("xyz"),
    "scores": dict(enumerate([[1, 0, 0]] * 3 + [[0, 1, 0]] * 2 + [[0, 0, 1]])),
}
VEHICLES = {
    0: {"device": "vehicle", "energy": 8, "power": 7},
    1: {"device": "vehicle", "energy": 12, "power": 11},
}
DAY = {"periods": 3, "tariff": [0.3, 0.1, 0.2], "limits": {"cable": {"upper": 10}}}
CALLS = {
    "goods": (["star-9"], {}),
    "trading post": (["trading-links-10"], {}),
    "market": ([HUB, "proportional"], {"utilities": PLAYERS}),
    "vote": ([nx.star_graph(5), VOTE], {"environment": BALLOTS}),
    "clearing": ([[(0, 1)], "clearing"], {"utilities": VEHICLES, "environment": DAY}),
}


def run(name, limit, overrides=(), **options):
    arguments, keywords = CALLS[name]
    overrides = {"stopping.max_rounds": limit, **dict(overrides)}
    options = {"lockstep": True, "out": False, "plot": False} | options
    return vicinal.run(*arguments, **keywords, overrides=overrides, **options)


@pytest.mark.extended(but=["market"])
@pytest.mark.parametrize("name", CALLS)
def test_the_verdict_names_the_limit_and_a_higher_one_cures(name, caplog):
    result = run(name, 3)
    (line,) = caplog.messages
    assert caplog.records[0].args[0].name == "failed-run"
    for text in (line, repr(result), " ".join(result.report().split())):
        assert "stopping.max_rounds = 3" in text
        assert not any(advice in text for advice in ("gradient", "nearer to", "mechanism.prices"))
    assert run(name, 10_000).passed


def test_a_stored_run_names_the_limit(tmp_path):
    result = run("goods", 3, out=tmp_path / "run")
    assert result.verdict.startswith("efficiency ")
    assert "; 9 agents did not converge; stopping.max_rounds = 3" in result.verdict
    stored = json.loads((tmp_path / "run" / "result.json").read_text())
    assert "stopping.max_rounds = 3" in summarise_stored_verdict(stored).details
    assert "stopping.max_rounds = 3" in repr(vicinal.open_run(tmp_path / "run"))


def test_a_failure_before_the_limit_does_not_blame_it():
    result = run("vote", 100, {"mechanism.rounds": 3})
    assert (result.passed, "max_rounds" in repr(result) + result.report()) == (False, False)


def test_a_pass_at_the_limit_does_not_mention_it():
    result = run("vote", 3, {"mechanism.max_gain": 0.9})
    assert (result.passed, "max_rounds" in repr(result) + result.report()) == (True, False)


def test_a_run_that_converges_in_its_last_round_still_fails_by_its_slopes():
    # Beside a constant of 1e9, the slope of a is lost in rounding, however many rounds there are.
    players = PLAYERS | {"a": lambda d: 1e9 + 2 * d**0.5}
    options = {"utilities": players, "lockstep": True, "out": False}
    unlimited = vicinal.run(HUB, "proportional", **options)
    limit = {"stopping.max_rounds": unlimited.play_rounds}
    result = vicinal.run(HUB, "proportional", **options, overrides=limit)
    assert "lost in rounding" in result.verdict
    assert (result.verdict, "max_rounds" in repr(result)) == (unlimited.verdict, False)
