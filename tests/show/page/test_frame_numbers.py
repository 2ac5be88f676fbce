"""Compare the frames that the page receives with a plain model, on random records with gaps."""

import numpy as np
import pytest
from numpy.testing import assert_allclose

from tests.runner.records import build_record
from vicinal._show.page import frames
from vicinal._show.page.frames import ConvergenceTarget, FrameBuffer

AGENTS = ("a", "b", "c")
TARGETS = np.array([[1.0, -2.0], [0.5, 3.0], [-1.5, 0.0]])
SCALE = 4.0
FRAMES = 8
BEGAN = 990.0  # ten seconds before round 0 of a built record


@pytest.fixture
def buffer(monkeypatch):
    monkeypatch.setattr(frames, "MAX_FRAMES", FRAMES)
    target = ConvergenceTarget("allocation", dict(zip(AGENTS, TARGETS, strict=True)), SCALE)
    return FrameBuffer(AGENTS, target, BEGAN)


def load_random_rounds(buffer, count, piece=100):
    """Load ``count`` rounds piece by piece, and return every series by round and agent."""
    rng = np.random.default_rng(count)
    values = rng.normal(0.0, 3.0, (count, 3, 3))
    values[rng.random(values.shape) < 0.2] = np.nan
    series = {"allocation.0": values[..., 0], "allocation.1": values[..., 1], "residual": abs(values[..., 2])}
    for start in range(0, count, piece):
        rounds = np.arange(count)[start : start + piece]
        buffer.load(build_record(AGENTS, rounds, {name: rows[rounds] for name, rows in series.items()}))
    times = np.where(np.isnan(values).all(axis=2), np.nan, 10.0 + np.arange(count)[:, None])
    return series | {"error": abs(values[..., :2] - TARGETS).max(axis=2) / SCALE, "time": times}


def decode(buffer, begin, end):
    numbers = np.frombuffer(buffer.encode_range(begin, end), "<f4").reshape(-1, end - begin, len(AGENTS))
    return dict(zip(["time", *buffer.names], numbers, strict=True))


@pytest.mark.parametrize("piece", [3, 100])
@pytest.mark.parametrize(("count", "stride"), [(7, 1), (8, 1), (9, 2), (16, 2), (17, 4), (45, 8)])
def test_a_frame_has_the_largest_errors_and_the_last_values_of_its_rounds(buffer, count, stride, piece):
    series = load_random_rounds(buffer, count, piece)
    used = (count - 1) // stride + 1
    assert (buffer.stride, buffer.used) == (stride, used)
    sent = decode(buffer, 0, used)
    assert sent.keys() == series.keys()
    for name, values in series.items():
        expected = np.full((used, len(AGENTS)), np.nan)
        for round_, agent in np.argwhere(~np.isnan(values)):
            cell = round_ // stride, agent
            value = values[round_, agent]
            expected[cell] = np.fmax(expected[cell], value) if name in ("error", "residual") else value
        assert_allclose(sent[name], expected, rtol=1e-6, err_msg=name)  # the page has float32


@pytest.mark.parametrize(("last_round", "frame"), [(2, 5), (7, 7), (9, 4)])
def test_the_curves_end_at_the_results(buffer, last_round, frame):
    load_random_rounds(buffer, 6)
    buffer.append_final_values(last_round, {"b": {"allocation.0": 1.5, "allocation.1": 1.0, "tax": -7.0}})
    assert buffer.used == frame + 1
    final = {name: values[0, 1] for name, values in decode(buffer, frame, frame + 1).items()}
    del final["residual"]
    assert final == {"time": 15.0, "allocation.0": 1.5, "allocation.1": 1.0, "error": 0.5, "tax": -7.0}


def test_the_changed_range_covers_all_new_rows(buffer):
    for rounds in ([3, 4], [1, 6], [2, 5]):
        buffer.load(build_record(AGENTS, rounds, {"tax": np.ones((2, 3))}))
    assert buffer.take_changed_range() == (1, 7)
    assert buffer.take_changed_range() is None
    assert buffer.latest.tolist() == [6, 6, 6]


@pytest.mark.parametrize(("tick", "seconds"), [(None, [0.0, 2.0]), (0.5, [2.0, 4.0])])
def test_time_counts_from_the_first_row_or_from_the_agents_zero(tick, seconds):
    buffer = FrameBuffer(AGENTS, tick=tick)
    buffer.load(build_record(AGENTS, [4, 6], {"tax": np.ones((2, 3))}))
    assert decode(buffer, 4, 7)["time"][::2, 0].tolist() == seconds


@pytest.mark.parametrize(("has_own_clocks", "seconds"), [(False, [10.0, 12.0]), (True, [0.0, 2.0])])
def test_with_own_clocks_an_agents_time_counts_from_its_first_row(has_own_clocks, seconds):
    buffer = FrameBuffer(AGENTS, began=BEGAN, has_own_clocks=has_own_clocks)
    buffer.load(build_record(AGENTS, [0, 2], {"tax": np.ones((2, 3))}))
    assert decode(buffer, 0, 3)["time"][::2, 0].tolist() == seconds
