"""Adapt protocols without a ``resume`` parameter to the driver."""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable

    from vicinal.node.protocol import AgentConfig, Protocol


def add_resume(protocol: Callable[..., Protocol]) -> Callable[..., Protocol]:
    """Return a function of (config, snapshot), also for a protocol that takes only a config."""

    def from_start(config: AgentConfig, resume: Any = None) -> Protocol:
        # The driver ignores snapshots that pass through `yield from`, so it recovers by replaying its log.
        return (yield from protocol(config))

    try:
        inspect.signature(protocol).bind(None, None)
    except TypeError:
        return from_start
    return protocol
