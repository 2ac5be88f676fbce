"""Find the constants that a script has changed. The agents' processes import the files again and miss that.

A variable is compared only if the file assigns it a literal once, and no code that runs during an import or
in an agent changes it.
"""

from __future__ import annotations

import ast
import reprlib
import sys
from abc import ABCMeta
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from numbers import Number
from typing import TYPE_CHECKING, Any

from vicinal.node._shared_state.variables import AgentCode

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator

    from vicinal.node._shared_state.variables import Variable
    from vicinal.topologies._user_code.bundle import UserCodeBundle

_UNKNOWN = object()
_IMPORT = "<module>"  # stands for a function's name where code runs during an import
_LITERAL_NODES = (
    *(ast.Constant, ast.Tuple, ast.List, ast.Set, ast.Dict, ast.Load),
    *(ast.BinOp, ast.operator, ast.UnaryOp, ast.unaryop),
)
# Code that calls one of these functions may assign any variable, or run code that does.
_DYNAMIC_ASSIGNERS = frozenset(
    ("globals", "locals", "vars", "exec", "setattr", "import_module", "__import__")
)
_READING_METHODS = frozenset((*dir(Mapping), *dir(Sequence), "copy"))
_READING_FUNCTIONS = frozenset(("len", "sum", "min", "max", "sorted", "enumerate", "zip", "list", "dict"))


def list_changed_constants(
    paths: Sequence[str], bundle: UserCodeBundle, parameters: Container[str]
) -> list[str]:
    """Return a notice for each variable of the agents' code whose value here is not the literal in its file.

    Args:
        paths: the user's functions and classes that the agents run, as ``module:name``.
        bundle: the user's files.
        parameters: the class attributes whose values the agents get from the scenario.
    """
    sources = _Sources(bundle, {path.partition(":")[2] for path in paths})
    notices = {}
    for variable in AgentCode(paths).list_variables():
        if variable.owner is not None and (variable.path[-1] in parameters or _is_made_by_class(variable)):
            continue
        literal = sources.find_imported_value(variable.module, variable.path)
        if literal is not _UNKNOWN and not _is_equal(variable.value, literal):
            notices[variable.label] = (
                f"{variable.label} is {_shorten(variable.value)} here, but other processes import its file "
                f"anew, which assigns {_shorten(literal)}; if your script sets the value, pass it in rules "
                "or in the private inputs"
            )
    return list(notices.values())


def _is_made_by_class(attribute: Variable) -> bool:
    """Return whether creating the class may have replaced the literal, as in an enum or a named tuple."""
    return type(attribute.owner) not in (type, ABCMeta) or hasattr(type(attribute.value), "__get__")


