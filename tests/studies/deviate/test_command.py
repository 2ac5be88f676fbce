"""Test ``vicinal deviate`` through the command line."""

import json
import re
from pathlib import Path

import pytest

from vicinal._cli import entry_point
from vicinal._studies.deviate.experiment import DeviateOptions, measure_deviation_gains
from vicinal._studies.deviate.trial import ExperimentSetup
from vicinal.topologies import load_scenario

CORN = ["deviate", "network-corn-5", "--agent", "a3", "--quiet"]
PAGE = (Path(__file__).parents[3] / "docs" / "guides/deviate.md").read_text("utf-8")
CODE = re.search(r"```python\n(# late\.py\n.*?)```", PAGE, re.DOTALL)[1]
PLAIN = ("--quiet", "--json", "--set", "record.plot=false")  # skip the plot, which takes a second


def run_command(capsys, *arguments):
    """Run the command and return its exit code, standard output and standard error."""
    code = entry_point.main([str(a) for a in arguments])
    said = capsys.readouterr()
    return code, said.out, said.err


@pytest.mark.extended("draws figures")
def test_command_writes_a_table_numbers_and_a_figure(tmp_path, capsys):
    out = tmp_path / "out"
    code, said, _ = run_command(capsys, *CORN, "--strategy", "exaggerate", "--size", "0.7", "--out", out)
    assert code == 0
    assert "others fixed: no deviator gains" in said
    assert re.search(r"naive: +size 0\.7 gains 0\.08992 \(\+15\.3 %\)", said)
    kept = json.loads((out / "deviation.json").read_text())
    assert [p["size"] for p in kept["points"]] == [0.7, 1.0]
    assert (out / "deviation.png").read_bytes().startswith(b"\x89PNG")
    assert (out / "resolved.json").is_file()


@pytest.mark.extended("takes over a quarter of a second")
def test_json_output_is_one_object_equal_to_the_saved_file(tmp_path, capsys):
    out = tmp_path / "out"
    code, said, errors = run_command(
        capsys, *CORN, *PLAIN, "--strategy", "randomise", "--sizes", "0,0.1", "--out", out
    )
    assert (code, errors) == (0, "")
    printed = json.loads(said)
    assert printed.pop("directory") == str(out)
    assert printed == json.loads((out / "deviation.json").read_text())
    assert [p["learning"]["rest"] for p in printed["points"]] == [True, False]


@pytest.mark.extended(only=["-1,1"])
@pytest.mark.parametrize("sizes", ["-1,1", "-1:1:3"])
def test_sizes_may_begin_with_a_negative_one(tmp_path, capsys, sizes):
    star = ["deviate", "star-9", "--agent", "a02", "--strategy", "shift", *PLAIN]
    code, said, _ = run_command(capsys, *star, "--sizes", sizes, "--rounds", "3", "--out", tmp_path / "out")
    assert code == 0
    assert [p["size"] for p in json.loads(said)["points"]] == [-1.0, 0.0, 1.0]


