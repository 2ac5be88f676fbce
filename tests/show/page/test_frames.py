"""Test the downsampling of a run's measurements into the frames that the web page replays."""

import itertools
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.runner.records import build_record
from vicinal._results.record.measurements import parquet as record
from vicinal._show.page.frames import MAX_FRAMES, MAX_SERIES, ConvergenceTarget, FrameBuffer

if TYPE_CHECKING:
    from pathlib import Path

AGENTS = ("a", "b")


def add(
    frames: FrameBuffer, agent: str, rounds: range | list[int], epoch: int = 0, **columns: object
) -> None:
    at = np.array(rounds, np.int64)
    values = np.array([np.broadcast_to(column, at.shape) for column in columns.values()], float).T
    frames.add(agent, epoch, at, 100.0 + at, tuple(columns), values)


@pytest.mark.parametrize("count", [2, 70], ids=["lines", "bands"])
def test_a_frame_of_several_rounds_holds_their_range(count: int) -> None:
    frames = FrameBuffer([*AGENTS, *map(str, range(count - 2))])
    # The batches arrive at the strides 1, 2 and 4. The last round of each frame of four has the value 1.
    for start, stop in itertools.pairwise([0, MAX_FRAMES, 2 * MAX_FRAMES, 4 * MAX_FRAMES]):
        add(frames, "a", range(start, stop), x=np.resize([0, 5, -2, 1], stop - start))
    assert frames.ranges["x"].shape == (MAX_FRAMES, 2 if count == 2 else 1, 2)
    assert frames.ranges["x"][:, 0].tolist() == [[-2, 5]] * MAX_FRAMES


def test_frame_holds_the_last_value_and_of_residuals_the_largest() -> None:
    frames = FrameBuffer(AGENTS)
    rounds = np.arange(4 * frames.capacity)
    peak = np.where(rounds == 41, 7.0, 1.0)
    add(frames, "a", range(rounds.size), allocation=rounds, residual=peak)
    assert frames.stride == 4
    assert frames.used == frames.capacity
    assert frames.values["allocation"][:, 0].tolist() == list(range(3, rounds.size, 4))
    assert frames.values["residual"][10, 0] == 7.0
    assert (np.delete(frames.values["residual"][:, 0], 10) == 1.0).all()
    assert np.isnan(frames.values["allocation"][:, 1]).all()


@settings(max_examples=40, deadline=None)
@given(
    st.lists(st.integers(1, 400), min_size=1, max_size=12),
    st.lists(st.integers(0, 11), max_size=6),
)
def test_frames_are_independent_of_batch_splits_and_repeats(sizes: list[int], repeated: list[int]) -> None:
    total = sum(sizes)
    rng = np.random.default_rng(total)
    values, residuals = rng.standard_normal(total), rng.random(total)
    whole, cut = FrameBuffer(AGENTS), FrameBuffer(AGENTS)
    add(whole, "a", range(total), allocation=values, residual=residuals)
    edges = np.concatenate([[0], np.cumsum(sizes)])
    pieces = [(int(b), int(e)) for b, e in itertools.pairwise(edges)]
    for k, (begin, end) in enumerate(pieces):
        add(cut, "a", range(begin, end), allocation=values[begin:end], residual=residuals[begin:end])
        if k in repeated:
            add(cut, "a", range(begin, end), allocation=values[begin:end], residual=residuals[begin:end])
    assert (cut.stride, cut.used) == (whole.stride, whole.used)
    assert cut.encode_range(0, cut.used) == whole.encode_range(0, whole.used)


def test_duplicate_row_changes_nothing() -> None:
    frames = FrameBuffer(AGENTS)
    add(frames, "a", [5, 6], allocation=[1.0, 2.0])
    assert frames.take_changed_range() == (5, 7)
    add(frames, "a", [5, 6], allocation=[8.0, 9.0])
    assert frames.take_changed_range() is None
    assert frames.values["allocation"][5:7, 0].tolist() == [1.0, 2.0]


def test_newer_epoch_resets_the_frames_and_an_older_one_is_ignored() -> None:
    frames = FrameBuffer(AGENTS)
    add(frames, "a", [50], allocation=1.0)
    generation = frames.generation
    add(frames, "b", [3], epoch=1, allocation=2.0)
    assert (frames.used, frames.epoch) == (4, 1)
    assert frames.generation > generation
    add(frames, "a", [60], allocation=3.0)
    assert frames.used == 4


