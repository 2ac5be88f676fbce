"""Test that each filled row of a vote is counted once or refused, and that the report says so."""

import json
import shlex
from pathlib import Path

import pandas as pd
import pytest

import vicinal
from tests.mechanisms.apex.test_forms import PARSER, QUALTRICS
from vicinal._cli import decide_command
from vicinal._cli.entry_point import main
from vicinal.errors import UserError
from vicinal.topologies import load_scenario


def load(text, options="", decision="vote"):
    Path("t.csv").write_text(text, "utf-8")
    arguments = PARSER.parse_args([decision, "t.csv", "--rule", "total", *shlex.split(options)])
    return decide_command.build_scenario(arguments)


def tally(text, options=""):
    environment = load(text, options).resolved()["environment"]
    totals = map(sum, zip(*environment["scores"].values(), strict=True))
    return dict(zip(environment["alternatives"], totals, strict=True))


def suggested_options(text, options=""):
    (note,) = (note for note in load(text, options).notes if "to keep this reading: " in note)
    return note.partition("reading: ")[2]


CHOICES = "Lake,Hill,Town\nHill,Lake,Town\nLake,Town,Hill\nHill,Town,Lake\nLake,Hill,Town\n"


@pytest.mark.parametrize(
    ("text", "options"),
    [
        (CHOICES, ""),
        (CHOICES, "--cells choices"),
        (CHOICES, "--columns Lake Hill Town --cells choices"),
        (CHOICES, "--names none --columns Lake Hill Town --cells choices"),
        ("Ada,Lake,Zoo\nBen,Hill,Lake\nCem,Lake,Hill\n", "--names Ada --columns Lake Zoo --cells choices"),
        ("Lake,Hill\nHill,Town\nTown,Zoo\n", ""),
        ("101,Lake\n102,Lake\n103,Hill\n104,Hill\n", "--cells choices"),
        ("Ada,Lake\nBen,Hill\nCem,lake\n", ""),
        ("Ada;Lake,Hill\nBen;Hill,Lake\nCem;Hill,Lake\n", "--cells ranks"),
        ("2,1,3\n3,1,2\n1,2,3\n", "--cells ranks"),
        ("1,2,3\n3,1,2\n1,3,2\n", "--cells choices"),
        ("Ada,1,2,3\nBen,3,1,2\nCem,1,3,2\n", "--cells ranks"),
        ("Ada,9,2,5\nBen,3,4,0\nCem,1,7,7\n", ""),
        ("Ada,2nd,1st\nBen,1st,2nd\nCem,1st,2nd\n", ""),
        ("Ada,Yes,No\nBen,No,Yes\nCem,Yes,Yes\n", ""),
        ("Ada,Ja,Nein\nBen,Nein,Ja\nCem,Ja,Ja\n", "--cells Ja=1"),
    ],
)
def test_a_ballot_never_serves_as_the_header(text, options):
    with pytest.raises(UserError, match=r"in the header; expected a line above the first response"):
        load(text, options)


def test_with_the_advised_header_all_ballots_count():
    assert tally("Choice 1,Choice 2,Choice 3\n" + CHOICES) == {"Lake": 3.5, "Hill": 3, "Town": 1}


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        ("Name,1,2,3\nAda,2,1,3\nBen,3,1,2\n", "--cells ranks", {"1": 0.5, "2": 2, "3": 0.5}),
        ("Who,1,2,3\nAda,2,1,3\nBen,3,1,2\n", "--cells ranks", {"1": 0.5, "2": 2, "3": 0.5}),
        ("Desk,1,2,3\nA,2,1,3\nB,3,1,2\n", "--names Desk --cells ranks", {"1": 0.5, "2": 2, "3": 0.5}),
        (",1,2\nAda,5,1\nBen,2,2\n", "--cells scores", {"1": 7, "2": 3}),
        ("2027,2028\n5,1\n2,2\n", "", {"2027": 7, "2028": 3}),
        ("0,1\n0.5,1.5\n0.25,2\n", "", {"0": 0.75, "1": 3.5}),
        ("Choice 1,Choice 2\nLake,Hill\nChoice 1,Choice 2\nLake,Hill\n", "", {"Lake": 2, "Hill": 0}),
    ],
)
def test_headings_that_are_numbers_or_are_repeated_stay_headings(text, options, expected):
    assert tally(text, options) == expected


