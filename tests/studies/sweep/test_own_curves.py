"""The function ``metrics`` of a sweep reads the record, and returns curves."""

import asyncio

import numpy as np
import pytest

import vicinal
from tests.show.figures.inspection import list_run_lines

pytest.importorskip("pandas")


def halve(config):
    x = np.array([config.private, 1.0])
    for k in range(6):
        yield vicinal.Say(0, record={"x": x, **({"loss": float(k)} if k % 2 else {})})
        x = x / 2


def sweep(metrics, agent=halve, **options):
    defaults = {"private": {"a": 8.0, "b": 24.0}, "lockstep": True, "curves": True, "library": "pyarrow"}
    return vicinal.sweep([("a", "b")], agent, metrics=metrics, **defaults | options)


def measure_spread(result, name="x.0"):
    record = result.to_frame("pandas", of="record")
    position = "round" if "round" in record else "seconds"
    values = record[record["name"] == name].pivot(index=position, columns="agent", values="value")
    return values["b"] - values["a"]


def test_a_list_a_series_and_a_dict_become_curves_at_their_rounds(caplog):
    def measure(result):
        spread = measure_spread(result)
        return {"all": spread.tolist(), "late": spread[3:], "two": {4: 1.0, 1: 5.0}}

    table = sweep(measure)
    [row] = table.to_pylist()
    recorded = measure_spread(vicinal.run([("a", "b")], halve, private={"a": 8.0, "b": 24.0}, lockstep=True))
    assert row["curve.value.all"] == recorded.tolist() == [8, 4, 2, 1, 0.5]
    assert row["curve.rounds.all"] == recorded.index.tolist()
    assert (row["curve.rounds.late"], row["curve.value.late"]) == ([3, 4], [1, 0.5])
    assert (row["curve.rounds.two"], row["two"], row["all"]) == ([1, 4], 1.0, 0.5)
    assert "keeps none" not in caplog.text
    [axes] = vicinal.plot_sweep(table, "late", x="messages").axes
    assert (axes.get_ylabel(), list_run_lines(axes)[0].get_xydata().tolist()) == ("late", [[8, 1], [10, 0.5]])


def test_a_list_as_long_as_a_sparse_record_stands_at_its_rounds():
    [row] = sweep(lambda result: {"twice": (2 + measure_spread(result, "loss")).tolist()}).to_pylist()
    assert row["curve.rounds.twice"] == row["curve.rounds.loss"] == [0, 2, 4]


def test_the_curve_of_async_agents_stands_at_its_seconds():
    async def grow(node):
        for k in range(3):
            node.record(level=k * node.private)
            await asyncio.sleep(0.1)

    [row] = sweep(lambda result: {"gap": measure_spread(result, "level")}, grow, lockstep=False).to_pylist()
    curve = dict(zip(np.round(row["curve.seconds.gap"], 2), row["curve.value.gap"], strict=True))
    assert (min(curve.values()), max(curve.values()), row["gap"]) == (0, 32, 32)
    assert 0.19 < min(seconds for seconds, gap in curve.items() if gap == 32) < 0.23


@pytest.mark.parametrize(
    ("metrics", "options", "cause"),
    [
        (lambda result: {"gap": measure_spread(result)}, {"curves": False}, "only with curves=True"),
        (lambda result: {"gap": [1.0] * 6}, {"curves": False}, "only with curves=True"),
        (lambda result: {"gap": [1.0] * 2}, {}, "gap has 2 numbers, which does not tell their rounds"),
        (lambda result: {"gap": {100: 1.0}}, {}, "the keys of gap are not the run's"),
        (lambda result: {"gap": [[1.0]] * 5}, {}, "a list with a number for each round"),
        (lambda result: {"gap": ["1"] * 5}, {}, "a list with a number for each round"),
    ],
)
def test_a_curve_that_does_not_fit_the_run_is_its_error(metrics, options, cause):
    assert cause in sweep(metrics, **options)["error"][0].as_py()


def test_numbers_by_agent_are_not_taken_for_a_curve_by_round():
    def sweep_numbered(find):
        options = {"private": {0: 8.0, 1: 24.0}, "lockstep": True, "curves": True, "library": "pyarrow"}
        table = vicinal.sweep([(0, 1)], halve, metrics=lambda result: {"top": find(result)}, **options)
        return table.to_pylist()[0]

    def find_largest(result, by):
        return result.to_frame("pandas", of="record").groupby(by)["value"].max()

    for find in (lambda result: find_largest(result, "agent"), lambda _: {0: 3.0, 1: 5.0}):
        assert "the keys of top are the agents" in sweep_numbered(find)["error"]
    for find in (lambda result: find_largest(result, "round")[:2], lambda _: {0: 3.0, 1: 5.0, 2: None}):
        assert sweep_numbered(find)["curve.rounds.top"] == [0, 1]


def test_a_curve_cannot_replace_that_of_a_recorded_number():
    with pytest.raises(vicinal.UserError, match="the agents record 'loss' too"):
        sweep(lambda result: {"loss": [1.0] * 5})


def test_a_recorded_vector_without_a_curve_is_named(caplog):
    sweep(None)
    assert "the sweep keeps none of x; to draw a vector, let metrics" in caplog.text
