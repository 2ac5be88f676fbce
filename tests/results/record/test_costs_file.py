"""The file of what a protocol function sent."""

import numpy as np
import pyarrow.parquet as pq
import pytest

from tests.costs import read_costs
from vicinal._results.record.measurements.costs import read_total_costs, write_costs_by_agent
from vicinal.errors import UserError

ROWS = {"b": [(1, 2, 30), (0, 2, 20)], "a": [0, 1, 5, 3, 1, 7], "silent": []}


def write(directory, rows):
    write_costs_by_agent(directory, ((agent, np.array(rows[agent])) for agent in sorted(rows)))


def test_the_file_has_a_row_for_each_agent_and_round(tmp_path):
    write(tmp_path, ROWS)
    assert pq.read_table(tmp_path / "costs.parquet").to_pydict() == {
        "agent": ["a", "a", "b", "b"],
        "round": [0, 3, 0, 1],
        "messages": [1, 1, 2, 2],
        "bytes": [5, 7, 20, 30],
    }


def test_the_cost_of_a_round_includes_its_own_messages(tmp_path):
    write(tmp_path, ROWS)
    messages, sizes = read_costs(tmp_path).sent_until(np.array([-1, 0, 2, 3]))
    assert messages.tolist() == [0, 3, 5, 6]
    assert sizes.tolist() == [0, 25, 55, 62]


def test_a_run_without_the_file_differs_from_one_that_sent_nothing(tmp_path):
    assert read_costs(tmp_path) is None
    assert read_total_costs(tmp_path) is None
    write(tmp_path, {})
    assert read_costs(tmp_path).sent_until(np.array([4]))[1].tolist() == [0]


def test_a_damaged_file_and_a_later_format_are_refused(tmp_path):
    path = tmp_path / "costs.parquet"
    write(tmp_path, ROWS)
    pq.write_table(pq.read_table(path).replace_schema_metadata({"vicinal.costs_format": "2"}), path)
    with pytest.raises(UserError, match=r"costs\.parquet: format 2 .* expected format 1"):
        read_costs(tmp_path)
    path.write_bytes(b"cut off")
    with pytest.raises(UserError, match=r"costs\.parquet: cannot be read"):
        read_costs(tmp_path)


def test_a_data_file_of_the_user_with_the_same_name_is_neither_read_nor_replaced(tmp_path):
    (tmp_path / "meta.json").write_text('{"code": {"costs.parquet": "0f"}}')
    (tmp_path / "costs.parquet").write_bytes(b"tariffs")
    assert read_costs(tmp_path) is None
    assert read_total_costs(tmp_path) is None
    write(tmp_path, ROWS)
    assert read_costs(tmp_path).bytes.sum() == 62
    assert (tmp_path / "costs.parquet").read_bytes() == b"tariffs"


def test_costs_are_written_and_summed_in_pieces(tmp_path, monkeypatch):
    monkeypatch.setattr("vicinal._results.record.measurements.costs._PIECE_ROWS", 2)
    rows = {"a": [[0, 1, 9]], "b": [[0, 2, 18], [1, 2, 4]], "c": [], "d": [[1, 1, 5], [2, 1, 7]]}
    write_costs_by_agent(tmp_path, ((agent, np.array(own)) for agent, own in rows.items()))
    whole = read_costs(tmp_path)
    assert [whole.agents[k] for k in whole.agent] == ["a", "b", "b", "d", "d"]
    totals = read_total_costs(tmp_path)
    assert totals.messages.tolist() == [3, 3, 1]
    assert totals.bytes.tolist() == [27, 9, 7]


def test_a_file_with_other_columns_is_refused(tmp_path):
    path = tmp_path / "costs.parquet"
    write(tmp_path, ROWS)
    pq.write_table(pq.read_table(path).drop_columns("bytes"), path)
    with pytest.raises(UserError, match="columns"):
        read_costs(tmp_path)
