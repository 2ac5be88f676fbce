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
        "Name,A,B\nAda,✔,❔\nBen,❌,✔\n",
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


def test_scores_that_could_be_ranks_with_ties_need_the_option_cells(tmp_path):
    text = "Name,Park,School,Pool\nAda,3,1,1\nBen,1,3,2\nCem,2,2,3\n"
    with pytest.raises(Invalid, match="--cells ranks if 1 is best, or --cells scores"):
        read(tmp_path, text)
    assert read(tmp_path, text, "--cells scores")[0]["Ada"] == {"Park": 3, "School": 1, "Pool": 1}
    ranked = read(tmp_path, text, "--cells ranks")[0]["Ada"]
    assert ranked["Park"] < ranked["School"] == ranked["Pool"]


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


@pytest.fixture
def decide(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)

    def run(decision, text, options=""):
        Path("t.csv").write_text(text if "\n" in text else text.replace(" ", "\n"), "utf-8")
        options += " --rule total --json --out run --set record.plot=false"
        assert main(["decide", decision, "t.csv", *options.split()]) == 0
        return json.loads(capsys.readouterr().out)

    return run


@pytest.mark.extended(
    but=[
        "Ada,Yes,No Ben,Maybe,Maybe-total scores-tally3",
        "Ada,5,4 Ben,5,4 Cem,4,5-total scores-tally4",
        "Ada,1st,2nd Ben,1st,1st Cem,1st,-votes-tally6",
    ]
)
@pytest.mark.parametrize(
    ("rows", "label", "tally"),
    [
        ("Ada,Yes,Yes Ben,Yes,No", "approvals", (2, 1)),
        ("Ada,Yes,Maybe Ben,Yes,Yes Cem,Maybe,Maybe", "total scores", (2.5, 2)),
        ("Ada,Yes,Maybe Ben,Yes,Maybe Cem,Maybe,Yes", "total scores", (2.5, 2)),
        ("Ada,Yes,No Ben,Maybe,Maybe", "total scores", (1.5, 0.5)),
        ("Ada,5,4 Ben,5,4 Cem,4,5", "total scores", (14, 13)),
        ("Ada,Yes,No Ben,No,No", "votes", (1, 0)),
        ("Ada,1st,2nd Ben,1st,1st Cem,1st,", "votes", (2, 0)),
    ],
)
def test_the_tally_counts_every_mark(rows, label, tally, decide):
    result = decide("vote", f"Name,Mon,Tue {rows}")
    assert result["tally"] == {"Mon": tally[0], "Tue": tally[1]}
    assert result["outcome_summary"][0] == f"{label}: Mon {tally[0]}, Tue {tally[1]}"


@pytest.mark.extended(but=[",Mon,Tue Ada,OK,(OK) Ben,(OK),OK---only-ranked"])
@pytest.mark.parametrize("options", ["--only-ranked", "--only-ranked --cells ranks", "--cells ranks"])
@pytest.mark.parametrize(
    "text", ["Name,Mon,Tue Ada,Yes,Maybe Ben,Maybe,Yes", ",Mon,Tue Ada,OK,(OK) Ben,(OK),OK"]
)
def test_yes_ranks_before_maybe(text, options, decide):
    assert decide("assign", text, options)["drawn_names"] == {"Ada": "Mon", "Ben": "Tue"}


@pytest.mark.extended(but=["OK--"])
@pytest.mark.parametrize(
    ("yes", "no", "cells"), [("Yes", "No", ""), ("OK", "", ""), ("Ja", "Nein", "--cells Ja=1")]
)
def test_only_ticked_slots_are_assigned_on_request(yes, no, cells, decide):
    result = decide(
        "assign", f",Mon,Tue Ada,{yes},{no} Ben,{no},{no} Cem,{no},{yes}", f"--only-ranked {cells}"
    )
    assert result["drawn_names"] == {"Ada": "Mon", "Ben": "(nothing)", "Cem": "Tue"}


def test_a_refused_slot_is_not_a_first_choice(decide):
    assert decide("assign", "Name,Mon,Tue Ada,Yes,No Ben,No,No")["rank_counts"] == {"1": 1, "not ranked": 1}


def test_a_second_row_of_times_is_no_voter(tmp_path):
    text = "From,18:00,19:00\nTo,19:00,20:00\nAda,✔,❔\nBen,❌,✔\n"
    assert read(tmp_path, text, "--cells ✔=1,❔=0.5")[0] == {
        "Ada": {"18:00": 1, "19:00": 0.5},
        "Ben": {"18:00": 0, "19:00": 1},
    }


@pytest.mark.extended(only=["Ada,OK, Ben,(OK),"])
@pytest.mark.parametrize("rows", ["Ada,OK, Ben,(OK),", "Ada,Yes, Ben,Maybe,"])
def test_a_poll_with_marks_for_one_date_does_not_elect_a_mark(rows, decide):
    assert (
        decide("vote", f",May-3,May-4 {rows}")["outcome_summary"][0] == "total scores: May-3 (1.5), May-4 (0)"
    )


def test_a_voter_in_the_place_of_the_header_is_refused(tmp_path):
    rows = "Ada,Yes\nBen,No\nCem,Yes\n"
    with pytest.raises(Invalid, match=r'the answer "Yes" in the header.*a line above the first'):
        read(tmp_path, rows)
    assert list(read(tmp_path, f"Name,Choice\n{rows}")[0]) == ["Ada", "Ben", "Cem"]
