"""Find the assignments to a global variable in the text of a module, a script or a notebook's cells.

``code_digest.py`` hashes their text in place of the variable's value, which may differ each time that the
same script runs. A statement that changes a variable in place, such as ``RATES.append(3)``, counts as an
assignment too.
"""

import ast
import functools
import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from vicinal.node._user_code.scripts.sources import list_sources, parse_source

# Other calls do not count, so that a script may go on to print, plot or save what its agents read.
_CHANGES_ITS_OBJECT = re.compile(
    r"append|extend|insert|update|setdefault|set_defaults|pop|discard|clear|sort|reverse|fill"
    r"|add|(add|remove)_\w+|(manual_)?seed"
)
_CHANGES_ITS_ARGUMENT = re.compile(r"shuffle|fill_diagonal|set_(node|edge)_attributes")


class Assignment(NamedTuple):
    """One target of an assignment, and what is assigned to it.

    Attributes:
        variable: a global's name, or ``Class.name`` in the body of a class.
        target: that variable, or an entry or attribute of it, such as ``RATES['a']``.
        text: the assignment with the conditions above it, without comments and layout.
        reads: the global variables that it reads.
        attributes: the attributes that it mentions.
        is_computed: whether it calls, imports or accumulates, or sets a flag inside a function. The variable
            may then have another value each time that the same text runs.
        is_constant: whether it mentions no variable. Inside a function, such an assignment counts as setting
            a flag.
        is_loop: whether the target is the variable of a loop.
        accumulates: whether it builds on the variable's earlier value, so that a loop above it counts.
        module: the module from which it imports, if any.
    """

    variable: str
    target: str
    text: str
    reads: frozenset[str] = frozenset()
    attributes: frozenset[str] = frozenset()
    is_computed: bool = False
    is_constant: bool = False
    is_loop: bool = False
    accumulates: bool = False
    module: str | None = None


def list_assignments(variable: str, scope: Mapping[str, Any]) -> list[Assignment]:
    """Return the assignments to a variable and its parts. In a notebook, a cell replaces earlier ones."""
    found: list[Assignment] = []
    replaced: set[str] = set()
    for source in reversed(list_sources(scope)):
        current = [x for x in _index_assignments(source).get(variable, ()) if x.target not in replaced]
        found = [*current, *found]
        replaced.update(x.target for x in current if variable not in x.reads)
        if variable in replaced:
            break
    return found


def list_assigned_variables(scope: Mapping[str, Any]) -> list[str]:
    """Return the variables for which ``list_assignments`` finds something."""
    return sorted({variable for source in list_sources(scope) for variable in _index_assignments(source)})


@functools.lru_cache(1024)
def _index_assignments(source: str) -> dict[str, list[Assignment]]:
    by_variable: dict[str, list[Assignment]] = {}
    for assignment in _find_assignments(parse_source(source), "", frozenset()):
        by_variable.setdefault(assignment.variable, []).append(assignment)
    return by_variable


def _find_assignments(tree: ast.AST, prefix: str, local: frozenset[str]) -> Iterator[Assignment]:
    """Yield the assignments to globals below a node.

    Args:
        prefix: the name of the enclosing class with a dot, or "".
        local: the local variables of the enclosing functions.
    """
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            for found in _find_assignments(node, "", local | _list_local_names(node)):
                yield found._replace(is_computed=found.is_computed or found.is_constant)
        elif isinstance(node, ast.ClassDef):
            if node.name not in local:
                yield from _find_assignments(node, f"{prefix}{node.name}.", local)
        elif not isinstance(node, ast.expr):
            for found in _read_statement(node):
                if found.variable not in local:
                    yield found._replace(
                        variable=prefix + found.variable,
                        target=prefix + found.target,
                        reads=found.reads - local,
                    )
            for found in _find_assignments(node, prefix, local):
                yield _add_condition(found, node, local)


def _add_condition(found: Assignment, block: ast.AST, local: frozenset[str]) -> Assignment:
    """Add the condition or iterable of the enclosing block to an assignment, if it affects the value."""
    match block:
        case ast.If(head) | ast.While(head):
            pass
        case ast.For(iter=head) if found.accumulates and not _has_sweep(block):
            pass  # except around `sweep`, where adding values to the loop must not change the digest
        case _:
            return found
    names = {node.id for node in ast.walk(head) if isinstance(node, ast.Name)}
    if "__name__" in names:  # adding the `__main__` guard, which `jobs` may need, must not change the digest
        return found
    return found._replace(text=f"{ast.unparse(head)}: {found.text}", reads=found.reads | (names - local))


