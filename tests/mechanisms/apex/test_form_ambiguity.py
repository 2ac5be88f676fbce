"""Test that `vicinal decide` reads odd cells, capacities and repeated responses rightly, or refuses them."""

import json
from pathlib import Path

import pytest

from tests.mechanisms.apex.test_forms import PARSER
from vicinal._cli import decide_command
from vicinal._cli.entry_point import main
from vicinal.errors import UserError
from vicinal.mechanisms.apex._scenario.preferences import read_preferences
from vicinal.runner import api

NUMBERS = "\nAda,3,1,2\nBo,2,3,4\nCy,1,4,3\nDi,4,3,1\n"
NUMBERED = {"Ada": "3>1>2", "Bo": "2>3>4", "Cy": "1>4>3", "Di": "4>3>1"}
NAMES = "\nAda,Kiln,Loom\nBo,Loom,Press\n"
NAMED = {"Ada": "Kiln>Loom", "Bo": "Loom>Press"}
RANK_HEADERS = ["Pref1,Pref2,Pref3", "Rank 1,Rank 2,Rank 3", "Priority 1,Priority 2,Priority 3"]
RANK_HEADERS += ["Option 1,Option 2,Option 3", "1st,2nd,3rd", "First,Second,Third", "0,1,2"]
GRID = "Name,Rank [Park],Rank [Pool],Rank [Hall]\nAda,2nd,3rd,{}\nBo,2nd,1st,{}\n"
MARKS = "Name,Mon,Tue,Wed\nAda,Yes,No,{}\nBo,No,Yes,Yes\n"
RANKS = "Name,Park,Pool,Hall\nAda,1,2,3\nBo,{}\nCy,2,1,3\n"
CHOICES = "Name,First choice,Second choice\nAda,Art,Band\nBo,Art,Chess\nCy,Band,Art\nDi,Art,Band\n"
TWICE = "Timestamp,Name,First choice\n{},Ann,Art\n{},Bo,Band\n{},ann,Chess\n"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(api, "save_run_plot", lambda *arguments: None)


def parse(text, options="", decision="assign"):
    Path("t.csv").write_text(text, "utf-8")
    return PARSER.parse_args([decision, "t.csv", *(word.replace("~", " ") for word in options.split())])


def read(text, options="", decision="assign"):
    return read_preferences(Path("t.csv"), parse(text, options, decision), [])


def load(text, options=""):
    return decide_command.build_scenario(parse(text, options))


