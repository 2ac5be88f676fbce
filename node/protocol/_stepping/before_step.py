"""Let a host act between two steps. Steps block its event loop, so its timers may not get a turn."""

from collections.abc import Callable
from contextvars import ContextVar

# Whoever steps an agent in a host calls this first.
BEFORE_STEP: ContextVar[Callable[[], None]] = ContextVar("before_step", default=lambda: None)
