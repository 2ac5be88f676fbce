"""An example environment and mechanism in which the vehicles of a convoy agree on a speed."""

from typing import ClassVar

import numpy as np
from pydantic import Field

from vicinal.interface.checks import EFFICIENCY, measured
from vicinal.interface.environment import Environment
from vicinal.interface.legend import Quantity
from vicinal.interface.mechanism import Mechanism
from vicinal.interface.section import Section


class RoadSection(Section):
    kind: str = Field(description="the name of an environment")
    limit: float = Field(default=100.0, gt=0, description="a number > 0")


class ConvoySection(Section):
    name: str = Field(description="the name of a mechanism")


class Road(Environment):
    kind = "convoy:Road"
    section = RoadSection

    def build(self, spec, graph, folder):
        speeds = np.random.default_rng(spec.seed).uniform(50.0, spec.environment.limit, len(graph)).tolist()
        return {agent: {"speed": speed} for agent, speed in zip(graph, speeds, strict=True)}

    def resolve(self, spec, private):
        return {}

    def optimum(self, game):
        slowest = min(private["speed"] for private in game.private.values())
        return {agent: [slowest] for agent in game.private}


class Convoy(Mechanism):
    name = "convoy:Convoy"
    environments = ("convoy:Road",)
    section = ConvoySection
    protocols: ClassVar = {"rounds": "convoy_agent:convoy"}

    def judge(self, run):
        speeds = {i: [r["speed"]] for i, r in run.results.items()}
        best = Road().optimum(run.game)
        return {"speeds": speeds, "best": best, "off": max(abs(speeds[i][0] - best[i][0]) for i in speeds)}

    def checks(self, found):
        yield measured(EFFICIENCY, found.off, 0.0, "largest |speed - slowest|: exact")

    def quantities(self, found):
        yield Quantity("speed", "speeds", "Speeds", "km/h", found.speeds, found.best, target="the slowest")