RANKED = "\nv1,Lake,Hill,Town\nv2,Lake,Hill,Zoo\nv3,Lake,Town,Hill\n"


@pytest.mark.parametrize(
    ("headings", "wrong"),
    [
        ("Frist choice,Second choice,Third choice", 0),
        ("Favourite,Second choice,Third choice", 0),
        ("First choice,Runner-up,Third choice", 1),
        ("First choice,Second choice,Thrid choice", 2),
        ("Choice 1,Choice 2,Choise 3", 2),
        ("Pref1,Pref2,Perf3", 2),
        ("Erstwunsch,Zweitwunsch,Drittwunsh", 2),
    ],
)
def test_a_misspelt_heading_of_a_rank_is_named(headings, wrong):
    text = f"Name,{headings}{RANKED}"
    columns = shlex.join(["--columns", *headings.split(",")])
    with pytest.raises(
        UserError, match=f'choice {wrong + 1}, which may be under "{headings.split(",")[wrong]}"'
    ):
        load(text)
    assert tally(text, f"{columns} --cells choices") == tally(f"Name,Pref1,Pref2,Pref3{RANKED}")


def test_a_second_choice_needs_a_first_but_a_question_may_mention_a_number():
    rows = "\nAda,Lake,Hill\nBen,Lake,Town\n"
    with pytest.raises(UserError, match='choice 1, which may be under "Favourite"'):
        load(f"Name,Favourite,Second choice{rows}")
    assert tally(f"Name,Home,Week 2 choice{rows}") == {"Hill": 1, "Town": 1}


@pytest.mark.parametrize("heading", ["Last year's trip", "Worst choice"])
def test_another_question_with_the_same_answers_is_not_used(heading):
    loaded = load(f"Name,First choice,Second choice,{heading}{RANKED}")
    assert loaded.readings == (f't.csv: 3 rows read, 3 counted; columns not used: "{heading}"',)


def form(heading, names, addresses="abcbb", address_heading="Email"):
    choices = ["Lake", "Lake", "Lake", "Hill", "Hill"]
    addresses = [f"{x}@example.org" if len(x) == 1 else x for x in addresses]
    rows = map(",".join, zip(names, addresses, choices, strict=True))
    return "\n".join([f"{heading},{address_heading},First choice", *rows])


@pytest.mark.parametrize("address_heading", ["Email", "E-Mail-Adresse", "Adresse e-mail"])
@pytest.mark.parametrize(
    "addresses", ["abcbB", ["anonymous", "b", "anonymous", "b", "b"], ["", "b", "", "b", "b"]]
)
def test_an_address_votes_once_although_the_form_numbers_its_responses(addresses, address_heading):
    text = form("ID", "12345", addresses, address_heading)
    with pytest.raises(
        UserError, match=r'line 5: got the address "b@example.org", as in line 3.*--keep-last'
    ):
        load(text)
    assert tally(text, "--keep-last") == {"Lake": 2, "Hill": 1}


@pytest.mark.parametrize("options", ["", "--keep-last"])
@pytest.mark.parametrize("heading", ["Name", "Member no."])
def test_an_address_with_several_names_is_one_person_or_several(heading, options):
    text = form(heading, "VWXYZ")
    with pytest.raises(UserError, match="the same name in both rows") as refusal:
        load(text, options)
    advice = str(refusal.value).partition("two people, give ")[2].partition(", or")[0]
    assert tally(text, f"{options} {advice}") == {"Lake": 3, "Hill": 2}
    assert tally(text.replace("Email", "Contact email"), options) == {"Lake": 3, "Hill": 2}
    assert tally(form(heading, "VWXWW"), "--keep-last") == {"Lake": 2, "Hill": 1}


