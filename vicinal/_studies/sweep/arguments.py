"""Translate the arguments of ``vicinal.sweep`` into scenarios, overrides and a grid, all as text."""

import inspect
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from vicinal._base.notice import Notice
from vicinal._caller.request.notices import skip_ignored
from vicinal._caller.request.ways import refuse_unknown_keywords
from vicinal._functions.expected_answer import postpone_expected_answer
from vicinal._studies.sweep.options import AGENT_KEY, GRAPH_KEY
from vicinal._studies.sweep.planning.grid import (
    list_values,
    quote_literal_texts,
    scenario_format_keys,
    to_scenario_key,
)
from vicinal._studies.sweep.planning.grid_functions import NamedGrid, label_function
from vicinal._studies.sweep.planning.source import InlineScenario, SweepSource, locate_scenario
from vicinal.errors import UserError
from vicinal.node._arrays.references import list_files
from vicinal.node._values.typed_json import pack_input
from vicinal.topologies import LoadedScenario, ScenarioError
from vicinal.topologies._authoring.toml_format import format_value
from vicinal.topologies._loading.user_objects import is_local_function
from vicinal.topologies._python_api import from_python
from vicinal.topologies._python_api.array_arguments import ArrayArguments
from vicinal.topologies._python_api.edge_sources import names_graphs
from vicinal.topologies._python_api.function_arguments import DRAWN_ARGUMENTS, is_function
from vicinal.topologies._python_api.graph_file_overrides import (
    apply_table_overrides,
    is_file_key,
)
from vicinal.topologies._python_api.sources import (
    has_sections,
    is_graph_file,
    is_graph_object,
    make_graph_reusable,
)
from vicinal.topologies._sections.overrides import (
    Overrides,
    key_of,
    parse_toml_value,
    tag_none,
    to_builtin_types,
)

_HOW_TO_VARY_GRAPHS = '. To compare graphs, name them, as in grid={"graph": {"ring": G1, "star": G2}}'
_NAME_NUMBER = re.compile(r'__\d+(?="$)')  # as ``assign_import_path`` appends it
# These arguments are data, and no function may stand anywhere in them.
_PLAIN_ARGUMENTS = ("links", "faults", "duration")
_WHERE_FUNCTIONS_GO = (
    f"only the source and a whole argument {', '.join(DRAWN_ARGUMENTS)} or metrics may be "
    'one, as in rules=lambda n: {"rounds": 2 * n}. Vary the others by keys of the grid, such as links.loss'
)


@dataclass(frozen=True, slots=True)
class SweepArguments:
    """What the arguments of ``vicinal.sweep`` say, in the form of the command line.

    Attributes:
        scenario, settings, literal_texts: the source, overrides and literal texts of a ``SweepPlan``.
        axes: the grid, as ``key=value,value``.
        has_script_code: whether the scenario or the grid names code that no module holds.
        script_code: the functions without a module, whose names are valid only while they exist.
    """

    scenario: SweepSource
    settings: tuple[str, ...]
    literal_texts: frozenset[str]
    axes: Sequence[str]
    has_script_code: bool
    script_code: Sequence[object]


def sort_second_argument(second: Any, agent: Any, grid: Any) -> tuple[Any, Mapping[str, Iterable[Any]]]:
    """Return the agent and the grid, of which the second argument of ``sweep`` may be either."""
    if any(hasattr(type(x), "shape") and not callable(x) for x in (second, grid)):
        raise UserError(
            "grid: got a table; expected a dict from each key to its values, of which the sweep runs every "
            "combination. To run only the rows of a pandas frame, give your functions a parameter case, and "
            'pass grid={"case": frame.to_dict("index")}'
        )
    if callable(second) or (second and isinstance(second, str)) or _describes_mechanism(second, agent):
        if agent is not None:
            raise TypeError("sweep() got two agents; to compare several, pass grid={'agent': [...]}")
        agent = second
    elif isinstance(second, list | tuple) and second:
        raise UserError("agent: got a list; to compare several agents, pass grid={'agent': [...]}")
    elif second is not None:
        if grid is not None:
            raise TypeError("sweep() got two grids; if the first is a mechanism's dict, pass it as agent=")
        grid = second
    if grid and not hasattr(grid, "items"):
        raise UserError(f"grid: got {grid!r:.100}; expected a dict from each key to a list of values")
    return agent, grid or {}


