"""The interface through which the price search and deviating strategies use an agent's contract, that is, its
allocation and tax rule.
"""

from typing import TYPE_CHECKING, Any, Protocol

from vicinal.interface.contract import Contract

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility


class GoodsContract(Contract[Any], Protocol):
    """An allocation and tax rule whose messages are matrices. Row 0 holds the sender's demand, and the other
    rows relay demands.
    """

    utility: Utility  # Redeclared to make this attribute writable. It is read-only in ``Contract``.

    @property
    def delta(self) -> Vector | float:
        """The price scale: the constant that converts between the agents' demands and prices."""

    @property
    def slope(self) -> Vector:
        """The derivative of the agent's allocation with respect to its demand, for each good."""

    @property
    def repeated(self) -> NDArray[np.intp]:
        """The indices of the message rows that relay other agents' demands."""
