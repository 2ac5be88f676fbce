"""Test that `vicinal decide` reads the layouts in which online forms and spreadsheets hold preferences."""

import argparse
import random

import pytest

from tests.topologies.test_tables import damage
from vicinal._cli import decide_command
from vicinal.interface.errors import Invalid
from vicinal.mechanisms.apex._scenario.preferences import read_preferences

SCORES = {"Ann Lee": {"Park": 5, "School": 2, "Café": 1}, "Bo Roy": {"Park": 1, "School": 4, "Café": 3}}
RANKS = {"Ann Lee": {"Park": 1, "School": 0.5, "Café": 0}, "Bo Roy": {"Park": 0, "School": 1, "Café": 0.5}}
MARKS = {"Ann Lee": {"Park": 1, "School": 1, "Café": 0}, "Bo Roy": {"Park": 0, "School": 1, "Café": 1}}
TIES = {i: {name: 0.75 * mark for name, mark in row.items()} for i, row in MARKS.items()}
# The metadata columns with which each line begins in a CSV export from Microsoft Forms or Google Forms.
MICROSOFT = (
    "ID,Start time,Completion time,Email,Name,Last modified time,",
    "1,3/1/26 9:00:00,3/1/26 9:01:00,a@example.org,Ann Lee,,",
    "2,3/1/26 9:02:00,3/1/26 9:03:00,b@example.org,Bo Roy,,",
)
GOOGLE = (
    "Timestamp,What is your name?,",
    "2026/03/01 9:00:00 AM GMT+1,Ann Lee,",
    "2026/03/01 9:02:00 AM GMT+1,Bo Roy,",
)
SHEET = (
    "Datum,Student number,First name,Last name,",
    "01.03.2026,20231,Ann,Lee,",
    "02.03.2026,20456,Bo,Roy,",
)
GRID = "Rate [Park],Rate [School],Rate [Café]"
LAYOUTS = {
    "scores": ("Park,School,Café 5,2,1 1,4,3", "", SCORES),
    "an unanswered question": ("Park,School,Café,Ideas? 5,2,1, 1,4,3,", "", SCORES),
    "consent and age": ("Agree?,Age,Park,School,Café Yes,34,5,2,1 Yes,28,1,4,3", "", SCORES),
    "a grid among questions": (f"Children,{GRID}\n7,5,2,1\n0,1,4,3", "", SCORES),
    "a labelled scale": (f"{GRID}\n5 - Great,2,1 (poor)\n1 (poor),4,3: fair", "", SCORES),
    "places": (f"{GRID}\n1st,2nd,3rd\n,First choice,2nd choice", "", RANKS),
    "choices": ("Choice 2,Choice 1,Choice 3\nSchool,Park,Café\ncafe.,School,", "", RANKS),
    "a ranking in one cell": ("Rank Park;School;Café; School;Café;Park;", "", RANKS),
    "a selected ranking": ("Why,Rank a,Park;School b,School;Café", "--columns Rank --cells ranks", RANKS),
    "ticked boxes": ('Tick\n"Park, School"\n"School, Café"', "--cells scores", TIES),
    "crosses": ("Park,School,Café x,X, ,x,x", "", MARKS),
    "yes and no": ("Park,School,Café Yes,Yes,No No,Yes,Yes", "", MARKS),
    "one choice": (
        "Where? Park Café",
        "",
        {"Ann Lee": {"Park": 1, "Café": 0}, "Bo Roy": {"Park": 0, "Café": 1}},
    ),
}
QUALTRICS = """StartDate,Progress,ResponseId,Q1,Q2_1,Q2_2,Q2_3
Start Date,Progress,Response ID,Your name,Rate - Park,Rate - School,Rate - Café
{}
2026-03-01 09:00:00,100,R_1,Ann Lee,5,2,1
2026-03-01 09:02:00,100,R_2,Bo Roy,1,4,3
""".format(
    ",".join(
        f'"{{""ImportId"":""{name}""}}"'
        for name in ("startDate", "progress", "_recordId", "QID1_TEXT", "QID2_1", "QID2_2", "QID2_3")
    )
)
PARSER = argparse.ArgumentParser()
decide_command.add_arguments(PARSER)


