"""Write the call that repeats a run. It may use a name that is undefined, but none that means another thing.

A function's own name is not enough: a partial, a closure or a wrapper often shares it with another function.
So each name is checked against the variables of the user's calling functions and their modules.
"""

import ast
import functools
import inspect
import re
from collections.abc import Iterable, Mapping
from types import ModuleType
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np

from vicinal._explore.scheduling.call_sites import list_user_scopes
from vicinal.node._async.linearizability import DEFAULT_LIMIT, Linearizable
from vicinal.node._user_code.source_files import is_bundled

if TYPE_CHECKING:
    from vicinal.node._async.conditions import Condition

_QUOTED_INPUT_CHARS = 200  # a longer input is only named
_QUOTED_GRAPH_CHARS = 1000  # a graph is written out only if no variable holds it
_NOT_SOURCE = re.compile(
    r"""(?P<string>'(?:[^'\\]|\\.)*+'|"(?:[^"\\]|\\.)*+")"""  # which stays as it is
    r"|<(?P<member>\w+\.\w+): [^<>]*>|\b[\w.]++(?<=\.)<locals>\."
)
_LITERAL_TYPES = (bool, int, float, str, bytes, type(None))


class CallerNames:
    """The variables that the user's code sees at the call that is in progress."""

    def __init__(self) -> None:
        self._scopes = list_user_scopes()

    def name_argument(self, argument: str, value: object) -> str:
        """Return a variable that holds a value, or else one that the user has yet to define."""
        is_defined = any(argument in scope for scope in self._scopes)
        if is_defined and self._can_mean(argument, value):
            return argument
        while not self._can_mean(argument, value):
            argument = f"your_{argument}"
        return self._find_variable(value) or argument

    def quote_graph(self, graph: object) -> str:
        """Return a variable that holds a graph, or else its source code if that is short."""
        source = "" if self._find_variable(graph) else self._write_graph(graph)
        return source or self.name_argument("graph", graph)

    def _write_graph(self, graph: Any) -> str:
        """Return an expression with the graph's nodes in their order and with its attributes, or ""."""
        if type(graph) is np.ndarray and graph.size <= _QUOTED_GRAPH_CHARS:
            rows = _write_literal(graph.tolist())
            return rows and f"{self._name_module(np)}.array({rows})"
        if type(graph) not in (nx.Graph, nx.DiGraph):
            return _write_literal(graph)
        if len(graph) + graph.size() > _QUOTED_GRAPH_CHARS or any(graph.nodes.values()):
            return ""
        has_attributes = any(graph.edges.values())
        neighbours = _write_literal(
            nx.to_dict_of_dicts(graph) if has_attributes else nx.to_dict_of_lists(graph)
        )
        return neighbours and f"{self._name_module(nx)}.{type(graph).__name__}({neighbours})"

    def _name_module(self, module: ModuleType) -> str:
        return self._find_variable(module) or f"__import__({module.__name__!r})"

    def quote_function(self, argument: str, function: object) -> str:
        """Return a callable as source code, or a variable in its place."""
        return self._quote(function) or self.name_argument(argument, function)

    def quote_conditions(self, argument: str, conditions: Iterable[Condition], given: object) -> str:
        """Return a list of conditions as source code, or a variable for the object that was ``given``."""
        sources = [self._quote(condition) for condition in conditions]
        return f"[{', '.join(sources)}]" if all(sources) else self.name_argument(argument, given)

    def _quote(self, value: Any) -> str:
        """Return an expression for a value, or "" if none is known."""
        source = ""
        if type(value) in _LITERAL_TYPES and len(repr(value)) <= _QUOTED_INPUT_CHARS:
            source = repr(value)
        elif type(value) is functools.partial:
            source = self._quote_partial(value)
        elif inspect.ismethod(value) and getattr(value.__self__, value.__name__, None) == value:
            owner = self._quote(value.__self__)
            source = f"{owner}.{value.__name__}" if owner else ""
        elif isinstance(value, Linearizable):
            source = self._quote_linearizable(value)
        elif self._owns_its_name(value):
            source = value.__name__
        return source or self._find_variable(value)

    def _quote_partial(self, partial: functools.partial[object]) -> str:
        arguments = [self._quote(value) for value in (partial.func, *partial.args)]
        keywords = {name: self._quote(value) for name, value in partial.keywords.items()}
        if not all(arguments) or not all(keywords.values()):
            return ""
        arguments += [f"{name}={source}" for name, source in keywords.items()]
        return f"{self._find_variable(functools.partial) or 'functools.partial'}({', '.join(arguments)})"

    def _quote_linearizable(self, condition: Linearizable) -> str:
        function, [model], options = condition._describe_call()
        source = self._find_variable(model)
        if not source and condition._is_named_in_full():
            kind = type(model)
            call = "()" if repr(model).startswith("<") else repr(model).removeprefix(kind.__qualname__)
            source = self._name_export(kind) + call if call.startswith("(") else call
        limit = "" if options["limit"] == DEFAULT_LIMIT else f", limit={options['limit']}"
        return source and f"{self._name_export(function)}({source}{limit})"

    def _name_export(self, value: Any) -> str:
        """Return the caller's name for a class or function, which may be one of ``vicinal.agents``."""
        module = "vicinal.agents." if is_bundled(value) else ""
        return self._find_variable(value) or f"{module}{value.__name__}"

    def _owns_its_name(self, function: object) -> bool:
        if not (inspect.isfunction(function) or inspect.isclass(function)):
            return False
        name = function.__name__
        is_defined = getattr(inspect.getmodule(function), name, None) is function
        is_defined = is_defined or any(scope.get(name) is function for scope in self._scopes)
        return is_defined and self._can_mean(name, function)

    def _find_variable(self, value: object) -> str:
        names = (name for scope in self._scopes for name, other in scope.items() if other is value)
        return next((name for name in names if name.isidentifier() and self._can_mean(name, value)), "")

    def _can_mean(self, name: str, value: object) -> bool:
        return all(scope.get(name, value) is value or _is_fixture(scope[name]) for scope in self._scopes)


