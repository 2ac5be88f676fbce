"""Analyse the source text that ``source_module.py`` writes: which names it reads, and what it evaluates to.

An assignment such as ``RATE = 1 / 3`` is more readable than its value. But it may be copied only if it would
give the variable's current value on any machine.
"""

import ast
import dis
import inspect
import re
import sys
import warnings
from collections.abc import Iterator, Mapping
from types import CodeType, ModuleType
from typing import Any

from vicinal.node._user_code.scripts.comparison import SCALARS, digest_object
from vicinal.node._user_code.scripts.sources import list_nodes

# An expression that uses only these is safe to evaluate again: it reads no file, clock or shared generator.
_REPEATABLE = re.compile(
    r"(math|typing|collections|enum|re|fractions|decimal|string|operator)(\..*)?|logging(\.getLogger)?"
    r"|builtins\.(float|int|str|bool|bytes|set|frozenset|dict|list|tuple|range|min|max|abs|round|pow)"
    r"|itertools(\.count)?|random(\.Random)?|datetime(\.timedelta)?"
    r"|numpy(\.(array|zeros|ones|eye|arange|random\..*default_rng))?"
    r"|networkx(\.(classes|generators\.(classic|lattice|small))\..*)?"
)
_GLOBAL_ACCESSES = ("LOAD_NAME", "LOAD_GLOBAL", "STORE_GLOBAL", "LOAD_FROM_DICT_OR_GLOBALS")


def list_globals(text: str, *, at_import: bool = False) -> list[str]:
    """Return the global names that some code uses. With ``at_import``, skip the bodies of functions."""

    def walk(code: CodeType) -> Iterator[str]:
        own = set()
        for step in dis.get_instructions(code):
            if step.opname == "STORE_NAME":
                own.add(step.argval)
            elif step.opname in _GLOBAL_ACCESSES and step.argval not in own:
                yield step.argval
            elif isinstance(step.argval, CodeType):
                is_function = step.argval.co_flags & inspect.CO_OPTIMIZED
                if not (at_import and is_function):
                    yield from walk(step.argval)

    with warnings.catch_warnings(action="ignore"):  # Python has shown these warnings when it ran the script
        code = compile(text, "<written>", "exec", dont_inherit=True, optimize=0)
    return list(dict.fromkeys(walk(code)))


def list_named_submodules(text: str, scope: Mapping[str, Any]) -> Iterator[str]:
    """Yield the submodules that some code reaches as attributes, such as ``xml.dom`` after ``import xml``.

    A package has such an attribute only once some code has imported the submodule.
    """

    def find_module(node: ast.expr) -> ModuleType | None:
        value = None
        if isinstance(node, ast.Name):
            value = scope.get(node.id)
        elif isinstance(node, ast.Attribute) and (parent := find_module(node.value)):
            value = vars(parent).get(node.attr)
        return value if isinstance(value, ModuleType) else None

    for node in list_nodes(text):
        if isinstance(node, ast.Attribute) and (package := find_module(node.value)):
            name, own = f"{package.__name__}.{node.attr}", vars(package)
            is_lazy = "__getattr__" in own and node.attr in own.get("__all__", ())  # as `numpy.random` is
            is_submodule = getattr(find_module(node), "__name__", None) == name
            if is_submodule and name in sys.modules and not is_lazy:
                yield name


def list_quoted_hints(definition: ast.AST) -> list[str]:
    """Return the words in the quoted annotations of a class's fields, which pydantic and vicinal look up."""
    hints = (node.annotation for node in ast.walk(definition) if isinstance(node, ast.AnnAssign))
    texts = (str(part.value) for hint in hints for part in ast.walk(hint) if isinstance(part, ast.Constant))
    return re.findall(r"\w+", " ".join(texts))


def reads_no_data(expression: ast.expr, scope: Mapping[str, Any]) -> bool:
    """Return whether the variables in an expression are only modules, callables and scalars."""
    values = (scope.get(node.id) for node in ast.walk(expression) if isinstance(node, ast.Name))
    return all(type(x) in SCALARS or isinstance(x, ModuleType) or callable(x) for x in values)


def still_gives(expression: ast.expr, value: object, scope: Mapping[str, Any]) -> bool:
    """Return whether an expression would give this value on any machine, without other data."""

    def evaluate(node: ast.expr) -> Any:
        return eval(compile(ast.Expression(node), "<written>", "eval", dont_inherit=True), dict(scope))

    def is_repeatable(node: ast.AST) -> bool:
        match node:
            case ast.Lambda() | ast.comprehension() | ast.NamedExpr():
                return False
            case ast.Call(function, arguments):
                # The order of a set differs between processes.
                has_set = any(isinstance(x, ast.Set) or _is_call_of(x, "set") for x in arguments)
                if has_set and not _is_call_of(node, "frozenset"):
                    return False
                if not re.fullmatch(r"[\w.]+", ast.unparse(function)):
                    return False
                called = evaluate(function)
                return bool(_REPEATABLE.fullmatch(f"{called.__module__}.{called.__name__}"))
            case ast.Name(name) if isinstance(scope.get(name), ModuleType):
                return bool(_REPEATABLE.fullmatch(scope[name].__name__))
        return True

    if not reads_no_data(expression, scope):
        return False
    try:
        if not all(map(is_repeatable, ast.walk(expression))):
            return False
        with warnings.catch_warnings(action="ignore"):
            return digest_object(evaluate(expression)) == digest_object(value)
    except Exception:  # such as a local variable, or one that has been deleted
        return False


def _is_call_of(node: ast.AST, name: str) -> bool:
    return isinstance(node, ast.Call) and ast.unparse(node.func) == name
