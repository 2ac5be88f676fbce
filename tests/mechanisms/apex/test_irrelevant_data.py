"""Test that irrelevant columns, rows and titles do not change how `vicinal decide` reads a poll."""

import csv
import io
import random
import shlex
from dataclasses import dataclass, field

import pytest

from tests.mechanisms.apex.test_forms import PARSER, QUALTRICS
from tests.mechanisms.apex.test_polls import DOODLE, FRAMADATE
from vicinal.interface.errors import Invalid
from vicinal.mechanisms.apex._scenario.preferences import read_preferences

PEOPLE = ["Ada", "Ben", "Cem", "Dora", "Emil", "Fay", "Gus"]
PLACES = ["Lake", "Hill", "Zoo", "Park"]
# For each kind of poll: the heading above the names, the option --cells, and the score of each cell.
POLLS = {
    "marks": ("Name", "scores", {"Yes": 1, "Maybe": 0.5, "No": 0}),
    "doodle": ("", "OK=1,(OK)=0.5", {"OK": 1, "(OK)": 0.5, "": 0}),
    "german": ("", "Ja=1,Vielleicht=0.5", {"Ja": 1, "Vielleicht": 0.5, "Nein": 0}),
    "numbers": ("Name", "2=1,1=0.5,0=0", {"2": 1, "1": 0.5, "0": 0}),
    "scores": ("Name", "scores", {str(score): score for score in range(11)}),
    "ranks": ("Name", "ranks", None),
    "choices": ("Name", "choices", None),
}
TITLES = [[["Summer outing"], []], [["Organiser", "Ida"], []], [["Responses", "7"], []]]
REMARKS = {
    "Email": [f"p{k}@example.org" for k in range(7)],
    "Age": ["34", "51", "29"],
    "Comments": ["", "No", "2 kids, 1 dog", "", "OK", "yes please"],
}
# Only the user can know that these are not the question, so they need --columns.
QUESTIONS = {
    "I agree": ["Yes"],
    "Shares": ["12", "7", "30"],
    "Meal: first choice": ["Soup", "Fish"],
    "Total": ["3", "2", "4"],
}
# These look like names or like a header, so they need --names too.
RIVAL_NAMES = {"Name of your dog": ["Rex", "", "Rex"], "Agent": ["x", "y"], "Skill": ["Average"]}
RIVAL_TITLES = [[["Options", *PLACES, "and more"]], [["Lake or Hill, Zoo or Park?", "7"]]]


@dataclass
class Poll:
    rows: list
    asked: list
    truth: dict
    titles: list = field(default_factory=list)
    footer: list = field(default_factory=list)

    def add_column(self, heading, cells, position):
        for k, row in enumerate(self.rows):
            row.insert(position, cells[(k - 1) % len(cells)] if k else heading)

    def text(self, separator):
        out = io.StringIO()
        csv.writer(out, delimiter=separator).writerows([*self.titles, *self.rows, *self.footer])
        return out.getvalue()


def draw_poll(kind, rng):
    heading, _, marks = POLLS[kind]
    asked = [f"Choice {k}" for k in (1, 2, 3, 4)] if kind == "choices" else PLACES
    poll = Poll([[heading, *asked]], asked, {})
    for person in PEOPLE:
        if marks:
            cells = rng.choices(list(marks), k=4)
            poll.truth[person] = {place: marks[cell] for place, cell in zip(PLACES, cells, strict=True)}
        else:
            order = rng.sample(PLACES, 4)
            cells = order if kind == "choices" else [str(order.index(place) + 1) for place in PLACES]
            poll.truth[person] = {place: pytest.approx(1 - k / 3) for k, place in enumerate(order)}
        poll.rows.append([person, *cells])
    return poll


def add_footer(poll, kind, rng):
    if kind == "scores" and rng.random() < 0.5:
        sums = {place: sum(row[place] for row in poll.truth.values()) for place in PLACES}
        label = {"Name": rng.choice(["Total", "Total points"])}
        poll.footer.append([(sums | label).get(heading, "") for heading in poll.rows[0]])
    if rng.random() < 0.5:
        poll.footer += [[], ["This poll was exported on 1 February 2027"]]


def read(folder, text, options=""):
    path, notes = folder / "t.csv", []
    path.write_text(text, "utf-8")
    found = read_preferences(path, PARSER.parse_args(["vote", str(path), *shlex.split(options)]), notes)
    return {i: dict(zip(found.names, row, strict=True)) for i, row in found.scores.items()}, notes


