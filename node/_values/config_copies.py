"""Copy an agent's configuration, as happens twice for each agent that starts a user's function."""

import functools
from collections.abc import Callable
from dataclasses import fields, replace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig


def copy_config(config: AgentConfig, **changes: Any) -> AgentConfig:
    """Do as ``dataclasses.replace``, whose call of a frozen class's constructor is slow."""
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
