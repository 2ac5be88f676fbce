"""Watch the global state of the user's code in a process of agents. Most processes need no watch."""

import contextlib
import functools
import sys
from collections.abc import Iterator, Sequence
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

from vicinal.node._shared_state.entry_points import list_agent_code
from vicinal.node._shared_state.matrices import is_generator, is_watched_global
from vicinal.node._user_code.script_objects import copied_namespaces
from vicinal.node._user_code.source_files import is_users_module
from vicinal.node.protocol.imports import import_object

if TYPE_CHECKING:
    from vicinal.node._shared_state.watch import SharedStateWatch
    from vicinal.node.protocol.agent_config import AgentConfig


def start_state_watch(configs: Sequence[AgentConfig]) -> SharedStateWatch | None:
    """Start to watch the state that these agents share, or the copies that a single one has."""
    paths = list_agent_code(configs[0].rules, (config.private for config in configs))
    if paths and len(configs) > 1:
        from vicinal.node._shared_state.watch import GroupWatch

        return GroupWatch(paths, configs[0].rules)
    copied = (variable for namespace in copied_namespaces for variable in namespace.items())
    if any(is_watched_global(*x) for x in copied) or any(map(is_generator, _list_module_values(paths))):
        from vicinal.node._shared_state.watch import CopiedGlobalsWatch

        return CopiedGlobalsWatch(paths)
    return None


def _list_module_values(paths: Sequence[str]) -> Iterator[object]:
    """Yield what the entry points hold, and the globals of their modules and of those that these import."""
    pending = []
    for path in paths:
        with contextlib.suppress(ValueError):  # the agent reports this when it starts
            yield from _list_held_values(import_object(path))
            pending.append(path.partition(":")[0])
    seen = {"__main__", *pending}
    for name in pending:
        for value in list(getattr(sys.modules.get(name), "__dict__", {}).values()):
            yield value
            if (origin := _find_origin(value)) is not None and origin not in seen:
                seen.add(origin)
                if is_users_module(origin):
                    pending.append(origin)


def _list_held_values(entry_point: object) -> Iterator[object]:
    """Yield the contents of a closure, the arguments of a partial, or the attributes of an object."""
    if isinstance(entry_point, functools.partial):
        yield from (*entry_point.args, *entry_point.keywords.values())
    for cell in getattr(entry_point, "__closure__", None) or ():
        with contextlib.suppress(ValueError):  # the variable is not assigned
            yield cell.cell_contents
    yield from getattr(getattr(entry_point, "__self__", entry_point), "__dict__", {}).values()


def _find_origin(value: Any) -> str | None:
    """Return the name of a module, or of the module that defines a function or class."""
    if type(value) is ModuleType:
        return str(value.__name__)
    return str(value.__module__) if type(value) in (FunctionType, type) else None
