"""What a reproduction is, and a claim: published, ours, verdict."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

Verdict = Literal["same", "differs", "open"]


@dataclass(frozen=True, slots=True)
class Claim:
    """One claim.

    Attributes:
        where: what it is about.
        claim: in words.
        published: what is printed, or what is expected.
        ours: what the recorded runs give.
        verdict: ``same``; ``differs``; ``open`` if the record does not decide it.
        note: why, or what to run.
        known: whether it is known to differ, documented with its reason; the exit code is then no failure.
    """

    where: str
    claim: str
    published: str
    ours: str
    verdict: Verdict
    note: str = ""
    known: bool = False


Line = Claim  # as it was called


@dataclass(frozen=True, slots=True)
class ReproduceOptions:
    """What the user asked for.

    Attributes:
        out: a new directory.
        seeds: as ``--seeds`` has them; None: those of the reproduction.
        quick: whether to leave out what takes longest.
        over: ``broker`` for a part of it over a real broker; None: without.
        jobs: processes.
        quiet: whether to show no progress.
        told: called with a line when something is done.
    """

    out: Path
    seeds: str | None
    quick: bool
    over: str | None
    jobs: int
    quiet: bool
    told: Callable[[str], None]


class Reproduction(Protocol):
    """Published figures of one source, played again. Named in ``REPRODUCTIONS`` of a family's package.

    One whose attribute ``bars`` is true shows itself on a terminal how far it is.
    """

    def play(self, wish: ReproduceOptions) -> None:
        """Play everything and keep what was measured in ``wish.out``; raises UserError, RunFailed."""

    def report(self, where: Path, warn: Callable[[str], None]) -> tuple[Sequence[Claim], Sequence[Path]]:
        """Judge and draw what a directory holds, and nothing else; raises RecordError, OSError.

        Returns:
            The claims, in order, and the figures.
        """
