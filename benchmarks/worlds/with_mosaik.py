"""A study in mosaik, with two simulators in this process: the plant, and the controllers.

Each has an entity for each agent. The controllers' messages stay inside their simulator, which is the fastest
way, and both keep their measurements in lists.
"""

from typing import TYPE_CHECKING, Any

import mosaik
import mosaik_api_v3

if TYPE_CHECKING:
    from benchmarks.worlds.studies import Study

Inputs = dict[str, dict[str, dict[str, Any]]]  # entity -> attribute -> source -> value


class _Simulator(mosaik_api_v3.Simulator):
    """What both simulators share. ``outputs`` has the value of each agent for the other simulator."""

    def __init__(self) -> None:
        model = {"public": True, "params": [], "attrs": ["reading", "action"]}
        super().__init__({"type": "time-based", "models": {"Agent": model}})
        self.agents: dict[str, int] = {}
        self.outputs: dict[int, Any] = {}
        self.rows: list[Any] = []

    def create(self, num: int, model: str, **model_params: Any) -> Any:
        self.agents = {str(i): i for i in range(num)}
        return [{"eid": entity, "type": model} for entity in self.agents]

    def read(self, inputs: Inputs, name: str) -> dict[int, Any]:
        """Return the one input of each agent."""
        return {i: value for entity, i in self.agents.items() for value in inputs[entity][name].values()}

    def get_data(self, outputs: Any) -> Any:
        return {entity: {names[0]: self.outputs[self.agents[entity]]} for entity, names in outputs.items()}


class Plant(_Simulator):
    """The plant, which gets the actions of the previous step, and ignores the initial ones."""

    def init(self, sid: str, time_resolution: float = 1.0, **sim_params: Any) -> Any:
        study: Study = sim_params["study"]
        self.plant = study.plant(study.agents)
        return self.meta

    def step(self, time: int, inputs: Inputs, max_advance: int) -> int:
        self.outputs, measurements = self.plant.send(self.read(inputs, "action") if time else None)
        self.rows.append(measurements)
        return time + 1


class Controllers(_Simulator):
    """All controllers. They append their actions to the caller's list."""

    def init(self, sid: str, time_resolution: float = 1.0, **sim_params: Any) -> Any:
        self.study: Study = sim_params["study"]
        self.rows = sim_params["rows"]
        self.neighbours = self.study.list_neighbours()
        self.states = dict.fromkeys(self.neighbours, 0.0)
        return self.meta

    def step(self, time: int, inputs: Inputs, max_advance: int) -> int:
        readings = self.read(inputs, "reading")
        states = self.states
        told = dict(states) if self.study.tells_state else readings
        self.outputs = actions = {}
        for i, others in self.neighbours.items():
            states[i], actions[i] = self.study.law(states[i], readings[i], [told[j] for j in others])
        self.rows.append(actions)
        return time + 1


def run_study(study: Study) -> dict[int, Any]:
    """Return the last actions."""
    simulators: Any = {name: {"python": f"{__name__}:{name}"} for name in ("Plant", "Controllers")}
    rows: list[dict[int, Any]] = []
    with mosaik.World(simulators, skip_greetings=True, configure_logging=False) as world:
        bodies = world.start("Plant", study=study).Agent.create(study.agents)
        controllers = world.start("Controllers", study=study, rows=rows).Agent.create(study.agents)
        for body, controller in zip(bodies, controllers, strict=True):
            world.connect(body, controller, "reading")
            world.connect(controller, body, "action", time_shifted=True, initial_data={"action": 0.0})
        world.run(until=study.steps, print_progress=False)
    return rows[-1]
