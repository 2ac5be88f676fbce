"""Find the variables of a user's module that the program has assigned, as in ``model.RATE = 2``.

The module's file does not have such a value, so a reload would silently reset it, and a stored run would lack
it. To find them, the variables are compared with the literals in the source, and with the values that they
had when vicinal first saw the module.
"""

import ast
import contextlib
import math
import weakref
from abc import ABCMeta
from collections import Counter
from collections.abc import Collection, Container, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from types import ModuleType
from typing import Any

from vicinal.node._user_code.modules.calling_code import find_names_set_by_callers

_ABSENT = object()
_CONTAINERS = (list, set, dict)
_ARITHMETIC = (ast.Constant, ast.BinOp, ast.UnaryOp, ast.operator, ast.unaryop)
_NO_LITERAL = (ValueError, TypeError, ArithmeticError, RecursionError)
# Code that uses one of these can set variables in ways that its text does not show.
_DYNAMIC_NAMES = frozenset({"globals", "exec", "import_module", "__import__", "modules"})


@dataclass(frozen=True)
class _Outline:
    """What a module's source says about its variables.

    Attributes:
        literals: the result of ``_read_literals``.
        defaults: the result of ``_list_defaults``.
        set_indirectly: the names that its code may set through ``global``, an attribute or an index.
        used_at_import: the names that it reads outside its functions and classes.
        is_dynamic: whether the module uses one of the ``_DYNAMIC_NAMES``.
    """

    literals: dict[str, object]
    defaults: list[tuple[tuple[str, ...], object]]
    set_indirectly: set[str]
    used_at_import: set[str]
    is_dynamic: bool


@dataclass(frozen=True)
class _FirstSeen:
    """A module as vicinal first saw it after its code had run.

    Attributes:
        spec: its ``__spec__``, which ``importlib.reload`` replaces.
        text: its source.
        variables: its variables, without those that the program is known to have assigned already.
        containers: the ``repr`` of those lists, sets and dicts among them that began as literals.
    """

    spec: object
    text: bytes
    variables: dict[str, Any]
    containers: dict[str, str]

    @cached_property
    def outline(self) -> _Outline:
        """The analysis of the source. It is cached, because every stored run needs it and it is slow."""
        tree = _parse(self.text)
        return _Outline(
            _read_literals(tree),
            list(_list_defaults(tree.body)),
            set(_list_names_set_indirectly(tree)),
            set(_list_names_used_at_import(tree)),
            not _DYNAMIC_NAMES.isdisjoint(_list_used_names(tree)),
        )


_first_seen: weakref.WeakKeyDictionary[ModuleType, _FirstSeen] = weakref.WeakKeyDictionary()


def note_module(module: ModuleType, text: bytes, assigned: Container[str] = ()) -> None:
    """Remember a module's source and variables, unless that has been done since its code last ran."""
    if not is_noted(module):
        variables = {name: value for name, value in dict(vars(module)).items() if name not in assigned}
        names = [name for name in _read_literals(_parse(text)) if type(variables.get(name)) in _CONTAINERS]
        containers = {name: repr(variables[name]) for name in names}
        _first_seen[module] = _FirstSeen(module.__spec__, text, variables, containers)


def is_noted(module: ModuleType) -> bool:
    """Return whether ``note_module`` has seen a module since its code last ran."""
    return module in _first_seen and not has_run_again(module)


def was_noted_with(module: ModuleType, text: bytes) -> bool:
    """Return whether a module had this source when ``note_module`` last saw it."""
    return module in _first_seen and _first_seen[module].text == text


def has_run_again(module: ModuleType) -> bool:
    """Return whether a module has been reloaded since ``note_module`` saw it."""
    return module in _first_seen and _first_seen[module].spec is not module.__spec__


def list_assigned_variables(modules: Collection[ModuleType]) -> list[str]:
    """Return ``module.name`` for each variable of these modules that code outside them has set."""
    outlines = {module: _first_seen[module].outline for module in modules if module in _first_seen}
    set_by_modules = {name for outline in outlines.values() for name in outline.set_indirectly}
    used_by_imports = {name for outline in outlines.values() for name in outline.used_at_import}
    is_dynamic = any(outline.is_dynamic for outline in outlines.values())
    assigned = [
        f"{module.__name__}.{name}"
        for module in modules
        if not is_noted(module)
        for name in sorted(find_names_set_by_callers(module))
    ]
    for module, outline in outlines.items():
        literals = {} if is_dynamic else outline.literals
        changeable = _first_seen[module].containers if is_dynamic else used_by_imports
        assigned += _find_changed_variables(module, literals, changeable, set_by_modules)
    return list(dict.fromkeys(assigned))


def list_changed_settings(modules: Collection[ModuleType]) -> list[str]:
    """Return the assigned variables, and those of a module or its classes that differ from their literal.

    The module's own function, such as ``configure``, may have changed one of the latter. A new import would
    lack that value too.
    """
    changed = list_assigned_variables(modules)
    for module in filter(is_noted, modules):
        defaults = _first_seen[module].outline.defaults
        changed += [
            ".".join((module.__name__, *path)) for path, x in defaults if _is_replaced(module, path, x)
        ]
    return list(dict.fromkeys(changed))


