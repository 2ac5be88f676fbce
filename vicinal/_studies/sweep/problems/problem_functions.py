"""Call the functions that draw a sweep's graphs and inputs. Each function gets what it names."""

import copy
import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any

import networkx as nx
import numpy as np

from vicinal._base.notice import Notice
from vicinal._caller.request.ways import explain_grid_key
from vicinal._studies.sweep.options import AGENT_KEY, GRAPH_KEY
from vicinal._studies.sweep.planning.grid import is_scenario_key
from vicinal._studies.sweep.planning.parameters import Parameters
from vicinal._studies.sweep.running.own_metrics import compute_own_metrics
from vicinal.errors import UserError
from vicinal.interface.errors import format_for_error, format_name_list
from vicinal.interface.suggestions import did_you_mean
from vicinal.node._user_code.scripts.code_digest import digest_value
from vicinal.topologies._python_api.function_arguments import (
    DRAWN_ARGUMENTS,
    call_with_graph,
    expects_graph,
    is_function,
    read_users_graph,
)
from vicinal.topologies._python_api.sources import is_graph_file, is_graph_object, make_graph_reusable
from vicinal.topologies._sections.overrides import key_of

# These can also be functions of the agents' inputs, or of an amount, which a run supplies.
_CALLED_BY_RUNS = ("expected", "utilities")


def describe_draw(values: Mapping[str, Any], seed: int) -> str:
    """Return a text such as ``n=8, seed 1``."""
    return ", ".join([*(f"{key}={value!s:.40}" for key, value in values.items()), f"seed {seed}"])