def test_error_is_the_largest_distance_over_goods_relative_to_the_scale() -> None:
    frames = FrameBuffer(AGENTS, ConvergenceTarget("allocation", {"a": [4.0, 1.0]}, 4.0))
    add(frames, "a", [0, 1], **{"allocation.0": [6.0, 4.0], "allocation.1": [1.0, 0.0]})
    add(frames, "b", [0, 1], **{"allocation.0": [6.0, 4.0], "allocation.1": [1.0, 0.0]})
    assert frames.values["error"][:2, 0].tolist() == [0.5, 0.25]
    assert np.isnan(frames.values["error"][:, 1]).all(), "nobody says where b is to come to"
    assert frames.names == ["error", "allocation.0", "allocation.1"]


def test_constants_are_no_curves_and_thresholds_are_kept() -> None:
    frames = FrameBuffer(AGENTS)
    add(frames, "a", [0], N=2.0, diameter=1.0, threshold=1e-3, largest_weight=0.1, **{"quote.l.0": 1.0})
    add(frames, "a", [1], allocation=1.0, residual=2.0)
    assert frames.names == ["allocation", "residual"]
    assert frames.thresholds == {0: 1e-3}


def test_unknown_agent_is_ignored() -> None:
    frames = FrameBuffer(AGENTS)
    add(frames, "zz", [0], allocation=1.0)
    assert frames.used == 0


def test_memory_does_not_grow_with_rounds_or_agents() -> None:
    assert FrameBuffer(AGENTS).capacity == MAX_FRAMES
    many = FrameBuffer([f"a{k}" for k in range(5000)])
    assert many.capacity * 5000 * 6 <= 6_000_000
    add(many, "a7", [10**7], allocation=1.0)
    assert many.used <= many.capacity


def test_pack_has_times_first_then_series_by_frame_and_agent() -> None:
    frames = FrameBuffer(AGENTS, began=90.0)
    add(frames, "a", [0, 1], allocation=[1.0, 2.0], tax=[3.0, 4.0])
    add(frames, "b", [1], allocation=[5.0], tax=[6.0])
    numbers = np.frombuffer(frames.encode_range(0, 2), "<f4").reshape(3, 2, 2)
    np.testing.assert_array_equal(numbers[0], [[10.0, np.nan], [11.0, 11.0]])
    np.testing.assert_array_equal(numbers[1], [[1.0, np.nan], [2.0, 5.0]])
    np.testing.assert_array_equal(numbers[2], [[3.0, np.nan], [4.0, 6.0]])


def test_record_of_a_run_gives_the_same_as_its_series(recorded: Path) -> None:
    found = record.read_record(recorded)
    frames = FrameBuffer(found.agents)
    frames.load(found)
    rounds, values, _ = found.series("allocation")
    assert frames.stride == 1
    assert (frames.values["allocation"][rounds] == values.astype(np.float32)).all()
    with pytest.raises(KeyError):
        frames.values["xi"]
    # Loading the record in two halves gives the same frames.
    halves = FrameBuffer(found.agents)
    middle = int(np.median(found.round))
    for part in (found.round <= middle, found.round > middle):
        columns = ("agent", "name", "epoch", "round", "time", "value")
        halves.load(replace(found, **{column: getattr(found, column)[part] for column in columns}))
    assert halves.encode_range(0, halves.used) == frames.encode_range(0, frames.used)


def test_a_long_vector_does_not_displace_other_series() -> None:
    frames = FrameBuffer(AGENTS)
    for agent in AGENTS:
        add(frames, agent, range(2), **dict.fromkeys(sorted(f"allocation.{k}" for k in range(40)), 1.0))
        add(frames, agent, [2], residual=0.5, tax=2.0)
    assert frames.names == [*(f"allocation.{k}" for k in range(MAX_SERIES - 2)), "tax", "residual"]
    assert "lacks allocation.30 to allocation.39." in frames.describe_omitted()
    assert (frames.values["allocation.9"][:2] == 1.0).all()


@pytest.mark.parametrize(("agents", "room"), [(12, 32), (16, 24), (100, 12)])
def test_more_agents_leave_room_for_fewer_series(agents: int, room: int) -> None:
    frames = FrameBuffer([f"a{k}" for k in range(agents)])
    add(frames, "a0", [0], **{f"m{k:02}": 1.0 for k in range(40)})
    assert (len(frames.names), len(frames.omitted)) == (room, 40 - room)


