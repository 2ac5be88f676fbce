"""Take the world out of a run's final reports, so that everything after them sees only agents."""

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.node.protocol._rules.world import STEP_LENGTHS, WORLD

if TYPE_CHECKING:
    from vicinal._caller.request.keywords import Watch
    from vicinal._results.judge.components import Reports
    from vicinal._results.judge.run_statistics import RunReports
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


def set_world_aside(loaded: LoadedScenario, ended: RunReports) -> RunReports:
    """Return the agents' reports. The first one carries the world's numbers, so that they are stored."""
    if not loaded._worlds or WORLD not in ended.reports:
        return ended
    reports = {
        i: {**report, "neighbours": tuple(j for j in report["neighbours"] if j != WORLD)}
        for i, report in ended.reports.items()
    }
    world = reports.pop(WORLD)
    result = world["result"]
    numbers = dict(result["value"])
    if STEP_LENGTHS in numbers:
        reports[min(reports)][STEP_LENGTHS] = numbers.pop(STEP_LENGTHS)
    reports[min(reports)][WORLD] = {
        WORLD: numbers,
        "world_restarts": world["restarts"],
        # Each action takes two rounds. One more carries the first readings, and one ends the world.
        "acting_rounds": 2 * result["value"]["steps"] + 2,
        **({"world_not_recorded": result["omitted"]} if result.get("omitted") else {}),
    }
    return replace(ended, reports=reports)


def read_world_numbers(reports: Reports) -> dict[str, Any]:
    """Return a result's numbers about the world, or nothing if the run had none."""
    return dict(reports[min(reports)].get(WORLD, {}))


def hide_world(loaded: LoadedScenario, watch: Watch) -> Watch:
    """Return a callback that passes on only the agents' progress."""
    if not loaded._worlds:
        return watch
    return lambda agent, progress: None if agent == WORLD else watch(agent, progress)