def _describes_mechanism(second: object, agent: object) -> bool:
    """Return whether a dict gives a key of ``[mechanism]`` a single value, which no grid can do."""
    if not isinstance(second, Mapping):
        return False
    single = [key for key, x in second.items() if isinstance(x, str | type) or not isinstance(x, Iterable)]
    if "name" in single or not single or agent is not None or AGENT_KEY in second:
        return "name" in single
    return not scenario_format_keys("mechanism").isdisjoint(f"mechanism.{key}" for key in single)


def list_grid_values(grid: Mapping[str, Any]) -> dict[str, Any]:
    """Return a grid whose values can be counted, and read several times."""
    return {
        key: values
        if isinstance(values, str | Mapping) or not isinstance(values, Iterable)
        else list_values(values)
        for key, values in grid.items()
    }


def name_graphs(source: object, grid: Mapping[str, Any]) -> tuple[dict[Any, object], Mapping[str, Any]]:
    """Return the graphs, or the functions that draw them, by their names. A single source has the name None.

    Also return the grid, which has those names under the key ``graph``.
    """
    if not has_sections(source) and names_graphs(source):
        if GRAPH_KEY in grid:
            raise UserError(
                "grid['graph']: given with named graphs as the source; expected only one of the two"
            )
        source, grid = None, {GRAPH_KEY: source, **grid}
    if GRAPH_KEY not in grid:
        if source is None:
            raise UserError("source: missing; expected a graph, a function that draws one, or a scenario")
        return {None: make_graph_reusable(source)}, grid
    graphs = grid[GRAPH_KEY]
    if not isinstance(graphs, Mapping):
        raise UserError(f"grid['graph']: got a {type(graphs).__name__}; expected a dict{_HOW_TO_VARY_GRAPHS}")
    if source is not None:
        raise UserError("grid['graph']: takes the place of the source; write sweep(agent=..., grid=...)")
    for name, graph in graphs.items():
        if isinstance(graph, str | Path) and not Path(graph).is_file():
            raise UserError(f"graph {name}: there is no file {graph}; expected a graph, or the file of one")
        if name is None or graph is None or not (is_graph_object(graph) or is_graph_file(graph)):
            raise UserError(
                f"graph {name}: got {graph!r:.100}; expected a name with a graph, its file, or a function "
                "that draws one"
            )
    return {name: make_graph_reusable(x) for name, x in graphs.items()}, {**grid, GRAPH_KEY: list(graphs)}


def refuse_misplaced_functions(arguments: Mapping[str, Any]) -> None:
    """Raise ``UserError`` for a function that the sweep would not call, and say where one may stand."""
    if "metrics" in arguments and not is_function(arguments["metrics"]):
        raise UserError(
            f"metrics: got a {type(arguments['metrics']).__name__}; expected one function from a result "
            'to a dict of numbers, as in lambda result: {"largest": max(result.values.values())}'
        )
    for name in (*_PLAIN_ARGUMENTS, "overrides", "seeds", "rules", "private", "capacities"):
        value = arguments.get(name)
        if is_function(value) and name not in DRAWN_ARGUMENTS:
            raise UserError(f"{name}: got a function; {_WHERE_FUNCTIONS_GO}")
        is_data = name in (*_PLAIN_ARGUMENTS, "private", "capacities") or (
            name == "rules" and _is_own(arguments)
        )
        for key, entry in value.items() if is_data and isinstance(value, Mapping) else ():
            if inspect.isroutine(entry) or isinstance(entry, partial):
                raise UserError(f"{name}[{key!r}]: got a function; {_WHERE_FUNCTIONS_GO}")


def _is_own(arguments: Mapping[str, Any]) -> bool:
    """Return whether the agents run a user's function. A mechanism's rules may hold functions."""
    agent = arguments.get("agent")
    return callable(agent) and not isinstance(agent, type)


def describe_functions_in_rules(grid: Mapping[str, Any], scenario: SweepSource) -> Iterator[str]:
    """Yield a notice for each rule of a user's function whose values in the grid include a function."""
    if not isinstance(scenario, InlineScenario) or scenario.runs_mechanism:
        return
    for key, values in grid.items():
        is_rule = str(key).removeprefix("mechanism.").startswith("rules.")
        if is_rule and isinstance(values, list) and any(map(is_function, values)):
            text = (
                f"grid[{key!r}]: your code gets a function only as the text module:name; to vary a function, "
                "list agents, as in grid={'agent': [partial(agent, f=...), ...]}"
            )
            yield Notice("interpreted-input", text)


