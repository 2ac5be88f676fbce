"""The error curves of a sweep, compared with a plain NumPy loop."""

import io
import json
import sys
from pathlib import Path

import numpy as np
import pytest
from rich.console import Console

import vicinal
from tests.interface import gossiping
from tests.interface.gossiping import EDGES, GRAPH, INPUTS, MESSAGE_BYTES, compute_errors, draw_step
from tests.show.figures.inspection import list_run_lines, read_legend
from vicinal._cli.entry_point import main
from vicinal._cli.sweep_command import print_summary
from vicinal._studies.sweep.running import curves
from vicinal.errors import UserError

ROUNDS = 30
PROBLEM = {
    "agent": gossiping.exact,
    "private": INPUTS,
    "rules": {"step": 0.25, "rounds": ROUNDS},
    "expected": gossiping.mean,
    "overrides": {"stopping.tolerance": 1e-2},
    "lockstep": True,
}
SCENARIO = """
topology = { generator = "path", agents = 2 }
environment.values = { a00 = 1.0, a01 = 2.0 }
stopping.tolerance = 0.5
mechanism = { agent = "halves:shrink", expected = 0.0 }
"""
CODE = """
from vicinal.mechanisms import Say

def shrink(config):
    x = config.private
    for _ in range(4):
        yield Say(x, kind="shrink", record={"estimate": x})
        x /= DIVISOR
    return x
"""
COMMAND = [
    "sweep",
    "shrink.toml",
    "--seeds",
    "0",
    "--jobs",
    "1",
    "--lockstep",
    "--quiet",
    "--set=record.plot=false",
]
BOTH = "--grid=mechanism.agent=halves:shrink,quarters:shrink"


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    Path("shrink.toml").write_text(SCENARIO)
    for name, divisor in (("halves", "2"), ("quarters", "4")):
        Path(f"{name}.py").write_text(CODE.replace("DIVISOR", divisor))
    yield tmp_path
    for name in ("halves", "quarters"):
        sys.modules.pop(name, None)


def read_log():
    return [json.loads(line) for line in Path("out/cells.jsonl").read_text().splitlines()]


