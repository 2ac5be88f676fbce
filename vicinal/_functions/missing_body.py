"""Find ``match message``, ``message == "go"`` and the like, where ``message.body`` was meant.

No branch then runs, and agents that do nothing violate no safety condition. A run cannot show this, because
Python does not tell an object with which class it is compared. So this module reads the agent's file.
"""

import ast
import functools
import inspect
import linecache
from collections import Counter
from collections.abc import Iterator

from vicinal.node._async.agent_function import find_agent_class

_CLASSES_OF_A_MESSAGE = ("Message", "tuple", "Sequence", "object")
_Function = ast.FunctionDef | ast.AsyncFunctionDef


def refuse_missing_body(agent: object) -> None:
    """Raise ``TypeError`` if an agent tests a whole message, or code in its file that it names does."""
    cls = find_agent_class(agent)
    function = getattr(agent, "func", agent) if cls is None else cls.run
    code = getattr(inspect.unwrap(function) if callable(function) else None, "__code__", None)
    if code is None:
        return
    if mistake := _find_mistake("".join(linecache.getlines(code.co_filename)), code.co_firstlineno):
        line, name = mistake
        raise TypeError(
            f"agent: `{name}` is a pair of sender and body, so it never matches what was sent; "
            f"test `{name}.body` instead ({code.co_filename}, line {line})"
        )


@functools.lru_cache(16)
def _parse(source: str) -> ast.Module:
    try:
        return ast.parse(source)
    except SyntaxError:  # the file has changed, or the code came from a page of text
        return ast.Module([], [])


@functools.lru_cache(256)
def _find_mistake(source: str, first_line: int) -> tuple[int, str] | None:
    """Return the line and the variable of the first mistake of the agent that begins in ``first_line``."""
    tree = _parse(source)
    constants = _list_constants(tree)
    parts = (part for definition in _list_used_definitions(tree, first_line) for part in ast.walk(definition))
    functions = (part for part in parts if isinstance(part, _Function))
    return min((found for function in functions for found in _check(function, constants)), default=None)


def _list_used_definitions(tree: ast.Module, first_line: int) -> list[ast.AST]:
    """Return the agent's function, and the functions of its file that it names, directly or not.

    A name that several methods or local functions share stands for the one in the agent's own class, or none.
    """
    functions = [part for part in ast.walk(tree) if isinstance(part, _Function)]
    used: list[ast.AST] = [
        x for x in functions if min(y.lineno for y in (x, *x.decorator_list)) == first_line
    ]
    counts = Counter(function.name for function in functions)
    named = {function.name: function for function in functions if counts[function.name] == 1}
    for scope in ast.walk(tree):
        if isinstance(scope, ast.ClassDef) and any(function in scope.body for function in used):
            named |= {part.name: part for part in scope.body if isinstance(part, _Function)}
    for definition in used:  # the list grows
        for part in ast.walk(definition):
            match part:
                case ast.Name(name) | ast.Attribute(ast.Name("self"), name) if name in named:
                    used.append(named.pop(name))
    return used


def _list_constants(tree: ast.Module) -> set[str]:
    """Return the module's names in capitals that stand for a text or a number."""
    names = set()
    for statement in tree.body:
        match statement:
            case ast.Assign([ast.Name(name)], ast.Constant(str() | int())) if name.isupper():
                names.add(name)
    return names


def _check(function: ast.AST, constants: set[str]) -> Iterator[tuple[int, str]]:
    messages = _find_message_variables(function)
    for part in ast.walk(function) if messages else ():
        match part:
            case ast.Match(ast.Name(name), cases) if name in messages:
                if any(_expects_body(case.pattern) for case in cases):
                    yield part.lineno, name
            case ast.Call(ast.Name("isinstance"), [ast.Name(name), classes]) if name in messages:
                if not _admits_message(classes):
                    yield part.lineno, name
            case ast.Compare(left, [ast.Eq() | ast.NotEq()], [right]):
                for one, other in ((left, right), (right, left)):
                    if isinstance(one, ast.Name) and one.id in messages and _is_body(other, constants):
                        yield part.lineno, one.id
            case ast.Compare(
                ast.Name(name),
                [ast.In() | ast.NotIn()],
                [ast.Tuple(items) | ast.List(items) | ast.Set(items)],
            ) if name in messages:
                if any(_is_body(item, constants) for item in items):
                    yield part.lineno, name


def _is_body(expression: ast.expr, constants: set[str]) -> bool:
    """Return whether an expression is surely no pair."""
    match expression:
        case ast.Constant(value):
            return value is not None
        case ast.Name(name):
            return name in constants
    return isinstance(expression, ast.Dict | ast.JoinedStr)


def _find_message_variables(function: ast.AST) -> set[str]:
    """Return the variables that a function binds only to what it receives from ``node``."""
    receipts: Counter[str] = Counter()
    bindings: Counter[str] = Counter()
    for part in ast.walk(function):
        match part:
            case ast.Name(name, ast.Store()) | ast.arg(name) | ast.MatchAs(name=str(name)):
                bindings[name] += 1
            case ast.AsyncFor(ast.Name(name), source) if _is_node(source):
                receipts[name] += 1
            case ast.Assign([ast.Name(name)], ast.Await(awaited)) if _receives(awaited):
                receipts[name] += 1
    return {name for name, count in receipts.items() if bindings[name] == count}


def _is_node(expression: ast.expr) -> bool:
    return ast.unparse(expression) in ("node", "self.node")


def _receives(awaited: ast.expr) -> bool:
    match awaited:
        case ast.Call(ast.Attribute(owner, "receive")) | ast.Call(ast.Name("anext"), [owner]):
            return _is_node(owner)
        case ast.Call(ast.Attribute(_, "wait_for"), [inner, *_]):
            return _receives(inner)
    return False


def _expects_body(pattern: ast.pattern) -> bool:
    match pattern:
        case ast.MatchValue(ast.Attribute(ast.Name("self"))):  # it may hold an earlier message
            return False
        case ast.MatchClass(cls):
            return not _admits_message(cls)
        case ast.MatchAs(ast.pattern() as inner) | ast.MatchOr([inner, *_]):
            return _expects_body(inner)
    return isinstance(pattern, ast.MatchMapping | ast.MatchValue)


def _admits_message(classes: ast.expr) -> bool:
    names = (ast.unparse(part) for part in ast.walk(classes) if isinstance(part, ast.Name | ast.Attribute))
    return any(name.rpartition(".")[2] in _CLASSES_OF_A_MESSAGE for name in names)
