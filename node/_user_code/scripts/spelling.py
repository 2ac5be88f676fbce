"""Write a live value as a Python expression, for the module that ``source_module.py`` writes.

``repr`` is not enough: it abbreviates arrays, names classes that the module has not imported, and would
reveal secrets. To *spell* a value is to return such an expression.
"""

import argparse
import collections
import dataclasses
import datetime
import decimal
import fractions
import functools
import graphlib
import itertools
import math
import random
import sys
from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from types import FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np

from vicinal.errors import UserError
from vicinal.node._user_code.records import HASH_CACHE
from vicinal.node._user_code.scripts.builders import build_graph, restore_instance
from vicinal.node._user_code.scripts.comparison import SCALARS, digest_object, find_import, is_pandas
from vicinal.node._user_code.source_files import is_bundled, is_users_module

if TYPE_CHECKING:
    from vicinal.node._user_code.scripts.secret_texts import SecretTexts

_PASS_IT = "create it inside the function, or pass its data as rules= or private="
DRAW_OWN_NUMBERS = "let each agent draw from config.random or node.random, and pass seed="
_MAX_VALUE_CHARACTERS = 100_000  # arbitrary; nobody reads or edits more
_LINE_WIDTH = 80
_Call = tuple[object, Iterable[object], Mapping[str, object]]
# The pickle of such a value is one call of its class.
_ONE_CALL_TYPES = (
    *(fractions.Fraction, decimal.Decimal, collections.Counter, bytearray, range, slice),
    *(datetime.timedelta, datetime.timezone),
)


