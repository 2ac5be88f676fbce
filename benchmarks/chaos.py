"""Measure how a run with 31 agent processes and a broker copes with real faults. The faults are injected with
process signals and a network proxy.

    python -m benchmarks.chaos --what kill10|killall|broker|loss|flood|amnesia|partition|down|all
        [--repeats K]

Allocation, taxes, prices and rounds must be bit-identical to those of a run without faults, usually in
lockstep. Faults are spread over the duration of a normal run on this machine. The output is a Markdown
table, and a JSON line per repetition on standard error. The exit code is 1 if a result differed,
and 3 if only a time or memory goal was missed.
"""

import argparse
import asyncio
import json
import random
import string
import sys
from typing import Any

from benchmarks import flooding, outages
from benchmarks.jobs import (
    AGENTS,
    BACK,
    LONGER,
    LONGEST,
    Observer,
    calm,
    events,
    facts,
    ignore,
    play,
    reference,
    struck,
)
from vicinal import RunFailed
from vicinal.runner._launch import broker_run

# The goals of each fault experiment, as experiment -> measurement -> largest acceptable value.
GOALS: dict[str, dict[str, float]] = {
    "kill10": {},
    "killall": {},
    "broker": {"playing_again_after": 5.0},
    "loss": {"ratio_of_playing": 4.0},
    "flood": {"ratio": 1.5, "memory_grown_mib": 20.0},
    "amnesia": {"mean_off": 1e-9},
    "partition": {"after_it_healed": 10.0, "after_it_healed_virtual": 10.0},
    "down": {"killed_named_after": 3.0, "frozen_named_after": 3.0},
}
# Each experiment's fault and its outcome in words. The fields are filled with the worst measurements.
ROWS = {
    "kill10": ("ten agents are killed", "the run takes {seconds:.1f} s instead of {calm_seconds:.1f} s"),
    "killall": ("all agents are killed", "the run takes {seconds:.1f} s instead of {calm_seconds:.1f} s"),
    "broker": (
        "the broker is killed three times, once losing its store",
        "all agents resume within {playing_again_after:.2f} s",
    ),
    "loss": ("30 % of the deliveries are dropped", "rounds take {ratio_of_playing:.1f} times as long"),
    "flood": (
        "one agent receives 5,000 malformed messages per second",
        "rounds take {ratio:.2f} times as long; {memory_grown_mib:.1f} MiB more memory",
    ),
    "amnesia": ("five agents lose their state during ratio consensus", "the mean is off by {mean_off:.0e}"),
    "partition": ("the tree is cut in two", "the run ends {after_it_healed:.1f} s after the cut heals"),
    "down": (
        "one agent is killed, and one is paused",
        "they are reported after {killed_named_after:.2f} s and {frozen_named_after:.1f} s",
    ),
}


async def kill(number: int, durable: str, k: int) -> dict[str, Any]:
    """Send SIGKILL to some agents at random times, or to all agents at once."""

    async def attempt(observer: Observer, until: float) -> dict[str, Any]:
        rng = random.Random(k)
        victims = [[name] for name in rng.sample(AGENTS, number)] if number < len(AGENTS) else [AGENTS]
        kills = [
            {"kind": "crash", "at": round(rng.uniform(0.0, until), 3), "agents": names, "down": 0.05}
            for names in victims
        ]
        durability = f"recovery.durable={durable}"
        result = await play(observer.watch, observer.warn, *LONGER, *BACK, durability, events(*kills))
        return {
            "same": facts(result) == await reference(*LONGER),
            "seconds": result.seconds,
            "killed": observer.killed,
            "warnings": [w for w in observer.warnings if "killed by signal" not in w],
        }

    return await struck(attempt, *LONGER)


