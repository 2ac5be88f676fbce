"""Test the columns that a sweep has without being asked."""

import pytest

import vicinal

RING = [(0, 1), (1, 2), (2, 0)]


def greet_once(config):
    yield vicinal.Say(to={(config.agent + 1) % 3: "hello"})
    for _ in range(3):
        yield vicinal.Say()


def sweep(out, **options):
    options = {"lockstep": True, "library": "pyarrow"} | options
    return vicinal.sweep(RING, greet_once, out=out, **options)


@pytest.mark.extended(but=["True"])
@pytest.mark.parametrize("lockstep", [True, False])
def test_a_sweep_counts_the_sent_messages(lockstep, tmp_path):
    table = sweep(tmp_path, lockstep=lockstep)
    assert table["sent.messages"].to_pylist() == [3]
    assert table["messages"].to_pylist() == [24]  # six links in four rounds
