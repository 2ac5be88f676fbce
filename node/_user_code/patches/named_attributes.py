"""Follow the names in the agents' code into modules and classes, those of libraries too."""

import builtins
import re
import sys
from collections.abc import Iterator
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

from vicinal.node._user_code.own_variables.uses import list_uses
from vicinal.node._user_code.shared_state.contents import is_mock, list_parts
from vicinal.node._user_code.shared_state.variables import (
    AgentCode,
    Variable,
    list_mentions,
    read_cell,
)

# A step in the tail of a use, which gives the name of an attribute, or a letter for anything else.
_STEP = re.compile(r"\.(\w+) |(.)")


class _Mention(NamedTuple):
    """A value, and the tail of its use."""

    value: Any
    tail: str


def list_named_attributes(code: AgentCode) -> Iterator[Variable]:
    """Yield the attributes of modules and classes that some code names, perhaps several times.

    A chain such as ``os.path.exists`` is followed exactly. But a module that is passed on, or an object of a
    class, may turn up anywhere. Each mentioned attribute counts for those, unless the user defines its name.
    """
    holders: list[object] = [*code.classes]
    names = set[str]()
    for function in code.functions:
        mentions = list_mentions(function.__code__)
        names |= mentions.attributes
        packages = {name.partition(".")[0] for name in mentions.imports}
        for name in (mentions.imports | packages) & sys.modules.keys():
            yield Variable("sys", ("modules", name), sys.modules[name])
            holders.append(sys.modules[name])
        for name in mentions.globals:
            if (variable := _find_global(function, name)) is not None:
                yield variable
        for mention in _list_mentioned_values(function):
            yield from _follow_chain(mention, holders)
    for value in (*code.entry_points, *(value for _, value in code.list_values())):
        holders += list_parts(value, code.is_users_class)[1:]
    holders += (value for _, value in code.list_function_state())

    tables = [vars(x) for x in (*code.classes, *code.modules.values())]
    foreign_names = names - {name for table in tables for name, x in table.items() if _is_own(x, code)}
    seen = set[int]()
    for value in holders:  # the list grows
        holder = value if issubclass(type(value), type | ModuleType) else type(value)
        if id(holder) not in seen and not is_mock(value):
            seen.add(id(holder))
            for name in names if holder in code.classes else foreign_names:
                if (variable := _find_attribute(holder, name)) is not None:
                    yield variable
                    holders.append(variable.value)


def _is_own(value: Any, code: AgentCode) -> bool:
    function = value.__func__ if type(value) in (staticmethod, classmethod) else value
    return type(function) is FunctionType and function in code.functions


def _find_global(function: FunctionType, name: str) -> Variable | None:
    for namespace in (function.__globals__, vars(builtins)):
        if name in namespace:
            return Variable(namespace["__name__"], (name,), namespace[name], namespace=namespace)
    return None


def _list_mentioned_values(function: FunctionType) -> Iterator[_Mention]:
    cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
    for use in list_uses(function.__code__):
        if use.scope == "global" and use.name in function.__globals__:
            yield _Mention(function.__globals__[use.name], use.tail)
        elif use.scope == "cell" and use.name in cells:
            yield _Mention(read_cell(cells[use.name]), use.tail)


def _follow_chain(mention: _Mention, holders: list[object]) -> Iterator[Variable]:
    """Yield the attributes in a chain, and add to ``holders`` what may turn up elsewhere."""
    value = mention.value
    for name, letter in _STEP.findall(mention.tail):
        if letter == "(" and issubclass(type(value), type):
            continue  # an object has the attributes of its class
        if letter or is_mock(value):
            break
        if not issubclass(type(value), ModuleType):
            holders.append(value)
        if (variable := _find_attribute(value, name)) is None:
            return
        yield variable
        value = variable.value
    holders.append(value)


def _find_attribute(holder: Any, name: str) -> Variable | None:
    """Look up an attribute in a module, a class or an object's class, without running any of their code."""
    if issubclass(type(holder), ModuleType):
        table = object.__getattribute__(holder, "__dict__")
        is_found = name in table and "__name__" in table
        return Variable(table["__name__"], (name,), table[name], namespace=table) if is_found else None
    for cls in (holder if issubclass(type(holder), type) else type(holder)).__mro__:
        if name in vars(cls):
            return Variable(cls.__module__, (*cls.__qualname__.split("."), name), vars(cls)[name], cls)
    return None