class _Sources:
    """The syntax trees of the user's modules, and what their code may change in an agent's process.

    A plain function that neither an import nor an agent mentions is left out: only a script can run it.
    Any other function may run. Its assignment to an attribute of an object without a name, such as
    ``sys.modules[__name__].NAME = value``, counts only if the function is also called by name.

    Args:
        entry_points: the names of the functions with which agents start.
    """

    def __init__(self, bundle: UserCodeBundle, entry_points: set[str]) -> None:
        contents = {path: bundle.contents[name] for name, path in bundle.paths.items()}
        imported = bundle.modules.keys() & sys.modules.keys()
        self._trees = {module: ast.parse(contents[bundle.modules[module]]) for module in imported}
        self._bindings: Counter[tuple[str, str]] = Counter()  # (module or module.Class, name) -> statements
        self._assigners: defaultdict[str, set[str]] = defaultdict(set)  # attribute -> functions that set it
        self._passed_on: set[str] = set()  # names whose objects may be changed in place
        self._is_dynamic = False
        self._mentioned = set(entry_points)
        self._called = {_IMPORT, *entry_points}
        self._unscanned: list[tuple[str, ast.FunctionDef | ast.AsyncFunctionDef]] = []
        for module, tree in self._trees.items():
            self._scan(tree, module, module, _IMPORT)
        while reached := [entry for entry in self._unscanned if entry[1].name in self._mentioned]:
            for module, function in reached:
                self._unscanned.remove((module, function))
                self._scan(function, module, f"{module}.{function.name}", function.name)

    def find_imported_value(self, module: str, path: Sequence[str], depth: int = 0) -> object:
        """Return the value that a variable has after an import, or ``_UNKNOWN``."""
        *classes, name = path
        scope = ".".join((module, *classes))
        if self._is_dynamic or self._bindings[scope, name] != 1 or self._assigners[name] & self._called:
            return _UNKNOWN
        if self._bindings[module, "*"] or depth > len(self._trees):
            return _UNKNOWN
        for statement in _find_body(self._trees[module], classes):
            match statement:
                case ast.Assign([ast.Name(target)], value) | ast.AnnAssign(ast.Name(target), _, value):
                    if target == name and value is not None:
                        return self._evaluate(name, value)
                case ast.ImportFrom(str(origin), aliases, 0):
                    if any(alias.name == name and alias.asname is None for alias in aliases):
                        return self.find_imported_value(origin, [name], depth + 1)
        return _UNKNOWN

    def _evaluate(self, name: str, expression: ast.expr) -> object:
        if not all(isinstance(node, _LITERAL_NODES) for node in ast.walk(expression)):
            return _UNKNOWN
        value = eval(compile(ast.Expression(expression), name, "eval"), {})  # only constants and operators
        if _is_immutable(value):
            return value
        is_flat = all(map(_is_immutable, value.values() if isinstance(value, dict) else value))
        return value if is_flat and name not in self._passed_on else _UNKNOWN

    def _scan(self, root: ast.AST, module: str, scope: str, function: str) -> None:
        """Note what a function or an import binds, mentions and may change."""
        pending = [(root, scope)]
        while pending:
            parent, scope = pending.pop()
            for node in _list_imported_children(parent):
                self._bindings.update((scope, name) for name in _list_bound_names(node))
                self._note_effects(node, parent, module, function)
                if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
                    pending.append((node, scope))
                elif scope == module and not isinstance(node, ast.ClassDef) and not node.decorator_list:
                    self._unscanned.append((module, node))
                else:
                    self._called.update(map(_name_of, node.decorator_list))
                    pending.append((node, f"{scope}.{node.name}"))

    def _note_effects(self, node: ast.AST, parent: ast.AST, module: str, function: str) -> None:
        self._mentioned.add(_name_of(node))
        match node:
            case ast.Global(names):
                self._bindings.update((module, name) for name in names)
            case ast.alias(name, str()):
                self._mentioned.add(name)
                self._called.add(name)
                self._passed_on.add(name)
            case ast.Call(ast.Name() | ast.Attribute() as callee, arguments):
                self._called.add(_name_of(callee))
                if _name_of(callee) in _DYNAMIC_ASSIGNERS:
                    self._is_dynamic |= not arguments or _name_of(arguments[0]) != "self"
            case ast.Attribute(owner, "__dict__"):
                self._is_dynamic |= _name_of(owner) != "self"
            case ast.Attribute(owner, name, ast.Store() | ast.Del()) if _name_of(owner) != "self":
                self._assigners[name].add(_IMPORT if _name_of(owner) else function)
            case ast.Name(name, ast.Load()) | ast.Attribute(_, name) if not _only_reads(parent):
                self._passed_on.add(name)


def _list_imported_children(node: ast.AST) -> Iterable[ast.AST]:
    """Return the children of a node, without the statements that run only in a main script."""
    match node:
        case ast.If(ast.Compare(ast.Name("__name__"), [ast.Eq()], [ast.Constant("__main__")]), _, otherwise):
            return otherwise
    return ast.iter_child_nodes(node)


def _name_of(node: ast.AST) -> str:
    match node:
        case ast.Name(name) | ast.Attribute(_, name):
            return name
    return ""


def _list_bound_names(node: ast.AST) -> Iterator[str]:
    match node:
        case ast.Name(name, ast.Store() | ast.Del()):
            yield name
        case ast.alias(name, alias):
            yield alias or name.partition(".")[0]
        case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
            yield name
        case ast.MatchAs(_, str(name)):
            yield name


def _only_reads(parent: ast.AST) -> bool:
    """Return whether an expression certainly leaves the containers that it names unchanged."""
    match parent:
        case ast.Subscript(ctx=ast.Load()) | ast.Compare() | ast.For() | ast.comprehension():
            return True
        case ast.Attribute(attr=method):
            return method in _READING_METHODS
        case ast.Call(ast.Name(function)):
            return function in _READING_FUNCTIONS
    return False


def _find_body(tree: ast.Module, classes: Iterable[str]) -> list[ast.stmt]:
    """Return the statements of a module or of a class in it, or none if a decorator may change the class."""
    body = tree.body
    for name in classes:
        definitions = [node for node in body if isinstance(node, ast.ClassDef) and node.name == name]
        if len(definitions) != 1:
            return []
        if any("dataclass" not in ast.unparse(decorator) for decorator in definitions[0].decorator_list):
            return []
        body = definitions[0].body
    return body


def _is_immutable(value: object) -> bool:
    if isinstance(value, tuple):
        return all(map(_is_immutable, value))
    return not isinstance(value, list | set | dict)


def _is_equal(value: Any, literal: Any) -> bool:
    """Compare a value with a literal, without the ``==`` of an array, a data frame or the like inside it."""
    if isinstance(value, Number) and isinstance(literal, Number):
        return bool(value == literal) or repr(value) == repr(literal)  # NaN is not equal to itself
    if type(value) is not type(literal):
        return False
    if isinstance(literal, dict):
        return value.keys() == literal.keys() and all(_is_equal(value[key], literal[key]) for key in literal)
    if isinstance(literal, list | tuple):
        return len(value) == len(literal) and all(map(_is_equal, value, literal))
    return bool(value == literal)


def _shorten(value: object) -> str:
    return " ".join(reprlib.repr(value).split())
