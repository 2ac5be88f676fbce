"""List the variables that the agents' code can reach, each with functions to read and to swap its value.

State can hide in many kinds of variable: globals, closures, default arguments, the arguments of a partial,
and the attributes of classes, functions and objects. This module gives them all one interface. The dict,
cell, class or function that contains a variable is called its *holder*.
"""

import functools
import inspect
import os
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass, field
from types import CellType, FunctionType, MethodType
from typing import Any

from vicinal.node._user_code.own_variables.uses import Use, list_uses, only_add
from vicinal.node._user_code.shared_state.contents import list_parts
from vicinal.node._user_code.shared_state.variables import AgentCode, read_cell

UNSET = object()  # the value of a variable that does not exist
# Arbitrary. The attributes of this many objects count as variables, and further objects are copied whole.
_MAX_OBJECTS = 100
_MAX_CALLS = 3  # arbitrary; an argument is followed through this many nested calls
_CONTAINERS = (list, dict, set, deque, defaultdict, Counter, OrderedDict)
_ANY_USE = Use("attribute", "")
NEUTRAL_BASES = ("object", "ABC", "Generic", "Protocol")
# A function that is passed to one of these runs outside its agent's steps, and so without the agent's copies.
# Only a simulation swaps them in for callbacks too.
_BETWEEN_STEPS = frozenset(
    [
        "Thread",
        "Timer",
        "submit",
        "to_thread",
        "run_in_executor",
        "call_soon",
        "call_later",
        "call_at",
        "add_done_callback",
        "create_connection",
        "create_server",
        "create_datagram_endpoint",
    ]
)

type Access = tuple[Callable[[], Any], Callable[[Any], Any]]


@dataclass(eq=False)
class VariableHandle:
    """A handle on one variable, with all that the agents' code does to it.

    Attributes:
        key: the address of its holder, and its name or position in that.
        label: its name in notices and in the argument ``variables``.
        read: returns its value, or ``UNSET``.
        swap: assigns to it, and returns the previous value.
        may_be_assigned: whether code assigns to an attribute of this name on some object, which may be this
            variable's holder.
        is_add_only: whether code only adds to it, as with ``log.append(x)``, and never reads it.
    """

    key: tuple[int, str | int]
    label: str
    read: Callable[[], Any]
    swap: Callable[[Any], Any]
    uses: list[Use] = field(default_factory=list)
    may_be_assigned: bool = False
    is_add_only: bool = False

    @property
    def is_written(self) -> bool:
        """Whether the bytecode shows a change to the variable or its value."""
        return any(use.writes for use in self.uses)

    @property
    def is_empty(self) -> bool:
        """Whether its value is an empty container, which suggests that code will fill it."""
        return count_entries(self.read()) == 0

    def has_name(self, name: str) -> bool:
        """Return whether this is the variable's label, perhaps without its module or class."""
        return self.label == name or self.label.endswith(f".{name}")


def count_entries(value: Any) -> int | None:
    """Return the length of a built-in container that can change, or None for any other value."""
    return len(value) if type(value) in _CONTAINERS else None