def rankings(found):
    ranked = {
        i: sorted(
            (-score, name)
            for name, score in zip(found.names, row, strict=True)
            if name not in found.unranked[i]
        )
        for i, row in found.scores.items()
    }
    return {i: ">".join(name for _, name in row) for i, row in ranked.items()}


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        *((f"Name,{header}{NUMBERS}", "--cells choices", NUMBERED) for header in [*RANK_HEADERS, "a,b,c"]),
        *(
            (
                f"Name,Choice 1,Choice 2,Choice 3{NUMBERS}",
                f"--columns Choice~1 Choice~2 Choice~3 {cells}",
                NUMBERED,
            )
            for cells in ("", "--cells ranks")
        ),
        (f"Name,Pref1,Pref2,Pref3{NUMBERS}", "--cells ranks", NUMBERED),
        ("Name,Choice 1,Choice 2\nAda,3,1.0\nBo,1,\n", "", {"Ada": "3>1", "Bo": "1"}),
        ("Name,Choice 1,Choice 2,Choice 3\nAda,3,0,0\nBo,1,2,0\n", "", {"Ada": "3", "Bo": "1>2"}),
        ("Name,Choice 1\nAl.,Art\nBo,Art\nAl,Band\n", "--keep-last", {"Al": "Band", "Bo": "Art"}),
        (f"Name,Pref1,Pref2{NAMES}", "", NAMED),
        (f"Name,Pref1,Pref2{NAMES}", "--columns Pref1 Pref2 --cells ranks", NAMED),
        (f"Name,Erstwunsch,Zweitwunsch{NAMES}", "--cells choices", NAMED),
        (f"Name,b,a{NAMES}", "--columns a b --cells ranks", {"Ada": "Loom>Kiln", "Bo": "Press>Loom"}),
        (GRID.format("1st", "Not interested"), "", {"Ada": "Hall>Park>Pool", "Bo": "Pool>Park"}),
        (GRID.format("1", "N/A"), "", {"Ada": "Hall>Park>Pool", "Bo": "Pool>Park"}),
        *(
            (f"Name,First choice,Second choice\nAda,Kiln,Loom\nBo,Kiln,{cell}\n", "", NAMED | {"Bo": "Kiln"})
            for cell in ("N/A", "-", "None", "No preference")
        ),
        *(
            (
                f"Name,First choice,Second choice\nAda,{a},{b}\nBo,{b},{a}\n",
                "",
                {"Ada": f"{a}>{b}", "Bo": f"{b}>{a}"},
            )
            for a, b in (("09:00", "10:00"), ("2027-01-05", "2027-01-06"))
        ),
        ('Name,Projects\nAda,"3,1"\nBo,"2,4"\n', "--cells ranks", {"Ada": "3>1", "Bo": "2>4"}),
        ("Name,Project\nAda,3D printing\nBo,Loom\n", "", {"Ada": "3D printing", "Bo": "Loom"}),
        *(
            (TWICE.format(*times), "--keep-last", {"Bo": "Band", **last})
            for *times, last in (
                ("2026-10-01 09:00", "2026-10-01 09:05", "2026-10-02 18:00", {"ann": "Chess"}),
                ("10/1/26 1:00 PM", "10/1/26 12:30 PM", "10/1/26 9:00 AM", {"Ann": "Art"}),
                ("10/1/26 1:00 PM", "10/1/26 9:00 AM", "10/1/26 12:30 PM", {"Ann": "Art"}),
                ("02.01.2026 09:00", "05.01.2026 09:00", "01.02.2026 09:00", {"ann": "Chess"}),
                ("01.02.2026 09:00", "15.01.2026 09:00", "02.01.2026 09:00", {"Ann": "Art"}),
                ("", "", "", {"ann": "Chess"}),
            )
        ),
        ("Name,Art,Band\nAda,9,?\nBo,7,2\nAda,3,8\n", "--keep-last", {"Ada": "Band>Art", "Bo": "Art>Band"}),
        ("ID,Email,Choice 1\n1,a@x,Art\n2,b@x,Art\n3,a@x,Band\n", "--keep-last", {"2": "Art", "3": "Band"}),
    ],
)
def test_a_table_gives_each_agents_ranking(text, options, expected):
    assert rankings(read(text, options)) == expected


@pytest.mark.parametrize(("cell", "score"), [("If need be", 0.5), ("Maybe", 0.5), ("N/A", 0)])
def test_an_odd_mark_keeps_its_alternative(cell, score):
    assert read(MARKS.format(cell)).scores == {"Ada": [1, 0, score], "Bo": [0, 1, 1]}


def test_an_alternative_that_everybody_declines_remains():
    assert read(GRID.format("N/A", "-")).names == ("Hall", "Park", "Pool")


def test_none_can_win_a_single_question_vote():
    assert read("Name,Logo\nAda,None\nBo,Red\nCy,N/A\n", decision="vote").names == ("None", "Red")


@pytest.mark.parametrize(
    "text",
    [
        "Name,Option 1,Option 2,Option 3\nAda,5,5,1\nBo,4,2,2\n",
        "Name,5th,7th,9th\nAda,5,3,1\nBo,4,2,9\n",
        "Name,a,b,c,d,e\nAda,1,1,2,3,3\nBo,1,2,2,2,3\n",
    ],
)
def test_plain_scores_need_no_option(text):
    assert read(text).scores["Ada"] == [float(cell) for cell in text.split("\n")[1].split(",")[1:]]


def test_doubtful_choices_get_a_notice():
    notes = "\n".join(load("Name,Choice 1,Choice 2\nAda,1,2\nBo,3,about 2\nCy,,\n").notes)
    assert 'choices too: "about 2"' in notes
    assert "indifferent (line 4)" in notes


def test_the_first_notice_says_how_the_file_was_read():
    assert load(RANKS.format("1,1,3"), "--cells ranks").notes[0] == (
        "t.csv: 3 agents and 3 alternatives; the numbers for Park, Pool, Hall are ranks, so 1 is best; "
        'the first agent is "Ada", the last "Cy"'
    )