def suggested_options(notes):
    return next(note for note in notes if "to keep this reading: " in note).partition("reading: ")[2]


@pytest.mark.extended(but=["numbers"])
@pytest.mark.parametrize("kind", POLLS)
def test_irrelevant_columns_rows_and_titles_change_nothing(kind, tmp_path):
    for seed in range(15):
        rng = random.Random(f"{kind} {seed}")
        poll = draw_poll(kind, rng)
        options = f"--cells {shlex.quote(POLLS[kind][1])}"
        added = rng.sample(sorted(REMARKS | QUESTIONS), 2)
        for heading in added:
            poll.add_column(heading, (REMARKS | QUESTIONS)[heading], len(poll.rows[0]))
        if POLLS[kind][0] and rng.random() < 0.5:
            poll.add_column("Member", ["Yes", "No"], 0)
        if QUESTIONS.keys() & added:
            options += f" --columns {shlex.join(poll.asked)}"
        poll.titles = rng.choice([[], *TITLES])
        add_footer(poll, kind, rng)
        text = poll.text(rng.choice(",;"))
        scores, notes = read(tmp_path, text, options)
        assert scores == poll.truth, text
        assert read(tmp_path, text, suggested_options(notes))[0] == poll.truth, text


@pytest.mark.extended(but=["doodle"])
@pytest.mark.parametrize("kind", POLLS)
def test_with_all_options_even_misleading_data_changes_nothing(kind, tmp_path):
    others = REMARKS | QUESTIONS | RIVAL_NAMES
    for seed in range(15):
        rng = random.Random(f"{kind} {seed}")
        poll = draw_poll(kind, rng)
        poll.rows[0][0] = "Who"
        for heading in rng.sample(sorted(others), 4):
            poll.add_column(heading, others[heading], rng.randrange(len(poll.rows[0]) + 1))
        poll.titles = rng.choice([*TITLES, *RIVAL_TITLES])
        options = shlex.join(["--names", "Who", "--columns", *poll.asked, "--cells", POLLS[kind][1]])
        scores, notes = read(tmp_path, poll.text(","), options)
        assert scores == poll.truth, poll.text(",")
        assert "to keep this reading" not in " ".join(notes)


@pytest.mark.parametrize(
    ("text", "options"),
    [
        (DOODLE.format("1,0,2"), ""),
        (FRAMADATE.format("Yes,No,Under reserve", "No,Unknown,Yes"), ""),
        (QUALTRICS, ""),
        ("First name,Last name,-5 °C,$(it's) warm\nAnn,Lee,5,0\nAnn,Roy,0,4\n", ""),
        ("Timestamp,Where?\n9:00,Lake\n9:01,Hill\n9:02,Lake\n9:03,\n", ""),
        ("ID,Email,Choice 1\n1,a@x,Art\n2,b@x,Art\n3,a@x,Band\n", "--keep-last"),
    ],
)
def test_the_suggested_options_give_the_same_reading(text, options, tmp_path):
    scores, notes = read(tmp_path, text, options)
    assert read(tmp_path, text, f"{options} {suggested_options(notes)}")[0] == scores


