"""Pickle a script's code with cloudpickle, and correct what that gets wrong for agents.

The corrections concern file names, global generators, caches, enums, closures and hints. Add others only for
constructs of the language. If anything else cannot be copied, the user should move it to a module.

The copy never crosses the broker, and is never stored. A type hint that cannot be evaluated arrives as a
``ForwardRef`` or text, and so does a plain class's hint that cannot be copied.
"""

import base64
import io
import itertools
import marshal
import pickle
import random
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from enum import Enum, EnumType
from functools import partial, partialmethod
from types import CellType, CodeType, FunctionType, ModuleType
from typing import (
    Any,
    ForwardRef,
    ParamSpec,
    ParamSpecArgs,
    ParamSpecKwargs,
    TypeAliasType,
    TypeVarTuple,
    cast,
    override,
)

import cloudpickle
import numpy as np
from cloudpickle.cloudpickle import _find_imported_submodules

from vicinal.node._user_code.cached_results import (
    SentResult,
    choose_parts,
    digest_result,
    find_cached_function,
    list_cached_settings,
    list_unused_results,
    receive_results,
    stand_in_for,
)
from vicinal.node._user_code.classes import (
    DECLARED,
    adopt,
    adopt_own_classes,
    find_name,
    list_family,
    name_own_classes,
)
from vicinal.node._user_code.nested_code import list_nested_code
from vicinal.node._user_code.own_variables.copies import read_count
from vicinal.node._user_code.own_variables.generators import list_generators
from vicinal.node._user_code.script_copy import (
    PYTHON_VERSION,
    ScriptCopy,
    add_empty_cache,
    import_definition,
    set_member_attributes,
)
from vicinal.node._user_code.scripts.code_names import list_possible_imports
from vicinal.node._user_code.scripts.deferred_hints import (
    copy_with_evaluated_hints,
    evaluate_hints,
    has_deferred_hints,
)
from vicinal.node._user_code.scripts.shared_parts import Call, SharedParts
from vicinal.node._user_code.shared_state.contents import list_member_attributes
from vicinal.node._user_code.shared_state.variables import CACHED_FUNCTION, read_cell
from vicinal.node._user_code.source_files import find_cell_label, is_users_module
from vicinal.node._user_code.type_aliases import reduce_alias

# Arbitrary; the runner holds a message of up to this size for every host that it starts.
MAX_COPY_BYTES = 32 * 2**20
# Every process gets the results of a cache, though it would usually compute the same. So keep them small.
_MAX_CACHE_BYTES = 2**20


class NotCopyable(Exception):
    """A value cannot be copied. The text gives the reason and the remedy."""


class _LimitedBuffer(io.BytesIO):
    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes

    @override
    def write(self, data: Any) -> int:
        if self.tell() + memoryview(data).nbytes > self._max_bytes:
            raise NotCopyable(
                f"the copy would exceed {self._max_bytes // 2**20} MiB; let the agent read a file"
            )
        return super().write(data)


class _Declarations:
    """Follows the value in a pickle. Unpickling it registers the pickled classes under the sender's names."""

    def __init__(self, seen: list[type], done: frozenset[type] = frozenset()) -> None:
        self._seen, self._done = seen, done

    def __reduce__(self) -> tuple[Any, ...]:
        # If two classes have one name, the one that the code mentions first is registered last, and so wins.
        family = list_family(cls for cls in self._seen if find_name(cls) and cls in DECLARED)
        own = name_own_classes(cls for cls in self._seen if cls not in DECLARED)
        declared = {cls: DECLARED[cls] for cls in reversed(family)}
        adopt(declared)
        # Pickling the methods of these classes may reveal further classes, so another instance follows.
        for adopt_names, all_names in ((adopt, declared), (adopt_own_classes, own)):
            if names := {cls: name for cls, name in all_names.items() if cls not in self._done}:
                return adopt_names, (names, _Declarations(self._seen, self._done.union(names)))
        return tuple, ()


class ScriptPickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Makes one copy, and remembers what went into it.

    Attributes:
        definitions: the functions and classes that are copied and not imported, also after a failure.
    """

    def __init__(self, max_bytes: int | None = None, shared: SharedParts | None = None) -> None:
        self._shared = shared or SharedParts()
        self._buffer = _LimitedBuffer(max_bytes or MAX_COPY_BYTES)
        super().__init__(self._buffer)
        self.definitions: list[FunctionType | type] = []
        self._modules = {"cloudpickle", ScriptCopy.__module__}
        self._possible_imports: set[str] = set()
        self._input_tables: list[object] = []
        self._classes: list[type] = []
        self._files: set[str] = set()
        self._new_cells = defaultdict[int, CellType](CellType)  # by the id of the original
        self._global_draws = _find_global_draws()

    def make_copy(self, value: object, input_tables: Iterable[object] = ()) -> ScriptCopy:
        """Return a copy of a value, or raise ``NotCopyable``. It must not reach one of ``input_tables``."""
        self._input_tables = list(input_tables)
        try:
            # `globals_ref` fills up with the functions' new globals while `value` is pickled.
            self.dump((value, _Declarations(self._classes), self.globals_ref))
        except NotCopyable:
            raise
        except Exception as error:  # an object's own `__reduce__` may raise anything
            raise NotCopyable(f"{error}; create it inside the agent, or move it to a module") from error
        if not set(self.memo.copy()).isdisjoint(map(id, self._input_tables)):
            raise NotCopyable(
                "every agent would get the private inputs of all; read the agent's own input, and pass "
                "public facts, such as the number of agents, in rules"
            )
        data = base64.b64encode(self._buffer.getvalue()).decode()
        cell_labels = {file: label for file in self._files if (label := find_cell_label(file))}
        further = sorted(self._possible_imports - self._modules)
        return ScriptCopy(PYTHON_VERSION, data, sorted(self._modules), cell_labels, possible_imports=further)

    @override
    def reducer_override(self, part: Any) -> Any:
        """Return how to rebuild an object, or ``NotImplemented`` to leave that to ``pickle``."""
        kind = type(part)
        self._note_possible_imports(part)
        if issubclass(kind, type):
            self._classes.append(part)
        if kind is CodeType:  # keep the file's name, for errors
            self._files.add(part.co_filename)
            return marshal.loads, (marshal.dumps(part),)
        if id(part) in self._global_draws:  # with a copy of the global generator, all agents would draw alike
            return self._global_draws[id(part)]
        if id(part) in self._shared.views:
            return self._shared.views[id(part)]
        if kind is CACHED_FUNCTION and (reduced := self._reduce_cache(part)):
            return reduced
        if kind is itertools.count:
            return kind, read_count(part)
        if kind is ForwardRef:  # it holds all globals of the script
            return partial(ForwardRef, module=part.__forward_module__), (part.__forward_arg__,)
        if kind is TypeAliasType and not _is_importable(part):
            return reduce_alias(part)
        if kind in (ParamSpec, TypeVarTuple) and not _is_importable(part):  # cloudpickle knows only TypeVar
            return kind, (part.__name__,)
        if kind in (ParamSpecArgs, ParamSpecKwargs):
            return kind, (part.__origin__,)
        if kind is partialmethod:  # pickle would call its constructor without arguments
            return partial(partialmethod, part.func, *part.args, **part.keywords), ()
        reduced = super().reducer_override(part)
        if reduced is NotImplemented:
            self._note_import(part)
            return self._reduce_script_object(part)
        self.definitions.append(part)
        if kind is FunctionType:
            return self._share_cells(part, reduced) if part.__closure__ else reduced
        if has_deferred_hints(part):  # cloudpickle leaves them out of a class
            attributes, _ = reduced[2]
            attributes.pop("__annotations_cache__", None)
            attributes["__annotations__"] = self._choose_class_hints(part)
        return _add_member_attributes(part, reduced) if issubclass(kind, EnumType) else reduced

    @override
    def _dynamic_function_reduce(self, function: FunctionType) -> Any:
        """Extend cloudpickle's method, which fails if a hint cannot be evaluated.

        It also finds the submodules that a function names, but not those in its lambdas or inner functions.
        """
        if has_deferred_hints(function):
            function = copy_with_evaluated_hints(function)
        reduced = super()._dynamic_function_reduce(function)
        _, slots = reduced[2]
        values = [*slots["__globals__"].values(), *map(read_cell, function.__closure__ or ())]
        slots["_cloudpickle_submodules"] += _list_inner_submodules(function.__code__, values)
        if module := self._shared.modules.get(id(function.__globals__)):
            make_function, (code, _, *arguments), *state = reduced
            slots["__globals__"] = {}
            return make_function, (code, Call(vars, (module,)), *arguments), *state
        return reduced

    def _reduce_cache(self, cached: Any) -> tuple[Any, ...] | None:
        """Return how to rebuild a cached function with the program's results, or None to import it."""
        is_importable = _is_importable(cached)
        if is_importable:
            empty = Call(import_definition, (cached.__module__, cached.__qualname__))
        else:
            empty = Call(add_empty_cache, (cached.__wrapped__, cached.cache_parameters()))
        if not (results := self._choose_results(cached)):
            return None if is_importable else empty.__reduce__()
        if is_importable:
            self._modules.add(cached.__module__)
        # The results are passed as pickle's state, which may refer back to the function.
        return stand_in_for, (empty,), results, None, None, receive_results

    def _choose_results(self, cached: Any) -> list[SentResult]:
        """Return the settings in a user's cache, with a copy of each as far as that is possible."""
        if find_cached_function(cached) is None:
            return []
        results = list_unused_results(cached)
        room = _MAX_CACHE_BYTES

        def fits(call: object, part: object) -> bool:
            nonlocal room
            try:
                room -= len(_TrialPickler(max(room, 1)).make_copy((call, part), self._input_tables).data)
            except NotCopyable:
                return False
            return True

        for call, value in list_cached_settings(cached).items():
            if any(list_generators(value, lambda cls: is_users_module(cls.__module__))):
                continue  # each process must make its own, or all would draw alike
            results.append(SentResult(call, digest_result(value), choose_parts(value, partial(fits, call))))
        return results

    def _choose_class_hints(self, cls: type) -> dict[str, object]:
        """Return the deferred hints of a class, with text in place of each one that cannot be copied."""
        hints = evaluate_hints(cls)
        for name, hint in hints.items():
            try:
                _TrialPickler().make_copy(hint, self._input_tables)
            except NotCopyable:
                hints[name] = repr(hint)
        return hints

    def _share_cells(self, function: Any, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        """Replace the cells in cloudpickle's recipe, so that closures go on sharing their variables."""
        make_function, (*arguments, _), *state = reduced
        cells = tuple(self._new_cells[id(cell)] for cell in function.__closure__)
        return make_function, (*arguments, cells), *state

    def _note_import(self, part: Any) -> None:
        """Note the module that the receiver imports for an object, and refuse the script itself."""
        if type(part) is ModuleType:
            if part.__name__ == "__main__":
                raise pickle.PicklingError("it is the script itself")
            self._modules.add(part.__name__)
        elif issubclass(type(part), type | FunctionType):
            self._modules.add(str(part.__module__))

    def _note_possible_imports(self, part: Any) -> None:
        """Note what some code may import, and the module of a function, which may have a decorator."""
        if type(part) is CodeType:
            self._possible_imports.update(list_possible_imports(part))
        elif callable(part) and isinstance(module := getattr(part, "__module__", None), str):
            self._possible_imports.add(module)

    def _reduce_script_object(self, part: Any) -> Any:
        """Reduce an object of the script as ``pickle`` would, but refuse one that asks to be imported."""
        if type(part) in self.dispatch_table or getattr(part, "__module__", None) != "__main__":
            return NotImplemented
        reduced = part.__reduce_ex__(self.proto)
        if isinstance(reduced, str):
            raise pickle.PicklingError(f"{reduced} is a {type(part).__name__}, which can only be imported")
        return reduced


class _TrialPickler(ScriptPickler):
    """Tests whether one hint or cached result can be copied. It skips others, which may lead back to it."""

    def _choose_class_hints(self, cls: type) -> dict[str, object]:
        return {}

    def _choose_results(self, cached: Any) -> list[SentResult]:
        return []


def _find_global_draws() -> dict[int, tuple[Any, ...]]:
    """Return recipes that look up the receiver's own global generators and their functions, by address."""
    names = [(module, name) for module in (random, np.random) for name in module.__all__]
    names += [(random, "_inst"), (np.random.mtrand, "_rand")]  # SciPy's distributions hold the second
    if hasattr(torch := sys.modules.get("torch"), "default_generator"):
        names.append((cast("ModuleType", torch), "default_generator"))
    recipes: dict[int, tuple[Any, ...]] = {
        id(getattr(*pair)): (getattr, pair) for pair in names if not isinstance(getattr(*pair), type)
    }
    return recipes | {id(np.random.get_bit_generator()): (np.random.get_bit_generator, ())}


def _add_member_attributes(cls: type[Enum], reduced: tuple[Any, ...]) -> tuple[Any, ...]:
    """Extend cloudpickle's recipe for an enum, which makes the members without calling ``__init__``."""
    make_class, arguments, (attributes, _), *rest = reduced
    # cloudpickle ignores the second part of a class's state, which is loaded when the members exist.
    members = Call(set_member_attributes, (cls, list(list_member_attributes(cls))))
    return make_class, arguments, (attributes, members), *rest


def _list_inner_submodules(code: CodeType, values: list[object]) -> Iterator[ModuleType]:
    """Yield the submodules of the packages in ``values`` that the functions nested in ``code`` name."""
    for inner in list_nested_code(code)[1:]:
        # An object that only stands in for a module cannot be pickled.
        yield from (x for x in _find_imported_submodules(inner, values) if type(x) is ModuleType)


def _is_importable(definition: object) -> bool:
    try:
        pickle.dumps(definition)
    except pickle.PicklingError, AttributeError:
        return False
    return definition.__module__ != "__main__"
