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


def convoy(part, resume=None):
    routes = yield from survey(part.agent)
    (speed,) = yield from minimum((part.utility["speed"],), routes.diameter)
    return Pace(speed, len(routes.agents), routes.diameter, routes.diameter)