def test_a_first_entry_does_not_displace_an_earlier_series() -> None:
    frames = FrameBuffer(AGENTS)
    names = [f"m{k:02}" for k in range(MAX_SERIES + 1)]
    add(frames, "a", [0], **dict.fromkeys(names, 1.0))
    assert frames.names == names[:-1]


def test_browsers_reload_after_a_new_series_resolution_or_epoch() -> None:
    frames = FrameBuffer(AGENTS)
    for round_, epoch, name in [(MAX_FRAMES - 1, 0, "tax"), (MAX_FRAMES, 0, "tax"), (0, 1, "diameter")]:
        generation = frames.generation
        add(frames, "a", [round_], epoch, **{name: 1.0})
        assert frames.generation > generation
    assert frames.names == []


def test_merged_frames_keep_the_latest_round_of_each_agent() -> None:
    frames = FrameBuffer(AGENTS)
    add(frames, "a", [2, 3, MAX_FRAMES - 1], tax=[1.0, 2.0, 3.0])
    add(frames, "b", [MAX_FRAMES], tax=0.0)
    assert frames.take_changed_range() == (MAX_FRAMES // 2, MAX_FRAMES // 2 + 1)
    add(frames, "a", [3, 4], tax=9.0)
    assert frames.values["tax"][1:3, 0].tolist() == [2.0, 9.0]


def test_no_frame_is_lost_when_a_late_end_merges_them() -> None:
    frames = FrameBuffer(AGENTS)
    add(frames, "a", range(9), tax=range(9))
    frames.append_final_values(MAX_FRAMES, {})
    assert frames.values["tax"][: frames.used, 0].tolist() == [1, 3, 5, 7, 8]


def test_rows_of_unknown_agents_and_of_earlier_epochs_are_not_loaded() -> None:
    frames = FrameBuffer(AGENTS, ConvergenceTarget("tax", {"zz": [1.0]}))
    frames.load(build_record(["zz"], [5], {"tax": [[1.0]]}))
    add(frames, "a", [], tax=1.0)
    frames.append_final_values(9, {"a": {"tax": 1.0}})
    assert frames.used == 0
    add(frames, "a", [0], epoch=1, tax=1.0)
    frames.load(build_record(["a"], [5], {"tax": [[1.0]]}))
    assert frames.used == 1


def test_all_agents_get_their_final_values_in_the_last_frame() -> None:
    frames = FrameBuffer("abc")
    add(frames, "a", [0], tax=1.0)
    add(frames, "b", [5], tax=1.0)
    frames.append_final_values(3, {agent: {"tax": 7.0} for agent in "zcba"})
    np.testing.assert_array_equal(frames.values["tax"][5], [7.0, 7.0, 7.0])


@pytest.mark.parametrize(("hides", "names"), [(True, ["x"]), (False, ["initial.x", "x"])])
def test_initial_values_are_hidden_unless_the_name_is_the_users_own(hides: bool, names: list[str]) -> None:
    frames = FrameBuffer(AGENTS, hides_initial=hides)
    add(frames, "a", [0], **{"initial.x": 1.0, "x": 2.0})
    assert frames.names == names


def test_a_target_of_another_length_gives_no_error() -> None:
    frames = FrameBuffer(AGENTS, ConvergenceTarget("x", {"a": [1.0, 2.0]}, waits=True))
    frames.is_never_finite = True
    add(frames, "a", [3], x=1.0)
    assert (frames.names, frames.count_infinite_frames()) == (["x"], 0)


def test_values_beyond_float32_become_gaps() -> None:
    frames = FrameBuffer(AGENTS)
    add(frames, "a", range(3), x=[1e39, -1e39, -(2.0**127)])
    np.testing.assert_array_equal(frames.values["x"][:3, 0], [np.nan, np.nan, -(2.0**127)])


def test_the_time_zero_of_async_agents_stays_that_of_the_first_row() -> None:
    frames = FrameBuffer(AGENTS, tick=0.5)
    add(frames, "a", [4], x=1.0)  # at 104 s
    add(frames, "b", [8], x=1.0)
    assert frames.began == 102.0


def test_users_may_give_their_numbers_the_names_of_constants() -> None:
    frames = FrameBuffer(AGENTS, hides_constants=False)
    add(frames, "a", [0], N=2.0, delta=1.0, depth=1.0, step=1.0, x=1.0)
    assert frames.names == ["N", "delta", "depth", "step", "x"]
