"""Find utilities that were made in a loop and read its variable, so that all use its last value."""

from __future__ import annotations

import ast
import dis
import linecache
import traceback
from collections.abc import Iterator, Mapping, Sequence
from types import CodeType, FunctionType, ModuleType

from vicinal.interface.errors import invalid
from vicinal.node._notice import Notice
from vicinal.node.protocol.imports import import_object

_LOOPS = (ast.For, ast.While, ast.DictComp, ast.ListComp, ast.GeneratorExp)


def check_loop_variables(paths: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Raise ``Invalid`` if the agents' functions share a loop's variable, and yield a notice if they may."""
    made: dict[CodeType, dict[FunctionType, str]] = {}
    for agent, own_paths in paths.items():
        for function in map(import_object, own_paths):
            if isinstance(function, FunctionType):
                made.setdefault(function.__code__, {}).setdefault(function, agent)
    for code, agents in made.items():
        if len(agents) < 2:
            continue
        first, second, *_ = agents
        shared = _list_shared_variables(first, second)
        certain, possible = _find_loop_variables(code, shared) if shared else (shared, shared)
        for name in sorted(certain or possible):
            got = f"the functions of {agents[first]} and {agents[second]} both read the last value of {name}"
            cure = f"each agent's value bound, as in `lambda x, {name}={name}: ...`"
            if certain:
                raise invalid("utilities", got, cure)
            yield Notice("shared-state", f"utilities: {got}; if a loop changes it, they need {cure}", True)


def _list_shared_variables(first: FunctionType, second: FunctionType) -> set[str]:
    cells = zip(first.__code__.co_freevars, first.__closure__ or (), second.__closure__ or (), strict=True)
    names = {step.argval for step in dis.get_instructions(first) if step.opname == "LOAD_GLOBAL"}
    names = {x for x in names & first.__globals__.keys() if not isinstance(first.__globals__[x], ModuleType)}
    return names | {name for name, one, other in cells if one is other}


def _find_loop_variables(code: CodeType, names: set[str]) -> tuple[set[str], set[str]]:
    """Return the names that the loop around a function's source changes, and those that any loop may."""
    try:
        tree = ast.parse("".join(linecache.getlines(code.co_filename)))
    except SyntaxError:  # the file has been edited
        return set(), names
    if not tree.body:  # the function was typed at a prompt
        return set(), names
    running = [frame.lineno for frame in traceback.extract_stack() if frame.filename == code.co_filename]
    certain: set[str] = set()
    possible: set[str] = set()
    for loop in (node for node in ast.walk(tree) if isinstance(node, _LOOPS)):  # the outermost come first
        lines = range(loop.lineno, (loop.end_lineno or loop.lineno) + 1)
        is_statement = isinstance(loop, ast.stmt)
        if is_statement and any(line in lines for line in running):
            continue  # this loop starts a run in each turn
        functions = (node for node in ast.walk(loop) if isinstance(node, ast.Lambda | ast.FunctionDef))
        encloses = any(node.lineno == code.co_firstlineno for node in functions)
        if encloses:
            certain = _list_changing_names(loop)
        if encloses or is_statement:
            possible |= _list_names(loop, ast.Store)
    return names & certain, names & possible


def _list_changing_names(loop: ast.AST) -> set[str]:
    """Return a loop's targets, and the names that it computes from them."""
    names: set[str] = set()
    for node in (loop, *ast.iter_child_nodes(loop)):
        if isinstance(node, ast.comprehension | ast.AugAssign) or (
            node is loop and isinstance(node, ast.For)
        ):
            names |= _list_names(node.target, ast.Store)
        elif isinstance(node, ast.Assign) and names & _list_names(node.value, ast.Load):
            names |= _list_names(node, ast.Store)
    return names


def _list_names(tree: ast.AST, use: type[ast.expr_context]) -> set[str]:
    return {node.id for node in ast.walk(tree) if isinstance(node, ast.Name) and isinstance(node.ctx, use)}
