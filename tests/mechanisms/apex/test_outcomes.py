"""Test that votes, assignments and matchings have outcomes that their organiser can accept."""

import itertools
import json
from dataclasses import replace
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.mechanisms.apex.test_fairness import judged, play, verdicts
from vicinal._cli import decide_command
from vicinal._cli.entry_point import _build_parser, main
from vicinal.interface.errors import ScenarioError
from vicinal.mechanisms.apex._forms.acceptable_outcomes import find_dominated
from vicinal.runner import api

DAYS = ["Friday"] * 7 + ["Wednesday"] * 7 + ["Monday"] * 4
FILES = {
    "days.csv": "Name,Day\n" + "".join(f"v{k},{day}\n" for k, day in enumerate(DAYS)),
    "films.csv": "Name,Alien,Brazil,Dune,Elf\nAda,5,0,0,0\nBen,0,5,0,0\n",
    "agreed.csv": "Name,Alien,Brazil,Dune\nAda,5,9,0\nBen,4,5,4\n",
    "choices.csv": "Name,First choice,Second choice\n"
    "Ann,Robot,Compiler\nBen,Robot,Compiler\nCy,Robot,Chess\nDi,Compiler,Solar\n",
    "items.csv": "Name,A,B,C\nAda,9,5,1\nBen,9,8,1\nCem,9,7,1\n",
    "left.csv": "Name,X,Y\nAda,9,8\nBen,7,5\n",
    "right.csv": "Name,Ada,Ben\nX,90,0\nY,4,5\n",
}


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(api, "save_run_plot", lambda *arguments: None)
    for name, text in FILES.items():
        Path(name).write_text(text, "utf-8")


def load(command):
    arguments = ["decide", *command.split(), "--set=mechanism.rounds=100"]
    return decide_command.build_scenario(_build_parser().parse_args(arguments))


def decide(command):
    result = vicinal.run(load(command), lockstep=True, plot=False, out=Path("run"))
    assert result.passed
    return result


def one_choice_vote(votes, **mechanism):
    rows = np.repeat(np.eye(len(votes)), votes, axis=0).tolist()
    return judged(*play("alternatives", rows, {"alternatives": len(votes)}, **mechanism))


def test_a_vote_leads_with_its_tally_and_fewer_votes_give_a_lower_chance(capsys):
    assert main(["decide", "vote", "days.csv", "--set=mechanism.rounds=200", "--out=run"]) == 0
    assert capsys.readouterr().out.split("\n")[3].strip() == "votes: Friday 7, Wednesday 7, Monday 4"
    stored = json.loads(Path("run/result.json").read_text("utf-8"))
    assert stored["allocation"]["v0"] == pytest.approx([0.42, 0.16, 0.42], abs=0.01)


def test_an_inverted_tally_fails_and_names_the_rule_that_works():
    result = one_choice_vote([7, 7, 4], rule="root")
    (check,) = (check for check in result.checks if check.name == "tally")
    assert check.verdict == "fail"
    assert "3 has 4 votes" in check.flaw
    assert '"steady"' in check.flaw


def test_pace_inverts_a_close_tally():
    assert verdicts(one_choice_vote([11, 10, 6], rule="pace"))["tally"] == "fail"


@pytest.mark.extended(but=["votes1"])
@pytest.mark.parametrize("votes", [[11, 10, 6], [4, 3, 0], [7, 7, 4]])
def test_default_bids_keep_the_order_of_the_tally(votes):
    assert verdicts(one_choice_vote(votes))["tally"] == "pass"


@pytest.mark.extended("has 120 voters")
def test_default_bids_keep_the_order_of_a_close_tally_with_overlapping_rounds():
    ballots = np.repeat(np.eye(3), [41, 40, 39], axis=0).tolist()
    vote = {"scores": dict(enumerate(ballots))}
    result = vicinal.run(nx.full_rary_tree(4, 120), "apex-voting", environment=vote, lockstep=True, out=False)
    first, second, third = result.allocation[0]
    assert result.passed
    assert first > second > third


@pytest.mark.extended(but=["agreed.csv-chances1"])
@pytest.mark.parametrize(("name", "chances"), [("films.csv", [0.5, 0.5, 0, 0]), ("agreed.csv", [0, 1, 0])])
def test_a_dominated_alternative_cannot_win(name, chances):
    assert decide(f"vote {name}").allocation["Ada"] == chances
    assert main(["check", "run"]) == 0


def test_dominated_alternatives_match_the_definition():
    rng = np.random.default_rng(0)
    for _ in range(50):
        columns = rng.integers(0, 3, (5, 3))
        beaten = [k for k, x in enumerate(columns) if any((y >= x).all() and (y > x).any() for y in columns)]
        assert find_dominated(columns.T.tolist()) == beaten


@pytest.mark.parametrize(("excluded", "message"), [(["4"], "no alternative"), (["1", "2", "3"], "names all")])
def test_invalid_exclusions_are_named(excluded, message):
    with pytest.raises(ScenarioError, match=message):
        play("alternatives", [[1, 2, 3]] * 2, {"excluded": excluded})


