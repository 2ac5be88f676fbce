"""What ``explore`` returns: counts of what it has tried."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

PERMANENT_CRASH = "permanent crash"  # its key in ``Exploration.faults``
_FEW_RUNS = 100  # the summary of a shorter search advises a larger budget
_NOTHING_SENT = "But no agent ever sent a message. Check that each agent takes its role."


@dataclass
class Exploration:
    """What ``explore`` tried without finding a failure. Printing it gives a summary.

    Attributes:
        runs: the number of runs.
        complete_runs: those that were whole. The others ended early, once their faults were over.
        steps: the part of the budget that they used. The run without faults uses none.
        faults: a kind of event -> how many were injected.
        rates: ``loss``, ``drift`` or another rate -> the number of runs that had it. With ``fifo``,
            ``reorder`` only delays messages, and the summary calls it "long delay".
        step_kinds: how many kinds of step the agents took.
        step_kinds_struck: how many of these a fault was aimed at.
        abandoned: the runs that were given up without a verdict, because their steps kept multiplying.
        quiet: the seconds without faults at the end of a whole run.
        not_tried: the faults that were left out.
        operations: how many operations returned in all runs; None if no condition checks a history.
        seeds: the seeds that were searched. ``step_kinds`` and ``step_kinds_struck`` are the largest of any
            one.
        sometimes: the name of each such condition -> the number of runs that met it.
        spared: the agents that were never crashed, paused or cut off.
        options_off: those of ``hold``, ``stall`` and, under ``intercept``, ``short_reads`` that were off.
        is_silent: whether no agent sent a message in any run.
    """

    runs: int = 0
    complete_runs: int = 0
    steps: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    rates: dict[str, int] = field(default_factory=dict)
    step_kinds: int = 0
    step_kinds_struck: int = 0
    abandoned: int = 0
    quiet: float = 0.0
    not_tried: tuple[str, ...] = ()
    operations: int | None = None
    seeds: tuple[int, ...] = ()
    sometimes: dict[str, int] = field(default_factory=dict)
    spared: tuple[str, ...] = ()
    options_off: tuple[str, ...] = ()
    is_silent: bool = False

    def _repr_pretty_(self, printer: Any, cycle: bool) -> None:
        printer.text(str(self))

    def __str__(self) -> str:
        def describe(counts: dict[str, int]) -> str:
            return ", ".join(f"{name} {count:,}" for name, count in counts.items()) or "none"

        rates = dict(self.rates)
        if "reordering" in self.not_tried and "reorder" in rates:  # with `fifo`, this rate only delays
            rates["long delay"] = rates.pop("reorder")
        struck = f"{self.step_kinds_struck} of {self.step_kinds}"
        lines = [
            f"No failure in {self.runs:,} runs ({self.steps:,} steps); {self.complete_runs:,} ran in full.",
            f"Events: {describe(self.faults)}.",
            f"Runs with rates: {describe(rates)}.",
            f"Faults struck {struck} kinds of step, and spared the last {self.quiet:g} s.",
            f"Not tried: {', '.join(self.not_tried)}.",
        ]
        if self.is_silent:
            lines.insert(1, _NOTHING_SENT)
        if self.options_off:
            lines.append(f"Options that were off: {', '.join(self.options_off)}.")
        if "stall" in self.options_off and "crash" not in self.not_tried:
            lines.append("Without stalls, no crash struck between two turns of an event loop.")
        if self.spared:
            lines.append(f"Spared from crashes, pauses and isolation: {', '.join(self.spared)}.")
        if len(self.seeds) > 1:
            lines.append(f"Searched {len(self.seeds):,} seeds, from {self.seeds[0]} to {self.seeds[-1]}.")
        if self.sometimes:
            lines.append(f"Runs that met: {describe(self.sometimes)}.")
        if self.operations is not None:
            lines.append(f"The histories held {self.operations:,} completed operations.")
        if self.abandoned:
            lines.append(f"{self.abandoned} runs have no verdict, because their steps kept multiplying.")
        if self.runs < _FEW_RUNS:
            lines.append("So few runs show little. Shorten the duration, or allow more steps.")
        return "\n".join(lines)


def add_explorations(first: Exploration, second: Exploration) -> Exploration:
    """Return the counts of two searches that differ only in their seeds."""
    return Exploration(
        runs=first.runs + second.runs,
        complete_runs=first.complete_runs + second.complete_runs,
        steps=first.steps + second.steps,
        faults=add_counts(first.faults, second.faults),
        rates=add_counts(first.rates, second.rates),
        step_kinds=max(first.step_kinds, second.step_kinds),
        step_kinds_struck=max(first.step_kinds_struck, second.step_kinds_struck),
        abandoned=first.abandoned + second.abandoned,
        quiet=first.quiet,
        not_tried=tuple(dict.fromkeys(first.not_tried + second.not_tried)),
        operations=None if first.operations is None else first.operations + (second.operations or 0),
        seeds=tuple(sorted(first.seeds + second.seeds)),
        sometimes={name: runs + second.sometimes[name] for name, runs in first.sometimes.items()},
        spared=first.spared,
        options_off=first.options_off,
        is_silent=first.is_silent and second.is_silent,
    )


def add_counts(first: Mapping[str, int], second: Mapping[str, int]) -> dict[str, int]:
    """Return the sums by name, in alphabetical order."""
    return {name: first.get(name, 0) + second.get(name, 0) for name in sorted({*first, *second})}
