"""The interface that the price search and the strategies need from a contract over goods."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

from vicinal.interface.contract import Contract

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility


class GoodsContract(Contract[Any], Protocol):
    """A contract whose message holds the agent's demand in row 0 and relayed demands in the other rows."""

    utility: Utility  # writable, unlike in ``Contract``

    @property
    def delta(self) -> Vector | float:
        """The price scale."""

    @property
    def slope(self) -> Vector:
        """The derivative of the allocation with respect to the agent's demand, shape (K,)."""

    @property
    def repeated(self) -> NDArray[Any]:
        """The indices of the message rows that relay other agents' demands."""
