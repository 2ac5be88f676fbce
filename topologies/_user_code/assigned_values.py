"""Find the variables of a user's module that the program has assigned, and that a reload would reset."""

from __future__ import annotations

import ast
import contextlib
import weakref
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from types import ModuleType
from typing import Any

_ABSENT = object()


@dataclass(frozen=True)
class _Sighting:
    """A module as vicinal first saw it after its code had run.

    Attributes:
        spec: its ``__spec__``, which ``importlib.reload`` replaces.
        text: its source.
        variables: its variables, which the program may have assigned already.
    """

    spec: object
    text: bytes
    variables: dict[str, Any]


_sightings: weakref.WeakKeyDictionary[ModuleType, _Sighting] = weakref.WeakKeyDictionary()


def note_module(module: ModuleType, text: bytes) -> None:
    """Remember a module's source and variables, unless that has been done since its code last ran."""
    if module not in _sightings or has_run_again(module):
        _sightings[module] = _Sighting(module.__spec__, text, dict(vars(module)))


def has_run_again(module: ModuleType) -> bool:
    """Return whether a module has been reloaded since ``note_module`` saw it."""
    return module in _sightings and _sightings[module].spec is not module.__spec__


def list_assigned_variables(modules: Iterable[ModuleType]) -> list[str]:
    """Return ``module.name`` for each variable of the noted modules that other code than theirs has set."""
    trees = {module: _parse(_sightings[module].text) for module in modules if module in _sightings}
    set_by_modules = {name for tree in trees.values() for name in _list_names_set_at_a_distance(tree)}
    assigned = []
    for module, tree in trees.items():
        seen = _sightings[module].variables
        literals = _read_literals(tree)
        for name, value in list(vars(module).items()):
            if name.startswith("__") or name in set_by_modules or isinstance(value, ModuleType):
                continue
            if name in literals:
                is_assigned = repr(value) != repr(literals[name]) and not _is_equal_set(value, literals[name])
            else:
                is_assigned = value is not seen.get(name, _ABSENT)
            if is_assigned:
                assigned.append(f"{module.__name__}.{name}")
    return assigned


def _is_equal_set(value: object, literal: object) -> bool:
    return type(value) is set and value == literal


def _parse(text: bytes) -> ast.Module:
    try:
        return ast.parse(text)
    except (SyntaxError, ValueError):  # an edit after the import; the reload reports it
        return ast.Module(body=[], type_ignores=[])


def _list_names_set_at_a_distance(tree: ast.Module) -> Iterator[str]:
    """Yield the names that code may set through ``global``, as an attribute, or by an index."""
    for node in ast.walk(tree):
        match node:
            case ast.Global(names=names):
                yield from names
            case ast.Attribute(value=ast.Name(id=owner), attr=name, ctx=ast.Store()) if owner != "self":
                yield name
            case ast.Subscript(value=ast.Name(id=name), ctx=ast.Store()):
                yield name


def _read_literals(tree: ast.Module) -> dict[str, object]:
    """Return the variables that a module binds only once, to a literal.

    A list, set or dict that begins empty, or whose methods the module calls, is no setting, and is left out.
    """
    nodes = list(ast.walk(tree))
    bound = [node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)]
    owners = {x.value.id for x in nodes if isinstance(x, ast.Attribute) and isinstance(x.value, ast.Name)}
    literals = {}
    for statement in tree.body:
        match statement:
            case ast.Assign([ast.Name(id=name)], source) | ast.AnnAssign(ast.Name(id=name), _, source):
                if source is None or bound.count(name) > 1:
                    continue
                with contextlib.suppress(ValueError, TypeError):  # it is no literal
                    value = ast.literal_eval(source)
                    if not isinstance(value, list | set | dict) or (value and name not in owners):
                        literals[name] = value
    return literals