@pytest.mark.parametrize(
    ("text", "options", "message"),
    [
        *((f"Name,{header}{NUMBERS}", "", 'line 2: got "3" in .*--cells choices') for header in RANK_HEADERS),
        *(
            (RANKS.format(row), "", 'Ada has 1 for "Park".*--cells ranks')
            for row in ("1,1,3", "1,2,33", "2,3,")
        ),
        (MARKS.format("after 5"), "", 'line 2: got "after 5" in column "Wed".*--columns'),
        (MARKS.format("1"), "", 'line 2: got "1" in column "Wed"'),
        (GRID.format("1st", "meh"), "", r'line 3: got "meh" in column "Rank \[Hall\]"'),
        (GRID.format("", "meh"), "", 'line 3: got "meh"'),
        ("Name,Q [a],Q [b],Q [c]\nAda,5,3,\nBo,4,7,meh\n", "", 'line 3: got "meh"'),
        ('Name,Projects\nAda,"3,1"\nBo,"1,2"\n', "", 'line 2: got "3,1".*--cells choices'),
        ('Name,Tick\nAda,"Art, Band"\nBo,Art;Chess\n', "--cells scores", 'line 2: got "Art, Band"'),
        (f"Name,Option 1,Option 2{NAMES}", "", "--cells choices"),
        (TWICE.format("", "", ""), "", "as in line 2.*--keep-last"),
        (TWICE.format("1/2/26", "1/1/26", "2/1/26"), "--keep-last", "lines 2 and 4.*day and month"),
        ("Name,Email,Choice 1\nAl,a@x,Art\nAl,b@x,Band\n", "--keep-last", "different email addresses"),
        ("Class,Choice 1\n7a,Art\n7a,Band\n", "--keep-last", "no column that names people"),
        (CHOICES.replace("Chess", '"#REF!"'), "", 'line 3: got "#REF!"'),
        (CHOICES, "--capacity Chesss=2", "did you mean Chess"),
        (CHOICES, "--capacity Chess=-1", "N >= 0"),
    ],
)
def test_an_ambiguous_table_is_refused_with_the_cell_and_the_remedy(text, options, message):
    with pytest.raises(UserError, match=message):
        load(text, options)


@pytest.mark.parametrize(
    ("table", "options", "expected"),
    [
        ("Project,Places\nart,2\nBand,1\nChess,0\nCobol,2\nTotal,5\n", "", [2, 1, 0, 2]),
        ("Teacher;Max. students;Course\nX;2;Art\nY;1;Band\n", "--capacity 3 --capacity Art=1", [1, 1, 3]),
        ("", "--capacity Cobol=2", [1, 1, 1, 2]),
        ("", "--capacity Chess=0", [2, 2, 0]),
    ],
)
def test_capacities_come_from_tables_and_options(table, options, expected):
    Path("places.csv").write_text(table, "utf-8")
    environment = load(CHOICES, options + " --capacity places.csv" * bool(table)).spec.environment
    assert environment.items == ("Art", "Band", "Chess", "Cobol")[: len(expected)]
    assert environment.capacities == expected


@pytest.mark.parametrize(
    ("table", "message"),
    [
        ("Project,Places\nArt,2\nBand,1\nChes,1\n", r'no row for "Chess" \(did you mean Ches'),
        ("Project,Places\nArt,2\nBand,\n", 'line 3: got "" for "Band"'),
        ("Project,Places\nArt,2\nart,1\n", "line 3.*a different item"),
        ("Project,Min,Most\nArt,1,2\n", 'one column "Places"'),
        ("Art,2\nBand,2\n", "a header"),
    ],
)
def test_a_faulty_table_of_capacities_is_refused(table, message):
    Path("places.csv").write_text(table, "utf-8")
    with pytest.raises(UserError, match=message):
        load(CHOICES, "--capacity places.csv")


@pytest.mark.extended("takes over a quarter of a second")
def test_nobody_gets_a_closed_item(capsys):
    parse(CHOICES)
    options = "--capacity 2 --capacity Chess=0 --json --out=run --set=mechanism.rounds=100"
    assert main(["decide", "assign", "t.csv", *options.split()]) == 0
    assert sorted(json.loads(capsys.readouterr().out)["drawn_names"].values()) == [
        "Art",
        "Art",
        "Band",
        "Band",
    ]
    assert main(["check", "run"]) == 0


def test_too_many_alternatives_are_refused_before_scoring(capsys):
    Path("wide.soi").write_text("# NUMBER ALTERNATIVES: 100000\n5000: 1,2\n", "utf-8")
    assert main(["decide", "vote", "wide.soi"]) == 2
    assert "has 100000 alternatives; expected at least 2 and at most 1024" in capsys.readouterr().err.replace(
        ",", ""
    )
