"""A study as a plain loop over the agents, which keeps its measurements in a list."""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from benchmarks.worlds.studies import Study


def run_study(study: Study) -> dict[int, Any]:
    """Return the last actions."""
    neighbours = study.list_neighbours()
    plant = study.plant(study.agents)
    states = dict.fromkeys(neighbours, 0.0)
    readings, measurements = next(plant)
    rows = []
    for _ in range(study.steps):
        told = dict(states) if study.tells_state else readings
        actions = {}
        for i, others in neighbours.items():
            states[i], actions[i] = study.law(states[i], readings[i], [told[j] for j in others])
        rows.append((measurements, actions))
        readings, measurements = plant.send(actions)
    return actions