@pytest.mark.extended(but=["--rule total"])
@pytest.mark.parametrize("option", ["--only-ranked", "--rule total"])
def test_everybody_gets_a_listed_project_with_its_rank(option):
    result = decide(f"assign choices.csv {option}")
    assert result.rank_counts == {"1": 1, "2": 3}
    assert [result.drawn_names[i] for i in ("Cy", "Di")] == ["Chess", "Solar"]
    assert result.outcome_table.named[1].entries[""]["Di"] == 2


def test_a_choice_that_was_not_listed_has_no_rank():
    result = decide("assign choices.csv --rule total --forbid Di Compiler --forbid Di Solar")
    assert result.ranks["Di"] is None
    assert result.rank_counts["not ranked"] == 2


@pytest.mark.parametrize(
    ("options", "places"), [("--forbid Ada C", []), ("--forbid Ada C --forbid Ben C --forbid Cem C", [1])]
)
def test_only_agents_that_cannot_be_placed_get_nothing(options, places):
    assert list(load(f"assign items.csv {options}").spec.environment.capacities[3:]) == places


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("rule", ["lottery", "total"])
def test_a_forbidden_pair_leaves_nobody_alone_without_need(rule):
    result = decide(f"match left.csv right.csv --forbid Ben Y --rule {rule}")
    assert result.drawn_names == {"Ada": "Y", "Ben": "X", "X": "Ben", "Y": "Ada"}
    assert result.allocation["Ada"][1] == 1.0
    assert main(["check", "run"]) == 0


def test_total_assignments_and_their_ties_match_an_enumeration():
    rng = np.random.default_rng(0)
    for _ in range(20):
        tenths = rng.integers(-2, 3, (4, 3))
        environment = {"capacities": [2, 1, 2], "forbidden": {"a00": ["2"]}}
        result = judged(*play("items", (tenths / 10).tolist(), environment, rule="total"))
        possible = {x for x in itertools.permutations([0, 0, 1, 2, 2], 4) if x[0] != 1}
        totals = {x: tenths[range(4), x].sum() for x in possible}
        best = [x for x in possible if totals[x] == max(totals.values())]
        assert tuple(int(name) - 1 for name in result.drawn_names.values()) in best
        assert (result.tie, result.passed) == (len(best) > 1, True)


def test_total_matchings_match_an_enumeration():
    rng = np.random.default_rng(1)
    for _ in range(20):
        left, right, alone = rng.integers(0, 9, (2, 3)), rng.integers(0, 9, (3, 2)), rng.integers(0, 9, 5)
        environment = {"alone": {f"a{k:02d}": float(x) for k, x in enumerate(alone)}}
        result = judged(*play("partners", [*left.tolist(), *right.tolist()], environment, rule="total"))
        gains = np.c_[left + right.T - alone[:2, None] - alone[2:], np.zeros((2, 2))]
        best = max(gains[[0, 1], x].sum() for x in itertools.permutations(range(5), 2))
        assert (result.welfare, result.passed) == (alone.sum() + best, True)


def test_a_tie_is_announced_and_drawn_by_the_seed():
    rows = {"a00": [0.1, 0.3, 0.0], "a01": [0.2, 0.0, 0.2]}
    winners = set()
    for seed in range(6):
        scenario = {
            "seed": seed,
            "topology": {"generator": "star", "agents": 2},
            "environment": {"kind": "alternatives", "scores": rows},
            "mechanism": {"name": "apex-voting", "rule": "total"},
        }
        result = vicinal.run(scenario, lockstep=True, plot=False, out=Path(f"run{seed}"))
        assert f"a tie was drawn with seed {seed} among 1" in result.outcome_summary[-2]
        winners.add(result.drawn_names["a00"])
    assert winners == {"1", "2"}


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("name", ["apex-voting-31", "apex-matching-9"])
def test_the_total_rule_gives_the_same_outcome_on_a_lossy_network(name):
    options = {"plot": False, "overrides": {"mechanism.rule": "total", "topology.agents": 9}}
    calm = vicinal.run(name, lockstep=True, out=Path("calm"), **options)
    options["overrides"] = {
        "mechanism.rule": "total",
        "faults.loss": 0.1,
        "topology": {"generator": "ring", "agents": 9},
    }
    lossy = vicinal.run(name, virtual=True, out=Path("lossy"), **options)
    assert lossy.passed
    assert lossy.drawn_names == calm.drawn_names


def test_a_wrong_outcome_of_the_total_rule_fails():
    loaded, run = play("items", [[3, 1], [1, 2]], rule="total")
    altered = {**run.results, "a00": {**run.results["a00"], "drawn": 1}}
    found = verdicts(judged(loaded, replace(run, results=altered)))
    assert [found[name] for name in ("efficiency", "feasibility", "reports")] == ["fail"] * 3


def test_deviate_refuses_the_total_rule(capsys):
    command = "deviate apex-matching-9 --set mechanism.rule=total --agent a00 --strategy reverse"
    assert main(command.split()) == 2
    assert "expected a bidding rule" in capsys.readouterr().err
