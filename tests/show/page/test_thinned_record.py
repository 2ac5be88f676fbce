"""Test that the page learns which of its curves come from a sample."""

from dataclasses import replace

import numpy as np
import pytest

from tests.runner.records import build_record
from tests.show.page.followed_runs import open_follower, write_failure
from vicinal._results.record.measurements.arrow import write_pieces
from vicinal._show.page.frames import FrameBuffer
from vicinal._show.page.result_summary import list_world_curves


@pytest.mark.parametrize("thinned_from", [None, 2])
def test_the_status_says_whether_the_record_is_thinned(tmp_path, thinned_from):
    record = build_record("abc", [0, 1, 2, 9], {"x": np.ones((4, 3))})
    write_pieces([replace(record, run="run", thinned_from=thinned_from)], tmp_path / "telemetry.parquet")
    write_failure(tmp_path)
    assert ("sampled" in open_follower(tmp_path).status_to_json()) == (thinned_from is not None)


def test_a_curve_of_the_world_that_a_thinned_record_keeps_whole_is_no_sample():
    values = {"whole": np.ones((6, 1)), "thin": [[1], [1], [1], [np.nan], [np.nan], [1]]}
    frames = FrameBuffer(["w"])
    frames.load(build_record("w", range(6), values))
    assert [curve["name"] for curve in list_world_curves(frames, 2) if "sampled" in curve] == ["thin"]
