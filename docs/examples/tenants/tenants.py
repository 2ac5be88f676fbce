"""Fair sharing with logarithmic valuations."""

import math

from vicinal.mechanisms import FairSharing


class Tenants(FairSharing):
    def value(self, x, theta):
        return theta * math.log1p(x)

    def slope(self, x, theta):
        return theta / (1 + x)