def test_the_suggested_options_let_no_address_vote_twice_later():
    options = suggested_options(form("ID", "12345", "abcde"))
    with pytest.raises(UserError, match="got the address"):
        load(form("ID", "12345"), options)


def test_a_member_votes_once_although_the_form_numbers_its_responses():
    text = form("ID", "12345", ["71", "72", "73", "72", "72"], "Member no.")
    with pytest.raises(UserError, match=r'"72" in column "Member no.".*--keep-last'):
        load(text)
    assert tally(text, "--keep-last") == {"Lake": 2, "Hill": 1}


def test_anonymous_people_are_never_merged():
    for options in ("", "--keep-last"):
        with pytest.raises(UserError, match="a different name in every row") as refusal:
            load("Name,Choice 1\nAnonymous,Lake\nAda,Hill\nAnonymous,Hill\n", options)
        assert "--keep-last" not in str(refusal.value)


COUNTED = "\n40,Lake,Hill\n3,Hill,Lake\n3,Hill,Town\n0,Town,Lake\n"
WEIGHED = {"Lake": 41.5, "Hill": 26, "Town": 1.5}


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        (f"Count,First choice,Second choice{COUNTED}", "", WEIGHED),
        (f"Number of voters,Best,Next{COUNTED}", "--columns Best Next --cells choices", WEIGHED),
        (f"Votes,Best,Next{COUNTED}", "--cells choices", WEIGHED),
        ("Lake,Hill,Ballots\n5,0,4\n1,7,2\n", "", {"Lake": 22, "Hill": 14}),
        ("Count,Mon,Tue\n4,OK,\n2,OK,OK\n", "", {"Mon": 6, "Tue": 2}),
        ("Choice,Votes\nLake,4\nHill,2\n", "", {"Lake": 4, "Hill": 2}),
    ],
)
def test_a_column_of_counts_weighs_the_ballots(text, options, expected):
    assert tally(text, options) == expected
    assert tally(text, suggested_options(text, options)) == expected


def test_counts_beside_names_may_be_another_question():
    text = "Name,Count,First choice\nAda,4,Lake\nBen,1,Hill\nCem,2,Hill\n"
    with pytest.raises(UserError, match=r'"Count" may say how many.*--names none if it does.*"Note"'):
        load(text)
    assert tally(text, "--names none") == {"Lake": 4, "Hill": 3}
    assert tally(text.replace("Count", "Note")) == tally(text, "--names Name") == {"Lake": 1, "Hill": 2}


def test_only_a_plain_heading_makes_numbers_counts():
    with pytest.raises(UserError, match=r'"Weight" may say how many.*the heading "Count" if it does'):
        load(f"Weight,First choice,Second choice{COUNTED}")
    assert load("Membership,Choice 1\n40,Lake\n3,Hill\n").agents == ("3", "40")


@pytest.mark.parametrize(
    ("count", "message"), [("2.5", "a whole"), ("", "a whole"), ("999999999", "at most")]
)
def test_a_wrong_count_is_refused(count, message):
    with pytest.raises(UserError, match=message):
        load(f"Count,Choice 1\n3,Lake\n{count},Hill\n")


def test_a_last_count_may_be_the_total():
    with pytest.raises(UserError, match=r"line 4 can count empty ballots, or sum up.*move it up"):
        load("Count,Choice 1\n3,Lake\n2,Hill\n5,\n")
    assert len(load("Count,Choice 1\n5,\n3,Lake\n2,Hill\n").agents) == 10