class VariableIndex:
    """Finds all variables that some code can reach, and what the code does with each.

    Attributes:
        by_key: the variables, by their keys.
        objects: the user's objects and the partials, by address. These are not copied themselves. Instead,
            each attribute or argument counts as a variable.
        uses: all mentions of names in the code.
        attributes: the mentions of attributes, by name.
        has_callbacks: whether the code may hand a function to a thread or to the event loop.
    """

    def __init__(self, code: AgentCode, entry_points: Iterable[object]) -> None:
        self.by_key: dict[tuple[int, str | int], VariableHandle] = {}
        self.objects: dict[int, object] = {}
        self.uses: list[Use] = []
        self._code = code
        self.attributes = defaultdict[str, list[Use]](list)
        # The names that the code has for a holder, by its address.
        self._names = defaultdict[int, set[str]](set)
        self._mentions: list[tuple[VariableHandle, Use, FunctionType]] = []
        entry_points = list(entry_points)
        for function in _list_called_functions(code, entry_points):
            self._add_function(function)
        self._looks_up_names = any(x.scope == "global" and x.name in ("getattr", "vars") for x in self.uses)
        for module in code.modules.values():
            self._add_attributes(module, module.__name__, {module.__name__.rpartition(".")[2]})
        for cls in code.classes:
            self._add_attributes(cls, cls.__qualname__, {"cls", "__class__", ""})
        for function in code.functions:
            self._add_attributes(function, function.__qualname__, set())
        values = [*entry_points, *(handle.read() for handle in self.by_key.values())]
        for value in values:  # the list grows
            if id(value) not in self.objects and len(self.objects) < _MAX_OBJECTS:
                values += self._open(value)
        for value in values:  # search a large value to its end only if its first parts include a recorder
            if any(map(self._is_recorder, list_parts(value, code.is_users_class))):
                for part in filter(self._is_recorder, list_parts(value, code.is_users_class, sys.maxsize)):
                    self._open(part)
        self.has_callbacks = any(use.name in _BETWEEN_STEPS for use in self.uses)
        if not self.has_callbacks:  # threads and callbacks would not see their agent's copy of os.environ
            self._add_environment()
        for handle, use, function in self._mentions:
            handle.uses += self._follow(use, function, _MAX_CALLS)
        for handle in self.by_key.values():
            handle.is_add_only = only_add(handle.uses)

    def _follow(self, use: Use, function: FunctionType, calls: int) -> list[Use]:
        """Follow a value into the function that it is passed to, or the attribute that it is stored in.

        Return the uses that it has there, or just ``use`` if they are unknown.
        """
        if use.stored_as is not None:
            later = self.attributes.get(use.stored_as, ())
            return [use.followed_by(x) for x in later if not x.assigns] or [use]
        if use.passed_to is None or not calls:
            return [use]
        name, key = use.passed_to
        cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
        callee = read_cell(cells[name]) if name in cells else function.__globals__.get(name)
        is_class = isinstance(callee, type)
        callee = vars(callee).get("__init__") if is_class else callee
        if type(callee) is not FunctionType or callee not in self._code.functions:
            return [use]
        parameters = callee.__code__.co_varnames[is_class : callee.__code__.co_argcount]
        parameter = key if isinstance(key, str) else next(iter(parameters[key:]), "")
        uses = _list_parameter_uses(callee, parameter)
        return [use.followed_by(y) for x in uses for y in self._follow(x, callee, calls - 1)] or [use]

    def _open(self, value: Any) -> Iterable[object]:
        """Add the variables in a partial or in an object of the user's, and return what it holds."""
        if type(value) is MethodType:
            return [value.__self__]
        if type(value) is functools.partial:
            self.objects[id(value)] = value
            self._add_arguments(value)
            return [value.func, *value.args, *value.keywords.values()]
        if not self._is_plain(value):
            return []
        self.objects[id(value)] = value
        classes = {base.__qualname__ for base in type(value).__mro__}
        self._add_attributes(value, type(value).__name__, set(), classes)
        attributes: dict[str, object] = vars(value)
        return attributes.values()

    def _is_recorder(self, value: object) -> bool:
        """Return whether a value is a *recorder* that is not yet in ``objects``.

        A recorder is an object of the user's that code changes only by adding to its attributes.
        """
        if id(value) in self.objects or not self._is_plain(value):
            return False
        uses = (self.attributes.get(name, ()) for name in vars(value))
        written = [x for x in uses if any(use.writes for use in x)]
        return bool(written) and all(map(only_add, written))

    def _add_environment(self) -> None:
        """Add the table behind ``os.environ``, if code changes it and reads it."""
        uses = [x for x in self.uses if x.name == "environ"] + [
            _ANY_USE for x in self.uses if x.name == "getenv"
        ]
        if any(use.writes for use in uses) and not only_add(uses):
            table = vars(os.environ)
            self._add(table, "_data", "os.environ", _access_entry(table, "_data")).uses += uses

    def _add_function(self, function: FunctionType) -> None:
        code, namespace = function.__code__, function.__globals__
        if code.co_name.startswith("__") and code.co_filename == "<string>":
            return  # a dataclass has generated it
        module = namespace["__name__"].removeprefix("__main__").removeprefix("__mp_main__")
        cells = dict(zip(code.co_freevars, function.__closure__ or (), strict=True))
        uses = list_uses(code)
        self.uses += uses
        if any(use.name == "globals" for use in uses):
            uses = uses + [Use("global", name) for name in namespace if not name.startswith("_")]
        for use in uses:
            if use.scope == "attribute":
                self._note_attribute(use, function)
                continue
            if use.scope == "global":  # perhaps a builtin, or a variable that some function creates
                label = f"{module}.{use.name}".lstrip(".")
                handle = self._add(namespace, use.name, label, _access_entry(namespace, use.name))
            elif use.scope == "cell" and use.name in cells and not use.name.startswith("__"):
                handle = self._add(cells[use.name], "", use.name, _access_cell(cells[use.name]))
            else:
                continue
            self._mentions.append((handle, use, function))
            self._names[id(handle.read())].add(use.name)
        self._add_defaults(function)

    def _note_attribute(self, use: Use, function: FunctionType) -> None:
        code = function.__code__
        if use.assigns and use.owner == "self":
            if code.co_name in ("__init__", "__post_init__"):
                return
            use = use._replace(self_class=code.co_qualname.rpartition(".")[0])
        self.attributes[use.name].append(use)

    def _add_defaults(self, function: FunctionType) -> None:
        code = function.__code__
        defaults = function.__defaults__ or ()
        names = code.co_varnames[: code.co_argcount][-len(defaults) :] if defaults else ()
        replace = functools.partial(setattr, function, "__defaults__")
        for k, name in enumerate(names):
            access = _access_item(lambda: function.__defaults__ or (), replace, k)
            self._add_parameter(function, k, function, name, access)
        for name in (table := function.__kwdefaults__ or {}):
            self._add_parameter(table, name, function, name, _access_entry(table, name))

    def _add_arguments(self, partial: Any) -> None:
        function = getattr(partial.func, "__func__", partial.func)
        code = function.__code__ if type(function) is FunctionType else None
        names = () if code is None else code.co_varnames[function is not partial.func : code.co_argcount]

        def replace(arguments: tuple[object, ...]) -> None:
            partial.__setstate__((partial.func, arguments, partial.keywords, vars(partial)))

        for k in range(len(partial.args)):
            name = names[k] if k < len(names) else f"argument_{k + 1}"
            self._add_parameter(partial, k, function, name, _access_item(lambda: partial.args, replace, k))
        for name in partial.keywords:
            self._add_parameter(partial, name, function, name, _access_entry(partial.keywords, name))

    def _add_parameter(
        self, holder: object, key: str | int, function: Any, name: str, access: Access
    ) -> None:
        """Add the default or the bound argument of a parameter, with what the function does to that."""
        handle = self._add(holder, key, f"{getattr(function, '__name__', 'partial')}.{name}", access)
        uses = _list_parameter_uses(function, name) if type(function) is FunctionType else []
        self._mentions += [(handle, use, function) for use in uses or [_ANY_USE]]

    def _add_attributes(
        self, holder: Any, label: str, owners: set[str], classes: Container[str] = ()
    ) -> None:
        """Add the attributes of a holder that the code mentions or may create. Of an object, add them all.

        Args:
            owners: the names under which the code may refer to the holder, such as ``cls``.
            classes: the qualified names of the classes in whose methods ``self`` may be the holder.
        """
        table = vars(holder)
        is_object = id(holder) in self.objects
        owners = owners | self._names[id(holder)]
        bases = holder.__mro__ if isinstance(holder, type) else ()
        is_open = is_object or self._looks_up_names
        for name in sorted({*self.attributes, *(table if is_open else ())}):
            uses = self.attributes.get(name, [_ANY_USE])
            own_uses = [use for use in uses if not use.assigns or use.is_about(owners, classes)]
            may_be_assigned = any(use.assigns and use.self_class is None for use in uses)
            if is_object and type(getattr(type(holder), name, None)) is functools.cached_property:
                may_be_assigned = True
            may_appear = is_object or any(name in vars(base) for base in bases)
            exists = name in table or (may_appear and may_be_assigned) or any(x.assigns for x in own_uses)
            if not exists or name.endswith("__") or name == "_abc_impl":
                continue
            if bases:
                handle = self._add(holder, name, f"{label}.{name}", _access_class_attribute(holder, name))
                own_uses = [_relate_to_class(use, handle.read(), owners) for use in own_uses]
            else:
                handle = self._add(table, name, f"{label}.{name}", _access_entry(table, name))
            handle.uses += own_uses
            handle.may_be_assigned |= may_be_assigned and not callable(handle.read())

    def _add(self, holder: object, key: str | int, label: str, access: Access) -> VariableHandle:
        if (id(holder), key) not in self.by_key:
            label = label.rpartition("<locals>.")[2]  # the name that the user would write in `variables=`
            self.by_key[id(holder), key] = VariableHandle((id(holder), key), label, *access)
        return self.by_key[id(holder), key]

    def _is_plain(self, value: object) -> bool:
        """Recognise an object of the user's that keeps all its state in its ``__dict__``."""
        kind = type(value)
        if not has_only_users_bases(kind, self._code.is_users_class):
            return False
        return not any("__slots__" in vars(x) and x.__name__ not in NEUTRAL_BASES for x in kind.__mro__)


