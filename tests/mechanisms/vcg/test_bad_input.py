"""Test that scenarios which allow no VCG payments are refused with exit code 2 and the reason."""

import json
from pathlib import Path

import pytest

import vicinal
from tests.mechanisms.vcg import problems
from vicinal._cli.entry_point import main

GOODS, LINKS, DEVICES = problems.three_agents(), problems.two_links(), problems.generators()
SUPPORTED = "private-goods, public-goods, summary, unicast and clearing"
RING = {"nodes": ["a", "b", "c"], "edges": [["a", "b"], ["b", "c"], ["c", "a"]], "directed": True}
COUPLED = {
    "family": "quadratic-form",
    "agents": {i: {"hessian": [[-2, 1], [1, -2]], "sigma": [5, 5]} for i in "abc"},
}
NO_CAP = {key: x for key, x in DEVICES["environment"].items() if key != "price_cap"}
LOADS = {f"a{k}": {"device": "load", "power": 1.0} for k in range(101)}


def loads(count, **more):
    agents = dict(list(LOADS.items())[:count])
    return problems.devices(
        {"price_cap": 1.0, "limits": {"grid": {"upper": 200.0}}, "agents": agents, **more}
    )


def refuse(capsys, scenario, *arguments, command="run"):
    Path("case.json").write_text(json.dumps(scenario))
    assert main([command, "case.json", *arguments]) == 2
    return " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize(
    ("scenario", "message"),
    [
        (problems.with_payments(GOODS, "clarke"), '"market", "vcg" or "vcg-balanced"'),
        (
            DEVICES | {"environment": NO_CAP},
            "price_cap: missing; expected a finite number > 0 with VCG payments: the most",
        ),
        (problems.generators(0.0), "price_cap: got 0.0; expected a finite number > 0: the"),
        (
            problems.three_agents({"price_cap": float("inf")}),
            "price_cap: got inf; expected a finite number > 0: the",
        ),
        (
            problems.three_agents({"floors": {"a": 4.0, "b": 4.0, "c": 0.0}}),
            "price_cap: missing, but agent c is indispensable",
        ),
        (
            problems.three_agents({"ceilings": {"a": 2.0, "b": 9.0, "c": 2.0}}),
            "agent b is indispensable: the others can take at most 4",
        ),
        (
            problems.goods({"a": (0.0, 1.0), "b": (-1.0, 0.0)}, {"kind": "public-goods"}),
            "only agent b has theta < 0",
        ),
        (problems.goods({"a": (-1.0, 1.0)}, {"capacities": [1.0]}), "at least 2"),
        (GOODS | {"topology": RING}, "an undirected graph, because mechanism.payments"),
        (GOODS | {"synchrony": {"mode": "free"}}, '"rounds", because mechanism.payments'),
        (GOODS | {"recovery": {"on_down": "continue"}}, "every tax needs the claims of all agents"),
        (
            LINKS | {"faults": {"event": [{"kind": "leave", "at": 1.0, "agents": ["a"]}]}},
            "every tax needs the claims",
        ),
        (
            problems.three_agents({"capacities": [1.0, 1.0]}, solver="auto") | {"utilities": COUPLED},
            "depend on each other for agent a",
        ),
        (problems.three_agents({"capacities": [1.0] * 65}), "got 65 goods; expected at most 64"),
        (problems.two_links(name="multicast"), SUPPORTED),
        (problems.two_links(name="linear"), SUPPORTED),
        ({"topology": GOODS["topology"], "mechanism": {"name": "consensus", "payments": "vcg"}}, SUPPORTED),
        (problems.two_links(prices="strategic"), "VCG payments need equilibrium prices"),
        (
            problems.flows({"l": (1.0, "ab")}, {i: {"family": "log", "w": 1.0, "s": 0.0} for i in "ab"}),
            "has s = 0; expected s > 0",
        ),
        (
            loads(27, periods=96),
            '28 bids of 4,848 numbers at once, and a message holds 130,048; expected prices = "admm"',
        ),
        (loads(101), "has 101 agents; expected at most 100"),
    ],
)
def test_refusal(capsys, scenario, message):
    assert message in refuse(capsys, scenario, "--lockstep")


def test_strategies_of_the_market_are_refused(capsys):
    assert 'expected "market"' in refuse(
        capsys, GOODS, "--agent", "a", "--strategy", "overstate", command="deviate"
    )


@pytest.mark.parametrize("scenario", [problems.three_agents({"price_cap": 5.0}), DEVICES])
def test_a_market_run_below_the_cap_passes_without_vcg_taxes(scenario):
    result = vicinal.run(problems.with_payments(scenario, "market"), lockstep=True, plot=False)
    assert result.passed
    assert not result.numbers.keys() & {"market_taxes", "payment_rule", "payment_summary"}
