"""The line that says that a run has failed, where its numbers go out without the verdict."""

import asyncio
import logging
import subprocess
import sys
from pathlib import Path

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.errors import RunFailed
from vicinal.mechanisms.testing import check_scenario

PAIR = [(0, 1)]
PATH = [(0, 1), (1, 2)]
# Two vehicles need 40 units in three periods, but the cable carries 30.
INFEASIBLE = {
    "utilities": {i: {"device": "vehicle", "energy": 20, "power": 11} for i in (0, 1)},
    "environment": {"periods": 3, "tariff": 0.2, "limits": {"cable": {"upper": 10}}},
}
GOODS = {
    "utilities": {i: {"theta": t, "sigma": s} for i, (t, s) in enumerate([(-1, 12), (-0.5, 15), (-2, 18)])},
    "capacities": [10],
}
CUT_SHORT = {"stopping.max_rounds": 3}
MEAN = {"private": {0: 26.0, 1: 19.0, 2: 13.0}}


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def return_one(config):
    for _ in range(3):
        yield vicinal.Say()
    return 1


async def answer_one(node):
    return 1


def nobody_answers(net):
    return not net.results


def run(*arguments, **keywords):
    return vicinal.run(*arguments, lockstep=True, **keywords)


def list_lines(caplog):
    return [text for text in caplog.messages if text.startswith("the run failed")]


def test_an_infeasible_problem_gives_one_warning(caplog):
    result = run(PAIR, "clearing", **INFEASIBLE)
    (record,) = caplog.records
    assert (record.name, record.levelno, record.args[0].name) == ("vicinal", logging.WARNING, "failed-run")
    assert result.verdict.startswith("infeasible: ")
    assert result.verdict in record.getMessage()


@pytest.mark.parametrize(
    ("graph", "agent", "arguments"),
    [
        (PATH, "private-goods", {**GOODS, "overrides": CUT_SHORT, "lockstep": True}),
        (PAIR, return_one, {"expected": 2, "lockstep": True}),
        (PAIR, return_one, {"expected": "two\nlines", "lockstep": True}),
        (PAIR, answer_one, {"expected": 2, "virtual": True}),
    ],
    ids=["mechanism", "function", "text", "async agent"],
)
def test_the_line_names_the_failed_checks_and_is_no_notice_of_the_run(caplog, graph, agent, arguments):
    result = vicinal.run(graph, agent, **arguments)
    (line,) = list_lines(caplog)
    failed = [check.name for check in result.checks if check.verdict == "fail"]
    assert failed
    assert all(name in line for name in failed)
    assert "\n" not in line
    assert line not in result.notices
    assert not any("the run failed" in path.read_text() for path in Path(result.run_dir).glob("*.json"))


def test_the_lines_of_a_verdict_stay_apart(caplog):
    async def beat(node):
        while True:
            node.broadcast("alive")
            await asyncio.sleep(10)

    cause, waiting = vicinal.run(PAIR, beat, virtual=True).verdict.splitlines()
    assert list_lines(caplog) == [f"the run failed its checks: {cause}; {waiting}"]


def test_the_coroutine_gives_the_line_too(caplog):
    asyncio.run(vicinal.run_async(PAIR, return_one, expected=2, lockstep=True))
    assert len(list_lines(caplog)) == 1


def test_a_run_that_passes_is_silent(caplog):
    assert run(PAIR, return_one, expected=1).passed
    assert caplog.messages == []


def test_a_given_warn_gets_no_line_and_neither_does_the_logger(caplog):
    given = []
    assert not run(PAIR, return_one, expected=2, warn=given.append).passed
    assert (given, caplog.messages) == ([], [])


def test_the_line_can_be_ignored(caplog):
    assert not run(PAIR, return_one, expected=2, overrides={"notices.ignore": ["failed-run"]}).passed
    assert caplog.messages == []


def test_a_strict_run_keeps_its_verdict(caplog):
    strict = run(PAIR, return_one, expected=2, overrides={"notices.strict": True})
    assert len(list_lines(caplog)) == 1
    plain = run(PAIR, return_one, expected=2, warn=print)
    assert (strict.verdict, strict.checks, strict.notices) == (plain.verdict, plain.checks, [])


def test_no_line_precedes_an_exception(caplog):
    with pytest.raises(vicinal.Failure):
        vicinal.run(PAIR, answer_one, eventually=[nobody_answers], virtual=True)
    assert list_lines(caplog) == []


