"""Word the notice that async agents have lost their connection to the broker."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal._base.spelling import format_name_list

if TYPE_CHECKING:
    from vicinal.node._process.report_types import Outages

_MAX_NAMED_AGENTS = 5


def describe_outages(outages: Mapping[str, Outages], broker: str) -> str:
    """Return how often and for how long these agents were without their connection to ``broker``."""
    names = format_name_list(sorted(outages), _MAX_NAMED_AGENTS)
    subject = f"agent {names} lost its" if len(outages) == 1 else f"agents {names} lost their"
    counts = {count for count, _ in outages.values()}
    durations = {round(seconds, 1) for _, seconds in outages.values()}
    how_often = "once" if counts == {1} else f"{_prefix_of_maximum(len(counts))}{max(counts):,} times"
    how_long = f"{_prefix_of_maximum(len(durations))}{max(durations):.1f} s"
    if counts != {1}:
        how_long += " in total"
    return (
        f"{subject} connection to the broker {broker} {how_often}, for {how_long}; async agents do not "
        "retransmit, so the messages of that time are lost"
    )


def _prefix_of_maximum(different_values: int) -> str:
    return "up to " if different_values > 1 else ""
