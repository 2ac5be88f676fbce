"""Test the conditions and figures that speak of all agents of a protocol function together."""

import json
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.show.figures.inspection import read_title
from vicinal._cli.entry_point import main
from vicinal.errors import UserError
from vicinal.mechanisms import Say

RING = nx.cycle_graph(4)
LOCAL = {"lockstep": True}


def keep(config):
    """Return the input. Agent 0 records it only at the start, and the others in every round."""
    for k in range(4):
        yield Say(record={"cost": config.private} if k < 2 or config.agent != 0 else None)
    return config.private


def is_proper(net):
    return all(net.results[a] != net.results[b] for a, b in RING.edges)


def never_fails(net):
    yield False


def colour(colours, condition="is_proper", graph=RING, **options):
    overrides = {"mechanism.eventually": [f"{__name__}:{condition}"]}
    return vicinal.run(graph, keep, private=dict(enumerate(colours)), overrides=overrides, **LOCAL, **options)


def test_eventually_judges_all_results():
    proper, improper = colour([0, 1, 0, 1]), colour([0, 1, 1, 0])
    assert (proper.passed, proper.checks[0].name, proper.checks[0].verdict) == (True, "is_proper", "pass")
    assert not improper.passed
    assert "it does not hold for the results {0: 0, 1: 1, 2: 1, 3: 0}" in improper.verdict


@pytest.mark.extended(but=["ring"])
@pytest.mark.parametrize("graph", [RING, nx.Graph([(0, 1), (2, 3)])], ids=["ring", "islands"])
def test_check_evaluates_the_condition_again(graph, capsys):
    for colours, code in (([0, 1, 0, 1], 0), ([0, 1, 1, 0], 1)):
        run_dir = colour(colours, graph=graph).run_dir
        stored = Path(run_dir, "result.json")
        stored.write_text(json.dumps(json.loads(stored.read_text()) | {"conditions": []}))
        assert main(["check", run_dir]) >= code
        (line,) = (line for line in capsys.readouterr().out.splitlines() if " is_proper " in line[:20])
        assert line[0] == "✓✗"[code]


def test_a_condition_that_cannot_fail_is_refused():
    with pytest.raises(UserError, match="never_fails uses `async` or `yield`"):
        colour([0, 0, 0, 0], "never_fails")


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    costs = {"even": [1, 1, 1, 1], "skewed": [40, 0, 0, 0]}
    folder = tmp_path_factory.mktemp("costs")
    return {
        name: vicinal.run(RING, keep, private=dict(enumerate(x)), out=folder / name, **LOCAL)
        for name, x in costs.items()
    }


@pytest.mark.parametrize(("combine", "ends"), [(None, [1, 0]), ("sum", [4, 40]), ("mean", [1, 10])])
def test_a_comparison_can_draw_the_sum_or_the_mean_of_the_latest_values(runs, combine, ends):
    (axes,) = vicinal.plot(runs, "cost", combine=combine).axes
    assert [line.get_ydata()[-1] for line in axes.lines] == ends
    assert read_title(axes) == f"Cost: {combine or 'median and range'} over agents"


@pytest.mark.extended("takes over a quarter of a second")
def test_bands_and_the_command_take_a_combination_too(runs, capsys):
    (axes,) = vicinal.plot({"skewed": [runs["skewed"]] * 2}, "cost", combine="sum").axes
    assert axes.lines[0].get_ydata()[-1] == 40
    assert main(["plot", runs["even"].run_dir, "--combine", "total"]) == 2
    assert "--combine total: expected mean or sum" in capsys.readouterr().err


@pytest.mark.extended("takes over a quarter of a second")
def test_a_graph_shows_the_last_value_of_a_recorded_name(runs):
    axes = vicinal.plot(runs["skewed"], "graph", nodes="cost").axes
    assert axes[1].get_ylabel() == "cost"
    assert axes[1].get_ylim() == (0, 40)


@pytest.mark.extended("takes over a quarter of a second")
def test_a_sweep_takes_its_function_from_the_grid():
    private = dict.fromkeys(RING, 2.0)
    table = vicinal.sweep(RING, {"agent": [keep]}, private=private, rules={"k": 0}, lockstep=True)
    assert list(table["mean"]) == [2.0]
