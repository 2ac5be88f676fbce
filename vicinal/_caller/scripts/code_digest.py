"""A digest of values and of the user's code, which is the same in the next process or notebook cell.

A pickle will not do: it holds line numbers, file names and random ids, and lists a set in the order of the
process. Nor will the digests of ``_shared_state``, which only sample large values and do not follow code.

This digest misses what code fetches while it runs, such as an environment variable, a file whose name it
computes, or the state and the version of a library.
"""

import contextlib
import copy
import copyreg
import functools
import hashlib
import importlib
import itertools
import marshal
import os
import random
import re
import secrets
import sys
from collections import ChainMap
from collections.abc import Callable, Iterator, MutableMapping
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path, PurePath
from types import CodeType, FunctionType, GetSetDescriptorType, MappingProxyType, ModuleType
from typing import Any

import networkx as nx
import numpy as np

from vicinal._caller.scripts.code_names import IMPORTS_BY_TEXT, list_globals_and_imports
from vicinal.interface._lookup.importable import import_path_of
from vicinal.node._shared_state.variables import read_cell
from vicinal.node._user_code.classes import NAME_ATTRIBUTE
from vicinal.node._user_code.source_files import is_user_file, is_users_module, is_vicinal_file
from vicinal.node.protocol.imports import import_object
from vicinal.topologies._user_code.bundle import collect_user_files

_NUMBERS = frozenset({bool, int, float, complex, type(None)})
_MARSHAL_VERSION = 2  # later ones record which equal values are one object
_CODE_PARTS = (
    *("co_code", "co_consts", "co_names", "co_varnames", "co_freevars", "co_cellvars", "co_flags"),
    *("co_argcount", "co_posonlyargcount", "co_kwonlyargcount", "co_exceptiontable"),
)
# Python, pydantic and vicinal derive these attributes of a class from others, or fill them with its address.
_DERIVED_ATTRIBUTE = re.compile(
    r"_abc_impl|__(doc|module|weakref|slotnames|firstlineno|signature|annotat\w+|orig_bases|parameters)__"
    rf"|__pydantic_(?!fields__|decorators__)\w+|{NAME_ATTRIBUTE}"
)
_MAX_NAME_LENGTH = 500  # a longer text is taken for no name of a file
_MAX_JOINED_FOLDERS = 3  # as in `os.path.join("data", "small", "a.csv")`; both are plain choices
_LOOKUPS_BY_TEXT = ("globals", "eval", "exec")
_MAX_HASHED_BYTES = 64 * 2**20  # as for ``include``; larger files are compared by size and time
_GLOBAL_GENERATORS = [getattr(draw, "__self__", draw) for draw in (random.random, np.random.rand)]


@dataclass(frozen=True, slots=True)
class Digest:
    """The digest of a value, and what was found in it.

    Attributes:
        names: the global variables and attributes that the user's code in it mentions.
        files: the names of the existing files that it names.
        obstacle: why it cannot be compared, if so. ``text`` is then random.
    """

    text: str
    names: frozenset[str] = frozenset()
    files: frozenset[str] = frozenset()
    obstacle: str | None = None


@dataclass(frozen=True, slots=True)
class DigestRules:
    """How all digests of one sweep are computed.

    Attributes:
        late_imports: for each module of the user's that the code imports while it runs, whether the values of
            its variables count, or else its text. A digest adds those that it meets. Their values count if
            they have been imported by then, since the code may never reach such an import.
    """

    late_imports: dict[str, bool] = field(default_factory=dict)

    @property
    def unimported(self) -> list[str]:
        """The modules that count by their text."""
        return sorted(name for name, is_imported in self.late_imports.items() if not is_imported)


def digest_value(value: object, rules: DigestRules | None = None) -> Digest:
    """Digest a value. The user's code in it counts with the values, modules and files that it names."""
    walker = _Walker(rules or DigestRules())
    try:
        walker.add(value)
        walker.add_modules()
        files = walker.add_files()
    except Exception as error:  # an object's own `__reduce__` may raise anything
        walker.obstacles.append(str(error))
    if walker.obstacles:
        return Digest(secrets.token_hex(8), frozenset(walker.names), obstacle=walker.obstacles[0])
    return Digest(walker.sha.hexdigest()[:16], frozenset(walker.names), files)


