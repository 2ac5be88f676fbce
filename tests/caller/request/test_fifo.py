"""``fifo=True`` keeps the order of async agents' messages in each call that takes it."""

import tomllib

import pytest

import vicinal
from tests.runner.small_problems import PAIR, count_to_six


@pytest.fixture(autouse=True)
def work_in_a_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("fifo", [None, False, True])
def test_fifo_keeps_the_order_in_a_virtual_run(fifo):
    received = vicinal.run(PAIR, count_to_six, fifo=fifo, virtual=True, out=False).values[1]
    assert sorted(received) == list(range(6))
    assert (received == sorted(received)) == bool(fifo)


@pytest.mark.parametrize(
    ("arguments", "in_order"), [({"fifo": True}, [1]), ({"grid": {"mechanism.fifo": [False, True]}}, [0, 1])]
)
def test_fifo_keeps_the_order_in_a_sweep(arguments, in_order):
    def measure(result):
        return {"in_order": float(result.values[1] == list(range(6)))}

    table = vicinal.sweep(PAIR, count_to_six, metrics=measure, out=False, library="pyarrow", **arguments)
    assert table["in_order"].to_pylist() == in_order


def test_a_lambda_with_fifo_is_an_async_agent():
    result = vicinal.run(PAIR, lambda node: count_to_six(node), fifo=True, virtual=True, out=False)
    assert result.values[1] == list(range(6))


def test_a_lambda_with_always_is_an_async_agent():
    always = [lambda net: net.now < 60]
    result = vicinal.run(PAIR, lambda node: count_to_six(node), always=always, virtual=True, out=False)
    assert result.passed
    assert sorted(result.values[1]) == list(range(6))


@pytest.mark.extended("writes a project")
def test_compose_takes_fifo():
    project = vicinal.compose(PAIR, count_to_six, fifo=True, out="project", page=False)
    assert tomllib.loads((project / "scenario.toml").read_text())["mechanism"]["fifo"] is True


@pytest.mark.parametrize("call", [vicinal.run, vicinal.compose])
@pytest.mark.parametrize("faults", [{"faults": {"loss": 0.1}}, {"overrides": {"faults.loss": 0.1}}])
def test_fifo_is_refused_where_processes_would_not_keep_the_order(call, faults):
    with pytest.raises(vicinal.UserError, match=r"fifo: given with faults.*virtual=True"):
        call(PAIR, count_to_six, fifo=True, out="folder", **faults)
