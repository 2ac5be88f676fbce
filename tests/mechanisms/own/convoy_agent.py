"""The convoy's protocol: every vehicle adopts the speed of the slowest."""

from dataclasses import dataclass

from vicinal.node.consensus.extremes import minimum
from vicinal.node.consensus.survey import survey


@dataclass(frozen=True)
class Pace:
    speed: float
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool = True


def convoy(config, resume=None):
    routes = yield from survey(config.agent)
    (speed,) = yield from minimum((config.private["speed"],), routes.diameter)
    return Pace(speed, len(routes.agents), routes.diameter, routes.diameter)
