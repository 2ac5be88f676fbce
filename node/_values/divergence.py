"""Tell an intended infinity from one that comes from divergence.

Infinity is a valid value, as for the distance to an unreachable node, so it cannot simply be refused. But a
run that has overflowed must not pass. So an agent may send and return infinity, except just after it has sent
or received a huge float, or once NumPy has overflowed or divided by zero in its code.

This misses an overflow outside NumPy that no huge float in a message precedes, one under the agent's own
``np.errstate``, and one before the agent resumed from a snapshot or a store.
"""

import contextvars
import sys
import warnings
from collections.abc import Callable, Iterator
from math import inf
from typing import Any

import numpy as np
from numpy import ndarray

from vicinal.broker import codec
from vicinal.node._user_code.classes import IN_AGENT

# The limit above which a float counts as huge, for each size in bytes. The cube of such a float, or for
# float16 its square, is close to overflowing.
HUGE_FLOAT = 1e100
_HUGE = {8: HUGE_FLOAT, 4: 1e12, 2: 200.0}


def has_infinity(value: object) -> bool:
    """Return whether a number is infinite, or an array has such an entry."""
    if isinstance(value, ndarray):
        return value.dtype.kind == "f" and not codec.is_finite_array(value) and bool(np.isinf(value).any())
    return isinstance(value, (float, np.floating)) and bool(abs(value) == inf)


def _list_huge_floats(values: Any) -> Iterator[float]:
    for value in values:
        if isinstance(value, float):
            if HUGE_FLOAT < abs(value) < inf:
                yield value
        elif isinstance(value, (tuple, list, dict)):
            yield from _list_huge_floats(value.values() if isinstance(value, dict) else value)
        elif isinstance(value, (ndarray, np.floating)) and value.dtype.kind == "f":
            entries: Any = np.ravel(value)
            yield from entries[np.isfinite(entries) & (np.abs(entries) > _HUGE.get(value.itemsize, inf))]


class _NumpyLog:
    """The latest error that NumPy has reported in an agent's context.

    This object must not refer to that context. NumPy holds it where the garbage collector cannot see it, so
    the cycle would keep the agent's memory for ever.
    """

    def __init__(self) -> None:
        self.error: str | None = None
        self.modes = np.geterr()

    def write(self, line: str) -> None:
        """Note an error that NumPy logs, and give the warning that it would have given."""
        self.error = line.removeprefix("Warning: ").strip()
        if self.modes["over" if "overflow" in line else "divide"] == "warn":
            warnings.warn(self.error, RuntimeWarning, stacklevel=2)


class DivergenceGuard:
    """The signs of divergence at one agent.

    Attributes:
        run: calls a function with arguments in the agent's own context, where NumPy reports its errors to
            this guard. Tasks that the function creates inherit that.
    """

    def __init__(self) -> None:
        self._log = _NumpyLog()
        watched = [name for name in ("over", "divide") if self._log.modes[name] in ("warn", "ignore")]
        settings: dict[str, Any] = {}
        if np.geterrcall() is None:  # do not replace a handler that the user has installed
            settings = {"call": self._log, **dict.fromkeys(watched, "log")}
        self.run: Callable[..., Any] = contextvars.copy_context().run
        self.run(IN_AGENT.set, True)
        if decimal := sys.modules.get("decimal"):  # a copied context would still share this object
            self.run(decimal.setcontext, decimal.getcontext().copy())
        # Entering a context is far cheaper than `np.errstate` in every step.
        self.run(np.errstate(**settings).__enter__)

    def refuse_if_diverged(self, subject: str, *latest_bodies: object) -> None:
        """Raise ``ValueError`` if the infinity in ``subject`` seems to come from divergence."""
        problem = f"a number in {subject} is not finite, and the algorithm seems to have diverged"
        if (huge := next(_list_huge_floats(latest_bodies), None)) is not None:
            raise ValueError(f"{problem}: it follows {huge:.3g}")
        if self._log.error is not None:
            raise ValueError(
                f"{problem}: NumPy reported {self._log.error!r}. If that is intended, compute it inside "
                '`with np.errstate(all="ignore")`'
            )
