"""Test that `vicinal decide` reads polls in any language, and counts them as a person would."""

import json
from pathlib import Path

import pytest

import vicinal
from tests.mechanisms.apex.test_forms import read
from vicinal._cli.entry_point import main
from vicinal.interface.errors import Invalid

DOODLE = """\
"Sondage ""Repas\"\"",,,
https://doodle.com/poll/abc,,,
,,,
,mars 2027,,avril 2027
,lun. 29,,jeu. 1
,18:00 - 19:00,19:00 - 20:00,18:00 - 19:00
Ada,OK,,(OK)
Ben,,,OK
Cem,,,
Nombre,{}
"""
FRAMADATE = '\ufeff,"2027-01-12","2027-01-12","2027-01-13",\r\n,"18h","20h","",\r\n"Ada",{},\r\n"Ben",{},\r\n'
GERMAN = "Name,Ort [Park],Ort [Bad],Ort [Halle]\nAda,Ja,Nein,Vielleicht\nBen,Nein,Nein,Ja\n"
DAYS = ("2027-01-12 18h", "2027-01-12 20h", "2027-01-13")
SLOTS = (
    "mars 2027 lun. 29 18:00 - 19:00",
    "mars 2027 lun. 29 19:00 - 20:00",
    "avril 2027 jeu. 1 18:00 - 19:00",
)
PLACES = ("Park", "Bad", "Halle")


@pytest.mark.parametrize(
    ("text", "options", "names"),
    [
        (DOODLE.format("1:0:2,0:0:3,1:1:1"), "", SLOTS),
        (DOODLE.format("1,0,2"), "", SLOTS),
        (FRAMADATE.format("Yes,No,Under reserve", "No,Unknown,Yes"), "", DAYS),
        (FRAMADATE.format("Sí,No,Quizás", "No,No,Sí"), "--cells si=1,Quizás=0,5", DAYS),
        ("Name,Park,Bad,Halle\nAda,OK,No,(OK)\nBen,,,OK\n", "", PLACES),
        (GERMAN, "--cells Ja=1,Vielleicht=0.5", PLACES),
        (
            "Name,Dabei,Ort [Park],Ort [Bad],Ort [Halle]\nAda,Ja,Ja,Nein,Evtl.\nBen,Ja,Nein,Nein,Ja\n",
            "--cells Ja=1,Evtl.=0.5",
            PLACES,
        ),
    ],
)
def test_a_poll_gives_the_scores_of_its_marks(text, options, names, tmp_path):
    scores, _ = read(tmp_path, text, options)
    assert scores.pop("Cem", None) == (dict.fromkeys(names, 0) if "Cem" in text else None)
    assert scores == {
        "Ada": dict(zip(names, (1, 0, 0.5), strict=True)),
        "Ben": dict(zip(names, (0, 0, 1), strict=True)),
    }


@pytest.mark.parametrize(
    "text",
    [
        GERMAN,
        "Name,A,B\nAda,Oui,Non\nBen,Non,Oui\n",
        "Name,A,B,C\nAda,Jah,Jah,Ei\nBen,Ei,Jah,Ei\n",
        FRAMADATE.format("Sí,No,Sí", "No,No,Sí"),
    ],
)
@pytest.mark.parametrize("options", ["", "--cells scores"])
def test_unknown_marks_are_refused_without_advice_that_would_elect_one(text, options, tmp_path):
    with pytest.raises(Invalid, match="--cells Ja=1") as error:
        read(tmp_path, text, options)
    assert "choices" not in str(error.value)


def test_a_misspelt_mark_is_reported(tmp_path):
    notes = "\n".join(read(tmp_path, GERMAN, "--cells Ja=1,Vieleicht=0.5")[1])
    assert '"Vielleicht" as 0' in notes
    assert 'no cell holds "Vieleicht"' in notes
    with pytest.raises(Invalid, match="fewer than 2 columns with the marks Oui"):
        read(tmp_path, GERMAN, "--cells Oui=1")


def test_a_status_of_ok_does_not_become_an_alternative(tmp_path):
    assert read(tmp_path, "Name,A,B,Status\nAda,x,,OK\nBen,x,x,OK\n")[0]["Ada"] == {"A": 1, "B": 0}


def test_scores_that_could_be_ranks_with_ties_get_a_notice(tmp_path):
    scores, notes = read(tmp_path, "Name,Park,School,Pool\nAda,3,1,1\nBen,1,3,2\nCem,2,2,3\n")
    assert scores["Ada"] == {"Park": 3, "School": 1, "Pool": 1}
    assert "--cells ranks" in notes[-1]


def test_ticked_boxes_are_counted_even_if_somebody_ticks_all(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("t.csv").write_text('Name,Outings?\nAda,"Canoe, Climb"\nBen,Climb\nCem,"Canoe, Climb, Museum"\n')
    options = "--cells scores --rule total --json --out run --set record.plot=false"
    assert main(["decide", "vote", "t.csv", *options.split()]) == 0
    assert (
        json.loads(capsys.readouterr().out)["outcome_summary"][0] == "approvals: Climb 3, Canoe 2, Museum 1"
    )
    assert main(["check", "run"]) == 0


@pytest.mark.parametrize("excluded", [[], ["c", "d"]])
def test_a_vote_says_if_the_last_choice_of_all_has_a_chance(excluded, tmp_path):
    environment = {"alternatives": [*"abcd"], "scores": {"x": [2, 1, 0, 0], "y": [1, 2, 0, 0]}}
    scenario = {
        "topology": {"nodes": ["x", "y"], "edges": [["x", "y"]]},
        "environment": {"kind": "alternatives", "excluded": excluded, **environment},
        "mechanism": {"name": "apex-voting", "rounds": 20, "beta": 50.0, "cap": 5.0},
    }
    result = vicinal.run(scenario, lockstep=True, plot=False, out=tmp_path / "run")
    assert any("every voter ranks c, d last" in text for text in result.notices) == (not excluded)
