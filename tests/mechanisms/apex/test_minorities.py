"""Test what the guide and ``vicinal decide`` say about the chance of a minority, and about samples."""

import json
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.docs.blocks import DOCS
from vicinal._cli.entry_point import main
from vicinal.runner import api

GUIDE = " ".join((DOCS / "guides/decide.md").read_text("utf-8").split())
NOTICE = "a minority has almost no chance"
HILL = 0  # a lottery lists the alternatives in alphabetical order


@pytest.fixture
def decide(tmp_path, monkeypatch, capsys):
    """Return a function from rows of scores for Lake and Hill to a vote's JSON and its notices."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(api, "save_run_plot", lambda *arguments: None)

    def vote(rows, *options):
        lines = [f"p{k},{lake},{hill}\n" for k, (lake, hill) in enumerate(rows)]
        Path("outing.csv").write_text("Name,Lake,Hill\n" + "".join(lines), "utf-8")
        assert main(["decide", "vote", "outing.csv", "--cells=scores", "--json", *options]) == 0
        printed = capsys.readouterr()
        return json.loads(printed.out), printed.err

    return vote


def vote_briefly(rows, **environment):
    """Return the result of a short vote, and its notices on a minority."""
    result = vicinal.run(
        nx.star_graph(len(rows) - 1),
        {"name": "apex-voting", "rule": "steady", "rounds": 60},
        environment={"alternatives": list("abc"[: len(rows[0])]), "scores": dict(enumerate(rows))}
        | environment,
        lockstep=True,
        plot=False,
        out=False,
    )
    return result, [notice for notice in result.notices if NOTICE in notice]


@pytest.mark.extended("2,000 rounds")
def test_a_close_vote_gives_the_minority_the_chance_of_the_guide(decide):
    result, notices = decide([(1, 0)] * 6 + [(0, 1)] * 4)
    assert f"With 6 votes against 4, its chance is {100 * result['allocation']['p0'][HILL]:.0f} %" in GUIDE
    assert NOTICE not in notices


@pytest.mark.extended("2,000 rounds")
def test_a_clear_lead_gives_the_minority_the_chance_of_the_guide_and_a_notice(decide):
    result, notices = decide([(1, 0)] * 12 + [(0, 1)] * 8)
    assert f"with 12 against 8 it is {100 * result['allocation']['p0'][HILL]:.3f} %" in GUIDE
    assert max(result["spent"].values()) < 1  # of 2,000 tokens
    assert f"{NOTICE}: 8 of 20 voters" in notices
    assert "--rule total" not in notices


@pytest.mark.extended("2,000 rounds")
def test_a_clear_lottery_may_pick_another_winner_than_the_total(decide):
    rows = [(2, 1)] * 4 + [(0, 9)]  # Hill has 13 points against 8, but only one voter of five
    lottery, notices = decide(rows)
    assert lottery["drawn_names"]["p0"] == "Lake"
    assert NOTICE in notices
    total, notices = decide(rows, "--rule=total")
    assert total["drawn_names"]["p0"] == "Hill"
    assert NOTICE not in notices


def test_the_notice_counts_the_minority_and_fails_no_plain_run():
    result, (notice,) = vote_briefly([[1, 0]] * 9 + [[0, 1]])
    assert result.passed
    assert "1 of 10 voters" in notice


def test_leaders_that_share_the_chance_leave_the_minority_none():
    result, (notice,) = vote_briefly([[1, 1, 0]] * 9 + [[0, 0, 1]])
    assert result.allocation[0] == pytest.approx([0.5, 0.5, 0], abs=1e-3)
    assert "1 of 10 voters" in notice


@pytest.mark.parametrize(
    ("rows", "environment"),
    [
        ([[1, 0]] * 10, {}),
        ([[1, 0]] * 9 + [[1, 1]], {}),
        ([[2, 0, 1]] * 9 + [[1, 0, 2]], {"excluded": ["c"]}),
    ],
    ids=["unanimous", "indifferent", "excluded favourite"],
)
def test_a_vote_without_a_minority_has_no_notice(rows, environment):
    result, notices = vote_briefly(rows, **environment)
    assert max(result.spent.values()) < 0.01 * 60
    assert not notices


def test_a_vote_in_which_tokens_are_spent_has_no_notice():
    result, notices = vote_briefly([[1, 0, 0]] * 8 + [[0, 1, 0]] * 8 + [[0, 0, 1]])
    assert result.allocation[0][2] < 0.01
    assert not notices


@pytest.mark.parametrize("rule", ["total", "lottery"])
def test_the_refusal_of_a_town_says_that_a_sample_only_estimates(rule, tmp_path, capsys):
    names = "# NUMBER ALTERNATIVES: 2\n# ALTERNATIVE NAME 1: Park\n# ALTERNATIVE NAME 2: School\n"
    (tmp_path / "town.soc").write_text(f"{names}2501: 1,2\n2500: 2,1\n", "utf-8")
    assert main(["decide", "vote", str(tmp_path / "town.soc"), "--rule", rule]) == 2
    refusal = capsys.readouterr().err
    assert "has 5001 voters; expected at most 5000" in refusal
    assert "a sample only estimates the winner" in refusal
