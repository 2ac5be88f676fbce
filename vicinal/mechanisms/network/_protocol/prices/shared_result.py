"""Let the members of a link that run in one process share a computation that each of them would repeat."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any
from weakref import WeakValueDictionary

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.links import LinkConstraint


class SharedResult[Result]:
    """The latest result of a computation, with its inputs.

    One result is enough, because the members of a link work on the same round. A member that has other
    inputs computes its own.
    """

    def __init__(self) -> None:
        self._latest: tuple[object, Result] | None = None

    def reuse_or_compute(self, inputs: object, compute: Callable[[], Result]) -> Result:
        """Return the latest result if it had equal inputs, and otherwise that of ``compute``.

        ``inputs`` must hold all that ``compute`` reads, apart from the link's parameters. Neither the inputs
        nor the result may be changed afterwards.
        """
        latest = self._latest  # read once, as another run's thread may replace it
        if latest is None or latest[0] != inputs:
            latest = self._latest = (inputs, compute())
        return latest[1]


# Only the agents keep these results alive, so none is left when they have ended.
_results_by_link: WeakValueDictionary[object, SharedResult[Any]] = WeakValueDictionary()


def shared_result_of_link(link: LinkConstraint) -> SharedResult[Any]:
    """Return the ``SharedResult`` of all agents in this process that have a link with these parameters."""
    groups = None if link.groups is None else tuple(link.groups[j] for j in link.members)
    key = (link.name, link.capacity, link.corners, link.members, tuple(link.coefficients.values()), groups)
    return _results_by_link.setdefault(key, SharedResult())