@pytest.mark.parametrize(
    ("text", "options", "voters"),
    [
        (",Mon,Tue\nAda,2,1\nBen,0,2\nCem,2,0\n", "--cells 2=1,1=0.5", "Ada Ben Cem"),
        (",Mon,Tue\nAda,2,1\nBen,0,2\nCount,2,3\n", "--cells 2=1,1=0.5", "Ada Ben"),
        (",Mon,Tue\nAda,2,1\nBen,0,2\nCount,1,1\n", "--cells 2=1,1=0.5", "Ada Ben"),
        (",Mon,Tue\nAda,1,2\nBen,1,1\nCem,2,2\nCount,2,1\n", "--cells 1=1,2=0", "Ada Ben Cem"),
        (",Mon,Tue\nAda,1,2\nBen,2,3\nCem,1,1\nCount,3,2\n", "--cells 1=1,2=0.5,3=0", "Ada Ben Cem"),
        ("Name,Mon,Tue\nAda,1,0\nBen,0,1\nCem,1,1\n", "--cells scores", "Ada Ben Cem"),
        ("Name,Mon,Tue\nAda,1,2\nBen,2,3\nTotal points,3,5\n", "--cells scores", "Ada Ben"),
        ("Name,Mon,Tue\nAda,Yes,No\nBen,Yes,Yes\nTotal points,2,1\n", "", "Ada Ben"),
        ("Name,Choice 1,Choice 2\nAda,Art,Band\nBen,Band,Art\n,,\nCem,,\n", "", "Ada Ben Cem"),
        (",Mon,Tue\nAda,2,0\nBen,1,1\nCount,2,1\n", "--cells 2=1,1=0.5", "Ada Ben"),
        (",Mon,Tue,Guests\nAda,OK,,3\nBen,OK,OK,0\nCem,,(OK),1\nCount,2,1,\n", "--cells OK=1", "Ada Ben Cem"),
        ("Student,Name,Mon,Tue\ns1,Al,5,0\ns2,Al,0,4\n", "", "s1 s2"),
        (",Mon,Tue\nAda,OK,\nBen,,OK\nSuma,,OK\n", "", "Ada Ben Suma"),
        (",Mon,Tue,Comment\nAda,maybe,0,\nBen,1,1,\nCem,0,1,late\n", "--cells 1=1,maybe=0.5", "Ada Ben Cem"),
        (",Mon,Tue,Comment\nAda,OK,,\nBen,,OK,\nSuma,,OK,after 5 pm\n", "", "Ada Ben Suma"),
        (",Mon,Tue\nAda,1,1\nBen,0,1\nCount,0,0\n", "--cells 2=1,1=0.5,0=0", "Ada Ben"),
        (",Mon,Tue,Comment\nAda,1,,\nBen,,1,\nCem,1,,only Monday\n", "--cells 1=1", "Ada Ben Cem"),
        (",Mon,Tue\nAda,OK,\nSuma,OK,OK\nTotal,2,1\nMean,1,0.5\n", "", "Ada Suma"),
    ],
)
def test_a_last_row_is_left_out_only_on_evidence(text, options, voters, tmp_path):
    assert " ".join(read(tmp_path, text, options)[0]) == voters


@pytest.mark.parametrize(("last_row", "voters"), [("2027-01-06,,", 2), ("Mean,5,3", 1)])
def test_a_qualtrics_export_may_end_with_an_empty_response_or_a_summary(last_row, voters, tmp_path):
    ids = ",".join(f'"{{""ImportId"":""{name}""}}"' for name in ("startDate", "QID1_1", "QID1_2"))
    text = f"StartDate,Q1_1,Q1_2\nStart Date,Rate - Lake,Rate - Hill\n{ids}\n2027-01-05,5,3\n{last_row}\n"
    assert len(read(tmp_path, text)[0]) == voters


def test_the_numbers_of_students_who_answer_twice_are_no_categories(tmp_path):
    text = "Student,Name,Lake,Hill\n11,Ann,5,0\n12,Ben,0,3\n11,Ann B.,0,4\n12,Ben,0,5\n"
    scores = read(tmp_path, text, "--keep-last --columns Lake Hill")[0]
    assert scores == {"11": {"Lake": 0, "Hill": 4}, "12": {"Lake": 0, "Hill": 5}}


def test_an_empty_line_may_divide_the_header_of_an_export(tmp_path):
    scores = read(tmp_path, ",Mon,\n,,\n,9:00,10:00\nAda,OK,\nBen,,OK\n")[0]
    assert scores["Ada"] == {"Mon 9:00": 1, "Mon 10:00": 0}


def test_an_export_with_a_labelled_row_of_counts_keeps_all_its_dates(tmp_path):
    text = ",Mon,Tue,Wed\nAda,Yes,No,Under reserve\nBen,No,Yes,Under reserve\nTotal yes,1,1,0\n"
    scores = read(tmp_path, text)[0]
    assert scores == {"Ada": {"Mon": 1, "Tue": 0, "Wed": 0.5}, "Ben": {"Mon": 0, "Tue": 1, "Wed": 0.5}}


def test_the_last_answer_in_a_qualtrics_export_may_be_average(tmp_path):
    ids = ",".join(f'"{{""ImportId"":""{name}""}}"' for name in ("startDate", "QID1_1", "QID1_2"))
    rows = "2027-01-05,Good,Average\n2027-01-06,Average,Good\n"
    text = f"StartDate,Q1_1,Q1_2\nStart Date,Rate - Lake,Rate - Hill\n{ids}\n{rows}"
    assert len(read(tmp_path, text, "--cells Good=2,Average=1")[0]) == 2


