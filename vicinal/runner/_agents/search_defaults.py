"""The seed and the time of every ``explore`` that does not set them. The pytest plugin changes these."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass
class SearchDefaults:
    """Values for the arguments of ``explore`` with the same names."""

    seed: int = 0
    seconds: float | None = None


SEARCH_DEFAULTS = SearchDefaults()
