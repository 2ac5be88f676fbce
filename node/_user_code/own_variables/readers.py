"""Find the agents' variables that the user's other code can see, such as a test or a condition.

If that code reads a variable of which each agent changes only its own copy, it sees no change, and a test may
pass for that reason alone. Only code that can still run counts, so not the lines before the current call.
"""

import dis
import functools
import inspect
import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

from vicinal.node._user_code.instance_dict import read_instance_dict
from vicinal.node._user_code.nested_code import list_nested_code
from vicinal.node._user_code.own_variables.copies import is_constant
from vicinal.node._user_code.own_variables.memos import name_memo
from vicinal.node._user_code.own_variables.uses import Use, list_uses
from vicinal.node._user_code.shared_state.contents import is_mock, list_parts
from vicinal.node._user_code.shared_state.variables import list_wrapped, read_cell
from vicinal.node._user_code.source_files import is_user_file

if TYPE_CHECKING:
    from vicinal.node._user_code.own_variables.handles import VariableHandle
    from vicinal.node._user_code.own_variables.variables import Variables

_SUSPENDS = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


class Readers:
    """Collects the variables that some code mentions, directly or through the functions that it uses.

    Add the code with ``add_functions`` or ``add_callers``, and then call ``select``. The agents' own code is
    not followed.

    Args:
        with_writes: whether to count code that only assigns or adds to a variable.
    """

    def __init__(self, variables: Variables, *, with_writes: bool = False) -> None:
        self._is_users = variables.code.is_users_class
        self._is_library = variables.code.is_installed_library
        self._cells = [handle for handle in variables.handles.values() if handle.key[1] == ""]
        self._with_writes = with_writes
        entry_points = variables.entry_points
        functions = (*variables.code.functions, *(x for x in entry_points if type(x) is FunctionType))
        self._agents = {
            code
            for function in functions
            if function.__code__.co_flags & _SUSPENDS or function in entry_points
            for code in list_nested_code(function.__code__)
        }
        self._followed: dict[int, object] = {id(x): x for x in entry_points if callable(x)}
        self._keys: set[object] = set()
        self._values: set[int] = set()  # the addresses of the mutable values that the code reaches
        self._reached: set[int] = set()  # those of all values, also of streams and events
        self._whole: set[int] = set()  # the addresses of the namespaces of which it may read any entry
        self._holders: dict[int, Mapping[str, Any]] = {}  # the attributes of objects, classes and modules
        self._attributes: set[str] = set()

    def add_functions(self, functions: Iterable[object]) -> Readers:
        """Add the functions that were passed to vicinal, such as conditions."""
        for function in functions:
            self._add_value(getattr(function, "__wrapped__", function), is_whole=True)
        return self

    def add_callers(self, frames: Sequence[FrameType]) -> Readers:
        """Add the remaining lines of the calling functions, and what a test runner may call after them."""
        frames = [frame for frame in frames if not self._is_library(frame.f_globals.get("__name__"))]
        names = [frame.f_code.co_name for frame in frames]
        if "PYTEST_CURRENT_TEST" in os.environ or "<module>" not in names:
            # If no caller is a test, this is a fixture, and the tests are still to come.
            is_test = any(name.startswith("test") for name in names)
            for namespace in {id(frame.f_globals): frame.f_globals for frame in frames}.values():
                self._add_tests(namespace, ("teardown",) if is_test else ("teardown", "test"))
        for frame in frames:
            if frame.f_code not in self._agents:
                self._add_rest(frame)
        return self

    def _add_rest(self, frame: FrameType) -> None:
        code = frame.f_code
        uses = _list_later_uses(code, frame.f_lasti)
        self._add_uses(
            uses, frame.f_globals, {} if frame.f_locals is frame.f_globals else dict(frame.f_locals)
        )
        if self._with_writes:  # a frame does not expose its cells, so match them by name
            names = {use.name for use in uses} & {*code.co_cellvars, *code.co_freevars}
            self._keys.update(cell.key for cell in self._cells if cell.label in names)

    def _add_tests(self, namespace: dict[str, Any], prefixes: tuple[str, ...]) -> None:
        classes = [x for x in namespace.values() if isinstance(x, type) and self._is_users(x)]
        for name, value in [pair for table in (namespace, *map(vars, classes)) for pair in table.items()]:
            if name.lower().startswith(prefixes) and type(value) is FunctionType:
                uses = (x for x in list_uses(value.__code__) if x.scope != "local" and x.scope != "cell")
                self._add_uses(uses, value.__globals__, {})

    def _add_uses(self, uses: Iterable[Use], namespace: dict[str, Any], own: Mapping[str, object]) -> None:
        for use in uses:
            if use.site and (use.site[0] in self._agents or use.name == name_memo(use.site[0])):
                continue
            if use.adds and not self._with_writes:
                continue
            if use.scope == "attribute":
                self._attributes.add(use.name)
                self._add_value(sys.modules.get(use.owner), is_whole=False)  # as in `from module import x`
                continue
            if use.scope == "global":
                self._keys.add((id(namespace), use.name))
                if use.name in ("globals", "eval"):
                    self._whole.add(id(namespace))
            table = namespace if use.scope == "global" else own
            if use.name not in table:
                continue
            value = table[use.name]
            if use.scope == "cell":
                self._keys.update(x.key for x in self._cells if x.label == use.name and x.read() is value)
            self._add_value(value, is_whole="." not in use.tail or "__dict__" in use.tail)

    def _add_value(self, value: object, *, is_whole: bool) -> None:
        if is_whole and id(value) in self._followed and not isinstance(value, type):
            return  # as when an agent is passed to another run
        for part in list_parts(value, self._is_users if is_whole else lambda cls: False):
            if (wrapped := list_wrapped(part)) is not None:
                if type(part) is FunctionType:
                    self._add_holder(vars(part), is_whole=False)
                if id(part) not in self._followed:
                    self._followed[id(part)] = part
                    self._add_function(part, wrapped)
                continue
            self._reached.add(id(part))
            if not is_constant(part, ()) or is_mock(part):
                self._values.add(id(part))
            kind = part if isinstance(part, type) else type(part)
            if type(part) is ModuleType and self._is_examined(vars(part).get("__file__") or "<>", vars(part)):
                self._add_holder(vars(part), is_whole=is_whole)
            elif self._is_users(kind):
                self._holders |= {id(base): vars(base) for base in kind.__mro__ if self._is_users(base)}
                if part is not kind and (table := read_instance_dict(part)) is not None:
                    self._add_holder(table, is_whole=is_whole)

    def _is_examined(self, file: str, namespace: Mapping[str, Any]) -> bool:
        return is_user_file(file) and not self._is_library(namespace.get("__name__"))

    def _add_holder(self, attributes: Mapping[str, Any], *, is_whole: bool) -> None:
        self._holders[id(attributes)] = attributes
        if is_whole:
            self._whole.add(id(attributes))

    def _add_function(self, function: Any, wrapped: list[object]) -> None:
        for inner in wrapped:
            self._add_value(inner, is_whole=False)
        if type(function) is FunctionType and self._is_examined(
            function.__code__.co_filename, function.__globals__
        ):
            code = function.__code__
            own = dict(zip(code.co_freevars, map(read_cell, function.__closure__ or ()), strict=True))
            parameters = code.co_varnames[: code.co_argcount]
            own.update(zip(reversed(parameters), reversed(function.__defaults__ or ()), strict=False))
            self._add_uses(list_uses(code), function.__globals__, own | (function.__kwdefaults__ or {}))

    def _follow_attributes(self) -> None:
        """Add the values of the mentioned attributes of all holders, which may lead to further ones."""
        done = set[tuple[int, str]]()
        while new := self._list_attributes() - done:
            done |= new
            for holder, name in new:
                value = self._holders[holder][name]
                self._add_value(value, is_whole=not self._is_users(type(value)))

    def _list_attributes(self) -> set[tuple[int, str]]:
        return {(key, name) for key, table in self._holders.items() for name in self._attributes & {*table}}

    def list_reached(self) -> set[int]:
        """Return the addresses of the objects that the code can see."""
        self._follow_attributes()
        return self._reached

    def select(self, handles: Iterable[VariableHandle]) -> set[VariableHandle]:
        """Return those of the variables that the code can see."""
        self._follow_attributes()
        return {
            handle
            for handle in handles
            if handle.key in self._keys
            or handle.key[0] in self._whole
            or (handle.key[0] in self._holders and handle.key[1] in self._attributes)
            or not self._values.isdisjoint(map(id, list_parts(handle.read(), self._is_users)))
        }


