"""Find the variables that only observe the agents: what is read from them changes nothing that agents do.

After ``if term in leaders: usurpers.append(me)`` or ``peak = max(peak, inside)``, a copy for each agent would
only make a test blind. This needs the statement around each reading, so it parses the source.
"""

import ast
import functools
import linecache
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Literal, NamedTuple

from vicinal.node._user_code.own_variables.uses import ADDING_METHODS, Use, list_uses, only_add

if TYPE_CHECKING:
    from types import CodeType

    from vicinal.node._user_code.own_variables.places import Place

_CHANGING_METHODS = (*ADDING_METHODS, "clear", "discard", "remove", "pop")
# These functions and methods do nothing with their arguments but compute a result, or keep them in a table.
_HARMLESS_CALLS = frozenset(
    {"abs", "all", "any", "bool", "dict", "len", "list", "max", "min", "set", "sorted", "sum", "tuple"}
    | {"copy", "count", "get", "items", "keys", "setdefault", "time", "values"}
)


class Effect(NamedTuple):
    """A statement raises, assigns to a plain name, folds a value into a variable, or records it there.

    Or it returns the value, or calls something with it.
    """

    kind: Literal["raise", "assign", "fold", "record", "return", "call"]
    name: str = ""


class Influence:
    """What the readings of one variable can change.

    Args:
        is_report: whether an effect of this code only shows the value to a test, and so does not count.
    Attributes:
        only_observes: whether that is at most an exception, and variables of which the same holds.
        reached: those variables, including this one, and None if there is an exception.
    """

    def __init__(
        self,
        place: Place,
        places: Collection[Place],
        is_report: Callable[[Effect, CodeType], bool] = lambda effect, code: False,
    ) -> None:
        self.reached: set[Place | None] = set()
        self._places = places
        self._is_report = is_report
        self._followed_locals: set[tuple[CodeType, str]] = set()
        self.only_observes = self._follow_variable(place)

    def _follow_variable(self, place: Place) -> bool:
        if place in self.reached:
            return True
        self.reached.add(place)
        additions = [use for use in place.uses if use.adds]
        if additions and not only_add(additions):
            return False
        return all(self._follow_reading(use, place) for use in place.uses if not use.adds)

    def _follow_reading(self, use: Use, source: Place) -> bool:
        if use.site is None:
            return False
        code, position = use.site
        statement = find_statement(code, position)
        if statement is None or (effects := _list_effects(statement)) is None:
            return False
        is_test = isinstance(statement, ast.If | ast.For)
        return all(self._follow_effect(effect, code, source, is_test=is_test) for effect in effects)

    def _follow_effect(self, effect: Effect, code: CodeType, source: Place, *, is_test: bool) -> bool:
        if effect.kind == "raise":
            self.reached.add(None)
            return True
        if effect.kind == "return" and is_test:
            return False  # the value decides whether the agent goes on
        if self._is_report(effect, code):
            return True
        if effect.kind in ("return", "call"):
            return False
        if effect.kind == "assign" and effect.name in (*code.co_varnames, *code.co_cellvars):
            if (code, effect.name) in self._followed_locals:
                return True
            self._followed_locals.add((code, effect.name))
            local = (x for x in list_uses(code) if x.name == effect.name and x.scope in ("local", "cell"))
            return all(self._follow_reading(use, source) for use in local if not use.assigns)
        targets = [place for place in self._places if place.has_name(effect.name)]
        # What an agent merely records, such as its own counter, is meant to be as in its own process.
        if not (is_test or effect.kind == "fold" or source in targets):
            return False
        return bool(targets) and all(map(self._follow_variable, targets))


def find_statement(code: CodeType, position: tuple[int, int]) -> ast.stmt | None:
    """Return the innermost statement at a line and column, or None if the code has no source."""
    linecache.checkcache(code.co_filename)
    for statement in reversed(_list_statements("".join(linecache.getlines(code.co_filename)))):
        end = statement.end_lineno or 0, statement.end_col_offset or 0
        if (statement.lineno, statement.col_offset) <= position < end:
            return statement
    return None


@functools.lru_cache(maxsize=32)
def _list_statements(source: str) -> list[ast.stmt]:
    try:
        return [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.stmt)]
    except SyntaxError:  # the file is being edited
        return []


def _list_effects(statement: ast.stmt) -> list[Effect] | None:
    """Return all that a statement can do, or None if it can do anything else, such as wait or break."""
    match statement:
        case ast.Assert() | ast.Raise() | ast.Expr(ast.Call(ast.Attribute(_, "fail") | ast.Name("fail"))):
            return [Effect("raise")]
        case ast.If(_, [first, *_]) if _list_effects(first) == [Effect("raise")] and not statement.orelse:
            return [Effect("raise")]
        case ast.If(test, body, other) if _is_harmless(test):
            return _join_effects([*body, *other])
        case ast.For(target, items, body, other) if _is_harmless(items):
            return _join_effects([ast.Assign([target], items), *body, *other])
        case ast.Assign([target], value) | ast.AugAssign(target, _, value) if _is_harmless(value):
            name = name_variable(target)
            if type(statement) is ast.AugAssign or name in map(name_variable, ast.walk(value)):
                return [Effect("fold", name)]
            return [Effect("assign" if type(target) is ast.Name else "record", name)]
        case ast.Expr(ast.Call(ast.Attribute(target, method), arguments, [])) if method in _CHANGING_METHODS:
            return [Effect("record", name_variable(target))] if all(map(_is_harmless, arguments)) else None
        case ast.Expr(ast.Call(callee, arguments, keywords)):
            values = (callee, *arguments, *(keyword.value for keyword in keywords))
            return [Effect("call", name_variable(callee))] if all(map(_is_harmless, values)) else None
        case ast.Return(result) if result and _is_harmless(result):
            return [Effect("return")]
    return None


def _join_effects(statements: list[ast.stmt]) -> list[Effect] | None:
    lists = list(map(_list_effects, statements))
    return None if None in lists else [effect for effects in lists for effect in effects or ()]


def _is_harmless(expression: ast.expr) -> bool:
    nodes = list(ast.walk(expression))
    if any(isinstance(x, ast.Await | ast.Yield | ast.YieldFrom | ast.NamedExpr | ast.Lambda) for x in nodes):
        return False
    return all(name_variable(x.func) in _HARMLESS_CALLS for x in nodes if isinstance(x, ast.Call))


def name_variable(node: ast.AST) -> str:
    """Return "b" for ``b`` or ``a.b[0]``, or else a text that names no variable."""
    while isinstance(node, ast.Subscript):
        node = node.value
    return str(getattr(node, "id", None) or getattr(node, "attr", "?"))
