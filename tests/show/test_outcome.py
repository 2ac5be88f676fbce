"""Test that the terminal, data frames, CSV files and figures show a run's outcome with the user's names."""

import csv
import io
import json

import networkx as nx
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._show.data_frame import final_value_columns
from vicinal._show.figures.plotted_run import open_runs
from vicinal._show.outcome_text import format_outcome
from vicinal.errors import UserError


@pytest.fixture
def run(tmp_path):
    return lambda source, **more: vicinal.run(source, lockstep=True, plot=False, out=tmp_path / "run", **more)


def export(capsys, *arguments):
    assert main(["export", *arguments]) == 0
    return list(csv.DictReader(io.StringIO(capsys.readouterr().out)))


def test_goods_and_nodes_keep_their_names(run, tmp_path, capsys):
    nodes = ["=1+1", "Köln", (0, 1)]
    utilities = {node: {"theta": -0.5, "sigma": 4.0 + k} for k, node in enumerate(nodes)}
    result = run(nx.path_graph(nodes), utilities=utilities, capacities={"water": 6.0})
    columns = final_value_columns(result)
    assert columns["allocation.water"] == columns["allocation"] == pytest.approx([1, 2, 3], abs=1e-4)
    assert columns["payoff"] == pytest.approx([6.5, 8, 10.5], abs=1e-3)
    assert result.allocation[0, 1] == [columns["allocation"][2]]
    result.to_csv(tmp_path / "out.csv")
    rows = list(csv.DictReader(io.StringIO((tmp_path / "out.csv").read_text("utf-8-sig"))))
    assert [row["agent"] for row in rows] == ["'=1+1", "Köln", "(0, 1)"]
    assert [float(row["tax"]) for row in rows] == columns["tax"]
    assert [row["agent"] for row in export(capsys, result.run_dir)] == ["'=1+1", "Köln", "(0, 1)"]
    assert "residual" in {row["name"] for row in export(capsys, result.run_dir, "--table", "record")}
    with pytest.raises(UserError, match="no results per link"):
        result.to_csv(of="link")


def test_a_vote_names_its_winner_although_alternatives_are_numbers(run):
    scores = {voter: {"1": 0, "2": 9, "3": 1} for voter in "abc"}
    result = run(nx.path_graph("abc"), utilities=scores, agent={"name": "apex-voting", "rounds": 40})
    columns = final_value_columns(result)
    assert columns["winner"] == ["2"] * 3
    assert columns["chance[2]"] == columns["chance.1"]
    assert format_outcome(result, 10).common[0].startswith("winner: 2")


def test_partners_and_their_chances_are_mutual(run):
    result = run("apex-matching-9", agent={"name": "apex-matching", "rounds": 20})
    partner, chance = result.outcome_table.named[:2]
    assert partner.entries[""] == {i: name or "(unmatched)" for i, name in result.drawn_names.items()}
    for agent in result.allocation:
        row = chance.row(agent)
        assert sum(row.values()) == pytest.approx(1)
        for other in row.keys() - {"(unmatched)"}:
            assert row[other] == pytest.approx(chance.row(other)[agent])


@pytest.mark.extended("takes over a quarter of a second")
def test_actions_are_named_also_in_a_run_stored_without_names(run, tmp_path):
    result = run("contribution-ring-5")
    assert "abstain in stage 1, contribute in stages 2 to 7" in format_outcome(result, 10).rows[1]
    path = tmp_path / "run" / "result.json"
    stored = json.loads(path.read_text())
    del stored["presentation"]
    path.write_text(json.dumps(stored))
    assert open_runs([path.parent])[0].result.outcome_table == result.outcome_table


@pytest.mark.extended(but=["network-microgrid-7"])
@pytest.mark.parametrize("scenario", ["network-microgrid-7", "network-multicast-9"])
def test_links_have_the_quoted_price(run, capsys, scenario):
    rows = export(capsys, run(scenario).run_dir, "--table", "links")
    optimal = [float(row["link_price_target"]) for row in rows]
    assert [float(row["link_price"]) for row in rows] == pytest.approx(optimal, abs=1e-3)


@pytest.mark.extended("draws figures")
def test_a_one_shot_allocation_is_drawn_as_bars(run):
    result = run("fair-weather-9")
    (axes,) = result.plot("allocations").axes
    heights = [[path.vertices[1, 1]] for path in axes.collections[0].get_paths()]
    assert heights == [x for _, x in sorted(result.allocation.items())]
