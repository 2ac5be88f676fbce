"""Hash a value and the user's code in it, to tell whether earlier results still belong to this code.

The digest must stay the same when an unchanged script or notebook cell runs again. A pickle will not do: it
holds line numbers, file names and random ids, and lists a set in an order that depends on the process. Nor
will the digests of ``shared_state``, which only sample large values and do not follow code. So this hashes:

- of a function, its bytecode, which ignores comments and layout, and its defaults and closure;
- of a user's module, its file;
- of a global variable, the text of its assignments. Their result may differ each time, as in
  ``START = time.time()``. So the value is hashed only if there is no assignment, or if it is a number or a
  string that no call has computed.
"""

import contextlib
import copy
import copyreg
import functools
import hashlib
import itertools
import marshal
import random
import re
import sys
from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping
from dataclasses import dataclass, field
from enum import Enum
from numbers import Number
from pathlib import Path, PurePath
from types import CodeType, FunctionType, GetSetDescriptorType, MappingProxyType, MethodType, ModuleType
from typing import Any, NamedTuple

import networkx as nx
import numpy as np

from vicinal.node._user_code.classes import NAME_ATTRIBUTE
from vicinal.node._user_code.importable import import_path_of
from vicinal.node._user_code.imports import import_object
from vicinal.node._user_code.modules.bundle import UserCodeBundle, collect_user_files
from vicinal.node._user_code.records import is_hash_of_attrs
from vicinal.node._user_code.script_objects import SCRIPT_PREFIX
from vicinal.node._user_code.scripts.assignments import Assignment, list_assigned_variables, list_assignments
from vicinal.node._user_code.scripts.code_names import list_globals_and_imports, list_possible_imports
from vicinal.node._user_code.shared_state.contents import list_parts
from vicinal.node._user_code.shared_state.variables import CACHED_FUNCTION, read_cell
from vicinal.node._user_code.source_files import is_user_file, is_users_module, is_vicinal_file

_NUMBERS = frozenset({bool, int, float, complex, type(None)})
_MARSHAL_VERSION = 2  # later versions encode whether equal values are the same object
_CODE_PARTS = (
    *("co_code", "co_consts", "co_names", "co_varnames", "co_freevars", "co_cellvars", "co_flags"),
    *("co_argcount", "co_posonlyargcount", "co_kwonlyargcount", "co_exceptiontable"),
)
# Python, pydantic and vicinal derive these attributes of a class from others, or fill them with its address.
_DERIVED_ATTRIBUTE = re.compile(
    r"_abc_impl|__(doc|module|weakref|slotnames|firstlineno|signature|annotat\w+|orig_bases|parameters)__"
    rf"|__pydantic_(?!fields__|decorators__)\w+|{NAME_ATTRIBUTE}"
)
_GLOBAL_GENERATORS = [getattr(draw, "__self__", draw) for draw in (random.random, np.random.rand)]


class _Variable(NamedTuple):
    """A global, or as ``Class.name`` the attribute of a class."""

    scope: Mapping[str, Any]
    name: str
    value: object


@dataclass(slots=True)
class Digest:
    """The digest of a value, and what was found in it.

    Attributes:
        text: the hash of the value, with the functions and classes that it holds.
        reached: name -> hash, for each of the user's variables, functions and modules that the value's code
            reaches.
        names: the global variables and attributes that the user's code mentions.
        texts: the strings and paths in the value and its code.
        names_in_functions: those of ``names`` that its functions mention, and not only its assignments.
        modules: the names of the modules that it holds, names or was defined in.
        imports: the modules that it may import. Only their files are hashed, since they may not be loaded
            yet.
        variables: the variables that it reads, by their names in ``reached``.
        has_users_code: whether the value holds a function or class of the user's.
        is_complete: False if only the type of some object, such as a lock, could be hashed.
    """

    text: str = ""
    reached: dict[str, str] = field(default_factory=dict)
    names: set[str] = field(default_factory=set)
    names_in_functions: set[str] = field(default_factory=set)
    texts: set[str] = field(default_factory=set)
    modules: set[str] = field(default_factory=set)
    imports: set[str] = field(default_factory=set)
    variables: dict[str, _Variable] = field(default_factory=dict, repr=False)
    has_users_code: bool = False
    is_complete: bool = True

    def note_variables(self, scope: Mapping[str, Any], names: Iterable[str]) -> None:
        """Note that the code reads these globals, apart from Python's own, such as ``__file__``."""
        for name in names:
            if name in scope and not name.startswith("__"):
                self.variables.setdefault(_label_variable(scope, name), _Variable(scope, name, scope[name]))

    def hash_current_values(self) -> str | None:
        """Return the hash of the variables' current values, or None if some part could not be hashed."""
        values = Digest()
        text = _hash([variable.value for variable in self.variables.values()], values)
        return text if self.is_complete and values.is_complete else None


