"""Test the command `vicinal decide`, and assignments in which some pairings are forbidden."""

import itertools
import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from tests.mechanisms.apex.test_fairness import judged, play, verdicts
from vicinal._cli import decide_command
from vicinal._cli.entry_point import _build_parser, main
from vicinal._cli.scenario_arguments import print_notes
from vicinal.interface.errors import ScenarioError
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT
from vicinal.mechanisms.apex._protocol.market import AssignmentMarket, solve_round
from vicinal.mechanisms.apex._protocol.optimal_assignment import solve_assignment
from vicinal.runner import api

FILES = {
    "scores.csv": "Name,Rate [Tea],Rate [Soup]\nAda,9,1\nBen,7,2\nCy,0,4\n",
    "shuffled.csv": "Rate [Soup],Name,Rate [Tea]\n4,Cy,0\n1,Ada,9\n2,Ben,7\n",
    "ranks.csv": "Name,Tea,Soup,Pie\nAda,1,2,\nBen,3,2,1\n",
    "choices.csv": "Timestamp,Name,2nd choice,First choice\n1/2/26,Ada,Soup,Tea\n1/2/26,Ben,tea,Pie\n",
    "old.soi": "3\n0,Tea \n1,Soup \n2,Pie\n2,2,2\n1,2,0\n1,1\n",
    "old.soc": "2\n1,Tea\n2,Soup\n2,2,1\n2,2,1\n",
    "left.csv": "Name,y,X,alone\nAda,1,9,0\nBen,8,2,0\nCy,1,2,9\n",
    "right.csv": "Name,Ben,Ada,Cy\nX,4,9,0\nY,9,4,0\n",
}


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(api, "save_run_plot", lambda *arguments: None)
    for name, text in FILES.items():
        Path(name).write_text(text, "utf-8")


def load(command):
    return decide_command.build_scenario(_build_parser().parse_args(["decide", *command.split()]))


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("vote old.soc", ["Soup", "Soup"]),
        ("assign old.soi --only-ranked", ["Pie", "Soup"]),
        ("assign scores.csv", ["Tea", "Tea", "Soup"]),
        ("assign scores.csv --capacity 1 --forbid ada tea --forbid Ada Soup", ["(nothing)", "Tea", "Soup"]),
        ("assign ranks.csv --cells ranks", ["Tea", "Pie"]),
        ("assign choices.csv", ["Tea", "Pie"]),
        ("match left.csv right.csv", ["X", "Y", None, "Ada", "Ben"]),
        ("match left.csv right.csv --forbid X Ada --forbid Ben Y", ["Y", "X", None, "Ben", "Ada"]),
    ],
)
def test_a_file_gives_a_named_result(command, expected, capsys):
    assert main(["decide", *command.split(), "--json", "--out=run", "--set=mechanism.rounds=100"]) == 0
    assert [
        name for _, name in sorted(json.loads(capsys.readouterr().out)["drawn_names"].items())
    ] == expected
    if "--forbid" in command:
        assert main(["check", "run"]) == 0


def test_the_order_of_rows_and_columns_changes_nothing():
    assert load("assign scores.csv").private == load("assign shuffled.csv").private


def test_spare_items_double_the_rounds():
    assert [load(f"assign {name}").spec.mechanism.rounds for name in ("scores.csv", "old.soi")] == [
        2000,
        4000,
    ]


def test_an_agent_with_one_permitted_partner_is_not_called_indifferent():
    loaded = load("match left.csv right.csv --forbid Ben Y")
    assert loaded.family.precheck_game(loaded.game()) is None


def test_too_few_places_add_an_item_for_nothing_with_a_notice():
    loaded = load("assign scores.csv --capacity 1")
    assert loaded.private["Ada"]["names"] == ["Soup", "Tea", "(nothing)"]
    assert "there are places for only 2 of 3 agents" in loaded.notes


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("vote ranks.csv", "--cells ranks if 1 is best"),
        ("vote absent.csv", "cannot be read"),
        ("vote old.soc --ranks 1,2", "descending"),
        ("vote old.soc --capacity 2", "does not apply"),
        ("assign scores.csv --capacity Tee=2", "Tea"),
        ("assign scores.csv --capacity 0", "N >= 1"),
        ("assign scores.csv --only-ranked", "is read as scores"),
        ("match left.csv", "two files"),
        ("match old.soc old.soi", "does not name its agents"),
        ("match left.csv right.csv --forbid Ada Ben", "same side"),
    ],
)
def test_mistakes_are_named(command, message, capsys):
    assert main(["decide", *command.split()]) == 2
    assert message in capsys.readouterr().err


def test_repeated_columns_give_the_first_optimum_and_exact_losses():
    rng, orders = np.random.default_rng(0), np.array(list(itertools.permutations(range(6))))
    for _ in range(100):
        weights = rng.integers(0, 3, (6, 4))[:, np.sort(rng.integers(0, 4, 6))]
        totals, found = weights[np.arange(6), orders].sum(axis=1), solve_assignment(weights)
        assert found.column.tolist() == orders[totals.argmax()].tolist()
        for i, j in np.ndindex(6, 6):
            assert found.loss[i, j] == totals.max() - totals[orders[:, i] == j].max() + weights[i, j]


