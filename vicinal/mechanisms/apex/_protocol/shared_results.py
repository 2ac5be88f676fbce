"""Let the agents of one process share a result that each of them would compute from the same data."""

import functools
from collections.abc import Callable


def reuse_last_result[*Arguments, Result](
    function: Callable[[*Arguments], Result],
) -> Callable[[*Arguments], Result]:
    """Return the previous result again while the arguments stay equal. They must not be modified.

    Unlike ``functools.lru_cache`` this does not hash them, so passing the same large object costs nothing.
    """
    last: tuple[object, Result] | None = None

    @functools.wraps(function)
    def call(*arguments: *Arguments) -> Result:
        nonlocal last
        cached = last
        if cached is None or cached[0] != arguments:
            last = cached = arguments, function(*arguments)
        return cached[1]

    return call