@pytest.mark.extended(but=["0.6,0.8-expected1"])
@pytest.mark.parametrize(
    ("sizes", "expected"),
    [("0.5:1.5:3", [0.5, 1.0, 1.5]), ("0.6,0.8", [0.6, 0.8, 1.0]), ("0.2:0.8:4", [0.2, 0.4, 0.6, 0.8, 1.0])],
)
def test_the_honest_size_is_always_tried(tmp_path, capsys, sizes, expected):
    _, said, _ = run_command(
        capsys, *CORN, *PLAIN, "--strategy", "exaggerate", "--sizes", sizes, "--out", tmp_path / "out"
    )
    assert [p["size"] for p in json.loads(said)["points"]] == pytest.approx(expected)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((*CORN, "--strategy", "exagerate"), r"exagerate: no such strategy; .*\(did you mean exaggerate\?\)"),
        (
            (*CORN, "--agent", "a33", "--strategy", "scale"),
            r"--agent a33: no such agent .*\(did you mean a3\?\)",
        ),
        ((*CORN, "--strategy", "scale", "--size", "0"), "scale: size 0: expected a number > 0"),
        ((*CORN, "--strategy", "scale", "--sizes", "1:2"), "--sizes 1:2: expected A:B:K"),
        ((*CORN, "--strategy", "scale", "--sizes", "1,x"), "--sizes 1,x: expected A:B:K"),
        ((*CORN, "--strategy", "scale", "--rounds", "0"), "--rounds 0: expected a whole number >= 1"),
        ((*CORN, "--strategy", "price-take"), "price-take: no such strategy"),
        (
            (*CORN, "--strategy", "math:pi"),
            "expected a class derived from vicinal.mechanisms.Strategy",
        ),
        ((*CORN, "--strategy", "nowhere:Liar"), "No module named 'nowhere'"),
        (("deviate", "consensus-set-er-31", "--agent", "a00", "--strategy", "scale"), "no payoffs"),
        (
            ("deviate", "star-9", "--agent", "a00", "--strategy", "scale", "--set", 'synchrony.mode="free"'),
            'expected "rounds"',
        ),
        (("deviate", "star-99", "--agent", "a00", "--strategy", "scale"), "star-99"),
    ],
)
def test_a_mistake_is_one_line_and_leaves_nothing_behind(arguments, message, tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    code, said, errors = run_command(capsys, *arguments)
    assert (code, said) == (2, "")
    assert errors.count("\n") == 1
    assert re.search(message, errors)
    assert not list(tmp_path.iterdir())


@pytest.mark.extended("takes over a quarter of a second")
def test_documented_example_class_is_a_valid_strategy(tmp_path, capsys, monkeypatch):
    (tmp_path / "late.py").write_text(CODE)
    monkeypatch.chdir(tmp_path)
    arguments = ("deviate", "star-9", "--agent", "a02", "--strategy", "late:Late", "--size", "0.5", *PLAIN)
    code, said, _ = run_command(capsys, *arguments, "--out", "out")
    assert code == 0
    late, honest = json.loads(said)["points"]
    assert honest["learning"]["payoffs"] == json.loads(said)["honest"]["payoffs"]
    # An agent that starts to deviate late converges to the same payoff as one that deviates from the first
    # round. Compare the payoffs approximately, because the two runs converge along different paths.
    early = measure_deviation_gains(
        ExperimentSetup.of(load_scenario("star-9")), DeviateOptions(("a02",), "exaggerate", (0.5,))
    ).points[0]
    assert late["learning"]["payoffs"]["a02"] == pytest.approx(early.learning.payoffs["a02"], rel=1e-6)
    assert late["learning"]["payoffs"] != early.learning.payoffs


def test_false_equilibrium_gives_a_failing_exit_code(tmp_path, capsys, monkeypatch):
    from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods

    charged = PrivateGoods.outcome

    def free(self, message, view):
        outcome = charged(self, message, view)
        return type(outcome)(outcome.allocation, outcome.price, 0.0)

    monkeypatch.setattr(PrivateGoods, "outcome", free)
    arguments = ("deviate", "star-9", "--agent", "a02", "--strategy", "shift", "--size", "1")
    code, said, _ = run_command(capsys, *arguments, "--set", "record.plot=false", "--out", tmp_path / "out")
    assert code == 1
    assert "this is not an equilibrium" in said


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.broker
def test_over_a_broker_a_strategy_in_the_working_folder_gives_the_same_payoffs(tmp_path, capsys, monkeypatch):
    (tmp_path / "own_constant.py").write_text(
        "from vicinal.interface.strategies import STRATEGIES\nclass Own(STRATEGIES['constant']): pass\n"
    )
    monkeypatch.chdir(tmp_path)
    arguments = (*CORN, *PLAIN, "--strategy", "own_constant:Own", "--size", "0.7", "--over", "broker")
    code, said, _ = run_command(capsys, *arguments, "--out", tmp_path / "out")
    assert code == 0
    stage = ExperimentSetup.of(load_scenario("network-corn-5"))
    here = measure_deviation_gains(stage, DeviateOptions(("a3",), "constant", (0.7,)))
    there = json.loads(said)["points"]
    assert [p["learning"]["payoffs"] for p in there] == [p.learning.payoffs for p in here.points]


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("over", ["lockstep", "virtual"])
def test_there_is_no_verdict_if_no_report_changes(tmp_path, capsys, over):
    """Test that ``vicinal deviate`` does not say whether a lie is profitable if the lie changes no message.

    Here agent a01 should falsely claim to need an extra link, but it has no other link within reach.
    """
    lie = (
        "--agent",
        "a01",
        "--strategy",
        "need",
        "--size",
        "1",
        "--over",
        over,
        "--set",
        "record.plot=false",
    )
    code, said, error = run_command(capsys, "deviate", "trading-links-10", *lie, "--out", tmp_path / "out")
    assert code == 2
    assert "this size changes no report: 1" in said
    assert "no verdict" in said
    assert "honesty is best" not in said
    assert "no size changed a report, so nothing was tested" in error
    assert json.loads((tmp_path / "out/deviation.json").read_text())["held_peaks_at_honesty"] is None


def test_only_the_size_beyond_the_last_type_changes_no_report(tmp_path, capsys):
    lie = ("--agent", "a00", "--strategy", "misreport", *PLAIN)
    _, said, _ = run_command(
        capsys,
        "deviate",
        "clarke-grid-100",
        "--set=environment.counts=[3,2]",
        "--set=topology={generator='star',agents=5}",
        *lie,
        "--out",
        tmp_path / "out",
    )
    down, honest, up = (point["changes_report"] for point in json.loads(said)["points"])
    assert not honest
    # There are only two preference types, and the agent has one of them. It can therefore lie in only one
    # direction, upwards or downwards.
    assert down != up


def test_misreport_too_small_to_change_the_payoff_still_changes_a_report(tmp_path, capsys):
    lie = ("--agent", "a02", "--strategy", "shift", "--size", "1e-7", *PLAIN)
    _, said, _ = run_command(capsys, "deviate", "star-9", *lie, "--out", tmp_path / "out")
    assert [point["changes_report"] for point in json.loads(said)["points"]] == [False, True]


@pytest.mark.parametrize("arguments", [["--help"], []])
def test_strategies_are_listed_in_the_help_but_not_in_a_usage_error(capsys, arguments):
    with pytest.raises(SystemExit):
        entry_point.main(["deviate", *arguments])
    assert ("free-ride: " in "".join(capsys.readouterr())) == bool(arguments)


def test_plot_redraws_a_deviation_and_other_commands_say_what_it_is(tmp_path, capsys):
    out = tmp_path / "out"
    run_command(capsys, *CORN, *PLAIN, "--strategy", "exaggerate", "--size", "0.7", "--out", out)
    style = ("--width", "column", "--no-title", "--format", "svg")
    assert run_command(capsys, "plot", out, *style)[:2] == (0, f"{out / 'deviation.svg'}\n")
    drawn = (out / "deviation.svg").read_text()
    assert 'width="252pt"' in drawn
    assert "others keep learning" in drawn
    assert "from the strategy" not in drawn
    for command in (("check", out), ("plot", out, out)):
        code, _, errors = run_command(capsys, *command)
        assert code == 2
        assert "the output of vicinal deviate" in " ".join(errors.split())