def join(start, layout):
    lines = layout.split("\n" if "\n" in layout else " ")
    return "".join(f"{left}{right}\n" for left, right in zip(start, lines, strict=True))


def read(folder, text, options=""):
    path, notes = folder / "t.csv", []
    path.write_text(text, "utf-8")
    found = read_preferences(path, PARSER.parse_args(["vote", str(path), *options.split()]), notes)
    return {i: dict(zip(found.names, row, strict=True)) for i, row in found.scores.items()}, notes


@pytest.mark.parametrize("start", [MICROSOFT, GOOGLE, SHEET], ids=["microsoft", "google", "sheet"])
@pytest.mark.parametrize(("layout", "options", "expected"), LAYOUTS.values(), ids=LAYOUTS)
def test_each_layout_gives_scores_by_name(start, layout, options, expected, tmp_path):
    assert read(tmp_path, join(start, layout), options)[0] == expected


def test_qualtrics_has_three_header_rows(tmp_path):
    assert read(tmp_path, QUALTRICS)[0] == SCORES


def test_an_empty_column_is_an_alternative_only_on_request(tmp_path):
    text = "Name,Phone,Laptop,Pen\nAnn,5,2,\nBo,1,4,\n"
    scores, notes = read(tmp_path, text)
    assert scores["Ann"] == {"Phone": 5, "Laptop": 2}
    assert 't.csv: column "Pen" is empty and is not an alternative' in notes
    assert read(tmp_path, text, "--columns Phone Pen")[0]["Ann"] == {"Phone": 5, "Pen": 0}


def test_brackets_are_part_of_a_name_in_a_table_without_timestamps(tmp_path):
    scores, _ = read(tmp_path, "Name,Mon [am],Mon [pm],Tue\nAnn,1,5,2\nBo,4,1,3\n")
    assert scores["Ann"] == {"Mon [am]": 1, "Mon [pm]": 5, "Tue": 2}


@pytest.mark.parametrize(
    ("header", "first", "second", "expected"),
    [
        ("Timestamp,Email Address", "9:00,a@example.org", "9:02,b@example.org", "a@example.org"),
        ("ID,Email,Name", "7,anonymous,", "8,anonymous,", "7"),
        ("Zeitstempel,Wer?", "01.03.2026 09:00,Ann", "01.03.2026 09:02,Bo", "Ann"),
        ("Zeitstempel", "01.03.2026 09:00", "01.03.2026 09:02", "voter-1"),
    ],
)
def test_voters_get_the_best_available_name(header, first, second, expected, tmp_path):
    for layout in ("Park,School 5,2 1,4", "Choice_1,Choice_2 Park,School School,Park"):
        scores, _ = read(tmp_path, join((f"{header},", f"{first},", f"{second},"), layout))
        assert next(iter(scores)) == expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("Name,Park,School\nAnn,5,2\nBo,1,4\nann,1,4\n", 'line 4: got "ann" in column "Name", as in line 2'),
        (join(GOOGLE, "Tick Park;School School;Café"), "--cells ranks if the first is best"),
        (join(GOOGLE, "A[x],A[y],B[x],B[y] 1,5,3,4 4,3,5,1"), 'got the questions "A"'),
        (join(GOOGLE, "Park,School Good,Bad Bad,Good"), "text in the columns Park"),
    ],
)
def test_ambiguous_answers_are_refused(text, message, tmp_path):
    with pytest.raises(Invalid, match=message):
        read(tmp_path, text)


@pytest.mark.extended("takes over a quarter of a second")
def test_damaged_exports_give_scores_or_a_clear_error(tmp_path):
    cases = [(join(GOOGLE, layout), options) for layout, options, _ in LAYOUTS.values()] + [(QUALTRICS, "")]
    rng, errors = random.Random(0), []
    for text, options in cases * 60:
        try:
            scores, _ = read(tmp_path, damage(text, rng), options)
        except Invalid as error:
            errors.append(str(error))
        else:
            assert all(len(row) > 1 for row in scores.values())
    assert 0 < len(errors) < 60 * len(cases)
    assert all("expected" in error for error in errors)
