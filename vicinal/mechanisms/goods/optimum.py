"""The central optimum of a goods problem. It is the reference for checks; agents never use it.

This module exports the public names of ``vicinal.mechanisms.goods._evaluation.optimum``.
"""

from vicinal.mechanisms.goods._evaluation.optimum import (
    GoodsProblem,
    Optimum,
    PrivateGoodsProblem,
    PublicGoodsProblem,
)

__all__ = ["GoodsProblem", "Optimum", "PrivateGoodsProblem", "PublicGoodsProblem"]