def test_undervotes_and_overvotes_are_empty_cells():
    text = "Ballot,1st Choice,2nd Choice\n1,Lake,undervote\n2,Undervote,undervote\n3,overvote,Hill\n4,Lake,\n"
    assert tally(text) == {"Lake": 2.5, "Hill": 1.5}


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("Email,Choice 1,Choice 2,Guests\n,Lake,Hill,\na@x,Hill,Lake,2\nb@x,Lake,Hill,0\n", ""),
        ("Choice 1,Guests\nNo,\nYes,2\nNo,2\n", ""),
        ("Lake,Hill\nAverage,Good\nGood,Good\nAverage,Average\n", "--cells Good=2,Average=1"),
    ],
    ids=["units", "second header", "summary"],
)
def test_a_first_or_last_ballot_is_taken_for_nothing_else(text, options):
    assert len(load(text, options).agents) == 3


@pytest.mark.parametrize("text", ["Name,Where?\nAda,Lake\nBen,#REF!\n", "Name,Mon,Tue\nAda,x,\nBen,#N/A,x\n"])
def test_a_spreadsheets_error_is_no_answer(text):
    with pytest.raises(UserError, match=r"line 3: .*#"):
        load(text)


FORM = "Timestamp,Name,Choice 1,Why\n9:00,Ada,Lake,#1\n9:01,Ben,Lake,\n9:02,Ben,Hill,\n9:03,Cem,Hill,\n"


@pytest.mark.parametrize(
    ("text", "options", "line"),
    [
        ("Choice 1,Choice 2\nLake,Hill\nHill,Lake\n", "", "2 rows read, 2 counted; columns not used: none"),
        (
            FORM,
            "--keep-last --names Name --columns 'Choice 1' --cells choices",
            '4 rows read, 3 counted; columns not used: "Timestamp", "Why"',
        ),
        (",Mon,Tue\nAda,OK,\nBen,OK,OK\nCount,2,1\n", "", "3 rows read, 2 counted; columns not used: none"),
        (
            f"Count,Choice 1,Choice 2{COUNTED}",
            "",
            '4 rows read, 4 counted as 46 ballots by column "Count"; columns not used: none',
        ),
        (QUALTRICS, "", '2 rows read, 2 counted; columns not used: "Response ID", "Start Date", "Progress"'),
    ],
    ids=["plain", "stated", "poll", "counts", "Qualtrics"],
)
def test_one_line_accounts_for_the_rows_and_columns(text, options, line):
    assert load(text, options).readings == (f"t.csv: {line}",)


@pytest.mark.extended("takes over a quarter of a second")
def test_the_report_has_that_line(capsys):
    Path("t.csv").write_text(FORM)
    line = '4 rows read, 3 counted; columns not used: "Timestamp", "Why"'
    assert main(["decide", "vote", "t.csv", "--rule", "total", "--keep-last", "--out", "run"]) == 0
    for report in (capsys.readouterr().out, vicinal.open_run("run").report()):
        assert line in " ".join(report.split())


def test_a_scenario_counts_the_ballots_of_its_file_too():
    Path("t.csv").write_text("Count,Lake,Hill\n2,5,0\n1,0,7\n")
    scenario = {
        "topology": {"generator": "ring", "agents": 3},
        "environment": {"kind": "alternatives", "file": "t.csv"},
        "mechanism": {"name": "apex-voting"},
    }
    Path("vote.json").write_text(json.dumps(scenario))
    loaded = load_scenario("vote.json")
    assert [private["scores"] for private in loaded.private.values()] == [[5, 0], [5, 0], [0, 7]]
    assert loaded.readings[0].startswith("t.csv: 2 rows read, 2 counted as 3 ballots")