def digest_value(value: object) -> Digest:
    """Digest a value, and the user's code that it holds or names as ``module:name``."""
    digest = Digest()
    digest.text = _hash(value, digest)
    _follow_variables(digest)
    script = _get_script()
    for package in sorted({name.partition(".")[0] for name in _collect_files(digest).modules}):
        settings = _list_script_settings(package)
        digest.reached[f"what the script sets in {package}"] = _hash_assignments(script, settings, digest)
    _follow_variables(digest)
    digest.reached |= _collect_files(digest).digests
    return digest


def _collect_files(digest: Digest) -> UserCodeBundle:
    return collect_user_files(sorted(digest.modules | digest.imports), Path.cwd())


def _hash(value: object, digest: Digest) -> str:
    walker = _Walker(digest)
    try:
        walker.add(value)
    except RecursionError:  # what lies deeper does not count
        digest.is_complete = False
        return "too deep"
    return walker.sha.hexdigest()[:16]


def _get_script() -> Mapping[str, Any]:
    return vars(sys.modules["__main__"])


def _label_variable(scope: Mapping[str, Any], name: str) -> str:
    return f"{scope.get('__name__')}.{name}".removeprefix("__main__.")


def _follow_variables(digest: Digest) -> None:
    """Add the variables that the code reads to ``digest.reached``, and those that they lead to."""
    while True:
        for module in sorted(filter(is_users_module, digest.modules)):
            digest.note_variables(vars(sys.modules[module]), sorted(digest.names))
        pending = [label for label in digest.variables if label not in digest.reached]
        if not pending:
            return
        for label in pending:
            _add_variable(label, digest)


def _add_variable(label: str, digest: Digest) -> None:
    scope, name, value = digest.variables[label]
    assignments = list_assignments(name, scope)
    if not assignments:  # then it may come from `from module import *`
        stars = list_assignments("*", scope)
        assignments = [x for x in stars if hasattr(sys.modules.get(str(x.module)), name)]
    if not assignments or any(x.is_loop and x.target == name for x in assignments):
        digest.reached[label] = _hash(value, digest)
        return
    digest.reached[label] = _hash_assignments(scope, assignments, digest)
    is_plain = isinstance(value, Number | str | None) and not _is_computed(scope, assignments, set())
    if is_plain and not _is_computed_by_script(scope, name):
        digest.reached[label] += _hash(value, digest)
    for code in _list_code(value):
        holder = f"{getattr(code, '__qualname__', code.__name__)} in {label}"
        # Several functions may have one name, and a set has no order.
        hashes = {*digest.reached.get(holder, "").split(), _hash(code, digest)}
        digest.reached[holder] = " ".join(sorted(hashes))


def _hash_assignments(scope: Mapping[str, Any], assignments: list[Assignment], digest: Digest) -> str:
    for assignment in assignments:
        digest.note_variables(scope, sorted(assignment.reads))
        digest.names |= assignment.attributes
        if assignment.module is not None:
            digest.imports.add(assignment.module)
    return hashlib.sha256(repr([x.text for x in assignments]).encode()).hexdigest()[:16]


def _is_computed(scope: Mapping[str, Any], assignments: list[Assignment], seen: set[str]) -> bool:
    """Return whether these assignments, or those of the variables they read, use a call or a module."""
    if any(assignment.is_computed for assignment in assignments):
        return True
    names = {name for assignment in assignments for name in assignment.reads} - seen
    seen |= names
    return any(
        type(scope.get(name)) is ModuleType or _is_computed(scope, list_assignments(name, scope), seen)
        for name in names
    )


def _is_computed_by_script(scope: Mapping[str, Any], name: str) -> bool:
    """Return whether the script computes a variable of a module, as in ``model.START = time.time()``."""
    script = _get_script()
    package = str(scope.get("__name__")).partition(".")[0]
    settings = [] if scope is script else _list_script_settings(package)
    return _is_computed(script, [x for x in settings if x.target.endswith(f".{name}")], set())


def _list_script_settings(package: str) -> list[Assignment]:
    """Return the script's assignments to parts of a module or package, such as ``settings.RATE = 2``."""
    script = _get_script()
    settings = []
    for name in list_assigned_variables(script):
        assignments = list_assignments(name, script)
        value = script.get(name)
        homes = [value.__name__ if type(value) is ModuleType else name, *(x.module for x in assignments)]
        if any(str(home).partition(".")[0] == package for home in homes):
            settings += [x for x in assignments if x.target != name]
    return settings