class _Walker:
    """Feeds a hash with all that a value holds or mentions."""

    def __init__(self, rules: DigestRules) -> None:
        self._rules = rules
        self.sha = hashlib.sha256()
        self.names: set[str] = set()
        self.obstacles: list[str] = []
        self._modules: set[str] = set()  # those that the value holds, or that define its code
        self._imports: set[str] = set()  # those that the code may import
        self._texts: set[str] = set()
        self._folders = {Path.cwd()}
        # By id, the number of each object so far. The entry also keeps that id from being used again.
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

    def add_modules(self) -> None:
        """Add the files of the user's modules, and those of their variables which the code mentions."""
        done: set[tuple[str, str]] = set()
        scanned: set[str] = set()
        while True:
            if self.names & IMPORTS_BY_TEXT:
                self._imports |= self._texts - {"__main__"}  # which is also the `__module__` of its objects
            reachable = self._modules | self._imports
            if "__main__" in reachable:
                self.obstacles.append("it reaches the script as a module, and so may use anything in it")
            bundle = collect_user_files(sorted(reachable), Path.cwd())
            own = reachable & bundle.modules.keys()
            by_text = {name for name in sorted(own - self._modules) if not self._counts_by_values(name)}
            imported = (own - by_text) & sys.modules.keys()
            mentioned = self.names | self._texts  # `getattr` takes a text
            variables = {(name, x) for name in imported for x in mentioned & vars(sys.modules[name]).keys()}
            # A package gains a variable when one of its modules is imported.
            variables = {variable for variable in variables if ".".join(variable) not in by_text}
            if variables <= done and by_text <= scanned:
                self._write(sorted(bundle.digests.items()))
                return
            for module, name in sorted(variables - done):
                self.add((module, name, vars(sys.modules[module])[name]))
            for module in sorted(by_text - scanned):
                self._add_unimported(bundle.modules[module])
            done |= variables
            scanned |= by_text

    def _counts_by_values(self, module: str) -> bool:
        """Return whether the values of a late import count. If so, import it, as an earlier call had."""
        if not self._rules.late_imports.setdefault(module, module in sys.modules):
            return False
        with contextlib.suppress(Exception, SystemExit):  # a run that imports it reports the error
            importlib.import_module(module)
        return True

    def _add_unimported(self, file: Path) -> None:
        """Add the names, texts and imports in a module, without running it."""
        try:
            code = compile(file.read_bytes(), file, "exec", dont_inherit=True)
        except SyntaxError, ValueError:
            return  # a run that imports it reports the error
        self._add_code(code)
        self._imports.update(list_globals_and_imports(code)[1])
        self._folders.add(file.absolute().parent)

    def add_files(self) -> frozenset[str]:
        """Add the files that texts name, and return their names.

        A text may start from the working folder, the code's, or a folder that other texts name.
        """
        plain = {text for text in self._texts if os.path.basename(text) == text}
        paths = [os.path.expanduser(text) for text in self._texts - plain]
        found: set[str] = set()
        folders = set(map(str, self._folders))
        for _ in range(1 + _MAX_JOINED_FOLDERS):
            named = {
                os.path.normpath(os.path.join(folder, name))
                for folder in folders
                for name in (*paths, *plain.intersection(_list_folder(folder)))
            }
            folders = set(filter(os.path.isdir, named - found))
            found |= named
        # The script holds the call too, whose seeds may change.
        script = os.path.realpath(getattr(sys.modules["__main__"], "__file__", None) or "")
        files = [Path(x) for x in found if os.path.isfile(x) and os.path.realpath(x) != script]
        self._write(sorted({(file.name, fingerprint_file(file)) for file in files}))
        return frozenset(file.name for file in files)

    def _write(self, plain: Any) -> None:
        self.sha.update(marshal.dumps(plain, _MARSHAL_VERSION))

    def _add_text(self, text: str) -> None:
        if ":" in text and is_users_module(text.partition(":")[0]):
            with contextlib.suppress(ValueError):  # it only looks like `module:name`
                self.add(import_object(text))  # a closure's name may be another in the next cell
                return
        if len(text) <= _MAX_NAME_LENGTH and "\0" not in text:
            self._texts.add(text)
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
            self._write((str(value.dtype), value.shape))
            self.sha.update(value.tobytes())
        elif issubclass(kind, nx.Graph):
            self._add_graph(value)
        elif issubclass(kind, ModuleType):
            self._modules.add(value.__name__)
            self._write(("module", value.__name__))
            if sys.modules.get(value.__name__) is not value:  # the script has made it, to hold values
                self.add({name: x for name, x in vars(value).items() if not name.startswith("__")})
        elif kind is CodeType:
            self._add_code(value)
        elif kind is FunctionType or issubclass(kind, type):
            self._add_definition(value)
        elif _is_sparse_matrix(value):
            self.add(_list_sparse_parts(value))
        else:
            self.add(_take_apart(value))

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
        self.names.update(code.co_names)
        if "__main__" in code.co_consts and IMPORTS_BY_TEXT.intersection(code.co_names):
            self._modules.add("__main__")
        self.add(tuple(getattr(code, part) for part in _CODE_PARTS))

    def _add_definition(self, definition: Any) -> None:
        """Add a function or class: a library's by its name, and any other by its content."""
        module = str(definition.__module__)
        self._write((module, definition.__name__))
        if is_users_module(module):
            self._modules.update({module} - {"__main__"})
        elif module == "builtins" or _is_importable(definition):
            return
        if isinstance(definition, type):
            own = {name: x for name, x in vars(definition).items() if not _DERIVED_ATTRIBUTE.fullmatch(name)}
            self.add((type(definition), definition.__bases__, own))
            return
        code, variables = definition.__code__, definition.__globals__
        cells = [*map(read_cell, definition.__closure__ or ())]
        body = code.co_name if is_vicinal_file(code.co_filename) else code  # the version covers vicinal's
        self.add((body, definition.__defaults__, definition.__kwdefaults__, cells, vars(definition)))
        if is_user_file(code.co_filename) or is_users_module(variables.get("__name__")):
            self._folders.add(Path(variables.get("__file__") or code.co_filename).absolute().parent)
            names, modules = list_globals_and_imports(code)
            self._imports.update(modules)
            lookups = [f"{name}()" for name in _LOOKUPS_BY_TEXT if name in names and name not in variables]
            if {"sys", "modules"} <= set(code.co_names):
                lookups.append("sys.modules")
            self.obstacles += (f"{definition.__name__} uses {x}, and so may reach anything" for x in lookups)
            self.add({name: variables[name] for name in names if name in variables})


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


def _list_folder(folder: str) -> list[str]:
    try:
        return os.listdir(folder)
    except OSError:
        return []


def _is_importable(definition: object) -> bool:
    try:
        import_path_of(definition)
    except ValueError:
        return False
    return True


def fingerprint_file(path: Path) -> str:
    """Return a text that changes with a file's content."""
    status = path.stat()
    if status.st_size > _MAX_HASHED_BYTES or not os.access(path, os.R_OK):
        return f"{status.st_size} bytes at {status.st_mtime_ns}"
    return hashlib.sha256(path.read_bytes()).hexdigest()
