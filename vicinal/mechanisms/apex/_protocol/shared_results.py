"""Let the agents of one process share a result that each of them would compute from the same data."""

import functools
from collections.abc import Callable
from typing import TypeVar, TypeVarTuple

_Arguments = TypeVarTuple("_Arguments")
_Result = TypeVar("_Result")


def reuse_last_result(function: Callable[[*_Arguments], _Result]) -> Callable[[*_Arguments], _Result]:
    """Return the previous result again while the arguments stay equal. They must not be modified.

    Unlike ``functools.lru_cache`` this does not hash them, so passing the same large object costs nothing.
    """
    last: tuple[object, _Result] | None = None

    @functools.wraps(function)
    def call(*arguments: *_Arguments) -> _Result:
        nonlocal last
        cached = last
        if cached is None or cached[0] != arguments:
            last = cached = arguments, function(*arguments)
        return cached[1]

    return call
