"""Test that no width of a terminal loses a column or cuts a number, and that a pipe keeps whole rows."""

import io
import re
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest
from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

import vicinal
from vicinal._cli.entry_point import main
from vicinal._show.outcome_text import OutcomeText
from vicinal._show.result_table import create_titled_table, print_result
from vicinal._show.terminal_text import lay_out_table, print_styled_table

NUMBER = re.compile(r"-?\d[\d,]*(?:\.\d+)?(?:e[-+]\d+)?")
WIDE = 1000  # no line wraps here
SCENARIOS = sorted(file.stem for file in Path(vicinal.__file__).with_name("topologies").glob("*.toml"))
# Larger scenarios have the columns of smaller ones. This one needs a network for its faults.
SMALL = [name for name in SCENARIOS if int(name.rpartition("-")[2]) <= 100 and name != "leaving-er-12"]
QUICK = [
    "fair-nudges-6",
    "maxmin-links-10",
    "network-corn-5",
    "star-9",
    "trading-links-10",
    "transformer-8",
    "two-sided-log-15",
]


def open_terminal(width):
    return Console(file=io.StringIO(), width=width, force_terminal=True, color_system=None)


def show(print_to, width):
    console = open_terminal(width)
    print_to(console)
    return console.file.getvalue()


def assert_whole(narrow, wide, width):
    """Assert that each number of the wide text is in the narrow one as often, once a terminal wraps it."""
    screen = [line[k : k + width] for line in narrow.splitlines() for k in range(0, len(line), width)]
    wide = "\n".join(line for line in wide.splitlines() if "runs/" not in line)  # paths stay in one line
    expected = Counter(NUMBER.findall(wide))
    assert expected
    assert not expected - Counter(NUMBER.findall("\n".join(screen))), narrow
    assert "…" not in narrow


@pytest.fixture
def command(monkeypatch, capsys, tmp_path):
    """Return a function that gives the output of a command in a terminal of some width."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(Console, "is_terminal", True)
    monkeypatch.setenv("TERM", "xterm")

    def run(width, *arguments):
        monkeypatch.setenv("COLUMNS", str(width))
        assert main(list(arguments)) == 0
        return re.sub(r"\x1b\[[0-9;]*m", "", capsys.readouterr().out)

    return run


@pytest.mark.extended(but=QUICK)
@pytest.mark.parametrize("scenario", SMALL)
def test_each_number_of_a_bundled_scenario_stays_whole(scenario):
    result = vicinal.run(scenario, lockstep=True, plot=False)
    for options in ({"details": False}, {"agents": True}):
        texts = {
            width: show(lambda console, options=options: print_result(result, console, **options), width)
            for width in (WIDE, 80, 60, 40)
        }
        for width in (80, 60, 40):
            assert_whole(texts[width], texts[WIDE], width)


def make_table(*rows):
    header, *body = map(list, rows)
    return OutcomeText([], header, [False] * len(header), body, 0)


def test_each_block_repeats_the_columns_that_name_the_rows():
    table = make_table(("n", "seed", "first", "second", "third"), ("5", "0", "1.25", "2.25", "3.25"))
    # The first block takes 4 + 1 + 2 + 4 + 2 + 5 + 2 + 6 = 26 characters.
    assert lay_out_table(table, open_terminal(26), keys=2) == [
        "    n  seed  first  second",
        "    5  0     1.25   2.25",
        "",
        "    n  seed  third",
        "    5  0     3.25",
    ]
    assert lay_out_table(table, open_terminal(25), keys=2)[0] == "    n  seed  first"


def test_a_column_that_fits_no_block_wraps_between_its_numbers():
    table = make_table(("agent", "amounts"), ("琵琶湖", "1.125, 2.125, 3.125"), ("b", "4.125"))
    assert lay_out_table(table, open_terminal(26)) == [
        "    agent   amounts",
        "    琵琶湖  1.125, 2.125,",
        "            3.125",
        "    b       4.125",
    ]


def test_keys_that_are_wider_than_the_terminal_lose_nothing():
    rows = ("alpha", "beta", "gamma", "mean"), ("0.0001", "0.0002", "0.0003", "7.3e-09")
    lines = lay_out_table(make_table(*rows), open_terminal(20), keys=3)
    assert max(map(cell_len, lines)) <= 20
    assert " ".join(lines).split() == [*rows[0], *rows[1]]


@pytest.mark.parametrize("variable", [None, "FORCE_COLOR", "TTY_COMPATIBLE"])
def test_a_pipe_keeps_whole_rows(monkeypatch, variable):
    if variable:
        monkeypatch.setenv(variable, "1")
    table = make_table(("agent", "a", "b"), ("x", "1" * 30, "2" * 30))
    assert lay_out_table(table, Console(file=io.StringIO(), width=40))[1:] == [
        f"    x      {'1' * 30}  {'2' * 30}"
    ]


def test_a_styled_table_is_split_rather_than_squeezed():
    table = create_titled_table("gains", open_terminal(30))
    for title in ("size", "fixed", "learning", "others"):
        table.add_column(title, no_wrap=True)
    table.add_row("0.5", Text("-1.25e-09"), "-2.25e-09", "-3.25e-09")
    narrow, wide = (show(lambda console: print_styled_table(table, console), width) for width in (30, WIDE))
    assert_whole(narrow, wide, 30)
    assert (narrow.count("0.5"), wide.count("0.5")) == (2, 1)


@pytest.mark.extended("runs a sweep")
def test_each_block_of_a_sweep_has_the_values_of_the_grid(command):
    sweep = ["sweep", "star-9", "--grid=topology.agents=5,9", "--grid=stopping.tolerance=1e-3,1e-4"]
    sweep += ["--seeds=0-1", "--lockstep", "--jobs=1", "--metric=welfare", "--metric=distance"]
    sweep += ["--metric=messages", "--metric=tax_sum"]
    wide = command(WIDE, *sweep)
    for width in (80, 60):
        narrow = command(width, *sweep)
        assert_whole(narrow, wide, width)
        blocks = narrow.split("\n\n")[1:-1]  # between the title and the path
        assert len(blocks) > 1
        for block in blocks:
            keys = [line.split()[:2] for line in block.splitlines()[-4:]]
            assert keys == [[agents, tolerance] for agents in "59" for tolerance in ("0.001", "0.0001")]


@pytest.mark.extended("checks a run, and tries deviations")
def test_checks_and_deviations_keep_their_numbers_whole(command):
    command(WIDE, "run", "star-9", "--lockstep", "--out=runs/star")
    for arguments in (
        ["check", "runs/star"],
        ["deviate", "star-9", "--agent=a02", "--strategy=scale", "--sizes=0.5"],
    ):
        wide = command(WIDE, *arguments)
        for width in (80, 60, 40):
            assert_whole(command(width, *arguments), wide, width)


@pytest.mark.extended("runs a vote and a matching")
@pytest.mark.parametrize(
    ("scenario", "answer"), [("apex-voting-31", "winner: "), ("apex-matching-9", "agents with rank ")]
)
def test_a_decision_ends_with_its_answer_in_a_terminal(scenario, answer):
    result = vicinal.run(scenario, lockstep=True, plot=False)
    lines = show(lambda console: print_result(result, console), WIDE).splitlines()
    first, last = (line.strip() for line in lines if line.strip().startswith(answer))
    assert first == last == lines[-3]  # only the path of the record follows
    assert result.report().count(answer) == 1
    failed = replace(result, stalled="no progress")
    assert not failed.passed
    lines = show(lambda console: print_result(failed, console), WIDE).splitlines()
    assert f"{first} (the run failed its checks)" in lines