def test_a_column_of_mostly_zeros_is_an_alternative_only_if_the_options_say_so(tmp_path):
    text = "Name,Lake,Hill,Guests\nAda,2,1,0\nBen,1,2,0\nCem,0,1,1\n"
    scores, notes = read(tmp_path, text, "--cells 2=1,1=0.5")
    assert list(scores["Ada"]) == ["Hill", "Lake"]
    assert '"Guests" is not read, although it holds some marks; if it is an alternative' in notes[-2]
    for options in ("--cells 2=1,1=0.5,0=0", "--cells 2=1,1=0.5 --columns Lake Hill Guests"):
        assert list(read(tmp_path, text, options)[0]["Ada"]) == ["Guests", "Hill", "Lake"]


SCORES = "Name,Tea,Gin,Ale\nA,5,1,0\nB,4,2,0\nC,0,2,3\nD,0,3,1\n"
SMALL_SCORES = "Name,Tea,Gin,Ale\nA,0.02,0.05,0.01\nB,0.04,0.01,0.03\nC,0.01,0.02,0.06\n"


@pytest.mark.parametrize(
    ("above", "last", "options", "other"),
    [
        (SCORES, "Points,9,8,4\n", "", "the sums"),
        (SCORES, "Moyenne,2.25,2,1\n", "", "the means"),
        (SCORES, "Moyenne,2.3,2,1\n", "", "the means"),
        (SCORES + "E,1,1,1\nF,0,0,0\n", "Moyenne,1.66,1.5,0.8333333135\n", "", "the means"),
        (SMALL_SCORES, "Moyenne,0.023,0.02667,0.03333333333\n", "", "the means"),
        ("Name,Mon,Tue\nAda,1,0\nBen,0,1\n", "Suma Rao,1,1\n", "--cells scores", "the sums"),
        (",Mon,Tue\nAda,2,1\nBen,0,2\n", "Cem,1,1\n", "--cells 2=1,1=0.5", "counts"),
        ("Name,Mon,Tue\nAda,3,1\nBen,1,4\n\n", "Anna van Dijk,,\n", "", "a footnote"),
        ("Choice 1,Choice 2\nArt,Band\n,\n", "The school play,\n", "", "a footnote"),
    ],
)
def test_a_last_row_that_can_be_a_voter_or_none_must_go_or_move_up(above, last, options, other, tmp_path):
    with pytest.raises(Invalid, match=f"line {above.count(chr(10)) + 1} .* can be a voter or {other}"):
        read(tmp_path, above + last, options)
    moved = above.replace("\n", f"\n{last}", 1)
    assert len(read(tmp_path, moved, options)[0]) == len(read(tmp_path, above, options)[0]) + 1


def test_small_scores_are_not_taken_for_means(tmp_path):
    assert list(read(tmp_path, SMALL_SCORES + "D,0.05,0.03,0.02\n")[0]) == [*"ABCD"]


def test_a_last_voter_called_suma_is_not_left_out(tmp_path):
    with pytest.raises(Invalid, match=r"line 6 \(Suma\) is named like a sum.*add a surname"):
        read(tmp_path, SCORES + "Suma,0,5,2\n")
    assert list(read(tmp_path, SCORES + "Suma Rao,0,5,2\n")[0]) == [*"ABCD", "Suma Rao"]
    assert list(read(tmp_path, SCORES + "Suma,9,8,4\n")[0]) == [*"ABCD"]


def test_a_last_column_of_sums_is_an_alternative_only_if_it_is_selected(tmp_path):
    text = "Name,Tea,Gin,Points\nA,5,1,6\nB,4,2,6\nC,0,2,2\n"
    with pytest.raises(Invalid, match=r'"Points" can be an alternative, or the sums.*columns'):
        read(tmp_path, text)
    for columns in ("Gin Tea", "Gin Points Tea"):
        assert sorted(read(tmp_path, text, f"--columns {columns}")[0]["A"]) == columns.split()


