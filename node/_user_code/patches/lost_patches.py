"""Tell which of the attributes that agents name hold a patch that does not reach other processes."""

from collections import deque
from functools import partial
from types import BuiltinMethodType, FunctionType, MethodType, ModuleType
from typing import Any

from vicinal._base.spelling import format_name_list
from vicinal.node._user_code.own_variables.current_values import list_module_values
from vicinal.node._user_code.patches.named_attributes import list_named_attributes
from vicinal.node._user_code.scripts.copying import can_send
from vicinal.node._user_code.shared_state.contents import holds_mock, is_mock
from vicinal.node._user_code.shared_state.variables import SCRIPT_MODULES, AgentCode, Variable
from vicinal.node._user_code.source_files import is_users_module


def describe_lost_patches(code: AgentCode, *, in_pool: bool = False) -> str | None:
    """Return a clause that names the patches which this code would lack in another process, or None.

    Args:
        in_pool: whether that process is the worker of a pool, which also runs the top level of the script.
    """
    suspects = {x.label: x for x in _list_suspects(code)}
    if not suspects:
        return None
    from vicinal.node._user_code.patches.new_process import list_missing_after_import

    modules = {*code.list_modules(), *(cls.__module__ for cls in code.classes)}.difference(SCRIPT_MODULES)
    patches = list(suspects.values())
    missing = list_missing_after_import(patches, sorted(modules), with_script=False)
    if not missing:
        return None
    if in_pool and (read := _list_fixed_inputs(missing)) is not None:
        differing = list_missing_after_import([*patches, *read], sorted(modules), with_script=True)
        if not differing:
            return None
    labels = sorted(variable.label for variable in missing)
    return f"agents in other processes would use the real {format_name_list(labels, 5)}, and not your patch"


def _list_fixed_inputs(patches: list[Variable]) -> list[Variable] | None:
    """Return the variables that these patches read, or None if one may keep state, as a mock does.

    A worker would have a state of its own, without what the script has changed under its guard.
    """
    from vicinal.node._user_code.patches.new_process import CONSTANT_TYPES

    if any(type(x.value) is not FunctionType or holds_mock(x.value, lambda cls: False) for x in patches):
        return None
    code = AgentCode((), [x.value for x in patches])
    read = list(code.list_variables())
    has_state = any(code.list_function_state()) or not all(
        type(x.value) in (*CONSTANT_TYPES, FunctionType, ModuleType)
        or (type(x.value) is BuiltinMethodType and type(x.value.__self__) is ModuleType)
        for x in read
    )
    return None if has_state else read


def _list_suspects(code: AgentCode) -> list[Variable]:
    """Return the named attributes that seem to be patched, and whose values are not sent."""
    assigned = {(x.module, x.path) for x in list_module_values(code)}
    suspects = []
    for variable in {(x.module, x.path): x for x in list_named_attributes(code)}.values():
        value = variable.value
        if variable.module in SCRIPT_MODULES or "<locals>" in variable.path:
            continue  # this is copied, or the copying fails
        if (variable.module, variable.path) in assigned:
            is_patch = type(value) is FunctionType or holds_mock(value, code.is_users_class)
            is_suspect = is_patch and not can_send(value)
        else:
            is_in_library = not _is_users(variable.module, code)
            is_suspect = holds_mock(value, lambda cls: False) or (is_in_library and _is_fake(value, code))
        if is_suspect:
            suspects.append(variable)
    return suspects


def _is_users(module: object, code: AgentCode) -> bool:
    return is_users_module(module) and not code.is_installed_library(module)


def _is_fake(value: Any, code: AgentCode) -> bool:
    """Return whether a value is the user's function, class or object, or a method like ``calls.append``."""
    kind = type(value)
    if kind is FunctionType:
        return _is_users(value.__globals__.get("__name__"), code)
    if kind in (staticmethod, classmethod, MethodType):
        return _is_fake(value.__func__, code)
    if kind is partial:
        return _is_fake(value.func, code)
    if kind is BuiltinMethodType:
        return type(value.__self__) in (list, set, dict, deque)
    return is_mock(value) or _is_users((value if issubclass(kind, type) else kind).__module__, code)