@functools.lru_cache(maxsize=256)
def _list_later_uses(code: CodeType, offset: int) -> list[Use]:
    """Return the uses that can still run after the instruction at this offset.

    That includes earlier ones in the loops and ``with`` statements around it.
    """
    instructions = list(dis.get_instructions(code))
    jumps = (x for x in instructions if x.opname == "JUMP_BACKWARD" and x.offset > offset)
    start = min([offset, *(jump.argval for jump in jumps)])
    earlier = [x for x in instructions if x.offset < start]
    later = [x for x in instructions if x.offset >= start]
    return _list_uses_in(code, later) + _list_uses_of_open_blocks(code, earlier, later)


def _list_uses_in(code: CodeType, instructions: Sequence[dis.Instruction]) -> list[Use]:
    """Return the uses in these instructions and in the code that they define, and those without a site."""
    positions = {(x.positions.lineno, x.positions.col_offset) for x in instructions if x.positions}
    inner = {y for x in instructions if type(x.argval) is CodeType for y in list_nested_code(x.argval)}
    return [
        use
        for use in list_uses(code)
        if use.site is None or (use.site[1] in positions if use.site[0] is code else use.site[0] in inner)
    ]


def _list_uses_of_open_blocks(
    code: CodeType, earlier: Sequence[dis.Instruction], later: Sequence[dis.Instruction]
) -> list[Use]:
    """Return the uses in the ``with`` lines of the blocks that begin ``earlier`` and end ``later``.

    When such a block ends, its context manager may read its arguments and the target of ``as``.
    """
    entered = {x.line_number for x in earlier if x.opname == "LOAD_SPECIAL"}
    exits = {x.line_number for x in later if x.opname == "CALL"}
    on_lines = (
        x for x in list_uses(code) if x.site and x.site[0] is code and x.site[1][0] in entered & exits
    )
    return [use._replace(tail="?") if use.assigns else use for use in on_lines]