class ProblemFunctions:
    """The functions among a sweep's arguments.

    Args:
        graphs: each graph, or the function that draws it, by its name. A single one has the name None.
        problem: the other arguments of ``run``.
        grid_keys: all keys of the grid.
    Attributes:
        source: the only graph, function or scenario, or None if the graphs have names.
        graph_keys: the keys on which the graph depends.
        keys: all keys that go to functions, beginning with those.
        by_agent: the arguments whose functions ask for the grid's ``agent``, which is not among ``keys``.
    """

    def __init__(
        self,
        graphs: Mapping[Any, Any],
        problem: Mapping[str, Any],
        grid_keys: Iterable[str],
        warn: Callable[[str], None],
    ) -> None:
        self._graphs = graphs
        self.source = graphs.get(None)
        self._problem = problem
        self._warn = warn
        self._grid_keys = list(grid_keys)
        self._of_graphs = {name: Parameters(x) for name, x in graphs.items() if is_function(x)}
        given = [name for name in (*DRAWN_ARGUMENTS, "metrics") if is_function(problem.get(name))]
        self._of_inputs = {name: Parameters(problem[name]) for name in given}
        self._seeded_generators: set[str] = set()
        plain = [key for key in self._grid_keys if not is_scenario_key(key)]
        selecting = [] if None in graphs else [GRAPH_KEY]
        self.graph_keys = [key for key in plain if key in (*selecting, *_list_names(self._of_graphs))]
        self.keys = self.graph_keys + [
            key for key in plain if key in _list_names(self._of_inputs) and key not in self.graph_keys
        ]
        asking = [
            name for name, x in self._of_inputs.items() if AGENT_KEY in x.names and AGENT_KEY not in x.fixed
        ]
        self.by_agent = asking if AGENT_KEY in self._grid_keys else []

    @property
    def are_needed(self) -> bool:
        """Whether the graph or the inputs may differ between runs."""
        if self.keys or self.by_agent or self._of_graphs or "metrics" in self._of_inputs:
            return True
        known = dict.fromkeys(("seed", GRAPH_KEY))
        return any(
            not self._is_called_by_runs(name, known) or self._select_for_runs(name, known)
            for name in self._of_inputs
        )

    @property
    def have_users_code(self) -> bool:
        """Whether one of the functions is the user's, and not a library's."""
        functions = [*map(self._graphs.get, self._of_graphs), *map(self._problem.get, self._of_inputs)]
        return "metrics" in self._of_inputs or digest_value(functions).has_users_code

    def check_keys(self) -> None:
        """Refuse a key that goes nowhere, and give notice of one that a function may miss."""
        names = [
            name for name in _list_names(self._of_graphs) + _list_names(self._of_inputs) if name != "seed"
        ]
        for key in self._grid_keys:
            if key in self.keys:
                self._check_function_key(key)
            elif not is_scenario_key(key):
                hint = explain_grid_key(key) or did_you_mean(key, names)
                raise UserError(
                    f"grid[{key!r}]: not a scenario key, and none of your functions has a parameter of that "
                    f"name{hint}; for a rule of the agents, write rules.{key}"
                )
            elif key == AGENT_KEY and key in _list_names(self._of_graphs):
                text = "grid['agent'] does not reach a function that draws a graph: all agents meet the same"
                self._warn(Notice("unused-input", text))
            elif key in names and key not in ("rules", AGENT_KEY):  # `expected` gets a run's rules
                text = f"grid[{key!r}] is a scenario key, so your function does not get it; rename it"
                self._warn(Notice("unused-input", text))
            elif str(key).startswith(f"{GRAPH_KEY}."):
                raise UserError(
                    f"grid[{key!r}]: not a scenario key; a function gets the keys that are named like its "
                    f"parameters, so write {key.partition('.')[2]!r}"
                )

    def _check_function_key(self, key: str) -> None:
        of_graphs = {_name_argument(name): parameters for name, parameters in self._of_graphs.items()}
        for argument, parameters in (of_graphs | self._of_inputs).items():
            if key in parameters.fixed and key != GRAPH_KEY:
                raise UserError(
                    f"grid[{key!r}]: the partial in {argument} has fixed {key}; remove one of the two"
                )
        for argument, parameters in of_graphs.items():
            alike = [name for name in parameters.names if name.casefold() == key.casefold()]
            if alike and not set(alike) & set(self.keys):
                raise UserError(
                    f"grid[{key!r}]: the function in {argument} has the parameter {alike[0]}, which differs "
                    "in case, so the graph would not change; use one spelling, or another name"
                )
        if key != GRAPH_KEY and key in self.graph_keys and key not in _list_names(self._of_inputs):
            users = [name for name, parameters in self._of_graphs.items() if key in parameters.names]
            if others := [str(name) for name in self._graphs if name not in users]:
                text = f"grid[{key!r}] does not reach {format_name_list(others)}, so changes no graph there"
                self._warn(Notice("unused-input", text))

    def draw_graph(self, values: Mapping[str, Any], seed: int, label: str) -> object:
        """Return the graph for a seed and the values of ``graph_keys``. Errors call it ``label``."""
        name = values.get(GRAPH_KEY)
        self._seeded_generators.clear()
        if name not in self._of_graphs:
            return self._graphs[name]
        argument, parameters = _name_argument(name), self._of_graphs[name]
        named = parameters.select({**values, "seed": seed})
        named.pop(GRAPH_KEY, None)
        leading = [seed] if not named and parameters.begins_with_seed else []
        unseeded = None if leading else parameters.find_ignored_seed(named)
        if not (named or leading) and parameters.first is not None and name is None:
            unseeded = parameters.first.name
        if unseeded is not None:
            text = f"{argument}: has no parameter seed, so it gets none; {unseeded} keeps its default"
            self._warn(Notice("interpreted-input", text))
        if leading and (taker := parameters.find_library_parameter_for_seed()):
            text = (
                f"{argument}: the seed is passed as {taker}, so it may set the graph's size; if you did not "
                "mean that, fix the parameter with functools.partial, or add it to the grid"
            )
            self._warn(Notice("interpreted-input", text))
        self._warn_of_replaced_seed(argument, parameters, named)
        _require_supplied(argument, parameters, leading, named)
        graph = self._call(
            argument, partial(self._graphs[name], *leading, **named), self._graphs[name], label
        )
        if graph is None or not is_graph_object(graph):
            raise UserError(f"{argument}: returned {format_for_error(graph)} for {label}; expected a graph")
        return make_graph_reusable(graph)

    def draw_inputs(
        self, graph: object, values: Mapping[str, Any], seed: int, label: str, agents: Iterable[object]
    ) -> tuple[object, list[dict[str, Any]]]:
        """Return the graph as the functions have left it, and each function's value by its argument.

        Args:
            agents: those for which the functions in ``by_agent`` are called, each giving one dict of values.
                The other functions are called once, so that all agents meet the same problem.
        """
        known = {**values, "seed": seed, GRAPH_KEY: None}
        if self.by_agent:
            known[AGENT_KEY] = None
        if any(self._gets_graph(name, known) for name in self._of_inputs):
            known[GRAPH_KEY] = self._copy_if_shared(graph, values.get(GRAPH_KEY))
            graph = known[GRAPH_KEY] if isinstance(graph, nx.Graph) else graph
        known.pop(AGENT_KEY, None)
        common = {
            name: self._draw_input(name, known, label)
            for name in self._of_inputs
            if name not in self.by_agent
        }
        return graph, [
            common
            | {name: self._draw_input(name, known | {AGENT_KEY: agent}, label) for name in self.by_agent}
            for agent in agents
        ]

    def _copy_if_shared(self, graph: object, name: object) -> object:
        if name in self._of_graphs:
            return graph if self.keys == self.graph_keys else copy.deepcopy(graph)
        if not (is_graph_object(graph) or is_graph_file(graph)):
            raise UserError(
                "source: got a scenario, but one of your functions takes the graph; expected a graph, its "
                "file, or a function that draws one"
            )
        return read_users_graph(graph, self._problem["overrides"])

    def _draw_input(self, name: str, known: Mapping[str, Any], label: str) -> object:
        function, parameters = self._problem[name], self._of_inputs[name]
        if name == "metrics":
            return self._bind_metrics(known)
        if self._is_called_by_runs(name, known):
            named = self._select_for_runs(name, known)
            return partial(function, **named) if named else function
        named = parameters.select(known)
        self._warn_of_replaced_seed(name, parameters, named)
        leading = []
        if self._gets_graph_first(name, known):
            assert parameters.first is not None
            named.pop(parameters.first.name, None)
            leading.append(known[GRAPH_KEY])
        # Only a run knows its rules, and who has stayed.
        if name == "expected" and leading and ("rules" in parameters.names or self._has_faults):
            return partial(call_with_graph, partial(function, **named), *leading)
        _require_supplied(name, parameters, leading, named)
        value = self._call(name, partial(function, *leading, **named), function, label)
        if value is None and name in ("rules", "capacities", "environment"):
            raise UserError(f"{name}: the function returned None for {label}; expected the {name}")
        return value

    @property
    def _has_faults(self) -> bool:
        overrides = self._problem["overrides"]
        keys = [*self._grid_keys, *([overrides] if isinstance(overrides, str) else overrides)]
        return bool(self._problem.get("faults")) or any(key_of(key).startswith("faults") for key in keys)

    def _bind_metrics(self, known: Mapping[str, Any]) -> object:
        """Return the function that a run calls with its result."""
        parameters = self._of_inputs["metrics"]
        if parameters.first is None or parameters.first.name in known:
            raise UserError("metrics: expected a function whose first parameter is the run's result")
        named = parameters.select(known)
        self._warn_of_replaced_seed("metrics", parameters, named)
        _require_supplied("metrics", parameters, ["result"], named)
        return partial(
            compute_own_metrics, partial(self._problem["metrics"], **named), sorted(self._grid_keys)
        )

    def _warn_of_replaced_seed(self, argument: str, parameters: Parameters, named: Mapping[str, Any]) -> None:
        if "seed" in named and "seed" in parameters.fixed:
            text = (
                f"{argument}: the sweep's seed replaces the one that the partial has fixed; to keep yours, "
                "call the function in a lambda that has no parameter seed, or pass its result"
            )
            self._warn(Notice("interpreted-input", text))

    def _gets_graph(self, name: str, known: Mapping[str, Any]) -> bool:
        if self._is_called_by_runs(name, known):
            return GRAPH_KEY in self._select_for_runs(name, known)
        return GRAPH_KEY in self._of_inputs[name].names or self._gets_graph_first(name, known)

    def _gets_graph_first(self, name: str, known: Mapping[str, Any]) -> bool:
        """Return whether a function that the sweep calls gets the graph by position."""
        if (first := self._of_inputs[name].first) is None or first.name in known:
            return first is not None and first.name == GRAPH_KEY
        return name in ("private", "expected")

    def _is_called_by_runs(self, name: str, known: Mapping[str, Any]) -> bool:
        if name not in _CALLED_BY_RUNS:
            return False
        if name == "expected" and expects_graph(self._problem, self.source):
            return False
        parameters = self._of_inputs[name]
        first = parameters.first.name if parameters.first else next(iter(parameters.names), None)
        return first not in known

    def _select_for_runs(self, name: str, known: Mapping[str, Any]) -> dict[str, Any]:
        """Return what a function of the inputs or of an amount names, but for an optional seed or graph."""
        parameters = self._of_inputs[name]
        optional = {"seed", GRAPH_KEY}.difference(parameters.required)
        return {key: value for key, value in parameters.select(known).items() if key not in optional}

    def _call(self, argument: str, call: Callable[[], object], function: object, label: str) -> object:
        before = _read_global_generators()
        try:
            value = call()
        except Exception as error:
            raise UserError(
                f"{argument}: the function raised {type(error).__name__} for {label}: {error}"
            ) from error
        used = {name for name, state in _read_global_generators().items() if state != before[name]}
        if unseeded := used - self._seeded_generators:
            self._seeded_generators |= unseeded
            if "seed" not in digest_value(function).names_in_functions:  # as in `random.seed(...)`
                text = (
                    f"{argument}: the function draws from the global generator of {min(unseeded)}, so the "
                    "same seed may give another run; let it take seed, and pass that to networkx or to "
                    "np.random.default_rng"
                )
                self._warn(Notice("global-random", text))
        return value


