"""What the interface knows of a ``Result``, which is defined above it."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from vicinal.interface._run_data.component import Component


class JudgedRun(Protocol):
    """The attributes of a ``Result`` that the default checks and the private hooks read.

    The public hooks declare ``Any`` instead. Users annotate their overrides with ``Result``, and type
    checkers refuse an override that accepts less than its base.
    """

    @property
    def numbers(self) -> Mapping[str, Any]: ...

    @property
    def components(self) -> Sequence[Component]: ...

    @property
    def nodes(self) -> Mapping[str, Any]: ...

    @property
    def presentation(self) -> Mapping[str, Any]: ...

    @property
    def passed(self) -> bool: ...

    @property
    def _is_unconverged(self) -> bool: ...

    def __getattr__(self, name: str) -> Any:
        """Return an entry of ``numbers``."""