@pytest.mark.parametrize("ignored", [[], ["round-limit"]])
def test_a_mechanism_that_has_given_the_round_limit_gives_no_line(caplog, ignored):
    result = run(PATH, "consensus", **MEAN, overrides={**CUT_SHORT, "notices.ignore": ignored})
    assert (result.passed, [notice.name for notice in result.notices]) == (False, ["round-limit"])
    assert caplog.messages == ([] if ignored else result.notices)


def test_the_round_limit_of_a_function_does_not_replace_the_line(caplog):
    result = run(PAIR, return_one, expected=2, overrides={"stopping.max_rounds": 1})
    assert "round-limit" in [notice.name for notice in result.notices]
    assert len(list_lines(caplog)) == 1


@pytest.mark.extended("plays many runs")
@pytest.mark.parametrize("out", [False, "kept"])
def test_calls_that_play_many_runs_give_at_most_one_line(caplog, out):
    problem = {**GOODS, "overrides": CUT_SHORT, "lockstep": True, "library": "pandas"}
    table = vicinal.compare(PATH, ["private-goods", "summary"], **problem, out=out and "compared")
    assert not table["passed"].any()
    table = vicinal.sweep(PATH, "private-goods", **problem, seeds=3, out=out, progress=False)
    assert not table["kept"].any()
    assert [text.partition(";")[0] for text in caplog.messages if "failed" in text] == ["3 of 3 runs failed"]


@pytest.mark.extended("checks a mechanism in many ways")
def test_a_check_of_a_scenario_gives_no_line_before_it_raises(caplog):
    failed = run(PATH, "private-goods", **GOODS, overrides=CUT_SHORT, warn=print)
    with pytest.raises(RunFailed, match="honest play"):
        check_scenario(Path(failed.run_dir, "resolved.json"), storms=0)
    assert list_lines(caplog) == []


def test_a_command_that_prints_the_verdict_gives_no_line(caplog, capsys):
    Path("short.toml").write_text(
        'topology.edges = [["a", "b"]]\nrecord.plot = false\n'
        'mechanism = { agent = "tests.caller.request.test_failed_run_line:return_one", expected = 2 }\n'
    )
    assert main(["run", "short.toml", "--lockstep"]) == 1
    assert capsys.readouterr().err.count("the run failed") == 1  # the command's own last line
    assert list_lines(caplog) == []


@pytest.mark.parametrize("table", ["agents", "record", "messages"])
def test_an_export_gives_the_same_line(caplog, capsys, table):
    graph = [("New York", "Oslo")]
    result = run(graph, return_one, expected=2, trace=True)
    assert main(["export", result.run_dir, "--table", table]) == 0
    first, second = list_lines(caplog)
    assert first == second
    assert "the run failed" not in capsys.readouterr().out


def test_an_export_gives_the_line_after_a_round_limit_since_it_shows_no_notice(caplog, capsys):
    result = run(PATH, "consensus", **MEAN, overrides=CUT_SHORT)
    assert main(["export", result.run_dir]) == 0
    assert len(list_lines(caplog)) == 1
    assert capsys.readouterr().out.splitlines() == result.to_csv().splitlines()


@pytest.mark.parametrize(("expected", "ignored"), [(1, []), (2, ["failed-run"])], ids=["passed", "ignored"])
def test_an_export_is_silent_if_the_run_has_passed_or_ignores_the_line(caplog, expected, ignored):
    result = run(PAIR, return_one, expected=expected, overrides={"notices.ignore": ignored})
    assert main(["export", result.run_dir]) == 0
    assert caplog.messages == []


def test_the_record_is_exported_although_the_result_is_damaged(caplog, capsys):
    result = run(PATH, "consensus", **MEAN)
    Path(result.run_dir, "result.json").write_text("{")
    assert main(["export", result.run_dir, "--table", "record"]) == 0
    assert capsys.readouterr().out.startswith("agent,")
    (text,) = caplog.messages
    assert "result.json" in text


TEST_OF_A_FAILURE = """
import vicinal

def return_one(config):
    yield vicinal.Say()
    return 1

def test_failure(caplog):
    assert not vicinal.run([(0, 1)], return_one, expected="not checked: ", lockstep=True).passed
    assert "the run failed" in caplog.text
"""


@pytest.mark.extended("starts another pytest")
def test_a_test_that_expects_a_failure_passes_strictly_and_is_not_in_the_summary():
    Path("test_failure.py").write_text(TEST_OF_A_FAILURE)
    command = [sys.executable, "-m", "pytest", "--vicinal-strict", "test_failure.py"]
    printed = subprocess.check_output(command, text=True)
    assert "1 passed" in printed
    assert "vicinal: passed" not in printed
