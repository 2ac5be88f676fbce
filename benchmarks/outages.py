"""Fault experiments with state loss, a network partition and agents that stay down."""

import asyncio
import contextlib
import io
import random
import time
from typing import TYPE_CHECKING, Any

from rich.console import Console

from benchmarks.jobs import AGENTS, BACK, Observer, calm, events, facts, ignore, play, reference, struck
from vicinal._show.progress import RunProgressDisplay
from vicinal.runner._launch.faults import fault_injector

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

RATIO = "consensus-ratio-tree-31"
# The agents that the network partition cuts off: a01 and its descendants, half of the tree.
HALF = [f"a{k:02}" for k in (1, 3, 4, 7, 8, 9, 10, 15, 16, 17, 18, 19, 20, 21, 22)]
# Settings that make the run take hours, for experiments that cancel it.
ENDLESS = ("mechanism.parameters=proof", "environment.eta=1000.0", "stopping.tolerance=1e-9")
# The two agents that should be reported as down, and the length of their outage in seconds.
KILLED, FROZEN, DOWN = "a05", "a09", 30.0


async def amnesia(k: int) -> dict[str, Any]:
    """Crash five of 31 agents at random times during ratio consensus. The crashed agents lose their state."""

    async def attempt(observer: Observer, until: float) -> dict[str, Any]:
        rng, (first, _) = random.Random(k), await calm(scenario=RATIO)
        plan = [
            {"kind": "amnesia", "at": round(rng.uniform(first, until), 3), "agents": [agent], "down": 0.1}
            for agent in rng.sample(AGENTS, 5)
        ]
        durability = "recovery.durable=snapshot"
        result = await play(observer.watch, observer.warn, *BACK, durability, events(*plan), scenario=RATIO)
        return {
            "same": facts(result) == await reference(scenario=RATIO),
            "mean_off": result.error,
            "seconds": result.seconds,
            "forgot": observer.killed,
        }

    return await struck(attempt, scenario=RATIO)


@contextlib.contextmanager
def _clocks() -> Iterator[dict[str, float]]:
    """Yield a dict that receives two monotonic times: when the run is launched (key ``launched``) and when
    its fault schedule starts (key ``began``).
    """
    clocks: dict[str, float] = {}
    real_init, real_begin = (
        fault_injector.FaultInjector.__init__,
        fault_injector.FaultInjector.start_injecting,
    )

    def init(self: Any, *how: Any) -> None:
        # Use the creation of the fault injector as the run's launch time. Before that, the run only creates
        # directories.
        clocks["launched"] = time.monotonic()
        real_init(self, *how)

    def begin(self: Any, *how: Any) -> None:
        real_begin(self, *how)
        clocks["began"] = time.monotonic()

    fault_injector.FaultInjector.__init__, fault_injector.FaultInjector.start_injecting = init, begin  # type: ignore[method-assign]
    try:
        yield clocks
    finally:
        fault_injector.FaultInjector.__init__, fault_injector.FaultInjector.start_injecting = (
            real_init,
            real_begin,
        )  # type: ignore[method-assign]


async def partition(lasts: float, k: int) -> dict[str, Any]:
    """Partition a tree of 31 agents into two halves for ``lasts`` seconds, and measure the recovery. The
    experiment runs once in virtual time and once with real processes.
    """
    expected, rng = await reference(), random.Random(k)

    def cut(at: float) -> str:
        return events({"kind": "partition", "at": round(at, 3), "lasts": lasts, "groups": [HALF]})

    # Without faults, the run takes about 6.4 virtual seconds.
    at = rng.uniform(1.0, 5.0)
    virtual = await play(ignore, ignore, cut(at), scenario="binary-tree-31", virtual=True)
    first, seconds = await calm()
    struck = rng.uniform(first, first + 0.5 * (seconds - first))
    with _clocks() as clocks:
        real = await play(ignore, ignore, cut(struck))
    return {
        "same": facts(virtual) == facts(real) == expected and min(virtual.seconds, real.seconds) > lasts,
        "seconds": real.seconds,
        "calm_seconds": seconds,
        "after_it_healed_virtual": virtual.seconds - at - lasts,
        "after_it_healed": clocks["launched"] + real.seconds - clocks["began"] - struck - lasts,
        "cut_off_for": real.seconds - seconds,
    }


async def down(k: int) -> dict[str, Any]:
    """Kill one agent and pause another, and time how soon the progress display reports each as down."""
    first, _ = await calm()
    at = round(first + random.Random(k).uniform(0.5, 1.5), 3)
    screen = RunProgressDisplay(Console(file=io.StringIO()), AGENTS, quiet=True)
    named: dict[str, float] = {}
    shown: list[str] = []
    both = asyncio.Event()

    def watch(agent: str, info: Mapping[str, Any]) -> None:
        screen.update(agent, info)
        text = screen.panel_lines().get("suspected down", "")
        for victim in (KILLED, FROZEN):
            if victim in text and "began" in clocks and (late := time.monotonic() - clocks["began"] - at) > 0:
                named.setdefault(victim, late)
        if len(named) == 2 and not both.is_set():
            shown.append(text)
            both.set()

    plan = events(
        {"kind": "crash", "at": at, "agents": [KILLED], "down": DOWN},
        {"kind": "pause", "at": at, "agents": [FROZEN], "lasts": DOWN},
    )
    with _clocks() as clocks:
        running = asyncio.create_task(play(watch, ignore, *BACK, *ENDLESS, plan), name="run")
        waiting = asyncio.create_task(both.wait(), name="both")
        try:
            await asyncio.wait({running, waiting}, timeout=at + DOWN, return_when=asyncio.FIRST_COMPLETED)
        finally:
            running.cancel()
            waiting.cancel()
            await asyncio.wait({running, waiting})
    if not running.cancelled() and (error := running.exception()) is not None:
        raise error
    return {
        "same": len(named) == 2,
        "killed_named_after": named.get(KILLED),
        "frozen_named_after": named.get(FROZEN),
        "shown": shown,
    }
