"""Helpers shared by the fault benchmarks: scenarios, fault-free reference results and progress tracking."""

import json
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal import run_async

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

SCENARIO = "binary-tree-31"
AGENTS = [f"a{k:02}" for k in range(31)]
# This tolerance makes the scenario take about four times as many rounds, which leaves time for faults.
LONGER = ("stopping.tolerance=1e-12",)
# Settings that lengthen the run to 6953 rounds, which leaves time to kill the broker three times.
LONGEST = ("mechanism.parameters=eta", "stopping.tolerance=1e-9")
# No plots are needed, so recording is turned off.
PLAIN = ("record.every=0",)
BACK = ("recovery.restart=true",)


def facts(result: Any) -> dict[str, Any]:
    """Return the result fields that must be bit-identical under all faults."""
    plain = result.as_dict()
    if "values" in plain:
        return {"values": {i: [x.hex() for x in row] for i, row in plain["values"].items()}}
    return {
        "allocation": {i: [x.hex() for x in row] for i, row in plain["allocation"].items()},
        "prices": {i: [x.hex() for x in row] for i, row in plain["prices"].items()},
        "taxes": {i: tax.hex() for i, tax in plain["taxes"].items()},
        "rounds": plain["rounds"],
    }


class Observer:
    """A tracker of the agents' rounds and of their recovery after broker restarts."""

    def __init__(self) -> None:
        self.rounds: dict[str, int] = {}
        self.warnings: list[str] = []
        self.killed = 0
        self.back: list[float] = []  # the times at which the broker was restarted
        # Seconds from each broker restart until every agent had reached a later round.
        self.again: list[float] = []
        self._pending: tuple[float, dict[str, int]] | None = None

    def watch(self, agent: str, info: Mapping[str, Any]) -> None:
        """Record an agent's progress report."""
        self.rounds[agent] = info["round"]
        if self._pending is not None:
            at, rounds = self._pending
            if all(self.rounds[i] > r for i, r in rounds.items()) or info["state"] == "lingering":
                self.again.append(time.monotonic() - at)
                self._pending = None

    def warn(self, text: str) -> None:
        """Record a warning, and count it if it reports a killed process."""
        self.warnings.append(text)
        self.killed += "was killed by signal" in text

    def broker_is_back(self) -> None:
        """Record that the broker has restarted."""
        self.back.append(time.monotonic())
        self._pending = (self.back[-1], dict(self.rounds))


async def play(
    watch: Callable[[str, dict[str, Any]], None],
    warn: Callable[[str], None],
    *overrides: str,
    scenario: str = SCENARIO,
    virtual: bool = False,
    lockstep: bool = False,
) -> Any:
    """Run a scenario with real processes, in virtual time or in lockstep, and return its result."""
    with tempfile.TemporaryDirectory() as directory:
        return await run_async(
            scenario,
            overrides=(*PLAIN, *overrides),
            plot=False,
            out=Path(directory) / "run",
            virtual=virtual,
            lockstep=lockstep,
            watch=watch,
            warn=warn,
        )


async def struck(
    attempt: Callable[[Observer, float], Awaitable[dict[str, Any]]], *overrides: str, scenario: str = SCENARIO
) -> dict[str, Any]:
    """Run an experiment, making sure that all its faults happen before the run ends.

    A run that ends early is repeated with earlier faults. After three such attempts it counts as a failure.

    Args:
        attempt: takes a new observer and the deadline for faults in seconds, and returns the measurements.
        overrides, scenario: passed to ``calm`` to time a run without faults.
    """
    first, seconds = await calm(*overrides, scenario=scenario)
    for attempts, share in enumerate((0.8, 0.5, 0.2), 1):
        observer = Observer()
        found = await attempt(observer, first + share * (seconds - first))
        if not any("the run ended before" in text for text in observer.warnings):
            return {**found, "calm_seconds": seconds, "attempts": attempts}
    return {**found, "same": False, "error": "the run was too short for its faults", "attempts": attempts}


_references: dict[tuple[str, ...], dict[str, Any]] = {}
_calm: dict[tuple[str, ...], tuple[float, float]] = {}


async def reference(*overrides: str, scenario: str = SCENARIO) -> dict[str, Any]:
    """Return the cached outcome of a fault-free run in lockstep. Every run with faults must produce
    the same outcome.
    """
    key = (scenario, *overrides)
    if key not in _references:
        result = await play(ignore, ignore, *overrides, scenario=scenario, lockstep=True)
        _references[key] = facts(result)
    return _references[key]


async def calm(*overrides: str, scenario: str = SCENARIO) -> tuple[float, float]:
    """Time a fault-free run with real processes. Return the seconds until its first round and until its end;
    both are cached.

    Faults are spread over this interval, so that they hit running agents on any machine.
    """
    key = (scenario, *overrides)
    if key not in _calm:
        result = await play(ignore, ignore, *overrides, scenario=scenario)
        _calm[key] = (result.first_round_seconds or 0.0, result.seconds)
    return _calm[key]


def ignore(*_: Any) -> None:
    """Do nothing; a placeholder for unused callbacks."""


def events(*tables: Mapping[str, Any]) -> str:
    """Format a list of faults as a scenario setting, ``faults.event=...``."""
    return "faults.event=[" + ",".join(_inline(table) for table in tables) + "]"


def _inline(table: Mapping[str, Any]) -> str:
    return "{" + ",".join(f"{key}={json.dumps(value)}" for key, value in table.items()) + "}"
