"""The bundled environments, for subclassing. Scenarios select them by ``environment.kind``.

Each is imported on first use, so that a program loads only the environments that it needs.
"""

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._scenario.environment import Alternatives, Items, Partners
    from vicinal.mechanisms.consensus._scenario.environment import PrivateValues
    from vicinal.mechanisms.convex._scenario.environment import ConvexDevices
    from vicinal.mechanisms.dynamic._scenario.environment import ContributionGame, ExplicitGame
    from vicinal.mechanisms.fair._scenario.environment import PrivateTypesEnvironment
    from vicinal.mechanisms.goods._scenario.environment import PrivateGoodsEnvironment, PublicGoodsEnvironment
    from vicinal.mechanisms.network._scenario.environment import SharedLinks
    from vicinal.mechanisms.proportional._scenario.environment import TwoSidedMarket
    from vicinal.mechanisms.proportional._scenario.network_environment import TwoSidedNetwork
    from vicinal.mechanisms.trading._scenario.environment import BandwidthEnvironment

_MODULES = {
    "Alternatives": "vicinal.mechanisms.apex._scenario.environment",
    "BandwidthEnvironment": "vicinal.mechanisms.trading._scenario.environment",
    "ContributionGame": "vicinal.mechanisms.dynamic._scenario.environment",
    "ConvexDevices": "vicinal.mechanisms.convex._scenario.environment",
    "ExplicitGame": "vicinal.mechanisms.dynamic._scenario.environment",
    "Items": "vicinal.mechanisms.apex._scenario.environment",
    "Partners": "vicinal.mechanisms.apex._scenario.environment",
    "PrivateGoodsEnvironment": "vicinal.mechanisms.goods._scenario.environment",
    "PrivateTypesEnvironment": "vicinal.mechanisms.fair._scenario.environment",
    "PrivateValues": "vicinal.mechanisms.consensus._scenario.environment",
    "PublicGoodsEnvironment": "vicinal.mechanisms.goods._scenario.environment",
    "SharedLinks": "vicinal.mechanisms.network._scenario.environment",
    "TwoSidedMarket": "vicinal.mechanisms.proportional._scenario.environment",
    "TwoSidedNetwork": "vicinal.mechanisms.proportional._scenario.network_environment",
}
__all__ = [
    "Alternatives",
    "BandwidthEnvironment",
    "ContributionGame",
    "ConvexDevices",
    "ExplicitGame",
    "Items",
    "Partners",
    "PrivateGoodsEnvironment",
    "PrivateTypesEnvironment",
    "PrivateValues",
    "PublicGoodsEnvironment",
    "SharedLinks",
    "TwoSidedMarket",
    "TwoSidedNetwork",
]


if not TYPE_CHECKING:  # a checker would accept any misspelt name

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from vicinal._base.annotations import keep_hints_readable

        return keep_hints_readable(getattr(importlib.import_module(_MODULES[name]), name))
