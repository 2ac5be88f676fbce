"""Curves against messages, bytes and seconds, and medians with bands, compared with plain NumPy loops."""

import shutil
from pathlib import Path

import networkx as nx
import numpy as np
import pytest
from matplotlib.figure import Figure

import vicinal
from tests.interface.gossiping import (
    EDGES,
    GRAPH,
    INPUTS,
    MESSAGE_BYTES,
    compute_errors,
    draw_step,
    exact,
    halve,
    halve_forever,
    halve_slowly,
    mean,
    random_steps,
)
from tests.show.figures.inspection import list_run_lines, read_caption, read_legend, read_notes
from vicinal._cli.entry_point import main
from vicinal._show.figures.bands import RunLine, compute_band, draw_bands
from vicinal.errors import RunFailed, UserError

ROUNDS = 40
# The loop adds in another order than the agents. Its errors, of at least 1e-6, differ by rounding alone.
ROUNDING = {"rel": 1e-8}


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    def run(protocol=exact, step=0.25, rounds=ROUNDS, **arguments):
        problem = {"private": INPUTS, "expected": mean, "overrides": {"stopping.tolerance": 1e-2}}
        mode = {} if "virtual" in arguments else {"lockstep": True}
        arguments.setdefault("out", tmp_path_factory.mktemp("curves") / "run")
        rules = {"step": step, "rounds": rounds}
        return vicinal.run(GRAPH, protocol, rules=rules, **problem | mode | arguments)

    return run


@pytest.fixture(scope="module")
def gossip(run):
    return run()


@pytest.fixture(scope="module")
def halving(run):
    """Agent 0 takes 2 s for each round, so round r ends when its message r arrives, at 2 (r + 1) s."""
    private = dict.fromkeys(GRAPH, 1.0)
    overrides = {"stopping.tolerance": 0.1, "faults.latency": 0.01}
    return run(halve_slowly, rounds=7, private=private, expected=0.0, overrides=overrides, virtual=True)


@pytest.fixture(scope="module")
def asynchronous(tmp_path_factory):
    return vicinal.run(
        nx.path_graph(2),
        halve_forever,
        duration=2.0,
        private={0: 1.0, 1: 4.0},
        expected=0.0,
        overrides={"synchrony.tick": 0.5},
        virtual=True,
        out=tmp_path_factory.mktemp("curves") / "run",
    )


def draw(runs, *what, **options):
    return vicinal.plot(runs, *what, ax=Figure().subplots(), **options)


def read_lines(axes):
    return [line.get_xydata().T for line in list_run_lines(axes)]


@pytest.mark.extended(but=["bytes-24"])
@pytest.mark.parametrize(("x", "per_message"), [("messages", 1), ("bytes", MESSAGE_BYTES)])
def test_each_error_stands_at_what_was_sent_to_reach_it(gossip, x, per_message):
    positions, errors = draw(gossip, x=x).lines[0].get_xydata().T
    # The curve reaches from the start to the return.
    assert positions.tolist() == [2 * EDGES * per_message * k for k in range(ROUNDS + 1)]
    assert errors == pytest.approx(compute_errors([0.0] + [0.25] * ROUNDS), **ROUNDING)


def test_the_bytes_to_the_tolerance_are_those_of_its_rounds(gossip):
    rounds = 1 + int(np.argmax(compute_errors([0.25] * ROUNDS) <= 1e-2))
    assert (gossip.rounds_to_tolerance, gossip.seconds_to_tolerance) == (rounds, None)
    assert gossip.bytes_to_tolerance == rounds * 2 * EDGES * MESSAGE_BYTES


def test_the_panel_of_messages_counts_only_what_the_function_sent(run):
    axes = draw(run(random_steps, rounds=6), "messages")
    assert read_lines(axes)[0][0].tolist() == [2 * EDGES * k for k in (0, 1, 1, 2, 2, 3, 3)]
    assert f"{3 * 2 * EDGES * MESSAGE_BYTES} B in total" in read_notes(axes)[-1]


def test_a_round_ends_when_its_slowest_agent_does(halving):
    axes = draw(halving, x="seconds")
    seconds, errors = axes.lines[0].get_xydata().T
    assert errors.tolist() == [0.5**k for k in range(8)]
    assert seconds == pytest.approx([0, *2.0 * np.arange(1, 7) + 0.01, halving.seconds], abs=1e-6)
    assert axes.get_xlabel() == "virtual seconds"
    assert halving.seconds_to_tolerance == seconds[4]


def test_agents_without_common_rounds_are_compared_at_the_same_time(run):
    overrides = {"synchrony.mode": "free", "synchrony.tick": 0.5, "faults.slow": {"0": 4.0}}
    overrides["stopping.tolerance"] = 0.2
    private = {**dict.fromkeys(GRAPH, 0.0), 0: 1.0}
    result = run(
        halve,
        rounds=5,
        private=private,
        expected=0.0,
        overrides=overrides,
        virtual=True,
    )
    seconds, errors = draw(result, x="seconds", scale="linear").lines[0].get_xydata().T
    halved_at = [seconds[errors == 0.5**k][0] for k in range(1, 5)]
    # The slow agent's ticks last 4 * 0.5 s, and each varies by up to 20 %.
    assert np.diff(halved_at) == pytest.approx([2.0] * 3, rel=0.2)
    assert result.seconds_to_tolerance == halved_at[2]


def test_async_agents_and_rounds_share_an_axis_of_seconds(halving, asynchronous):
    axes = draw({"rounds": halving, "async": asynchronous})
    assert read_lines(axes)[1][:, -4:].tolist() == [[0.5, 1.0, 1.5, 2.0], [2.0, 2.0, 1.0, 1.0]]
    assert axes.get_xlabel() == "virtual seconds"