@pytest.mark.parametrize(
    ("header", "options"),
    [
        ("Your first choice is 1 [Lake],Your first choice is 1 [Hill]", "--cells ranks"),
        ("Lake (first choice?),Hill (first choice?)", "--cells ranks"),
        ("Lake (last year's first choice),Hill", "--names Name --columns Lake Hill --cells ranks"),
    ],
)
def test_the_options_outrank_the_words_of_a_question(header, options, tmp_path):
    scores, _ = read(tmp_path, f"Name,{header}\nAda,1,2\nBen,2,1\n", options)
    assert {name[:4]: score for name, score in scores["Ada"].items()} == {"Lake": 1, "Hill": 0}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--names Nmae", 'has 0 columns "Nmae".*did you mean Name'),
        ("--names Name --columns Name", "selects only the names"),
        ("--columns Art Band --cells choices", 'has 0 columns "Art"'),
    ],
)
def test_options_that_do_not_fit_the_header_are_refused(options, message, tmp_path):
    with pytest.raises(Invalid, match=message):
        read(tmp_path, "Name,Choice 1,Choice 2\nAda,Art,Band\nBen,Band,Art\n", options)


def test_an_answer_like_a_heading_of_names_starts_no_new_table_in_a_file_from_r(tmp_path):
    text = '"status"\t"lake"\t"hill"\n"Ada"\t"student"\t5\t3\n"Ben"\t"staff"\t0\t4\n'
    assert read(tmp_path, text)[0] == {"Ada": {"lake": 5, "hill": 3}, "Ben": {"lake": 0, "hill": 4}}


@pytest.mark.parametrize("answers", [("2", "0"), ("salad", "cake"), ("paid", "")])
@pytest.mark.parametrize(("yes", "options"), [("OK", ""), ("Ja", "--cells Ja=1")])
def test_a_handmade_sheet_with_doodles_layout_may_ask_another_question(yes, options, answers, tmp_path):
    text = f"Poll,Dinner\n\n,Mon,Tue,Wed,Extra\nAda,{yes},,,{answers[0]}\nBen,{yes},{yes},,{answers[1]}\n"
    scores, notes = read(tmp_path, text, options)
    assert scores == {"Ada": {"Mon": 1, "Tue": 0, "Wed": 0}, "Ben": {"Mon": 1, "Tue": 1, "Wed": 0}}
    assert notes[-1] == 't.csv: 2 rows read, 2 counted; columns not used: "Extra"'


@pytest.mark.parametrize("footer", ["", ",Average,1,0.5\n,Total,2,1\n", ",Total,2,1\n,Average,100%,50%\n"])
def test_a_handmade_sheet_may_number_its_voters_and_end_with_several_summaries(footer, tmp_path):
    text = f"Poll,Dinner\n\n,Name,Mon,Tue\n1,Ada,OK,\n2,Ben,OK,OK\n{footer}"
    assert read(tmp_path, text)[0] == {"Ada": {"Mon": 1, "Tue": 0}, "Ben": {"Mon": 1, "Tue": 1}}


@pytest.mark.parametrize(
    ("title", "options"),
    [
        ("Poll,Dinner\n\n", "--cells 1=1"),
        *(
            (title, "--names Name --columns Mon Tue --cells 1=1")
            for title in ("", "Dinner\n", "Poll,Dinner\n\n")
        ),
    ],
)
@pytest.mark.parametrize(("margin", "footer"), [("new", ""), ("", "Total,,2,1\n")])
def test_text_in_the_margin_does_not_join_voters_to_the_header(title, options, margin, footer, tmp_path):
    text = f"{title},Name,Mon,Tue\n,Ada,1,\n{margin},Ben,1,1\n{footer}"
    assert read(tmp_path, text, options)[0] == {"Ada": {"Mon": 1, "Tue": 0}, "Ben": {"Mon": 1, "Tue": 1}}


@pytest.mark.parametrize(
    "table",
    [
        ",Who,Mon,Tue\n,Ada,1,0\n*,Ben,1,1\n",
        ",Mon,Tue,Guests,\n,18:00,19:00,,\nAda,1,0,2,\nBen,1,1,0,\n",
        ",May,,\n,Mon 3,Tue 4,Wed 5\nAda,1,0,0\n,Mon 3,Tue 4,Wed 5\nBen,1,1,0\n",
        ",Flat,Mon,Tue\n,1A,1,0\n*,1B,1,1\n",
        ",Mon,Tue,Guests\n,18:00,19:00,\nAda,1,0,2\nBen,1,1,0\n",
        ",Key:,1 = yes\n\n,Mon,Tue,Comments\nAda,1,0,\nBen,1,1,\n",
    ],
)
def test_below_a_wide_title_only_needed_times_continue_the_header(table, tmp_path):
    scores, _ = read(tmp_path, f"Poll,Dinner\n\n{table}", "--columns Mon Tue")
    assert [list(row.values()) for row in scores.values()] == [[1, 0], [1, 1]]


