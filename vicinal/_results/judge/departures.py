"""The agents of a finished run that no longer count, because they have left or died without a result."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice

if TYPE_CHECKING:
    from vicinal._results.judge.run_statistics import RunStatistics
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


def find_departed_agents(result: RunStatistics) -> frozenset[str]:
    """Return the agents that left or died, without those that had returned before, which still count."""
    return frozenset({*result.left, *result.died}).difference(
        *(group.reported for group in result.components)
    )


def has_started_again(loaded: LoadedScenario, result: RunStatistics) -> bool:
    """Return whether some of a protocol function's results come from a later epoch than the first."""
    return loaded.spec.mechanism.name == "protocol" and any(group.epoch for group in result.components)


def describe_new_start(loaded: LoadedScenario, result: RunStatistics) -> Iterator[str]:
    """Yield a notice if a protocol function began again, which makes any algorithm seem to survive faults."""
    if has_started_again(loaded, result):
        text = (
            "your function started again from its inputs, because an agent or link was lost or added. The "
            "result comes from its last start, so it does not show that your algorithm tolerates the fault. "
            "For a crash after which the others carry on, let that agent return"
        )
        yield Notice("faults", text)