def copy_as(result, folder, old, new):
    shutil.copytree(result.run_dir, folder)
    (folder / "result.json").write_text((folder / "result.json").read_text().replace(old, new))
    return folder


@pytest.mark.extended("draws figures")
def test_virtual_and_real_seconds_are_never_drawn_alike(halving, asynchronous, tmp_path):
    real = copy_as(asynchronous, tmp_path / "real", '"mode": "virtual"', '"mode": "processes"')
    with pytest.raises(UserError, match="a has virtual seconds and b real ones"):
        draw({"a": halving, "b": real})
    assert draw(real, x="seconds").get_xlabel() == "real seconds"
    assert read_legend(draw({"a": asynchronous, "b": real})) == ["a (virtual time)", "b (real time)"]


def test_a_run_that_lacks_an_axis_says_how_to_get_it(gossip, halving, asynchronous, tmp_path):
    older = Path(shutil.copytree(halving.run_dir, tmp_path / "older"))
    (older / "costs.parquet").unlink()
    (older / "virtual-clock.json").unlink()
    for source, x, advice in [
        (gossip, "seconds", "lockstep has no clock; run it in virtual time"),
        (asynchronous, "rounds", "use x='seconds'"),
        (asynchronous, "bytes", "only for a protocol function"),
        (older, "bytes", "repeat the run"),
        (older, "seconds", "does not hold virtual time"),
        (gossip, "byte", "did you mean bytes"),
    ]:
        with pytest.raises(UserError, match=advice):
            draw(source, x=x)


@pytest.mark.extended("draws figures")
def test_a_label_with_several_runs_gets_their_median_and_range(run, gossip):
    axes = draw({"random": [run(random_steps, seed=seed) for seed in range(3)], "exact": gossip})
    errors = [
        compute_errors([0.0 if k % 2 else draw_step(seed, k) for k in range(-1, ROUNDS)]) for seed in range(3)
    ]
    low, high, median = (line.get_ydata() for line in axes.lines[:3])
    assert np.array([low, median, high]) == pytest.approx(np.sort(errors, axis=0), **ROUNDING)
    assert (low < high)[1:].all()  # all start alike
    assert read_legend(axes) == ["random", "exact"]


def test_a_run_that_overflows_stays_visible_without_flattening_the_others(run, gossip, tmp_path):
    with pytest.raises(RunFailed), np.errstate(all="ignore"):
        run(step=1e40, out=tmp_path / "overflow")
    axes = draw({"mixed": [gossip, gossip, tmp_path / "overflow"]}, x="bytes")
    assert read_legend(axes) == ["mixed (1 of 3 failed)"]
    assert "diverged" in read_caption(axes)
    assert axes.get_ylim()[1] < 1e6


@pytest.mark.extended("draws figures")
def test_a_run_above_the_tolerance_is_not_drawn_as_failed(run):
    axes = draw({"short": [run(rounds=3), run(rounds=3)]})
    assert read_legend(axes) == ["short (2 of 2 not converged)"]
    assert "failed" not in read_caption(axes)


def test_a_run_that_ends_early_keeps_its_last_value_and_is_marked():
    lines = [
        RunLine(np.array([0.0, 2.0]), np.array([8.0, 4.0]), ending="failed"),
        RunLine(np.array([0.0, 1.0, 3.0]), np.array([4.0, 2.0, 1.0])),
        RunLine(np.array([0.0, 4.0]), np.array([4.0, 0.0])),
    ]
    band = compute_band(lines, log=False)
    assert (band.median.tolist(), band.high.tolist()) == ([4, 3, 2, 1, 1], [8, 6, 4, 4, 4])
    axes = Figure().subplots()
    draw_bands(axes, [lines], "log")
    marks = {
        line.get_marker(): line.get_xydata().tolist() for line in axes.lines if len(line.get_xdata()) == 1
    }
    assert marks == {"x": [[2.0, 4.0]], "|": [[3.0, 1.0]]}


def test_any_recorded_quantity_has_axes_and_bands(halving):
    (line,) = read_lines(draw({"a": [halving, halving]}, "estimate", x="messages"))
    assert line == pytest.approx(np.array([[2 * EDGES * k, 0.5**k] for k in range(7)]).T)


@pytest.mark.parametrize(
    ("runs", "complaint"),
    [({"a": []}, "label 'a': no run"), ([["x", "y"]], "got a list as a run"), ({}, "no run")],
)
def test_runs_in_another_form_are_refused(runs, complaint):
    with pytest.raises(UserError, match=complaint):
        vicinal.plot(runs)


@pytest.mark.extended("draws figures")
def test_the_command_draws_a_panel_for_each_axis(gossip):
    assert main(["plot", gossip.run_dir, "--x", "rounds,bytes", "--format", "svg"]) == 0
    drawn = Path(gossip.run_dir, "convergence-rounds-bytes.svg").read_text()
    assert "<!-- round -->" in drawn
    assert "<!-- bytes sent by all agents -->" in drawn


def test_the_record_is_a_frame_and_an_unknown_kind_of_row_gets_a_notice(halving, caplog):
    frame = halving.to_frame(of="record")
    assert list(frame.columns) == ["agent", "epoch", "round", "time", "name", "value"]
    assert frame[frame.agent == 0].value.tolist() == [0.5**k for k in range(1, 7)]
    assert halving.to_frame(of="records").empty
    assert "expected one of agent, link" in caplog.text