def _is_replaced(module: ModuleType, path: tuple[str, ...], literal: object) -> bool:
    """Return whether the variable at a path such as ``("Settings", "step")`` differs from its literal."""
    value: object = module
    for name in path:
        if value is not module and type(value) not in (type, ABCMeta):  # an enum, say, wraps its literals
            return False
        value = vars(value).get(name, literal)
    if len(path) > 1 and not isinstance(value, int | float | str):  # named tuples and slots hide defaults
        return False
    return type(value) is not type(literal) or repr(value) != repr(literal)


def _list_defaults(body: list[ast.stmt]) -> Iterator[tuple[tuple[str, ...], object]]:
    """Yield the path and the first value of each literal of a module and of its classes.

    Containers are left out, because an import may fill them.
    """
    statements = [x for x in body if not isinstance(x, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef)]
    for name, literal in _read_literals(ast.Module(body=statements, type_ignores=[])).items():
        if not isinstance(literal, _CONTAINERS):
            yield (name,), literal
    for x in body:
        if isinstance(x, ast.ClassDef):
            yield from (((x.name, *path), literal) for path, literal in _list_defaults(x.body))


def _find_changed_variables(
    module: ModuleType, literals: dict[str, Any], changeable: Collection[str], excused: Collection[str]
) -> Iterator[str]:
    """Yield ``module.name`` for each variable that differs from its literal or its first known value.

    Args:
        changeable: the containers that an import may fill. They are not compared with their literal.
        excused: the names to skip, because the modules' own code may set them.
    """
    seen, containers = _first_seen[module].variables, _first_seen[module].containers
    variables = dict(vars(module))
    # The reload may have run the old or the new source, so only a value that neither has counts as assigned.
    if has_run_again(module):
        latest = _read_literals(_parse(Path(str(module.__file__)).read_bytes()))
        variables = {
            name: value
            for name, value in variables.items()
            if name in literals and name in latest and repr(value) != repr(latest[name])
        }
    for name, value in variables.items():
        if name.startswith("__") or name in excused or isinstance(value, ModuleType):
            continue
        if name in containers and name in changeable:
            is_assigned = repr(value) != containers[name]
        elif name in literals:
            is_assigned = repr(value) != repr(literals[name]) and not _is_equal_set(value, literals[name])
        else:
            is_assigned = value is not seen.get(name, _ABSENT)
        if is_assigned:
            yield f"{module.__name__}.{name}"


def _is_equal_set(value: object, literal: object) -> bool:
    return type(value) is set and value == literal


def _parse(text: bytes) -> ast.Module:
    try:
        return ast.parse(text)
    except SyntaxError, ValueError:  # an edit after the import; the reload reports it
        return ast.Module(body=[], type_ignores=[])


def _list_names_set_indirectly(tree: ast.Module) -> Iterator[str]:
    """Yield the names that code may set through ``global``, as an attribute, or by an index."""
    for node in ast.walk(tree):
        match node:
            case ast.Global(names=names):
                yield from names
            case ast.Attribute(value=ast.Name(id=owner), attr=name, ctx=ast.Store()) if owner != "self":
                yield name
            case ast.Subscript(value=indexed, ctx=ast.Store() | ast.Del()):
                while isinstance(indexed, ast.Subscript):
                    indexed = indexed.value
                if isinstance(indexed, ast.Name):
                    yield indexed.id


def _list_names_used_at_import(tree: ast.Module) -> Iterator[str]:
    """Yield the variables and attributes that a module reads outside its functions and classes."""
    for statement in tree.body:
        if not isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield from _list_used_names(statement)


def _list_used_names(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        match node:
            case ast.Name(id=name, ctx=ast.Load()) | ast.Attribute(attr=name):
                yield name


def _list_bound_names(nodes: Iterable[ast.AST]) -> Iterator[str]:
    """Yield a name for each assignment, import and definition."""
    for node in nodes:
        match node:
            case ast.Name(id=name, ctx=ast.Store()):
                yield name
            case ast.alias(name=name, asname=other):
                yield other or name
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                yield name


def _evaluate(source: ast.expr) -> Any:
    """Return the value of a literal, or of arithmetic such as ``1 / 3``."""
    if isinstance(source, ast.BinOp) and all(isinstance(node, _ARITHMETIC) for node in ast.walk(source)):
        value = eval(compile(ast.Expression(source), "<constant>", "eval"))
        if math.isfinite(value):  # this raises for a string, and for an integer that is too large
            return value
    return ast.literal_eval(source)


def _read_literals(tree: ast.Module) -> dict[str, object]:
    """Return the variables that a module binds only once, to a literal.

    A list, set or dict that begins empty, or whose methods the module calls, is no setting, and is left out.
    """
    nodes = list(ast.walk(tree))
    bound = Counter(_list_bound_names(nodes))
    owners = {x.value.id for x in nodes if isinstance(x, ast.Attribute) and isinstance(x.value, ast.Name)}
    literals: dict[str, object] = {}
    for statement in tree.body:
        if "*" in _list_bound_names(ast.walk(statement)):  # that import may replace any of them
            literals.clear()
        match statement:
            case ast.Assign([ast.Name(id=name)], source) | ast.AnnAssign(ast.Name(id=name), _, source):
                if source is None or bound[name] > 1:
                    continue
                with contextlib.suppress(*_NO_LITERAL):
                    value = _evaluate(source)
                    if not isinstance(value, _CONTAINERS) or (value and name not in owners):
                        literals[name] = value
    return literals
