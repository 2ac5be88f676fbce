"""Test that the errors of a record on disk are read once for each set of targets."""

from dataclasses import replace

import numpy as np

from vicinal._functions.estimate_errors import EstimateComparison
from vicinal.interface._run_data.record import Record


def test_only_other_targets_or_another_scale_read_the_disk_again():
    zeros = np.zeros(2, np.int64)
    rows = {"agent": zeros, "name": zeros, "epoch": zeros, "time": np.zeros(2), "round": np.arange(2)}
    whole = Record("run", ("a",), ("estimate",), value=np.array([5.0, 3.0]), **rows)
    reads = []

    def read_pieces():
        reads.append(True)
        yield whole

    sample = replace(whole, _read_pieces=read_pieces)

    def measure(target, scale):
        return EstimateComparison("estimate", {"a": target}, scale).measure(sample).largest.tolist()

    assert (measure(1.0, 1.0), measure(1.0, 1.0), len(reads)) == ([4, 2], [4, 2], 1)
    assert (measure(3.0, 1.0), measure(1.0, 2.0), len(reads)) == ([2, 0], [2, 1], 3)