def test_prices_with_forbidden_pairs_match_an_enumeration():
    rng, orders = np.random.default_rng(1), np.array(list(itertools.permutations(range(5))))
    for _ in range(100):
        banned = rng.random((4, 5)) < 0.5
        banned[np.arange(4), rng.permutation(5)[:4]] = False
        wishes = tuple((str(i), 0, tuple(rng.integers(0, 5, 5) * UNIT // 4)) for i in range(4))
        market = AssignmentMarket(wishes, None, None, tuple((str(i), j) for i, j in np.argwhere(banned)))
        bids = tuple(rng.choice([0, 1, 3, 4000], 4) * UNIT)
        permitted = orders[~banned[np.arange(4), orders[:, :4]].any(axis=1)]
        values, found = (
            market.bid_weighted_utilities(bids)[0][np.arange(5), permitted],
            solve_round(market, bids),
        )
        assert found.column.tolist() == permitted[values.sum(axis=1).argmax()].tolist()
        for i, j in np.ndindex(4, 5):
            others, gets = values.sum(axis=1) - values[:, i], permitted[:, i] == j
            assert found.row_prices[i, j] == (others.max() - others[gets].max() if gets.any() else 2**62)


def test_a_forbidden_pair_never_occurs_and_fails_the_run_if_reported():
    loaded, run = play("items", [[3, 2, 1]] * 3, {"forbidden": {"a00": ["3"]}})
    assert run.results["a00"]["allocation"][2] == 0.0
    assert verdicts(judged(loaded, run))["forbidden"] == "pass"
    altered = {**run.results, "a00": {**run.results["a00"], "allocation": (0.0, 0.9, 0.1)}}
    assert verdicts(judged(loaded, replace(run, results=altered)))["forbidden"] == "fail"


def test_agents_with_too_few_permitted_places_are_named():
    with pytest.raises(ScenarioError, match=r"too few places for a00(,| and) a02;"):
        play("items", [[3, 2, 1]] * 3, {"forbidden": {"a00": ["2", "3"], "a02": ["2", "3"]}})


def test_hold_keeps_a_bid_that_wins_the_favourite():
    _, run = play("items", [[1, 0], [0, 1]], rule="hold")
    assert set(run.results["a00"]["bids"]) == {2 * UNIT}


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("option", "winner"), [("--sheet=April", "Tea"), ("--sheet=May", "Soup")])
def test_a_workbook_gives_the_winner_of_the_chosen_sheet(option, winner, capsys):
    with pd.ExcelWriter("t.xlsx") as book:
        for sheet, tea in (("April", 9.5), ("May", 0.5)):
            pd.DataFrame({"Name": ["Ada", "Ben"], "Tea": tea, "Soup": 4}).to_excel(book, sheet_name=sheet)
    assert main(["decide", "vote", "t.xlsx"]) == 2
    assert "the sheets April, May are filled; expected the name of one as --sheet" in capsys.readouterr().err
    assert main(f"decide vote t.xlsx {option} --out=run --set=mechanism.rounds=100".split()) == 0
    assert f"winner: {winner}" in capsys.readouterr().out


def test_errors_name_the_options_for_encoding_and_decimal_mark(capsys):
    Path("t.csv").write_text("Name;Кофе;Tea\nAda;1.250;3\nBen;4;(5)\n", "cp1251")
    for options, hint in (
        ("", "--encoding"),
        ("--encoding=x", "--encoding"),
        ("--encoding=cp1251", "--decimal"),
    ):
        assert main(f"decide vote t.csv {options}".split()) == 2
        assert hint in capsys.readouterr().err
    environment = load("vote t.csv --encoding=cp1251 --decimal=,").spec.environment
    assert environment.alternatives == ("Tea", "Кофе")
    assert environment.scores == {"Ada": (3, 1250), "Ben": (-5, 4)}


@pytest.mark.parametrize("code", ["\x1b[31m", "\x9b31m", "\x1b]0;title\x07"])
def test_a_tables_escape_codes_do_not_reach_the_terminal_through_a_notice(capsys, code):
    Path("red.csv").write_text(f"Name,{code}Tea,Soup\nAda,9,1\nBen,7,2\nCy,1,0\n", "utf-8")
    print_notes(load("vote red.csv"))
    said = capsys.readouterr().err
    assert "Tea" in said
    assert said.replace("\n", "").isprintable()


def test_a_voters_escape_codes_do_not_reach_the_terminal_through_the_question_on_ranks(capsys):
    Path("blink.csv").write_text("Name,Tea,Soup\nA\x1b[5mda,1,2\nBen,2,1\n", "utf-8")
    assert main(["decide", "vote", "blink.csv"]) == 2
    assert "A [5mda has 1" in capsys.readouterr().err