def _list_code(value: object) -> list[Any]:
    """Return the user's functions, classes and modules in a value, and the classes of its objects."""
    found: list[Any] = []
    for part in list_parts(value, lambda cls: is_users_module(cls.__module__)):
        code: Any = part.__func__ if type(part) is MethodType else part
        if not issubclass(type(code), (FunctionType, CACHED_FUNCTION, type, ModuleType)):
            code = type(code)
        if is_users_module(code.__name__ if isinstance(code, ModuleType) else code.__module__):
            found.append(code)
    return list(dict.fromkeys(found))


class _Walker:
    """Walks through a value and hashes its parts. It notes in a ``Digest`` what the code in it mentions."""

    def __init__(self, digest: Digest) -> None:
        self._digest = digest
        self.sha = hashlib.sha256()
        # id -> (number, object) for the objects seen so far. Holding an object keeps its id from being
        # reused.
        self._seen: MutableMapping[int, tuple[int, object]] = {}
        self._count = 0

    def add(self, value: Any) -> None:
        """Add a value with all its parts."""
        kind = type(value)
        if kind in _NUMBERS or kind is bytes:
            self._write(value)
        elif kind is str:
            self._add_text(value)
        elif kind is tuple:
            self._add_items("tuple", value)
        elif kind is frozenset:
            self._add_members(value)
        elif issubclass(kind, np.generic) and kind is not np.str_:
            self._write((value.dtype.str, value.tobytes()))
        elif id(value) in self._seen:
            self._write(("seen", self._seen[id(value)][0]))
        else:
            self._count += 1
            self._seen[id(value)] = (self._count, value)
            self._add_object(value)

    def _write(self, plain: Any) -> None:
        self.sha.update(marshal.dumps(plain, _MARSHAL_VERSION))

    def _add_text(self, text: str) -> None:
        module, colon, name = text.partition(":")
        if text.startswith(SCRIPT_PREFIX):
            with contextlib.suppress(ValueError):  # it only looks like such a name
                # Hash the object, since a closure may get another name in the next cell.
                self.add(import_object(text))
                return
        elif colon and name.isidentifier():
            self._digest.modules.add(module)
            self._digest.names.add(name)
        self._digest.texts.add(text)
        self._write(text)

    def _add_items(self, label: str, items: Any) -> None:
        self._write((label, len(items)))
        if _NUMBERS.issuperset(map(type, items)):
            self._write(items)
        else:
            for item in items:
                self.add(item)

    def _add_members(self, members: set[Any] | frozenset[Any]) -> None:
        if {int, bool}.issuperset(map(type, members)):  # their order is the same in every process
            self._add_items(type(members).__name__, [*members])
            return
        digests = []
        for member in members:
            own = copy.copy(self)  # so that no member's digest depends on those before it
            own.sha = hashlib.sha256()
            own._seen = ChainMap({}, self._seen)
            own.add(member)
            digests.append(own.sha.digest())
        self._write((type(members).__name__, sorted(digests)))

    def _add_object(self, value: Any) -> None:
        kind = type(value)
        if kind is list:
            self._add_items("list", value)
        elif kind in (dict, MappingProxyType):
            self._add_items("keys", [*value])
            self._add_items("values", [*value.values()])
        elif kind is set:
            self._add_members(value)
        elif kind is np.ndarray and not value.dtype.hasobject:
            # A broadcast view repeats its entries, and may be far larger than the memory.
            stored = value[(*(slice(None if stride else 1) for stride in value.strides), ...)]
            self._write((str(value.dtype), value.shape, stored.shape))
            self.sha.update(stored.tobytes())
        elif issubclass(kind, nx.Graph):
            self._add_graph(value)
        elif issubclass(kind, ModuleType):
            self._digest.modules.add(value.__name__)
            self._write(("module", value.__name__))
            if sys.modules.get(value.__name__) is not value:  # the script has made it, to hold values
                self.add({name: x for name, x in vars(value).items() if not name.startswith("__")})
        elif kind is CodeType:
            self._add_code(value)
        elif kind is FunctionType:
            self._add_function(value)
        elif issubclass(kind, type):
            self._add_class(value)
        elif _is_sparse_matrix(value):
            self.add(_list_sparse_parts(value))
        else:
            try:
                parts = _take_apart(value)
            except Exception:  # an object's own `__reduce__` may raise anything
                self._digest.is_complete = False
                parts = (kind,)
            self.add(parts)

    def _add_graph(self, graph: nx.Graph) -> None:
        """Add a graph without the views that networkx caches in it."""
        own = {name: x for name, x in vars(graph).items() if name[0] != "_" and not hasattr(nx.DiGraph, name)}
        self.add((type(graph), own, [*graph]))
        self._add_tables([table for _, table in graph.nodes(data=True)])
        positions = {node: k for k, node in enumerate(graph)}
        neighbours = [others for _, others in graph.adjacency()]
        self._write([[*map(positions.__getitem__, others)] for others in neighbours])
        self._add_tables([*itertools.chain.from_iterable(others.values() for others in neighbours)])

    def _add_tables(self, tables: list[Any]) -> None:
        self.add([dict(table) for table in tables] if any(tables) else None)

    def _add_code(self, code: CodeType) -> None:
        self._digest.names.update(code.co_names)
        self._digest.names_in_functions.update(code.co_names)
        parts = ["co_names"] if is_hash_of_attrs(code) else _CODE_PARTS
        self.add(tuple(getattr(code, part) for part in parts))

    def _add_name(self, definition: Any) -> bool:
        """Hash the name of a function or class. Return True if that is enough, as for a library's."""
        module = str(definition.__module__)
        self._write((module, definition.__name__))
        if not is_users_module(module):
            return module == "builtins" or _is_in_module(definition)
        self._digest.has_users_code = True
        self._digest.modules.update({module} - {"__main__"})
        return False

    def _add_class(self, cls: type) -> None:
        if self._add_name(cls):
            return
        scope = getattr(sys.modules.get(cls.__module__), "__dict__", {})
        own = {name: x for name, x in vars(cls).items() if not _DERIVED_ATTRIBUTE.fullmatch(name)}
        if _is_in_module(cls):  # the other attributes are covered by the hash of its file
            own = {name: x for name, x in own.items() if hasattr(type(x), "__get__") or callable(x)}
        for name in list(own) if is_users_module(cls.__module__) else ():
            variable = _Variable(scope, f"{cls.__qualname__}.{name}", own[name])
            if _is_computed(scope, list_assignments(variable.name, scope), set()):
                self._digest.variables.setdefault(_label_variable(scope, variable.name), variable)
                del own[name]
        self.add((type(cls), cls.__bases__, own))

    def _add_function(self, function: FunctionType) -> None:
        if self._add_name(function):
            return
        code, scope = function.__code__, function.__globals__
        cells = [*map(read_cell, function.__closure__ or ())]
        state = [function.__defaults__, function.__kwdefaults__, cells, vars(function)]
        # vicinal's own code is covered by its version number.
        body = code.co_name if is_vicinal_file(code.co_filename) else code
        self.add((body, _list_code(state) if _is_in_module(function) else state))
        if is_user_file(code.co_filename) or is_users_module(scope.get("__name__")):
            self._digest.has_users_code = True
            self._digest.imports.update(list_possible_imports(code))
            self._digest.note_variables(scope, list_globals_and_imports(code)[0])


