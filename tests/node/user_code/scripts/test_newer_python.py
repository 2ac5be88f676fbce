"""Test a script that uses what Python has gained since 3.11, in every mode."""

import subprocess
import sys

import pytest

import vicinal

SCRIPT = """
import asyncio
import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING, TypedDict

import vicinal
from vicinal.mechanisms import Allocation, DirectMechanism

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping, Sequence
    from decimal import Decimal

    from vicinal import AgentConfig, Heard, Node, Result, Say

type Amount = int | float
type Tree[T] = T | list[Tree[T]]

PATH = [("a", "b"), ("b", "c")]
NUMBERS = {"a": 3, "b": "1", "c": "none"}
log = logging.getLogger("study")


@vicinal.message
@dataclass(frozen=True)
class Box[T]:
    content: T
    label: Label | None = None  # defined below
    price: Decimal | None = None


@vicinal.message
@dataclass(frozen=True)
class Label:
    text: str


def parse(text: object) -> Amount:
    try:
        return int(text)
    except ValueError, TypeError:
        return 0


def total[T: Amount](tree: Tree[T]) -> T:
    return sum(map(total, tree)) if isinstance(tree, list) else tree


def in_rounds(config: AgentConfig) -> Generator[Say, Heard, Amount]:
    log.warning(t"{config.agent} begins")
    heard = yield vicinal.Say(Box[int](parse(config.private), Label("mine")))
    return total([parse(config.private), [box.content for box in heard.broadcasts.values()]])


async def with_tasks(node: Node) -> Amount:
    log.warning(t"{node.id} begins")
    queue = asyncio.Queue[Box[int]]()

    async def receive() -> None:
        for _ in node.neighbours:
            await queue.put((await node.receive()).body)
        queue.shutdown()

    async def add_up() -> Amount:
        amount = parse(node.private)
        try:
            while True:
                amount += (await queue.get()).content
        except asyncio.QueueShutDown:
            return amount

    node.broadcast(Box(parse(node.private), Label("mine")))
    async with asyncio.TaskGroup() as group:
        group.create_task(receive(), eager_start=True)
        adding = group.create_task(add_up(), eager_start=True)
    return adding.result()


async def with_eager_factory(node: Node) -> Amount:
    loop = asyncio.get_running_loop()
    earlier_factory = loop.get_task_factory()
    loop.set_task_factory(asyncio.eager_task_factory)
    begun = []

    async def begin() -> Amount:
        begun.append(True)
        return await with_tasks(node)

    task = asyncio.create_task(begin())
    assert begun, "an eager task runs at once"
    loop.set_task_factory(earlier_factory)

    async def nothing() -> None:
        pass

    assert not asyncio.create_task(nothing()).done(), "later tasks wait for their turn"
    return await task


def expected(inputs: Mapping[str, object]) -> Mapping[str, Amount]:
    return {"a": 4, "b": 4, "c": 1}


def metrics(result: Result) -> Mapping[str, Amount]:
    return {"total": sum(result.values.values())}


class Bid(TypedDict):
    value: Amount
    history: Sequence[float]


class Gift(DirectMechanism[Bid]):
    sizes: Sequence[float] = (1.0,)
    factor: Amount = 1

    def protocol(self, agent: str, bid: Bid, routes: object) -> Generator[Say, Heard, Allocation]:
        yield vicinal.Say(0)
        return Allocation([self.factor * sum(self.sizes)])

    def utility(self, bid: Bid, allocation: Sequence[float]) -> float:
        return bid["value"] * allocation[0]
"""
VALUES = {"a": 4, "b": 4, "c": 1}
IN_PROCESSES = [pytest.mark.processes, pytest.mark.extended("starts processes")]


@pytest.fixture
def study(script):
    return script(SCRIPT)


@pytest.mark.parametrize("agent", ["in_rounds", "with_tasks", "with_eager_factory"])
@pytest.mark.parametrize(
    "mode", [{"virtual": True}, pytest.param({}, marks=IN_PROCESSES)], ids=["virtual", "processes"]
)
def test_the_agents_give_their_values(study, agent, mode):
    options = {"private": study.NUMBERS, "expected": study.expected, "out": False}
    result = vicinal.run(study.PATH, getattr(study, agent), **options, **mode)
    assert result.passed
    assert result.values == VALUES


def test_a_sweep_in_lockstep_takes_metrics_with_unknown_hints(study):
    options = {"private": study.NUMBERS, "metrics": study.metrics, "out": False}
    table = vicinal.sweep(study.PATH, study.in_rounds, seeds=1, lockstep=True, **options)
    assert list(table["total"]) == [sum(VALUES.values())]


def test_a_search_breaks_a_false_claim_about_eager_tasks(study):
    def nobody_has_four(net):
        return 4 not in net.results.values()

    with pytest.raises(vicinal.Failure, match="nobody_has_four"):
        vicinal.explore(
            study.PATH, study.with_eager_factory, private=study.NUMBERS, duration=1, always=[nobody_has_four]
        )


@pytest.mark.parametrize(
    "mode", [{"lockstep": True}, pytest.param({}, marks=IN_PROCESSES)], ids=["lockstep", "processes"]
)
def test_a_mechanism_takes_any_value_where_only_a_type_checker_knows_the_type(study, mode):
    bids = {agent: {"value": 2, "history": [1.0]} for agent in "abc"}
    settings = {"mechanism.sizes": [1, 2], "mechanism.factor": 2}
    result = vicinal.run(study.PATH, study.Gift, private=bids, overrides=settings, out=False, **mode)
    assert list(result.allocation["a"]) == [6]


def test_the_other_types_of_such_a_mechanism_are_still_validated(study):
    bids = {agent: {"value": "much", "history": []} for agent in "abc"}
    with pytest.raises(vicinal.ScenarioError, match="much"):
        vicinal.run(study.PATH, study.Gift, private=bids, lockstep=True, out=False)


@pytest.mark.extended("starts another program")
@pytest.mark.parametrize("agent", ["in_rounds", "with_eager_factory"])
def test_a_compose_project_gives_the_same_values(study, agent, tmp_path):
    vicinal.compose(study.PATH, getattr(study, agent), private=study.NUMBERS, out=tmp_path / "project")
    code = "import vicinal; print(vicinal.run('project/scenario.toml', virtual=True, out=False).values)"
    done = subprocess.run([sys.executable, "-c", code], cwd=tmp_path, capture_output=True, text=True)
    assert done.stdout.strip() == str(VALUES), done.stderr