@pytest.mark.extended("writes a workbook")
def test_the_option_sheet_also_names_the_table_of_capacities():
    wishes = pd.DataFrame({"Name": ["Ada", "Ben"], "Choice 1": ["Lake", "Hill"]})
    with pd.ExcelWriter("trip.xlsx") as book:
        wishes.to_excel(book, sheet_name="Wishes", index=False)
        pd.DataFrame({"Item": ["Lake", "Hill"], "Places": [1, 2]}).to_excel(
            book, sheet_name="Room", index=False
        )
    text = wishes.to_csv(index=False)
    with pytest.raises(UserError, match="the name of one as --sheet"):
        load(text, "--capacity trip.xlsx", "assign")
    assert load(text, "--capacity trip.xlsx --sheet Room", "assign").spec.environment.capacities == [2, 1]
    arguments = PARSER.parse_args(
        shlex.split("assign trip.xlsx --capacity trip.xlsx --sheet Wishes --sheet Room")
    )
    assert decide_command.build_scenario(arguments).spec.environment.capacities == [2, 1]


NUMBERED = ",First choice\n1,Lake\n2,Lake\n3,Lake\n4,Hill\n6,Hill\n"


@pytest.mark.parametrize(
    ("text", "options"),
    [
        (f"Count{NUMBERED}", ""),
        (f"Voters{NUMBERED}", ""),
        ("Voters,Lake,Hill\n101,5,0\n102,5,0\n204,0,5\n", ""),
        ("Mon,Tue,Count\nx,,1\nx,x,2\n,x,1\n", ""),
        ("Mon,Tue,Votes\n1,0,1\n1,1,2\n0,1,1\n", ""),
        ("Duke,Earl,Count\n1,2,3\n2,3,1\n3,1,2\n", "--cells ranks"),
        ("Duke,Count,Earl\n9,5,2\n2,4,7\n", ""),
    ],
)
def test_numbers_of_voters_sums_of_rows_and_scores_weigh_no_ballot_unasked(text, options):
    with pytest.raises(UserError, match="may say how many people"):
        load(text, options)


def test_running_numbers_count_ballots_only_on_request():
    assert tally(f"Note{NUMBERED}") == tally(f"N{NUMBERED}") == {"Lake": 3, "Hill": 2}
    assert tally(f"Count{NUMBERED}", "--names none") == {"Lake": 6, "Hill": 10}


@pytest.mark.parametrize("heading", ["Number", "People", "How many"])
def test_a_tally_under_another_heading_is_not_taken_for_members(heading):
    with pytest.raises(UserError, match='the heading "Count" if it does'):
        load(f"{heading},Choice 1\n40,Lake\n3,Hill\n2,Hill\n")
    assert tally("Number,Choice 1\n3,Hill\n40,Lake\n2,Hill\n") == {"Lake": 1, "Hill": 2}


def test_an_alternative_called_count_is_not_dropped():
    text = "Name,Duke,Earl,Count\nAda,1,2,5\nBen,2,3,4\n"
    with pytest.raises(UserError, match="may be an alternative; expected --columns"):
        load(text, "--names Name --cells scores")
    assert tally(text, "--names Name --columns Duke Earl Count --cells scores")["Count"] == 9


@pytest.mark.parametrize("headings", ["ID,Household ID", "Voter ID,Household ID", "Student ID,Member no."])
def test_people_with_their_own_ids_may_share_another(headings):
    assert tally(f"{headings},Choice 1\n1,7,Lake\n2,7,Lake\n3,9,Hill\n") == {"Lake": 2, "Hill": 1}


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        ("X,Y,Z\nx,,x\n,x,x\nx,,\n", "", {"X": 2, "Y": 1, "Z": 2}),
        ("Bench,M,N\nA,y,n\nB,y,y\n", "", {"M": 2, "N": 1}),
        ("Bench,Lake,Hill\nA,Lake,\nB,,Hill\nC,Lake,\n", "--cells Lake=1,Hill=1", {"Lake": 2, "Hill": 1}),
        ("Pupil,1,2\nAda,2,1\nBen,2,1\n", "--cells ranks", {"1": 0, "2": 2}),
        ("Tenant,12,7\nAda,50,10\nBen,20,30\n", "", {"12": 70, "7": 40}),
    ],
)
def test_alternatives_may_be_spelt_like_answers(text, options, expected):
    assert tally(text, options) == expected
