"""Test that a stored run with other arithmetic is judged by its recorded outcome."""

import json

import pytest

import vicinal
from tests.released.stored import copy_stored
from vicinal._cli.entry_point import main

VOTE = "f8a9f245/runs/vote-with-excluded"
WEIGHTED = "f8a9f245/runs/weighted"


def check(directory, capsys):
    """Return the checks of a run by name."""
    main(["check", str(directory), "--json"])
    return {line["name"]: line for line in json.loads(capsys.readouterr().out)["lines"]}


def list_failed(checks):
    return [name for name, line in checks.items() if line["verdict"] == "fail"]


def edit_json(file, edit):
    data = json.loads(file.read_text())
    edit(data)
    file.write_text(json.dumps(data))


def edit_first_report(directory, **fields):
    file = directory / "accounts.jsonl"
    first, *others = file.read_text().splitlines()
    report = json.loads(first)
    report["result"] |= fields
    file.write_text("\n".join([json.dumps(report), *others, ""]))


@pytest.mark.parametrize(
    ("name", "unrepeated", "passed"),
    [
        (VOTE, ["agreement", "reports"], ["budget", "feasibility"]),
        ("f8a9f245/runs/closed-item", ["agreement", "reports"], ["budget", "feasibility"]),
        (WEIGHTED, ["reported-results"], ["efficiency", "taxes"]),
        ("9cfebd59/runs/mesh", ["reported-results"], ["best-deviation", "feasibility", "taxes"]),
    ],
)
def test_check_says_what_it_cannot_repeat_and_tests_the_rest(name, unrepeated, passed, tmp_path, capsys):
    checks = check(copy_stored(name, tmp_path / "run"), capsys)
    assert not list_failed(checks)
    assert [
        key for key, line in checks.items() if "cannot repeat the arithmetic" in line["reason"]
    ] == unrepeated
    assert {checks[key]["verdict"] for key in (*passed, "stored-result")} == {"pass"}


@pytest.mark.parametrize(
    ("name", "fields", "failing"),
    [
        (VOTE, {"spent": 11.0}, "budget"),
        (VOTE, {"allocation": [0.0, 0.7, 0.7]}, "feasibility"),
        (VOTE, {"utility": 0.5}, "stored-result"),
        (WEIGHTED, {"tax": 5.0}, "taxes"),
    ],
)
def test_an_altered_report_still_fails(name, fields, failing, tmp_path, capsys):
    directory = copy_stored(name, tmp_path / "run")
    edit_first_report(directory, **fields)
    assert failing in list_failed(check(directory, capsys))


def test_the_same_vote_fails_if_its_version_had_today_s_arithmetic(tmp_path, capsys):
    directory = copy_stored(VOTE, tmp_path / "run")
    edit_json(directory / "meta.json", lambda meta: meta["versions"].update(vicinal="0.21.0"))
    assert "reports" in list_failed(check(directory, capsys))


def test_a_vote_without_excluded_alternatives_is_still_replayed(tmp_path, capsys):
    directory = copy_stored("f8a9f245/runs/vote", tmp_path / "run")
    edit_first_report(directory, best=123.0)
    assert "reports" in list_failed(check(directory, capsys))


def test_the_weighted_variant_is_not_run_again_as_another(tmp_path):
    directory = copy_stored(WEIGHTED, tmp_path / "run")
    with pytest.raises(vicinal.ScenarioError, match=r'mechanism\.variant: got "weighted"'):
        vicinal.run(directory / "resolved.json", lockstep=True, out=False)
