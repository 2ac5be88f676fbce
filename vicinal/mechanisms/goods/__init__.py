"""Mechanisms for private and public goods in which each message relays the demands of all agents.

The code calls such a message a full table, in contrast to the sums that the summary mechanism relays.
"""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods as PrivateGoods
    from vicinal.mechanisms.goods._protocol.public_goods import PublicGoods as PublicGoods

FAMILIES = {
    "private-goods": "mechanism:PrivateGoodsMechanism",
    "public-goods": "mechanism:PublicGoodsMechanism",
}
ENVIRONMENTS = {
    "private-goods": "_scenario.environment:PrivateGoodsEnvironment",
    "public-goods": "_scenario.environment:PublicGoodsEnvironment",
}
REPRODUCTIONS = {"chapter4": "_experiments.reproduction.chapter4:Chapter4"}

# The contracts are imported on demand, because every run reads the tables above.
_CONTRACT_MODULES = {"PrivateGoods": "private_goods", "PublicGoods": "public_goods"}

if not TYPE_CHECKING:  # a checker reads the imports above, and would accept any misspelt name here
    __all__ = sorted(_CONTRACT_MODULES)

    def __getattr__(name: str) -> Any:
        if name not in _CONTRACT_MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(__import__(f"{__name__}._protocol.{_CONTRACT_MODULES[name]}", fromlist=[name]), name)
