"""Detect utility functions that were defined in a loop and read the loop's variable.

In ``{i: lambda x: w * x for i, w in ...}``, Python looks ``w`` up only when a function is called. So every
agent would silently use the last value.
"""

import ast
import dis
import linecache
import traceback
from collections.abc import Iterator, Mapping, Sequence
from types import CodeType, FunctionType, ModuleType

from vicinal._base.notice import Notice
from vicinal._base.problems import invalid
from vicinal.node._user_code.imports import import_object
from vicinal.node._user_code.nested_code import list_nested_code

_LOOPS = (ast.For, ast.While, ast.DictComp, ast.ListComp, ast.GeneratorExp)


def check_loop_variables(paths: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Raise ``Invalid`` if the agents' functions share a loop's variable, and yield a notice if they may."""
    made: dict[CodeType, dict[FunctionType, str]] = {}
    for agent, own_paths in paths.items():
        for function in map(import_object, own_paths):
            if isinstance(function, FunctionType):
                made.setdefault(function.__code__, {}).setdefault(function, agent)
    for agents in made.values():
        if len(agents) < 2:
            continue
        first, second, *_ = agents
        shared = _list_shared_variables(first, second)
        certain, possible = _find_loop_variables(first, shared) if shared else (shared, shared)
        for name in sorted(certain or possible):
            got = f"the functions of {agents[first]} and {agents[second]} both read the last value of {name}"
            binding = f"`lambda x, {name}={name}: ...`"
            if certain:
                raise invalid("utilities", got, f"each agent's value bound, as in {binding}")
            text = f"utilities: {got}; if each should keep its own value instead, bind it, as in {binding}"
            yield Notice("shared-state", text)


def _list_shared_variables(first: FunctionType, second: FunctionType) -> set[str]:
    cells = zip(first.__code__.co_freevars, first.__closure__ or (), second.__closure__ or (), strict=True)
    steps = (step for code in list_nested_code(first.__code__) for step in dis.get_instructions(code))
    names = {step.argval for step in steps if step.opname == "LOAD_GLOBAL"}
    names = {x for x in names & first.__globals__.keys() if not isinstance(first.__globals__[x], ModuleType)}
    return names | {name for name, one, other in cells if one is other}


def _find_loop_variables(function: FunctionType, names: set[str]) -> tuple[set[str], set[str]]:
    """Return the names that the loop around a function's source changes, and those that any loop may."""
    code = function.__code__
    try:
        tree = ast.parse("".join(linecache.getlines(code.co_filename)))
    except SyntaxError:  # the file has been edited
        return set(), _find_without_source(function, names)
    if not tree.body:  # the function was typed at a prompt
        return set(), _find_without_source(function, names)
    if names.isdisjoint(_list_names(tree, ast.Store)):
        return set(), set()
    scopes = _compile_scopes(tree, code.co_filename)
    stores = [step for scope in scopes for step in _list_stores_seen_by(code, scope)]
    running = [frame.lineno for frame in traceback.extract_stack() if frame.filename == code.co_filename]
    certain: set[str] = set()
    possible: set[str] = set()
    for loop in _list_loops(tree):
        lines = range(loop.lineno, (loop.end_lineno or loop.lineno) + 1)
        is_statement = isinstance(loop, ast.stmt)
        if is_statement and any(line in lines for line in running):
            continue  # the run starts inside this loop, so the current value is the intended one
        encloses = _defines_function(loop, code)
        bound = {step.argval for step in stores if step.positions and step.positions.lineno in lines}
        if encloses:
            certain = bound & _list_changing_names(loop)
        if encloses or is_statement:
            assigned = names & bound & _list_names(loop, ast.Store)
            possible |= assigned - _list_changed_in_place(loop, function, assigned)
    return names & certain, names & possible


def _compile_scopes(tree: ast.Module, filename: str) -> Iterator[CodeType]:
    """Yield all code of a source, one statement at a time. A notebook's cell need not compile as a whole."""
    for statement in tree.body:
        module = ast.Module([statement], type_ignores=[])
        code = compile(module, filename, "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT, dont_inherit=True)
        yield from list_nested_code(code)


def _list_loops(tree: ast.AST) -> list[ast.stmt | ast.expr]:
    """Return the loops and comprehensions of a source file, the outermost first."""
    return [node for node in ast.walk(tree) if isinstance(node, _LOOPS)]


def _defines_function(loop: ast.AST, code: CodeType) -> bool:
    """Return whether the source of a function lies within a loop."""
    functions = (node for node in ast.walk(loop) if isinstance(node, ast.Lambda | ast.FunctionDef))
    return any(node.lineno == code.co_firstlineno for node in functions)


def _find_without_source(function: FunctionType, names: set[str]) -> set[str]:
    """Return the names that a loop may change, for a function whose source is unknown.

    Use the bytecode of the defining code if that is still running, and otherwise ``_seems_constant``.
    """
    for frame, _ in reversed(list(traceback.walk_stack(None))):
        codes = list_nested_code(frame.f_code)
        if frame.f_code.co_name == "<module>" and function.__code__ in codes:
            assigned: set[str] = set()
            for scope in codes:
                running = frame.f_lasti if scope is frame.f_code else -1
                assigned |= _list_assigned_in_loops(function.__code__, scope, running)
            return names & assigned
    return {name for name in names if not _seems_constant(function, name)}


def _list_stores_seen_by(reader: CodeType, scope: CodeType) -> Iterator[dis.Instruction]:
    """Yield the assignments in a scope that bind a variable of ``reader``, and not another of its name."""
    identity = reader.co_name, reader.co_firstlineno
    encloses = any((code.co_name, code.co_firstlineno) == identity for code in list_nested_code(scope))
    for step in dis.get_instructions(scope):
        if step.opname == "STORE_DEREF":
            is_seen = step.argval in reader.co_freevars and (encloses or step.argval in scope.co_freevars)
        elif step.opname == "STORE_GLOBAL" or (step.opname == "STORE_NAME" and scope.co_name == "<module>"):
            is_seen = step.argval not in reader.co_freevars
        else:
            continue
        if is_seen:
            yield step


def _list_assigned_in_loops(reader: CodeType, scope: CodeType, running: int) -> set[str]:
    """Return the variables of ``reader`` that a scope's loops assign.

    The loops around the offset ``running`` have not finished, and do not count.
    """
    steps = dis.get_instructions(scope)
    loops = [range(x.argval, x.offset) for x in steps if x.opcode in dis.hasjrel and x.argval < x.offset]
    finished = [loop for loop in loops if running not in loop]
    stores = _list_stores_seen_by(reader, scope)
    return {step.argval for step in stores if any(step.offset in loop for loop in finished)}


def _seems_constant(function: FunctionType, name: str) -> bool:
    """Return whether a name is a global in capitals, a definition, or a global that a closure reads."""
    if name in function.__code__.co_freevars:
        return False
    is_definition = getattr(function.__globals__[name], "__name__", None) == name
    return name.isupper() or is_definition or "<locals>" in function.__code__.co_qualname


def _list_changing_names(loop: ast.AST) -> set[str]:
    """Return a loop's targets, and the names that it computes from them.

    A name that it computes from its own earlier value is left out: the last value of a total may be meant.
    """
    names: set[str] = set()
    for node in (loop, *ast.iter_child_nodes(loop)):
        if isinstance(node, ast.comprehension) or (node is loop and isinstance(node, ast.For)):
            names |= _list_names(node.target, ast.Store)
        elif isinstance(node, ast.Assign) and names & (read := _list_names(node.value, ast.Load)):
            names |= _list_names(node, ast.Store) - read
    return names


def _list_changed_in_place(loop: ast.AST, function: FunctionType, names: set[str]) -> set[str]:
    """Return those names that stay one object in a loop, as a list does under ``weights += [w]``."""
    augmented = {node.target for node in ast.walk(loop) if isinstance(node, ast.AugAssign)}
    others = (node for node in ast.walk(loop) if isinstance(node, ast.Name) and node not in augmented)
    rebound = {node.id for node in others if isinstance(node.ctx, ast.Store)}
    cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
    in_place = set()
    for name in names - rebound:
        value = cells[name].cell_contents if name in cells else function.__globals__[name]
        if hasattr(type(value), "__iadd__") or hasattr(type(value), "__ior__"):
            in_place.add(name)
    return in_place


def _list_names(tree: ast.AST, use: type[ast.expr_context]) -> set[str]:
    return {node.id for node in ast.walk(tree) if isinstance(node, ast.Name) and isinstance(node.ctx, use)}