def test_times_continue_the_header_below_a_title_that_is_as_full(tmp_path):
    scores, _ = read(tmp_path, "Poll,Dinner\n\n,Mon,Tue\n,18:00,19:00\nAda,1,0\nBen,1,1\n", "--cells 1=1,0=0")
    assert scores["Ada"] == {"Mon 18:00": 1, "Tue 19:00": 0}


@pytest.mark.parametrize(("yes", "options"), [("OK", ""), ("1", "--cells 1=1")])
def test_a_handmade_sheet_with_a_row_of_months_keeps_its_last_voter_and_other_questions(
    yes, options, tmp_path
):
    rows = f"Ada,{yes},,,2\nBen,,{yes},{yes},0\nCem,,{yes},,3\nDora,{yes},,,\n"
    text = f"Poll,Dinner\n\n,May,,June,Guests\n,Mon 3,Tue 4,Wed 2,\n{rows}"
    scores, _ = read(tmp_path, text, options)
    assert scores["Dora"] == {"May Mon 3": 1, "May Tue 4": 0, "June Wed 2": 0}


def test_the_upper_row_of_a_header_may_look_like_a_heading_of_names(tmp_path):
    scores, _ = read(tmp_path, ",Room no.,Room no.\n,101,102\nAda,Yes,No\nBen,Yes,Yes\n")
    assert scores["Ada"] == {"Room no. 101": 1, "Room no. 102": 0}


def test_a_repeated_number_does_not_name_the_voters_of_a_handmade_sheet(tmp_path):
    text = "Poll,Dinner\n\n,Mon,Tue,Room no.\nAda,OK,,4\nBen,OK,OK,4\n"
    assert list(read(tmp_path, text, "--columns Mon Tue")[0]) == ["Ada", "Ben"]


@pytest.mark.parametrize(("mark", "last", "options"), [("1", ",1", "--cells 1=1"), ("OK", ",", "")])
def test_the_last_voter_of_a_handmade_sheet_may_bring_most_guests(mark, last, options, tmp_path):
    rows = f"Ada,{mark},,0\nBen,{mark},{mark},2\nCem,,{mark},0\nDora,{last},3\n"
    scores, _ = read(tmp_path, f"Poll,Trip\n\n,Mon,Tue,Guests\n{rows}", options)
    assert list(scores) == ["Ada", "Ben", "Cem", "Dora"]


@pytest.mark.parametrize(
    ("rows", "options"),
    [
        ("Ada,1,0,2a\nBen,1,1,3\nCem,0,1,7\nDora,0,1,4\n", "--cells 1=1,0=0"),
        ("Ada,maybe,0,\nBen,1,1,\nCem,0,1,\nDora,0,1,\n", "--cells 1=1,0=0,maybe=0.5"),
        ("Ada,x,0,\nBen,x,x,\nCem,0,x,\nDora,0,0,\n", "--cells x=1"),
        ("Ada,x,,\nBen,x,x,\nCem,,x,\nDora,1,1,\n", "--cells x=1,1=1"),
        ("Ada,OK,,1\nBen,OK,OK,1\nCem,,OK,0\nDora,,,2\n", ""),
        ("Ada,OK,,\nBen,OK,OK,\nCem,,OK,\nDora,,OK,\nCount,2,3,\n", ""),
        ("Ada,1,0,\nBen,1,1,\nCem,0,1,\nDora,0,1,\nCount,2,3,\n", "--cells 1=1,0=0"),
    ],
)
def test_the_counts_of_a_handmade_sheet_are_told_from_its_last_voter(rows, options, tmp_path):
    scores, _ = read(tmp_path, f"Poll,Trip\n\n,Mon,Tue,Flat\n{rows}", options)
    assert list(scores) == ["Ada", "Ben", "Cem", "Dora"]


def test_an_alternative_that_everybody_ranks_third_is_no_column_of_sums(tmp_path):
    text = "Name,Tea,Gin,Rum\nA,1,2,3\nB,2,1,3\nC,1,2,3\n"
    assert read(tmp_path, text, "--cells ranks")[0]["B"] == {"Gin": 1, "Tea": 0.5, "Rum": 0}
    with pytest.raises(Invalid, match="ranks or scores"):
        read(tmp_path, text)