@functools.lru_cache(16)
def _has_sweep(block: ast.AST) -> bool:
    return any(_name_call(node) == "sweep" for node in ast.walk(block))


def _name_call(node: ast.AST) -> str:
    """Return the last name of the function that a node calls, or "" if it is no such call."""
    match node:
        case ast.Call(ast.Name(name) | ast.Attribute(attr=name)):
            return name
    return ""


def _list_local_names(function: ast.AST) -> set[str]:
    local: set[str] = set()
    declared: set[str] = set()
    for node in ast.walk(function):
        match node:
            case ast.Name(name, ast.Store()) | ast.arg(name) | ast.ClassDef(name):
                local.add(name)
            case ast.ImportFrom(names=aliases):
                local.update(alias.asname or alias.name for alias in aliases)
            case ast.Global(names):
                declared.update(names)
    return local - declared


def _read_statement(node: ast.AST) -> Iterator[Assignment]:
    match node:
        case ast.Assign(targets, value):
            for target in targets:
                yield from _pair_up(target, value)
        case ast.AnnAssign(target, _, ast.expr() as value) | ast.withitem(value, ast.expr() as target):
            yield from _pair_up(target, value)
        case ast.AugAssign(target, operator, value):
            for found in _pair_up(target, ast.BinOp(target, operator, value)):
                yield found._replace(reads=found.reads | {found.variable}, is_computed=True, accumulates=True)
        case ast.Expr(ast.Call() as call):
            yield from (found._replace(accumulates=True) for found in _read_change(call))
        case ast.For(target):
            yield from (found._replace(is_loop=True) for found in _pair_up(target, ast.Constant(...)))
        case ast.ImportFrom(module, aliases):
            for alias in aliases:
                name = alias.asname or alias.name
                yield Assignment(name, name, f"{module}:{alias.name}", is_computed=True, module=module)


def _read_change(call: ast.Call) -> Iterator[Assignment]:
    """Yield an assignment if a call changes a variable in place. Its target is ``variable.function``."""
    name = _name_call(call)
    if _CHANGES_ITS_ARGUMENT.fullmatch(name) and call.args:
        changed = call.args[0]
    elif _CHANGES_ITS_OBJECT.fullmatch(name) and isinstance(call.func, ast.Attribute):
        changed = call.func.value
    else:
        return
    for found in _pair_up(ast.Attribute(changed, name), call):
        # Without the variable in `reads`, a cell that runs again replaces this assignment.
        yield found._replace(reads=found.reads - {found.variable})


def _pair_up(target: ast.expr, value: ast.expr) -> Iterator[Assignment]:
    """Yield one assignment for each part of a target such as ``a, b``, with only that part's value."""
    match target, value:
        case ast.Tuple(targets), ast.Tuple(values) if len(targets) == len(values):
            for pair in zip(targets, values, strict=True):
                yield from _pair_up(*pair)
        case ast.Tuple(targets) | ast.List(targets), _:
            for position, part in enumerate(targets):
                yield from _pair_up(part, ast.Subscript(value, ast.Constant(position)))
        case _ if _name_call(value) == "sweep":
            # Ignore the arguments of a sweep: adding seeds or values must not change the digest.
            yield from _pair_up(target, ast.Call(ast.Constant(...)))
        case _:
            root = target
            while isinstance(root, ast.Attribute | ast.Subscript | ast.Starred):
                root = root.value
            if isinstance(root, ast.Name):
                yield _describe_assignment(root, target, value)


def _describe_assignment(root: ast.Name, target: ast.expr, value: ast.expr) -> Assignment:
    nodes = [node for node in (*ast.walk(target), *ast.walk(value)) if node is not root]
    names = [node for node in nodes if isinstance(node, ast.Name)]
    # Comprehensions and lambdas have variables of their own.
    own = {node.id for node in names if isinstance(node.ctx, ast.Store)}
    own |= {node.arg for node in nodes if isinstance(node, ast.arg)}
    return Assignment(
        root.id,
        ast.unparse(target),
        f"{ast.unparse(target)} = {ast.unparse(value)}",
        reads=frozenset({node.id for node in names} - own),
        attributes=frozenset(node.attr for node in nodes if isinstance(node, ast.Attribute)),
        is_computed=any(isinstance(node, ast.Call) for node in nodes),
        is_constant=not names,
    )
