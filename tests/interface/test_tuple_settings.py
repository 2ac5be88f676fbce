"""Test that a scenario's arrays can set the attributes of a mechanism that are annotated as tuples."""

from typing import NamedTuple

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.mechanisms import Allocation, Claims, DirectMechanism
from vicinal.topologies import ScenarioError


class Point(NamedTuple):
    x: int
    y: int


class Settings(DirectMechanism[float]):
    """Gives each agent 1 if the attribute ``key`` looks like ``shown``."""

    claims = Claims()
    key: str
    shown: str
    prices: tuple[float, ...] = (0.0,)
    pair: tuple[str, list[int]] | None = None
    steps: dict[str, list[tuple[int, tuple[int, ...]]]] | None = None
    either: tuple[int, ...] | list[int] = ()
    point: Point = Point(0, 0)

    def protocol(self, agent, value, routes):
        yield from ()
        return Allocation([float(repr(getattr(self, self.key)) == self.shown)])

    def utility(self, value, allocation):
        return allocation[0]


def run_with(**settings):
    overrides = {f"mechanism.{key}": value for key, value in settings.items()}
    problem = {"agent": Settings, "private": {"a": 1.0, "b": 2.0}, "overrides": overrides}
    return vicinal.run([("a", "b")], lockstep=True, plot=False, **problem)


@pytest.mark.extended(but=["steps-given3-arrives3", "either-given4-arrives4", "point-given5-arrives5"])
@pytest.mark.parametrize(
    ("key", "given", "arrives"),
    [
        ("prices", [1, 2.5], (1.0, 2.5)),
        ("prices", [], ()),
        ("pair", ["x", [1]], ("x", [1])),
        ("steps", {"x": [[1, [2, 3]]]}, {"x": [(1, (2, 3))]}),
        ("either", [1], [1]),
        ("point", [1, 2], (1, 2)),
    ],
)
def test_an_array_arrives_as_annotated(key, given, arrives):
    assert list(run_with(key=key, shown=repr(arrives), **{key: given}).allocation["a"]) == [1.0]


def test_a_default_arrives_as_annotated_and_its_run_can_be_checked():
    result = run_with(key="prices", shown="(0.0,)")
    assert list(result.allocation["a"]) == [1.0]
    assert main(["check", str(result.run_dir)]) == 0


@pytest.mark.parametrize(("key", "given"), [("prices", ["1"]), ("prices", 1.0), ("pair", ["x"])])
def test_a_wrong_item_or_length_is_refused(key, given):
    with pytest.raises(ScenarioError, match=f"mechanism.{key}"):
        run_with(key=key, shown="", **{key: given})
