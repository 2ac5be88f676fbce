"""The studies. All three systems run the same plants and the same control laws, on a ring of agents."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable

    # A plant yields the readings by agent and its measurements, and gets the actions by agent.
    Plant = Generator[tuple[dict[int, Any], dict[str, Any]], Any]

STEP_SECONDS = 0.02


def move_robots(count: int) -> Plant:
    """Move robots on a line at the speeds that they ask for."""
    x = {i: float(i) for i in range(count)}
    while True:
        speed = yield x, {"spread": max(x.values()) - min(x.values())}
        x = {i: x[i] + STEP_SECONDS * speed[i] for i in x}


def meet(state: float, x: float, heard: Iterable[float]) -> tuple[float, float]:
    """Steer towards the neighbours."""
    return state, float(sum(y - x for y in heard))


def swing_generators(count: int) -> Plant:
    """Let generators on a ring swing after a step in the load."""
    angle = np.zeros(count)
    speed = np.zeros(count)
    load = np.linspace(0.0, 1.0, count)
    identity = np.eye(count)
    ring = 2.0 * identity - np.roll(identity, 1, axis=0) - np.roll(identity, -1, axis=0)
    while True:
        flow = 2.0 * ring @ angle
        power = yield {i: (speed[i], flow[i]) for i in range(count)}, {"frequency": speed}
        speed = speed + STEP_SECONDS * (np.array([power[i] for i in range(count)]) - load - flow - speed)
        angle = angle + STEP_SECONDS * speed


def restore_frequency(price: float, reading: Any, heard: Iterable[float]) -> tuple[float, float]:
    """Integrate the error of the frequency, and agree on the price."""
    speed, flow = reading
    price += STEP_SECONDS * (sum(other - price for other in heard) - 2.0 * speed)
    return price, price - 0.1 * flow


def fly_drones(count: int) -> Plant:
    """Accelerate drones, each of which has a position and a velocity in the plane."""
    x = np.random.default_rng(1).normal(size=(count, 4))
    while True:
        thrust = yield dict(enumerate(x)), {"centre": x[:, :2].mean(axis=0)}
        x = x + STEP_SECONDS * np.hstack([x[:, 2:], np.array([thrust[i] for i in range(count)])])


def flock(state: float, x: Any, heard: Iterable[Any]) -> tuple[float, Any]:
    """Match the neighbours' positions and velocities."""
    pull = sum((y - x for y in heard), np.zeros(4))
    return state, pull[:2] + 2.0 * pull[2:]


def heat_rooms(count: int) -> Plant:
    """Heat rooms that lose heat to the outside."""
    heat = {i: 15.0 + i % 5 for i in range(count)}
    while True:
        valve = yield {i: {"inside": heat[i], "outside": 5.0} for i in heat}, {"coldest": min(heat.values())}
        heat = {i: heat[i] + STEP_SECONDS * (valve[i] - 0.1 * (heat[i] - 5.0)) for i in heat}


def share_heat(need: float, reading: dict[str, float], heard: Iterable[float]) -> tuple[float, float]:
    """Integrate the error of the temperature, and agree on the need."""
    need += STEP_SECONDS * (20.0 - reading["inside"] + sum(other - need for other in heard))
    return need, need + 0.1 * (reading["inside"] - reading["outside"])


@dataclass(frozen=True)
class Study:
    """A plant and its controllers, which exchange one message with each neighbour in each step.

    Attributes:
        law: (state, reading, the neighbours' messages) -> the new state and the action. States start at 0.
        tells_state: whether that message is the state. Otherwise it is the reading.
    """

    plant: Callable[[int], Plant]
    law: Callable[[float, Any, Iterable[Any]], tuple[float, Any]]
    tells_state: bool
    agents: int
    steps: int

    def list_neighbours(self) -> dict[int, list[int]]:
        """Return each agent's neighbours in ascending order, which is that of all sums."""
        return {i: sorted([(i - 1) % self.agents, (i + 1) % self.agents]) for i in range(self.agents)}


STUDIES = {
    "generators, tuples": Study(swing_generators, restore_frequency, True, agents=5, steps=2000),
    "rooms, dicts": Study(heat_rooms, share_heat, True, agents=12, steps=800),
    "drones, arrays": Study(fly_drones, flock, False, agents=20, steps=400),
    "robots, numbers": Study(move_robots, meet, False, agents=100, steps=200),
}