def read_sweep_arguments(
    source: Any,
    problem: Mapping[str, Any],
    grid: Mapping[str, Any],
    stored_agents: Sequence[str],
    warn: Callable[[str], None],
) -> SweepArguments:
    """Build the scenario that ``run`` would build, once for each agent of the grid."""
    named = NamedGrid(grid)
    if not needs_scenario_per_agent(source, problem, grid):
        return read_for_one_scenario(source, problem, named, warn)
    keeps_rules = has_own_function(source, problem)
    alternatives = {}
    for text, agent in list_agents(grid, named, stored_agents).items():
        given = read_for_one_scenario(
            source, insert_agent(problem, agent, keeps_rules=keeps_rules), named, warn
        )
        assert isinstance(given.scenario, InlineScenario)
        alternatives[text] = replace(
            given, scenario=replace(given.scenario, applied_keys=frozenset([AGENT_KEY]))
        )
    return combine_agents(alternatives)


def needs_scenario_per_agent(source: object, problem: Mapping[str, Any], grid: Mapping[str, Any]) -> bool:
    """Return whether the grid has agents that cannot simply be set in one scenario, as other values are."""
    return AGENT_KEY in grid and (
        isinstance(grid[AGENT_KEY], Mapping) or not has_own_function(source, problem)
    )


def insert_agent(problem: Mapping[str, Any], agent: object, *, keeps_rules: bool) -> dict[str, Any]:
    """Return the arguments for one agent. With ``keeps_rules``, it replaces only the scenario's function."""
    if not keeps_rules:
        return {**problem, "agent": agent}
    key = to_scenario_key(AGENT_KEY)
    name = NamedGrid({}).add_function(AGENT_KEY, agent) if callable(agent) else agent
    overrides = problem["overrides"]
    if isinstance(overrides, Mapping):
        overrides = {**overrides, key: name}
    else:
        overrides = (*_format_overrides(overrides), *_format_overrides({key: name}))
    return {"environment": None, **problem, "overrides": overrides}  # an argument makes the scenario inline


def has_own_function(source: object, problem: Mapping[str, Any]) -> bool:
    """Return whether the source names a function. The grid then replaces only that, and keeps its rules."""
    is_replaced = problem.get("agent") is not None
    return not is_replaced and ArrayArguments(source, problem["overrides"], {}).runs_users_function


def list_agents(grid: Mapping[str, Any], named: NamedGrid, stored: Sequence[str]) -> dict[Any, object]:
    """Return the grid's agents by their text, which is their name if a dict gives them one.

    Args:
        stored: the texts in the sweep that resumes. A closure or partial keeps its text from there, although
            it has got another number because a notebook still holds the one of the earlier call.
    """
    if isinstance(grid[AGENT_KEY], Mapping):
        return label_values(AGENT_KEY, grid[AGENT_KEY])
    agents = _list_axis(AGENT_KEY, grid[AGENT_KEY])
    texts = [_format_as_argument(AGENT_KEY, name) for name in named.values[AGENT_KEY]]
    unclaimed = [text for text in stored if text not in texts and text.startswith('"__main__:')]
    renamed = {}
    for text in dict.fromkeys(texts):
        alike = [x for x in unclaimed if _NAME_NUMBER.sub("", x) == _NAME_NUMBER.sub("", text)]
        if alike and text not in stored:
            renamed[text] = alike[0]
            unclaimed.remove(alike[0])
    return {renamed.get(text, text): agent for text, agent in zip(texts, agents, strict=True)}


def label_values(key: str, axis: object) -> dict[str, object]:
    """Return the values that go to functions by their texts in the table. A dict gives each value a name."""
    is_named = isinstance(axis, Mapping)
    values = _list_axis(key, list(axis.values()) if isinstance(axis, Mapping) else axis)
    names = list(axis) if isinstance(axis, Mapping) else values
    remedy = f'name the values in a dict, as in grid={{"{key}": {{"first": ..., "second": ...}}}}'
    labelled: dict[str, object] = {}
    for name, value in zip(names, values, strict=True):
        shown = label_function(name) if is_function(name) else name
        try:
            text = _format_as_argument(
                key, pack_input(shown) if isinstance(shown, tuple | list | dict) else shown
            )
        except UserError:
            raise UserError(f"grid[{key!r}]: the table cannot show {shown!r:.100}; {remedy}") from None
        earlier = labelled.setdefault(text, value)
        if earlier is not value and (is_named or callable(value) or type(earlier) is not type(value)):
            raise UserError(f"grid[{key!r}]: two values would be shown as {text}; {remedy}")
    return labelled