async def kill_broker(k: int) -> dict[str, Any]:
    """Kill the broker three times during a run. One of the three kills also deletes its stored data."""

    async def attempt(observer: Observer, until: float) -> dict[str, Any]:
        rng = random.Random(k)
        forget, (first, _) = rng.randrange(3), await calm(*LONGEST)
        times = [first + (until - first) / 3 * (n + rng.uniform(0.1, 0.9)) for n in range(3)]
        kills = [
            {"kind": "broker-kill", "at": round(at, 3), "down": 0.3, "forget": n == forget}
            for n, at in enumerate(times)
        ]
        real = broker_run.EmbeddedBroker.restart

        async def restart(self: Any, **how: Any) -> Any:
            address = await real(self, **how)
            observer.broker_is_back()
            return address

        broker_run.EmbeddedBroker.restart = restart  # type: ignore[method-assign]
        try:
            result = await play(observer.watch, observer.warn, *LONGEST, *BACK, events(*kills))
        finally:
            broker_run.EmbeddedBroker.restart = real  # type: ignore[method-assign]
        return {
            "same": facts(result) == await reference(*LONGEST) and len(observer.back) == 3,
            "seconds": result.seconds,
            "killed": len(observer.back),
            "playing_again_after": observer.again,
        }

    return await struck(attempt, *LONGEST)


async def lose(k: int) -> dict[str, Any]:
    """Compare a run in which the proxy drops PUBLISH packets with a lossless run through the proxy."""
    still = await play(ignore, ignore, "faults.loss=1e-12", f"faults.seed={k}")
    result = await play(ignore, ignore, "faults.loss=0.3", f"faults.seed={k}")
    return {
        "same": facts(still) == facts(result) == await reference(),
        "seconds": result.seconds,
        "calm_seconds": still.seconds,
        "ratio_of_playing": _playing(result) / _playing(still),
        "copies_per_message": result.retransmissions / result.published,
    }


def _playing(result: Any) -> float:
    """Return the seconds from the first round to the end of the run."""
    return float(result.seconds - (result.first_round_seconds or 0.0))


async def repetition(what: str, chosen: argparse.Namespace, k: int) -> dict[str, Any]:
    """Run the fault experiment ``what`` once and return its measurements. ``k`` seeds any random faults."""
    match what:
        case "kill10":
            return await kill(10, chosen.durable, k)
        case "killall":
            return await kill(len(AGENTS), chosen.durable, k)
        case "broker":
            return await kill_broker(k)
        case "loss":
            return await lose(k)
        case "amnesia":
            return await outages.amnesia(k)
        case "partition":
            return await outages.partition(chosen.seconds, k)
        case "down":
            return await outages.down(k)
        case _:
            return await flooding.flooded(chosen.seconds)


def figures(done: list[dict[str, Any]], name: str) -> list[float]:
    """Collect the values of one measurement from all repetitions of an experiment. A repetition may
    contribute several values, or none.
    """
    values = [each[name] for each in done if each.get(name) is not None]
    return [x for value in values for x in (value if isinstance(value, list) else [value])]


def repeat(what: str, chosen: argparse.Namespace) -> tuple[bool, bool]:
    """Repeat a fault experiment and print its row of the table. Return two flags: whether every run gave the
    right result, and whether all limits in ``GOALS`` were met.
    """
    done: list[dict[str, Any]] = []
    for k in range(chosen.repeats):
        try:
            done.append(asyncio.run(repetition(what, chosen, k)))
        except RunFailed as error:
            done.append({"same": False, "error": str(error)})
        print(json.dumps({"what": what, **done[-1]}), file=sys.stderr)
    good, (fault, outcome) = sum(each["same"] for each in done), ROWS[what]
    names = [*GOALS[what], *(name for _, name, _, _ in string.Formatter().parse(outcome) if name)]
    worst = {name: max(figures(done, name), default=float("inf")) for name in names}
    reached = all(worst[name] <= most for name, most in GOALS[what].items())
    if what == "flood":
        reached &= all(each.get("flooded_long_enough") for each in done)
    outcome = outcome.format(**worst) + ("" if reached else "; misses its goal")
    print(f"| {fault} | {good} of {len(done)} | {outcome} |", flush=True)
    return good == len(done), reached


def main() -> int:
    """Run the selected experiments and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--what", choices=(*GOALS, "all"), required=True)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--durable", choices=("none", "snapshot", "round"), default="snapshot")
    parser.add_argument(
        "--seconds", type=float, default=60.0, help="how long the flood and the partition last"
    )
    chosen = parser.parse_args()
    print("| fault | right | effect |\n|---|---|---|")
    ended = [repeat(what, chosen) for what in (GOALS if chosen.what == "all" else (chosen.what,))]
    if not all(right for right, _ in ended):
        return 1
    return 0 if all(reached for _, reached in ended) else 3


if __name__ == "__main__":
    sys.exit(main())