@pytest.mark.extended("draws figures")
def test_a_grid_of_functions_gives_each_its_curves_and_band(tmp_path, caplog):
    grid = {"mechanism.agent": [gossiping.exact, gossiping.random_steps]}
    runs = vicinal.sweep(GRAPH, grid, seeds=3, curves=True, out=tmp_path, **PROBLEM)
    assert "seeds change nothing" not in caplog.text
    errors = [compute_errors([0.25] * (ROUNDS - 1))] * 3
    errors += [
        compute_errors([0.0 if k % 2 else draw_step(seed, k) for k in range(ROUNDS - 1)]) for seed in range(3)
    ]
    # The loop adds in another order. Its errors, of at least 1e-6, differ by rounding alone.
    assert np.stack(runs["curve.error"]) == pytest.approx(np.array(errors), rel=1e-8)
    sent = 2 * EDGES * MESSAGE_BYTES
    assert runs["curve.bytes"][5].tolist() == [sent * (k // 2 + 1) for k in range(ROUNDS - 1)]

    figure = vicinal.plot_sweep(runs, x=["rounds", "bytes"])
    assert read_legend(figure) == ["exact", "random_steps"]
    medians = [line.get_ydata() for line in list_run_lines(figure.axes[0])]
    assert medians[1][:-1] == pytest.approx(np.median(errors[3:], axis=0), rel=1e-8)
    assert medians[1][-1] == pytest.approx(runs["distance"][3:].median())  # a curve ends at the result
    with pytest.raises(UserError, match="6 of 6 runs have no seconds; lockstep has no clock"):
        vicinal.plot_sweep(tmp_path, x="seconds")


def test_a_missed_answer_has_one_verdict_in_json_and_in_print(folder, capsys):
    settings = ["stopping.tolerance=0.01", "record.plot=false"]
    assert main(["run", "shrink.toml", "--lockstep", "--json", *(f"--set={x}" for x in settings)]) == 1
    printed = capsys.readouterr()
    assert json.loads(printed.out)["verdict"] in printed.err
    assert "instead of 0; the error is 1.2e-01" in printed.err
    runs = vicinal.sweep("shrink.toml", overrides=settings, lockstep=True, library="pyarrow")
    assert runs["verdict"].to_pylist() == [json.loads(printed.out)["verdict"]]
    assert "printed verdict" not in runs.column_names


UNSEEDED = "import random; x += random.SystemRandom().random() * 1e-9"


@pytest.mark.extended(but=["config.seed-False", f"{UNSEEDED}-False"])
@pytest.mark.parametrize(("line", "alike"), [("pass", True), ("config.seed", False), (UNSEEDED, False)])
def test_seeds_are_alike_only_if_their_runs_are(folder, capsys, line, alike):
    code = Path("halves.py")
    code.write_text(code.read_text().replace("    return x", f"    {line}\n    return x"))
    assert main([*COMMAND, "--seeds=0-1", "--json"]) == 0
    printed = capsys.readouterr()
    assert json.loads(printed.out)["seeds_alike"] is alike
    assert ("seeds change nothing" in printed.err) is alike


def test_a_run_above_the_tolerance_is_told_from_one_that_failed(caplog):
    runs = vicinal.sweep(GRAPH, {"mechanism.rules.rounds": [3]}, curves=True, **PROBLEM)
    assert f"not reached; the error is {runs['distance'][0]:.1e}, above the tolerance 0.01" in caplog.text
    assert read_legend(vicinal.plot_sweep(runs, x="rounds"))[0] == "rounds = 3 (1 of 1 not converged)"


def test_a_piped_summary_keeps_each_row_whole():
    name = "algorithms:" + "long_" * 20
    summary = [{"parameters": {"function": name}, "runs": 3, "failed": 0, "broken": 3, "metrics": {}}]
    plain = {"scenario": "s", "interval": "t", "runs": 3, "result": "sweep.parquet"}
    console = Console(file=io.StringIO(), width=80, force_terminal=False)
    print_summary(plain, summary, ["function"], [], [], console)
    assert f"{name}  3 (3 failed checks)" in console.file.getvalue()


@pytest.mark.filterwarnings("ignore:overflow encountered", "ignore:invalid value encountered")
def test_a_run_that_raises_an_error_keeps_its_curve(tmp_path):
    runs = vicinal.sweep(GRAPH, {"mechanism.rules.step": [0.25, 1e40]}, curves=True, out=tmp_path, **PROBLEM)
    assert runs["error"].notna().tolist() == [False, True]
    assert runs["curve.error"][1][:5] == pytest.approx(compute_errors([1e40] * 5))
    assert read_legend(vicinal.plot_sweep(runs, x="bytes"))[1] == "step = 1e+40 (1 of 1 failed)"


def test_async_agents_have_curves_against_seconds(tmp_path):
    runs = vicinal.sweep(
        GRAPH,
        agent={"name": "async", "agent": "tests.interface.gossiping:halve_forever", "duration": 2.0},
        private=dict.fromkeys(GRAPH, 4.0),
        expected=0.0,
        overrides={"synchrony.tick": 0.5, "stopping.tolerance": 0.5, "stopping.scale": 2.0},
        curves=True,
        out=tmp_path,
    )
    curve = dict(zip(runs["curve.seconds"][0], runs["curve.error"][0], strict=True))
    assert (curve[1.0], curve[1.5], runs["seconds_to_tolerance"][0]) == (1.0, 0.5, 1.5)


def test_an_older_sweep_resumes_with_nulls_and_repeats_its_runs_for_curves(folder, capsys, monkeypatch):
    monkeypatch.setattr("vicinal._show.figures.canvas.save_figure", lambda _, path, *__: Path(path).touch())
    assert main([*COMMAND, BOTH, "--out=out"]) == 0
    entries = read_log()
    for entry in entries:
        del entry["row"]["bytes_to_tolerance"], entry["row"]["seconds_to_tolerance"]
    Path("out/cells.jsonl").write_text("".join(json.dumps(entry) + "\n" for entry in entries))
    assert main([*COMMAND, BOTH, "--out=out", "--resume", "--metric=bytes_to_tolerance"]) == 0
    assert read_log() == entries
    assert main(["plot", "out", "--what=bytes_to_tolerance", "--format=svg"]) == 0
    assert main(["plot", "out", "--x=bytes"]) == 2
    assert "repeat it with --curves" in capsys.readouterr().err

    for options in (["--curves"], ["--x=bytes"], []):
        assert main([*COMMAND, BOTH, "--out=out", "--resume", *options]) == 0
    repeated = [entry["row"] for entry in read_log()[2:]]
    assert [row["curve.error"] for row in repeated] == [[1.0, 0.5, 0.25], [0.5, 0.125, 0.03125]]
    # Each of the two agents sends a float of 9 bytes in each round.
    assert [row["bytes_to_tolerance"] for row in repeated] == [36, 18]
    assert Path("out/curves.png").is_file()
    capsys.readouterr()
    assert main(["export", "out"]) == 0
    assert "curve." not in capsys.readouterr().out


def test_an_edit_of_any_function_in_the_grid_is_noticed(folder, capsys):
    assert main([*COMMAND, BOTH]) == 0
    (first,) = Path("runs").iterdir()
    assert main([*COMMAND, "--grid=mechanism.agent=quarters:shrink", f"--out={first}", "--resume"]) == 0
    Path("quarters.py").write_text(CODE.replace("DIVISOR", "8.0"))
    assert main([*COMMAND, BOTH, f"--out={first}", "--resume"]) == 2
    assert "differs in its code (quarters.py)" in capsys.readouterr().err
    assert main([*COMMAND, BOTH]) == 0
    assert len(list(Path("runs").iterdir())) == 2


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        ([*COMMAND, "--x=seconds"], "lockstep has no clock"),
        ([*COMMAND, "--curves", "--set=record.every=0"], "record.every = 0"),
        (["sweep", "star-9", "--x=bytes"], "only for a protocol function"),
    ],
)
def test_curves_that_cannot_exist_are_refused_before_any_run(folder, capsys, arguments, complaint):
    assert main(arguments) == 2
    assert complaint in capsys.readouterr().err
    assert not Path("runs").exists()


def test_a_long_curve_keeps_its_start_and_its_end():
    kept = curves._choose_points(100_000)
    assert len(kept) <= curves.MAX_POINTS
    assert (kept[:20].tolist(), kept[-1]) == (list(range(20)), 99_999)