def combine_agents(alternatives: Mapping[str | None, SweepArguments]) -> SweepArguments:
    """Return the arguments of one sweep that selects among the scenarios of these agents."""
    first, *others = alternatives.values()
    if None in alternatives:
        return first
    scenarios: dict[Any, Any] = {key: x.scenario for key, x in alternatives.items()}
    assert isinstance(first.scenario, InlineScenario)
    return replace(
        first,
        scenario=replace(first.scenario, alternatives=scenarios),
        # Each scenario already has the settings that its own agent implies.
        settings=tuple(x for x in first.settings if all(x in other.settings for other in others)),
        has_script_code=any(x.has_script_code for x in alternatives.values()),
    )


def read_for_one_scenario(
    source: Any,
    arguments: Mapping[str, Any],
    named: NamedGrid,
    warn: Callable[[str], None],
    seed: int | None = None,
) -> SweepArguments:
    """Build the scenario of one graph and one agent, to which the values of ``named`` will be applied.

    Args:
        seed: that of a run which sets no further value, and so need not resolve the scenario again.
    """
    problem = {name: x for name, x in arguments.items() if x is not None or name in DRAWN_ARGUMENTS}
    overrides = problem.pop("overrides", ())
    known = [*from_python.PROBLEM_ARGUMENTS, "seeds", "grid", "metrics"]
    refuse_unknown_keywords("sweep", problem, known)
    if is_local_function(problem.get("expected")):
        # `run` would compute its answer once, but the grid and the seeds may change the inputs.
        problem["expected"] = named.add_function("mechanism.expected", problem["expected"])
    varies_links = any(str(key).partition(".")[0] == "links" for key in named.values)
    if varies_links and is_graph_object(source) and problem.get("links") is None:
        problem["links"] = {}  # so that agents which cannot have any are refused with the reason
    if "utilities" in problem:
        problem["utilities"], overrides = apply_table_overrides(problem["utilities"], overrides)
    given = ArrayArguments(source, overrides, problem, named.values).with_references()
    if seed is not None:
        given = replace(given, problem={**given.problem, "seed": seed})
    settings = _format_overrides(given.overrides)
    grid = {key: _list_axis(key, values) for key, values in given.grid.items()}
    literal_texts = _list_literal_texts(given.overrides, grid)
    scenario = _make_scenario_for_grid(given, quote_literal_texts(settings, literal_texts), warn)
    has_script_code = bool(named.script_code)
    if isinstance(scenario, InlineScenario):
        folders = tuple(dict.fromkeys([*scenario.code_folders, *named.code_folders]))
        scenario = replace(scenario, code_folders=folders)
        has_script_code = has_script_code or '"__main__:' in scenario.text
    axes = [_format_axis(key, values) for key, values in grid.items()]
    return SweepArguments(scenario, settings, literal_texts, axes, has_script_code, named.script_code)


def _list_literal_texts(overrides: Overrides, grid: Mapping[str, Sequence[object]]) -> frozenset[str]:
    """Return ``key=value`` for the strings among the values, as far as they are written without quotes."""
    pairs = [(key, value) for key, values in grid.items() for value in values]
    if isinstance(overrides, Mapping):
        pairs += overrides.items()
    return frozenset(
        f"{key}={x}" for key, x in pairs if isinstance(x, str) and _format_as_argument(key, x) == x
    )


def _format_overrides(overrides: Overrides) -> tuple[str, ...]:
    if isinstance(overrides, Mapping):
        return tuple(f"{key}={_format_as_argument(key, value)}" for key, value in overrides.items())
    return (overrides,) if isinstance(overrides, str) else tuple(overrides)


def _make_scenario_for_grid(
    given: ArrayArguments, settings: Sequence[str], warn: Callable[[str], None]
) -> SweepSource:
    """Return the base scenario, even if it is valid only with the grid's entries of ``environment``."""
    examples: dict[str, Any] = {}
    for key, values in given.grid.items():
        first = values[0] if isinstance(values, list) and values else None
        if key == "environment" and isinstance(first, Mapping):
            examples = {**first, **examples}
        elif entry := re.fullmatch(r"environment\.(\w+)", str(key)):
            examples[entry[1]] = first
    try:
        return _make_base_scenario(given, settings, warn)
    except ScenarioError:
        if not examples:
            raise
    problem = {**given.problem, "environment": {**(given.problem.get("environment") or {}), **examples}}
    scenario = _make_base_scenario(replace(given, problem=problem), settings, warn)
    assert isinstance(scenario, InlineScenario)
    # Without the examples, the sweep can go on with another first value.
    sections = json.loads(scenario.text)
    sections["environment"] = {key: x for key, x in sections["environment"].items() if key not in examples}
    return replace(scenario, text=json.dumps(sections))


