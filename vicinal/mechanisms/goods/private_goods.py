"""The contract (allocation and tax rule) for K private goods from thesis section 3.3. It works on any
strongly connected graph.

This module exports the public names of ``vicinal.mechanisms.goods._protocol.private_goods``.
"""

from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods, equilibrium_demands
from vicinal.mechanisms.goods._protocol.proxies import ProxyView

__all__ = ["PrivateGoods", "ProxyView", "equilibrium_demands"]
