"""A study in lockstep, with the record of all actions and measurements, the costs and the verdict."""

import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

import networkx as nx

import vicinal
from benchmarks.worlds.studies import STUDIES, Study
from vicinal import Say

if TYPE_CHECKING:
    from collections.abc import Generator

    from vicinal.mechanisms import AgentConfig, Protocol


def world(config: Any) -> Generator[Say, Any]:
    """Step the study's plant."""
    plant = STUDIES[config.rules["study"]].plant(len(config.agents))
    actions = None
    while True:
        readings, measurements = plant.send(actions)
        actions = yield Say(to=readings, record=measurements)


def control(config: AgentConfig) -> Protocol:
    """Apply the study's law, and return the last action."""
    study = STUDIES[config.rules["study"]]
    state = 0.0
    reading = config.world.reading
    for _ in range(config.rules["steps"]):
        heard = yield Say(state if study.tells_state else reading)
        state, action = study.law(state, reading, heard.messages.values())
        reading = yield from config.world.act(action, record={"action": action})
    return action


def run_study(study: Study) -> dict[int, Any]:
    """Return the last actions."""
    name = next(name for name, known in STUDIES.items() if known.plant is study.plant)
    with tempfile.TemporaryDirectory() as folder:
        result = vicinal.run(
            nx.cycle_graph(study.agents),
            control,
            world=world,
            rules={"study": name, "steps": study.steps},
            lockstep=True,
            plot=False,
            out=Path(folder) / "run",
        )
        return dict(result.values)