def _make_base_scenario(
    given: ArrayArguments, settings: Sequence[str], warn: Callable[[str], None]
) -> SweepSource:
    """Return the scenario to which the grid's values are applied."""
    if is_graph_file(given.source):
        return _inline_graph_file(given, settings, warn)
    directions = given.grid.get("topology.directed")
    keeps_edges = is_graph_object(given.source) and "topology.edges" not in given.grid
    if keeps_edges and isinstance(directions, list) and any(directions):
        # Listed edges can lose their direction later, but cannot gain one.
        given, settings = _add_overrides(given, settings, {"topology.directed": True})
    return _make_picklable_source(given, settings, warn)


def _add_overrides(
    given: ArrayArguments, settings: Sequence[str], added: Mapping[str, object]
) -> tuple[ArrayArguments, Sequence[str]]:
    """Add overrides both to the arguments and to ``settings``, which has them as text."""
    settings = (*settings, *_format_overrides(added))
    overrides: Overrides = {**given.overrides, **added} if isinstance(given.overrides, Mapping) else settings
    return replace(given, overrides=overrides), settings


def _make_picklable_source(
    given: ArrayArguments, settings: Sequence[str], warn: Callable[[str], None]
) -> SweepSource:
    """Return the scenario in a form that can be sent to worker processes: a path, a name or JSON text.
    Random inputs are not drawn here, so that each seed gets different ones.
    """
    source = given.source
    arrays = list_files([given.overrides, given.grid])
    if isinstance(source, str | Path):
        if not (given.problem or arrays or is_graph_file(source)):
            return str(source)
        source = locate_scenario(source)
    overrides = given.overrides if arrays else settings  # as text, a reference does not lead to its array
    with postpone_expected_answer():
        loaded = from_python.scenario_from_arguments(
            source, overrides=overrides, _are_packed=True, **given.problem
        )
    for note in loaded.notes:
        skip_ignored(loaded, warn)(note)
    folders = loaded.code_folders
    text = json.dumps(from_python.explicit_settings(loaded.spec))
    arrays = {**loaded.array_files, **arrays}
    resolved = loaded if "seed" in given.problem and _is_ready_for_run(loaded) else None
    return InlineScenario(
        loaded.path, text, folders, arrays, runs_mechanism=not given.runs_users_function, resolved=resolved
    )


def _is_ready_for_run(loaded: LoadedScenario) -> bool:
    """Return whether a scenario has nothing that a sweep's run must lack: the notices of its arguments,
    which a row stores apart, ``[notices]``, or a function ``expected`` that its text does not name.
    """
    keeps_function = loaded._expected is not None and loaded._expected.takes_graph
    return not (loaded.notes or "notices" in loaded.spec.model_fields_set or keeps_function)


def _inline_graph_file(
    given: ArrayArguments, settings: Sequence[str], warn: Callable[[str], None]
) -> SweepSource:
    """Return the scenario for a graph file. It names the file if the overrides or the grid say how to read
    it, and otherwise lists the edges.
    """
    examples = {}
    for key, values in given.grid.items():
        if is_file_key(key) and isinstance(values, list) and values:
            # Listed edges can lose their direction later, but cannot gain one.
            examples[key] = any(values) if key == "topology.directed" else values[0]
    given, settings = _add_overrides(given, settings, examples)
    scenario = _make_picklable_source(given, settings, warn)
    assert isinstance(scenario, InlineScenario)
    if set(filter(is_file_key, map(key_of, settings))) <= {"topology.directed"}:
        return scenario
    sections = json.loads(scenario.text) | {"topology": {"file": str(given.source)}}
    return replace(scenario, text=json.dumps(sections))


def _format_as_argument(key: str, value: object) -> str:
    """Format a parameter value as it would be typed on the command line, so that ``vicinal sweep`` can resume
    a sweep that was started from Python.
    """
    if isinstance(value, str) and value.replace("-", "_").isidentifier() and parse_toml_value(value) == value:
        return value
    try:
        return format_value(tag_none(to_builtin_types(value)))
    except TypeError:
        advice = _HOW_TO_VARY_GRAPHS if key.startswith(("topology", "graph")) else ""
        raise UserError(
            f"{key}: a sweep cannot store {value!r:.100}; expected numbers, text, lists or dicts{advice}"
        ) from None


def _list_axis(key: str, values: object) -> list[object]:
    if isinstance(values, str | Mapping) or not isinstance(values, Iterable):
        raise UserError(f"grid[{key!r}]: got {values!r}; expected a list of values")
    if not (listed := list(values)):
        raise UserError(f"grid[{key!r}]: is empty; expected at least one value")
    return listed


def _format_axis(key: str, values: Sequence[object]) -> str:
    return f"{key}={','.join(_format_as_argument(key, value) for value in values)}"