def _list_names(functions: Mapping[Any, Parameters]) -> list[str]:
    return [name for parameters in functions.values() for name in parameters.names if name != GRAPH_KEY]


def _name_argument(graph_name: object) -> str:
    return "source" if graph_name is None else f"graph {graph_name}"


def _require_supplied(
    argument: str, parameters: Parameters, leading: Sequence[object], named: Mapping[str, object]
) -> None:
    for name in parameters.required:
        if name in named or (leading and parameters.first is not None and name == parameters.first.name):
            continue
        remedy = f"add {name!r} to the grid, or fix its value with functools.partial"
        if name == AGENT_KEY and argument not in (*DRAWN_ARGUMENTS, "metrics"):
            remedy = "all agents meet the same graphs, so remove it"
        elif is_scenario_key(name) and name != AGENT_KEY:
            remedy = "rename it, because a grid's key of that name belongs to the scenario"
        elif argument in (*DRAWN_ARGUMENTS, "metrics"):
            remedy += "; to get the graph, call it graph"
        raise UserError(f"{argument}: nothing supplies the function's parameter {name}; {remedy}")


def _read_global_generators() -> dict[str, object]:
    state: Any = np.random.get_state(legacy=False)
    words = [np.asarray(part).tolist() for part in state["state"].values()]
    return {"random": random.getstate(), "np.random": (words, state["has_gauss"])}