class ValueSpeller:
    """Spells the values of one module.

    Args:
        refer: adds an object to the module, and returns its name there. It also gets a name to suggest.
        has_name: whether the script or the module already has a name for an object.
        secrets: decides which strings must not be written.
        refer_to_secrets: returns the module's name for the table from which it reads those.
    Attributes:
        written: the variables of which a value has been written.
    """

    def __init__(
        self,
        refer: Callable[[Any, str], str],
        has_name: Callable[[object], bool],
        secrets: SecretTexts,
        refer_to_secrets: Callable[[], str],
    ) -> None:
        self.written: dict[str, None] = {}
        self._sizes = collections.Counter[str]()  # the characters that each variable's values have taken
        self._secrets = secrets
        self._refer_to_secrets = refer_to_secrets
        self._refer = refer
        self._has_name = has_name

    def spell_argument(self, value: object, label: str) -> str:
        """Spell a value that a function holds. A container gets a variable, since others may share it."""
        if type(value) in (list, dict, set, np.ndarray, nx.Graph, nx.DiGraph) or _has_own_attributes(value):
            return self._refer(value, label)
        return self.spell(value, label)

    def spell(self, value: Any, label: str) -> str:
        """Return a name or an expression for a value, which the variable ``label`` holds."""
        if home := find_import(value):
            return home[1] if home[0] == "builtins" else self._refer(value, label)
        if isinstance(value, ModuleType | type | FunctionType):
            return self._refer(value, f"{label}_function")
        if not (type(value) in SCALARS or isinstance(value, tuple | Enum)) and self._has_name(value):
            return self._refer(value, label)  # two names for one object must stay one object
        return self.spell_contents(value, label)

    def spell_contents(self, value: Any, label: str) -> str:
        """Return an expression that builds a value. Raise ``UserError`` if there is none."""
        kind = type(value)
        if kind in SCALARS:
            return self._spell_scalar(value, label)
        if kind in (dict, list, tuple, set, frozenset):
            return self._spell_collection(value, label)
        if (kind is np.ndarray or isinstance(value, np.generic)) and value.dtype.kind in "biufcU":
            return self._spell_numpy(value, label)
        if isinstance(value, Enum) and value.name in kind.__members__:
            self.written[label] = None
            return f"{self.spell(kind, label)}.{value.name}"
        if kind is MethodType:
            owner = self.spell_argument(value.__self__, f"{type(value.__self__).__name__}_object")
            return f"{owner}.{value.__name__}"
        if kind is functools.partial:
            return self._spell_partial(value, label)
        if (call := _find_call(value)) is None:
            is_generator = kind in (random.Random, np.random.Generator, np.random.RandomState)
            cure = DRAW_OWN_NUMBERS if is_generator else _PASS_IT
            raise UserError(f"{label} holds a {kind.__name__}, which cannot be written as text; {cure}")
        function, arguments, keywords = call
        if kind is decimal.Decimal:
            self._secrets.allow(str(value))
        elif kind in (nx.Graph, nx.DiGraph):
            self._secrets.allow(list(value))
        elif kind is decimal.Context:
            self._secrets.allow(value.rounding)
        return self.spell_call(function, arguments, keywords, label)

    def spell_call(
        self, function: object, arguments: Iterable[object], keywords: Mapping[str, object], label: str
    ) -> str:
        """Return the text of a call."""
        parts = [self.spell(part, label) for part in arguments]
        parts += [f"{key}={self.spell(part, label)}" for key, part in keywords.items()]
        return _join(f"{self.spell(function, label)}(", parts, ")")

    def _spell_partial(self, value: functools.partial[object], label: str) -> str:
        code = value.func.__code__ if isinstance(value.func, FunctionType) else None
        parameters = code.co_varnames[: code.co_argcount] if code else ()
        labels = itertools.chain([label], parameters, itertools.repeat(label))
        parts = list(map(self.spell_argument, (value.func, *value.args), labels))
        parts += [f"{key}={self.spell_argument(part, key)}" for key, part in value.keywords.items()]
        return _join(f"{self.spell(functools.partial, label)}(", parts, ")")

    def _spell_scalar(self, value: object, label: str) -> str:
        text = repr(value)
        name = None
        if isinstance(value, str | bytes):
            name = self._secrets.hold_back(value, label)
        self._sizes[label] += len(text)
        if self._sizes[label] > _MAX_VALUE_CHARACTERS:
            raise _refuse_size(label)
        if name is not None:
            encoding = '.encode("latin-1")' if isinstance(value, bytes) else ""
            return f"{self._refer_to_secrets()}[{name!r}]{encoding}"
        self.written[label] = None
        if isinstance(value, complex):  # its own text loses the sign of a zero
            return f"complex({self.spell(value.real, label)}, {self.spell(value.imag, label)})"
        return f'float("{text}")' if isinstance(value, float) and not math.isfinite(value) else text

    def _spell_collection(self, value: Any, label: str) -> str:
        kind = type(value)
        if not value:
            self.written[label] = None
        if kind is dict:
            entries = (f"{self.spell(key, label)}: {self.spell(x, label)}" for key, x in value.items())
            return _join("{", entries, "}")
        is_text_set = kind in (set, frozenset) and all(isinstance(part, str) for part in value)
        parts = [self.spell(part, label) for part in (sorted(value) if is_text_set else value)]
        if kind is list:
            return _join("[", parts, "]")
        if kind is tuple:
            return f"({parts[0]},)" if len(parts) == 1 else _join("(", parts, ")")
        # Sort the texts, so that the module is the same each time; a set of numbers has a stable order
        # anyway.
        if not all(isinstance(part, int | float) for part in value):
            parts.sort()
        return _join(f"{kind.__name__}([", parts, "])")

    def _spell_numpy(self, value: Any, label: str) -> str:
        if value.size > _MAX_VALUE_CHARACTERS:
            raise _refuse_size(label)
        numpy = self.spell(np, label)
        entries = self.spell(value.tolist(), label)
        if isinstance(value, np.generic):
            return f"{numpy}.{type(value).__name__}({entries})"
        return f'{numpy}.array({entries}, dtype="{value.dtype}")'