def list_handles(functions: Sequence[object]) -> list[VariableHandle]:
    """Return the variables that other code than the agents' can reach, such as conditions."""
    parts = [part for function in functions for part in list_parts(function, lambda cls: False)]
    return list(VariableIndex(AgentCode((), parts), functions).by_key.values())


def _relate_to_class(use: Use, value: object, owners: Container[str]) -> Use:
    """Return a use as it affects the class attribute that has this value.

    ``self.term += 1`` assigns to the instance. So it only reads an immutable default of that name in the
    class.
    """
    is_fixed = isinstance(value, int | float | str | tuple | None) or inspect.isdatadescriptor(value)
    assigns_elsewhere = use.tail.startswith("AS") and use.owner not in owners
    return use._replace(tail="?") if is_fixed and assigns_elsewhere else use


def _list_called_functions(code: AgentCode, entry_points: list[object]) -> list[FunctionType]:
    """Return the functions of the code, without the methods that agents never call.

    For example, agents call ``recorder.add()``, and only the test calls ``recorder.total()``. If ``total``
    counted, agents would seem to read the recorder, and each would get a copy of it.
    """
    names = {use.name for function in code.functions for use in list_uses(function.__code__)}
    given = [x if isinstance(x, type) else type(x) for x in list_parts(entry_points, lambda cls: False)]
    unused = set[int]()
    for cls in () if "getattr" in names else code.classes:
        members = {name: x for name, x in vars(cls).items() if not name.startswith("__")}
        # A library may call the methods of a subclass, or of a class whose methods the code never calls.
        is_plain = has_only_users_bases(cls, code.is_users_class) and not any(cls in x.__mro__ for x in given)
        if is_plain and any(callable(x) and name in names for name, x in members.items()):
            unused.update(id(getattr(x, "fget", x)) for name, x in members.items() if name not in names)
            unused.difference_update(id(x) for name, x in members.items() if name in names)
    return [function for function in code.functions if id(function) not in unused]


