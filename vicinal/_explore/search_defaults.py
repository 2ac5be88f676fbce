"""The arguments of every ``explore`` that does not set them. The pytest plugin changes these."""

from dataclasses import dataclass


@dataclass
class SearchDefaults:
    """Values for the arguments of ``explore``.

    Attributes:
        is_traced: the default for ``trace`` of ``Simulation``.
    """

    seed: int = 0
    seconds: float | None = None
    is_traced: bool = False


SEARCH_DEFAULTS = SearchDefaults()
