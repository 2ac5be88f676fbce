"""Test the trimming of a network mechanism's measurements. Agents keep iterating briefly after they reach the
outcome, and those extra iterations must be left out.
"""

import numpy as np

from vicinal._results.record.measurements.batch import TelemetryBatch
from vicinal._results.record.measurements.parquet import ChunkWriter, read_record
from vicinal.mechanisms.network._evaluation.iteration_metrics import final_iteration_index, truncate_record


def recorded(tmp_path, *rows):
    """Write one measurement to disk for each tuple (agent, epoch, round, iteration), and read them all
    back. The recorded allocation is ten times the iteration number.
    """
    writer = ChunkWriter(tmp_path, "r")
    for agent, epoch, at, step in rows:
        values = np.array([[float(step), 10.0 * step]])
        rounds = np.array([at])
        writer.append(
            TelemetryBatch(agent, ("step", "allocation"), rounds, 1e9 + rounds, values, epoch=epoch)
        )
    writer.flush()
    return read_record(tmp_path)


def test_what_was_measured_after_the_step_is_left_out_of_the_last_epoch_only(tmp_path):
    rows = [("a", 0, 3 + k, k) for k in range(5)] + [("a", 1, 9 + k, k) for k in range(4)]
    record = truncate_record(recorded(tmp_path, *rows), 2)
    assert record.series("allocation")[0].tolist() == [9, 10, 11]
    assert record.series("allocation")[1][:, 0].tolist() == [0.0, 10.0, 20.0]
    assert len(record) == 2 * (5 + 3)


def test_a_record_of_every_third_round_ends_before_the_step_not_after_it(tmp_path):
    record = recorded(tmp_path, *(("a", 0, k, k) for k in range(0, 12, 3)))
    assert truncate_record(record, 8).series("step")[1][:, 0].tolist() == [0.0, 3.0, 6.0]
    assert len(truncate_record(record, 9)) == len(record)


def test_other_runs_keep_all_of_their_record(tmp_path):
    record = recorded(tmp_path, ("a", 0, 1, 0))
    assert truncate_record(record, None) is record


def test_converged_agent_goes_back_two_steps_and_unconverged_agent_one():
    assert (final_iteration_index(7, 0), final_iteration_index(7, 5), final_iteration_index(1, 5)) == (
        4,
        5,
        0,
    )