def _take_apart(value: Any) -> tuple[object, ...]:
    """Return the parts of an object, as ``pickle`` would see them. Raise ``TypeError`` if it has none."""
    kind = type(value)
    if any(value is generator for generator in _GLOBAL_GENERATORS):
        return (kind,)  # its state differs in each process; `random.choice` and SciPy's `norm` hold one
    if issubclass(kind, PurePath):
        return "path", str(value)
    if issubclass(kind, Enum):
        return kind, value.name, value.value
    if issubclass(kind, property):
        return kind, value.fget, value.fset, value.fdel
    if issubclass(kind, staticmethod | classmethod):
        return kind, value.__func__
    if issubclass(kind, functools.cached_property):
        return kind, value.func
    if kind is GetSetDescriptorType:
        return (value.__name__,)
    reduce: Callable[[Any], Any] | None = copyreg.dispatch_table.get(kind)
    reduced = reduce(value) if reduce else value.__reduce_ex__(4)
    if isinstance(reduced, str):  # an object with a name, such as a cached function
        return kind, reduced, getattr(value, "__module__", None), getattr(value, "__wrapped__", None)
    return tuple(list(part) if isinstance(part, Iterator) else part for part in reduced)


def _is_sparse_matrix(value: Any) -> bool:
    """Return whether a value is a sparse matrix of SciPy. A ``LinearOperator`` is none."""
    kind = type(value)
    return str(kind.__module__).startswith("scipy.sparse.") and hasattr(kind, "tocsr") and value.ndim == 2


def _list_sparse_parts(matrix: Any) -> tuple[object, ...]:
    """Return the content of a matrix, without what methods such as ``max`` cache or sort in place."""
    rows = matrix.tocsr(copy=True)
    rows.sum_duplicates()
    indices = rows.indptr.astype(np.int64), rows.indices.astype(np.int64)
    return type(matrix).__name__, tuple(map(int, rows.shape)), indices, rows.data


def _is_in_module(definition: object) -> bool:
    """Return whether a function or class can be imported by its name, and is not the script's."""
    try:
        return not import_path_of(definition).startswith(SCRIPT_PREFIX)
    except ValueError:
        return False
