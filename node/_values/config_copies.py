"""Copy an agent's configuration quickly. That is done twice for each agent that runs a user's function."""

import functools
from collections.abc import Callable
from dataclasses import fields, replace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig


def copy_config(config: AgentConfig, **changes: Any) -> AgentConfig:
    """Like ``dataclasses.replace``, but without the slow call of a frozen class's constructor."""
    kind: type = type(config)
    if kind.__base__ is not object:  # a subclass may have a constructor of its own
        return replace(config, **changes)
    copied: AgentConfig = object.__new__(kind)
    for name, assign in _list_slots(kind):
        assign(copied, changes[name] if name in changes else getattr(config, name))
    return copied


@functools.cache
def _list_slots(kind: Any) -> list[tuple[str, Callable[[object, object], None]]]:
    return [(field.name, getattr(kind, field.name).__set__) for field in fields(kind)]