def _write_literal(graph: Any) -> str:
    """Return a graph's source code if it is short and consists of literals, and otherwise ""."""
    if type(graph) not in (dict, list, tuple) or len(graph) > _QUOTED_GRAPH_CHARS:
        return ""
    source = repr(graph)
    try:
        return source if len(source) <= _QUOTED_GRAPH_CHARS and ast.literal_eval(source) == graph else ""
    except SyntaxError, ValueError:
        return ""


def _is_fixture(value: object) -> bool:
    """Recognise the definition of a pytest fixture. It shares its name with its value, but cannot be run."""
    is_marked = inspect.isfunction(value) and hasattr(value, "_pytestfixturefunction")  # before pytest 8.4
    return is_marked or type(value).__name__ == "FixtureFunctionDefinition"


def describe_replay(
    sources: Mapping[str, str],
    data: Mapping[str, object],
    seed: int,
    faults: dict[str, Any],
    options: Mapping[str, object],
) -> str:
    """Return the source code of a call that repeats a run.

    Args:
        sources: an argument of ``Simulation`` -> its source code.
        data: the arguments to write out instead, if they are short.
        options: further arguments, which are plain data.
    """
    quoted = {
        name: text for name, value in data.items() if len(text := _write_data(value)) <= _QUOTED_INPUT_CHARS
    }
    keywords = {"seed": seed, "faults": faults, **sources, **quoted, **options}
    graph, agent = keywords.pop("graph"), keywords.pop("agent")
    arguments = ", ".join(f"{name}={text}" for name, text in keywords.items())
    return f"vicinal.Simulation({graph}, {agent}, {arguments}).run()"


def _write_data(value: object) -> str:
    """Return a value's ``repr``, but with enums and local classes named as in source code."""
    return _NOT_SOURCE.sub(lambda match: match["string"] or match["member"] or "", repr(value))