def has_only_users_bases(cls: type, is_users: Callable[[type], bool]) -> bool:
    """Return whether a class is the user's, and inherits nothing from a library."""
    return is_users(cls) and all(is_users(base) or base.__name__ in NEUTRAL_BASES for base in cls.__mro__)


def _list_parameter_uses(function: FunctionType, name: str) -> list[Use]:
    """Return what a function does to a parameter, or [] if it rebinds the parameter, as to a copy."""
    uses = [x for x in list_uses(function.__code__) if x.name == name and x.scope in ("local", "cell")]
    return [] if any(use.assigns for use in uses) else uses


# These return functions that read and swap a variable, without running any of the user's code.


def _access_entry(table: dict[str, Any], name: str) -> Access:
    def swap(value: Any) -> Any:
        if value is UNSET:
            return table.pop(name, UNSET)
        previous = table.get(name, UNSET)
        table[name] = value
        return previous

    return functools.partial(table.get, name, UNSET), swap


def _access_class_attribute(cls: type, name: str) -> Access:
    table = vars(cls)

    def swap(value: Any) -> Any:
        previous = table.get(name, UNSET)
        if value is not UNSET:
            type.__setattr__(cls, name, value)
        elif previous is not UNSET:
            type.__delattr__(cls, name)
        return previous

    return functools.partial(table.get, name, UNSET), swap


def _access_cell(cell: CellType) -> Access:
    def read() -> Any:
        try:
            return cell.cell_contents
        except ValueError:
            return UNSET

    def swap(value: Any) -> Any:
        previous = read()
        if value is not UNSET:
            cell.cell_contents = value
        elif previous is not UNSET:
            del cell.cell_contents
        return previous

    return read, swap


def _access_item(
    read_all: Callable[[], tuple[Any, ...]], replace: Callable[[tuple[Any, ...]], None], position: int
) -> Access:
    def swap(value: Any) -> Any:
        items = read_all()
        replace((*items[:position], value, *items[position + 1 :]))
        return items[position]

    return lambda: read_all()[position], swap
