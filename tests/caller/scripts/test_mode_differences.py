"""Test that a script is told why its objects and relative paths work differently in processes."""

import numpy as np
import pytest

import vicinal
from vicinal.node._async.agent_function import describe_exception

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


@pytest.mark.parametrize("step", [0, 1])
@pytest.mark.parametrize(
    ("protocol", "label"),
    [
        ("counter.count", "self in count"),
        ("counter", "the Counter object"),
        ("functools.partial(Counter.count, counter)", "the argument 1 of count"),
        ("delegate", "method"),
    ],
)
def test_a_sweep_names_a_bound_object_only_if_agents_change_it(script, caplog, protocol, label, step):
    main = script(f"{COUNTER}counter = Counter({step}); method = counter.count; protocol = {protocol}")
    vicinal.sweep(PAIR, main.protocol, lockstep=True, library="pyarrow")
    assert (f"the agents changed {label}," in caplog.text) == bool(step)


@pytest.mark.processes
def test_a_run_explains_copies_and_relative_paths(script, caplog):
    main = script("""
        history = []
        def read(config):
            history.append(config.agent)
            yield Say(0)
            open("study.py")
            yield Say(0)
    """)
    with pytest.raises(vicinal.RunFailed, match=r"study\.py.*needs absolute paths"):
        vicinal.run(PAIR, main.read)
    assert "changes to a copy do not come back" in caplog.text


@pytest.mark.parametrize(
    ("folder", "read", "file", "advised"),
    [
        ("/", open, "absent.csv", True),
        ("/", np.loadtxt, "absent.csv", True),
        ("/", open, "/absent.csv", False),
        (".", open, "absent.csv", False),
    ],
)
def test_an_async_agent_gets_advice_on_a_relative_path(monkeypatch, folder, read, file, advised):
    monkeypatch.chdir(folder)
    with pytest.raises(FileNotFoundError) as caught:
        read(file)
    assert ("needs absolute paths" in describe_exception(caught.value)) == advised
