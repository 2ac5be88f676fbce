"""The contract (allocation and tax rule) for a public good with P features, from thesis section 4. It works
on any strongly connected graph.

This module exports the public names of ``vicinal.mechanisms.goods._protocol.public_goods``.
"""

from vicinal.mechanisms.goods._protocol.proxies import ProxyView
from vicinal.mechanisms.goods._protocol.public_goods import PublicGoods, equilibrium_demands

__all__ = ["ProxyView", "PublicGoods", "equilibrium_demands"]
