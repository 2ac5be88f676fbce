"""A custom utility for heating a flat; see docs/tutorial/index.md."""

import numpy as np


class Comfort:
    """The utility of x kW of heating: minus the running cost and the discomfort
    of missing the target.
    """

    separable = True

    def __init__(self, target, stiffness=2.0, width=0.5, thrift=0.4):
        self.target = target
        self.stiffness = stiffness
        self.width = width
        self.thrift = thrift
        self.curvature = (thrift, thrift + stiffness)

    def value(self, x):
        u = (x - self.target) / self.width
        discomfort = self.stiffness * self.width**2 * (np.sqrt(1 + u**2) - 1)
        return float(np.sum(-self.thrift * x**2 / 2 - discomfort))

    def gradient(self, x):
        u = (x - self.target) / self.width
        marginal_discomfort = self.stiffness * self.width * u / np.sqrt(1 + u**2)
        return -self.thrift * x - marginal_discomfort
