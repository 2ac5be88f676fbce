"""Say that a record holds only some of the agents, as it does above ``record.agents``."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice

if TYPE_CHECKING:
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

# The number of a result that holds what ``count_sample`` returns, if its counts rest on a sample.
AGENT_SAMPLE = "agent_sample"


def count_sample(loaded: LoadedScenario) -> list[int] | None:
    """Return the number of recorded agents and that of all agents, or None if all or none are recorded."""
    recorded, total = loaded._max_recorded, len(loaded.graph)
    return [recorded, total] if loaded.spec.record.every and recorded < total else None


def format_sample(sample: Sequence[int]) -> str:
    """Return a text such as "1,000 of 1,100 agents"."""
    recorded, total = sample
    return f"{recorded:,} of {total:,} agents"


def describe_sample(sample: Sequence[int]) -> str:
    """Return the notice about a sample."""
    return Notice(
        "sampled-record",
        f"only {format_sample(sample)} are recorded, so counts to the tolerance, rates, curves and recorded "
        f"means leave out the others; to record all, set record.agents = {sample[1]}",
    )


def note_sample(numbers: Mapping[str, Any]) -> str:
    """Return the end of a line about a number that comes from the record, which is "" without a sample."""
    sample = numbers.get(AGENT_SAMPLE)
    return f"; {format_sample(sample)} are recorded" if sample else ""
