"""Tests that the verdict and the displays lead with a wrong answer."""

import math
from pathlib import Path

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._results.judge.verdict_summary import summarise_stored_verdict, summarise_verdict
from vicinal._show.outcome_summary import summarise_amounts
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.scene import read_scene
from vicinal._show.result_table import result_sections


def echo(config):
    yield vicinal.Say(1)
    return config.private["answer"]


async def echo_at_once(node):
    return node.private["answer"]


def run(answers, agent=echo, **options):
    mode = {"lockstep": True} if agent is echo else {"virtual": True, "duration": 1}
    private = {node: {"answer": answer} for node, answer in answers.items()}
    return vicinal.run([tuple(answers)], agent, private=private, plot=False, **mode, **options)


@pytest.mark.parametrize("agent", [echo, echo_at_once])
def test_the_agent_and_both_values_come_before_the_error(agent):
    result = run({"a": 5.0, "b": 6.0}, agent, expected=5.0)
    text = "agent b returned 6 instead of 5; the error is 2.0e-01, above the tolerance 1e-06"  # (6 - 5) / 5
    assert result.verdict == text
    assert f"FAILED: {text}" in repr(result)
    assert summarise_stored_verdict(result.as_dict()).details == text
    assert dict(result_sections(result))["checks"][0].value == "error 2.0e-01"
    assert result.as_dict()["verdict"] == text


@pytest.mark.parametrize(
    ("answer", "expected", "text"),
    [
        (-math.inf, 5.0, "agent Bus 2 returned -inf instead of 5"),
        ("red", "blue", "agent Bus 2 returned 'red' instead of 'blue'"),
        ([5, 5], 5.0, "agent Bus 2 returned an array of shape (2,), but expected is one number"),
    ],
)
def test_an_answer_without_an_error_is_named_once_by_its_node(answer, expected, text):
    result = run({"Bus 1": expected, "Bus 2": answer}, expected=expected)
    assert summarise_verdict(result).details == text


@pytest.mark.extended("simulates a scenario")
def test_simulate_prints_the_wrong_answer_first_also_in_its_json(capsys):
    Path("says_six.py").write_text(
        "import vicinal\ndef six(config):\n    yield vicinal.Say(1)\n    return 6.0\n"
    )
    Path("six.toml").write_text(
        'topology.edges = [["a", "b"]]\nmechanism = {agent = "says_six:six", expected = 5.0}'
    )
    command = ["simulate", "six.toml", "--seeds", "0", "--jobs", "1"]
    assert main(command) == 1
    assert "lockstep: agent a returned 6 instead of 5; the error is 2.0e-01" in capsys.readouterr().out
    assert main([*command, "--json"]) == 1
    assert "agent a returned 6 instead of 5; the error is 2.0e-01" in capsys.readouterr().out


def is_never_true(net):
    assert not net.results, "planted"


def test_other_failures_follow_the_wrong_answer(tmp_path):
    with pytest.raises(vicinal.Failure):
        run({"a": 5.0, "b": 6.0}, expected=5.0, eventually=[is_never_true], out=tmp_path / "run")
    result = vicinal.open_run(tmp_path / "run")
    wrong_value, error, other = result.verdict.split("; ", 2)
    assert (wrong_value, error[:20]) == ("agent b returned 6 instead of 5", "the error is 2.0e-01")
    assert other.startswith("is_never_true fails, planted")


@pytest.mark.parametrize(
    ("answers", "line"),
    [
        ((0, math.inf), "values: 0 to ∞"),
        (([1, -math.inf], [2, 3]), "values: 1 to 2 (entry 0), -∞ to 3 (entry 1)"),
        ((0, None), "values: 0, at the 1 of 2 agents with a number"),
        ((0, "inf"), "values: 0, at the 1 of 2 agents with a number"),
    ],
)
def test_a_range_of_return_values_covers_all_agents_or_says_how_many(answers, line):
    result = run(dict(enumerate(answers)))
    follower = RunFollower(read_scene(Path(result.run_dir)))
    follower.open()
    assert summarise_amounts(result) == follower.status_to_json()["verdict"]["summary"] == [line]
