"""Cache objects that are made from the user's classes, and drop them when those classes are redefined."""

import functools
from collections.abc import Callable

_clearers: list[Callable[[], None]] = []


def cache_instances[T](create: Callable[..., T]) -> Callable[..., T]:
    """Cache what a function returns for each of its arguments, until ``forget_instances`` is called."""
    cached = functools.cache(create)
    _clearers.append(cached.cache_clear)
    return cached


def forget_instances() -> None:
    """Drop the cached mechanisms and environments, whose classes the user may have changed."""
    for clear in _clearers:
        clear()