def _find_call(value: Any) -> _Call | None:
    """Return the function, arguments and keywords of a call that builds an instance, if there is one."""
    kind = type(value)
    if kind in _ONE_CALL_TYPES:
        return kind, value.__reduce__()[1], {}
    if kind is decimal.Context:
        traps = [signal for signal, is_trapped in value.traps.items() if is_trapped]
        return kind, (), {"prec": value.prec, "rounding": value.rounding, "traps": traps}
    if kind is collections.defaultdict:
        return kind, [value.default_factory, dict(value)], {}
    if kind is collections.OrderedDict:
        return kind, [dict(value)], {}
    if kind is collections.deque:
        return kind, [list(value), value.maxlen], {}
    if kind in (SimpleNamespace, argparse.Namespace):
        return kind, [], vars(value)
    if kind in (nx.Graph, nx.DiGraph):
        return _find_graph_call(value)
    if is_pandas(value, "DataFrame", "Series", "Index"):
        return _find_pandas_call(value)
    if is_bundled(kind) and hasattr(kind, "_describe_call"):
        call: _Call = value._describe_call()
        return call
    if isinstance(value, tuple) and hasattr(value, "_asdict"):
        return kind, [], value._asdict()
    if hasattr(kind, "model_construct"):  # pydantic
        return kind.model_construct, [], {k: x for k, x in value if k in value.model_fields_set}
    return _find_call_from_attributes(value) if _has_own_attributes(value) else None


def _find_graph_call(graph: Any) -> _Call | None:
    """Add the edges in an order in which each node keeps the order of its neighbours."""
    key: Any = tuple if graph.is_directed() else frozenset
    edges = {key((a, b)): (a, b, data) if data else (a, b) for a, b, data in graph.edges(data=True)}
    rows = [[key((a, b)) for b in graph[a]] for a in graph]
    rows += [[(a, b) for a in senders] for b, senders in getattr(graph, "pred", {}).items()]
    sorter = graphlib.TopologicalSorter[Any](dict.fromkeys(edges, ()))
    for earlier, later in itertools.chain.from_iterable(map(itertools.pairwise, rows)):
        sorter.add(later, earlier)
    try:
        ordered = [edges[edge] for edge in sorter.static_order()]
    except graphlib.CycleError:
        return None
    nodes = [(node, data) if data else node for node, data in graph.nodes(data=True)]
    return build_graph, [type(graph), graph.graph, nodes, ordered], {}


def _find_pandas_call(value: Any) -> _Call | None:
    """Return a call with plain lists, unless that would change a type, as of a category or a MultiIndex."""
    kind = type(value)
    if is_pandas(value, "Index"):
        return kind, [value.tolist()], {"name": value.name}
    index = sys.modules["pandas"].Index(value.index.tolist(), name=value.index.name)
    if value.ndim == 1:
        data, keywords = value.tolist(), {"index": index, "name": value.name}
    else:
        data, keywords = {name: column.tolist() for name, column in value.items()}, {"index": index}
    return (kind, [data], keywords) if digest_object(kind(data, **keywords)) == digest_object(value) else None


def _find_call_from_attributes(value: Any) -> _Call:
    kind = type(value)
    state = object.__getstate__(value)  # with slots, it is a pair of tables
    tables: Any = state if isinstance(state, tuple) else [state]
    attributes = {name: part for table in tables for name, part in (table or {}).items()}
    if HASH_CACHE in attributes:
        attributes[HASH_CACHE] = None
    if dataclasses.is_dataclass(kind) and not hasattr(kind, "__post_init__"):
        parameters = [field.name for field in dataclasses.fields(kind) if field.init]
        if list(attributes) == parameters:
            return kind, [], attributes
    return restore_instance, [kind], attributes


def _has_own_attributes(value: object) -> bool:
    """Return whether a value is a dataclass, or an object whose bases are all the user's or vicinal's."""
    modules = [base.__module__ for base in type(value).__mro__[:-1]]
    is_plain = all(is_users_module(x) or x.startswith(("vicinal.", "abc", "typing")) for x in modules)
    return bool(modules) and (is_plain or dataclasses.is_dataclass(type(value)))


def _join(start: str, parts: Iterable[str], end: str) -> str:
    """Return the parts between two brackets, on a line each if they are long."""
    parts = list(parts)
    line = start + ", ".join(parts) + end
    if len(line) <= _LINE_WIDTH:
        return line
    return "\n".join([start, *("    " + part.replace("\n", "\n    ") + "," for part in parts), end])


def _refuse_size(label: str) -> UserError:
    return UserError(f"{label} is too large to be written as text; pass it as rules= or private=")
