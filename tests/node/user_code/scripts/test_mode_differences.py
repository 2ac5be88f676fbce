"""Test that a script is told why its objects and relative paths work differently in processes."""

import numpy as np
import pytest

import vicinal
from vicinal.node._async.agent_function import describe_exception
from vicinal.node._user_code.missing_files import note_running_elsewhere

PAIR = [("a", "b")]
COUNTER = """
class Counter:
    def __init__(self, step):
        self.step = step
        self.total = 0
    def count(self, config):
        self.total += self.step
        yield Say(0)
        return self.total
    __call__ = count
def delegate(config):
    return (yield from method(config))
"""


@pytest.mark.parametrize(
    "protocol", ["counter.count", "counter", "functools.partial(Counter.count, counter)", "delegate"]
)
def test_each_agent_has_its_own_attributes_in_a_bound_object(script, protocol):
    main = script(f"{COUNTER}counter = Counter(1); method = counter.count; protocol = {protocol}")
    result = vicinal.run(PAIR, main.protocol, lockstep=True, variables={"total": "own"})
    assert (result.values, result.notices, main.counter.total) == ({"a": 1, "b": 1}, [], 0)


@pytest.mark.parametrize(
    ("is_elsewhere", "read", "file", "advised"),
    [
        (True, open, "absent.csv", True),
        (True, np.loadtxt, "absent.csv", True),
        (True, open, "/absent.csv", False),
        (False, open, "absent.csv", False),
    ],
)
def test_an_agent_elsewhere_gets_advice_on_a_relative_path(monkeypatch, is_elsewhere, read, file, advised):
    monkeypatch.setattr("os.environ", {})
    if is_elsewhere:
        note_running_elsewhere()
    with pytest.raises(FileNotFoundError) as caught:
        read(file)
    assert ("in the scenario's `include`" in describe_exception(caught.value)) == advised
