"""Draw all graphs and inputs of a sweep before its first run.

The user's functions are called in this process and in a fixed order, so they may share a dict or a generator,
and no worker needs them.
"""

import hashlib
import itertools
import json
import math
import os
from collections import ChainMap
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal._base.input_snapshot import InputSnapshot, use_snapshot
from vicinal._studies.sweep.arguments import (
    SweepArguments,
    combine_agents,
    has_own_function,
    label_values,
    list_agents,
    needs_scenario_per_agent,
)
from vicinal._studies.sweep.options import AGENT_KEY
from vicinal._studies.sweep.planning.grid_functions import NamedGrid
from vicinal._studies.sweep.planning.grid_values import label_value
from vicinal._studies.sweep.planning.source import Draw, LoadedDraw
from vicinal._studies.sweep.problems.draw import DrawnProblem, ProblemPickler
from vicinal._studies.sweep.problems.problem_functions import describe_draw
from vicinal.errors import UserError
from vicinal.node._user_code.imports import import_object
from vicinal.node._user_code.script_objects import find_script_names
from vicinal.node._user_code.scripts.code_digest import digest_value
from vicinal.node._user_code.scripts.copying import copy_script_code
from vicinal.topologies._python_api.agent_argument import CONDITION_ARGUMENTS
from vicinal.topologies._python_api.function_arguments import is_function
from vicinal.topologies._python_api.sources import is_graph_file, is_graph_object
from vicinal.topologies._sections.overrides import key_of, parse_toml_value

if TYPE_CHECKING:
    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.problems.problem_functions import ProblemFunctions
    from vicinal.node._user_code.script_copy import ScriptCopy

# The text of the value of each key that goes to functions, that of the agent if it does, and the seed.
_Place = tuple[tuple[str, ...], str | None, int]
_MAX_HASHED_BYTES = 64 * 2**20  # as for ``include``; larger files are compared by size and time


class DrawnSweep:
    """The draws of a sweep. Creating it draws and loads the first, so that most mistakes show at once.

    Attributes:
        values: key that goes to functions -> the text of each value -> that value.
        arguments: those of the first draw, which stands for the sweep where one scenario is needed.
        shared: the arguments that hold code or settings, apart from the agents, as at the first draw.
        agents: as in ``DrawnProblem``.
        has_users_code: whether one of the functions is the user's.
        names: the variables and attributes that the user's code in the draws mentions.
        uncopyable: the error for a drawn function that cannot reach other processes, if there is one.
    """

    def __init__(
        self,
        functions: ProblemFunctions,
        problem: Mapping[str, Any],
        grid: Mapping[str, Any],
        seeds: Sequence[int],
        stored_agents: Sequence[str],
    ) -> None:
        functions.check_keys()
        self.has_users_code = functions.have_users_code
        self._functions = functions
        self.values = {key: label_values(key, grid[key]) for key in functions.keys}
        self._grid = {key: values for key, values in grid.items() if key not in self.values}
        self.agents: Mapping[str | None, object] = {None: problem["agent"]}
        self._keeps_rules = False
        if needs_scenario_per_agent(functions.source, problem, grid):
            self.agents = list_agents(grid, NamedGrid(self._grid), stored_agents)
            self._keeps_rules = has_own_function(functions.source, problem)
        # The agents that get a draw each, by their text. None stands for all.
        self._asked: Mapping[str | None, object] = {None: None}
        if functions.by_agent:
            self._asked = list_agents(grid, NamedGrid(self._grid), ()) if None in self.agents else self.agents
        self._problem = problem
        self._draws: dict[_Place, Draw] = {}
        self._by_content: dict[object, Draw] = {}
        self.names: set[str] = set()
        self.uncopyable: UserError | None = None

        self._remaining = self._call_functions(seeds)
        openers = list(itertools.islice(self._remaining, len(self._asked)))
        _, _, drawn = openers[0]
        fixed = {name: value for name, value in problem.items() if drawn.get(name, value) is value}
        self.shared = {x: value for x, value in fixed.items() if x != "agent" and _is_shared(x, value)}
        self.shared["overrides"] = _read_overrides(problem["overrides"])
        with use_snapshot(InputSnapshot()) as files:
            opened = [{agent: one.load(agent) for agent in one.agents} for _, one, _ in openers]
        by_agent = opened[0] if None in self.agents else dict(ChainMap(*reversed(opened)))
        self.arguments: SweepArguments = combine_agents({agent: x for agent, (x, _) in by_agent.items()})
        loaded = {agent: x for agent, (_, x) in by_agent.items()}
        # A name lasts only as long as its object. The sweep's own copy of the code covers these.
        self._kept: list[object] = [openers]
        pickler = ProblemPickler()
        pickler.pack((fixed, self.agents, self._grid))
        texts = [*self.arguments.axes, *self.arguments.settings, *(x.text for x, _ in loaded.values())]
        self._shared_names = pickler.code.keys() & find_script_names(texts)
        for (place, one, _), scenarios in zip(openers, opened, strict=True):
            self._draws[place] = self._keep(one, {agent: x for agent, (_, x) in scenarios.items()}, files)

    @property
    def draws_per_seed(self) -> int:
        """The number of draws for each seed, counting equal ones."""
        return len(self._asked) * math.prod(map(len, self.values.values()))

    def draw_all(self) -> Iterator[Draw]:
        """Yield the first draw, and then make and yield each of the others."""
        yield from [*self._draws.values()]
        for place, problem, _ in self._remaining:
            self._draws[place] = self._keep(problem, {}, InputSnapshot())
            yield self._draws[place]

    def attach(self, cell: SweepCell) -> SweepCell:
        """Return a cell with its draw."""
        texts = dict(cell.values)
        agent = None if None in self._asked else texts[AGENT_KEY]
        return replace(cell, draw=self._draws[tuple(texts[key] for key in self.values), agent, cell.seed])

    def describe(self, cell: SweepCell) -> str:
        """Return the text of ``describe_draw`` for a cell."""
        return self._describe(dict(cell.values), cell.seed)

    @property
    def metrics(self) -> object:
        """The user's function ``metrics``, or None."""
        return self._problem.get("metrics")

    @property
    def ignores_seeds(self) -> bool:
        """Whether all seeds have given the same graphs and inputs."""
        distinct = {(texts, agent, draw.number) for (texts, agent, _), draw in self._draws.items()}
        return len(distinct) == len({(texts, agent) for texts, agent, _ in self._draws})

    def _describe(self, texts: Mapping[str, str], seed: int) -> str:
        return describe_draw({key: label_value(texts[key]).strip('"') for key in self.values}, seed)

    def _call_functions(self, seeds: Sequence[int]) -> Iterator[tuple[_Place, DrawnProblem, dict[str, Any]]]:
        graph_keys = self._functions.graph_keys
        applied_keys = frozenset(self.values if None in self.agents else [*self.values, AGENT_KEY])
        for seed in seeds:
            graph_texts = graph = None
            for texts in itertools.product(*self.values.values()):
                by_key = dict(zip(self.values, texts, strict=True))
                values = {key: self.values[key][text] for key, text in by_key.items()}
                label = self._describe(by_key, seed)
                if texts[: len(graph_keys)] != graph_texts:
                    graph = self._functions.draw_graph({key: values[key] for key in graph_keys}, seed, label)
                    graph_texts = texts[: len(graph_keys)]
                own_graph, inputs = self._functions.draw_inputs(
                    graph, values, seed, label, self._asked.values()
                )
                for agent, drawn in zip(self._asked, inputs, strict=True):
                    agents = {agent: self.agents[agent]} if agent in self.agents else self.agents
                    problem = {**self._problem, **drawn}
                    one = DrawnProblem(
                        label, own_graph, problem, agents, self._grid, applied_keys, self._keeps_rules
                    )
                    yield (texts, agent, seed), one, drawn

    def _keep(self, drawn: DrawnProblem, loaded: dict[str | None, LoadedDraw], files: InputSnapshot) -> Draw:
        """Return a draw that later calls of the user's functions cannot change.

        Args:
            loaded, files: its scenarios, if they are loaded already, and the files that those have read.
        """
        own = {x: value for x, value in drawn.problem.items() if x not in (*self.shared, "agent")}
        source = drawn.graph
        is_scenario = not (is_graph_object(source) or is_graph_file(source))
        if is_scenario:  # only its content tells what it names
            loaded = loaded or self._load(drawn, files)
            source = json.loads(next(iter(loaded.values()))[0].text) | {"notices": None}
        digest = digest_value((source, sorted(own.items()), _list_settings(drawn.problem)))
        self.names |= digest.names
        if is_function(expected := own.get("expected")) and not isinstance(expected, partial):
            self._kept.append(expected)  # so that each has its own name, which is part of the column `hash`
        # A function may set a variable or write a file for each draw.
        variables = digest.hash_current_values()
        named_files = _fingerprint_named_files(digest.texts)
        content = object() if variables is None else (digest.text, variables, *drawn.agents, *named_files)
        if content in self._by_content:
            return self._by_content[content]
        pickler = ProblemPickler()
        packed = None
        if not (loaded or named_files or variables is None) and _survives_pickling(drawn.graph):
            packed = pickler.pack(drawn)
        names = set(pickler.code)
        if packed is None:
            loaded = loaded or self._load(drawn, files)
            names = find_script_names(scenario.text for scenario, _ in loaded.values())
            names.update(scenario.metrics for scenario, _ in loaded.values() if scenario.metrics)
        # Other draws are loaded here only if they come first, and a digest must not depend on that.
        data = sorted(files.data_digests.values()) if is_scenario or named_files else []
        parts = [digest.text, sorted(digest.reached.items()), data]
        text = hashlib.sha256(json.dumps(parts).encode()).hexdigest()[:16]
        draw = Draw(len(self._by_content), text, packed, loaded, self._copy_own_code(names))
        self._by_content[content] = draw
        return draw

    def _load(self, drawn: DrawnProblem, files: InputSnapshot) -> dict[str | None, LoadedDraw]:
        with use_snapshot(files):
            return {agent: drawn.load(agent)[1] for agent in drawn.agents}

    def _copy_own_code(self, names: set[str]) -> ScriptCopy | None:
        """Copy the code of these names, as far as the sweep's own copy lacks it."""
        try:
            return copy_script_code(sorted(names - self._shared_names))
        except UserError as error:  # one job can do with the originals
            self.uncopyable = self.uncopyable or error
            self._kept += map(import_object, names)
            return None


def _is_shared(argument: str, value: object) -> bool:
    """Return whether a fixed argument holds code or settings, and not the inputs of the agents."""
    return is_function(value) or argument in ("overrides", *CONDITION_ARGUMENTS)


def _list_settings(problem: Mapping[str, Any]) -> list[object]:
    """Return the overrides and the lists of conditions, which a function may change for each draw."""
    return [_read_overrides(problem["overrides"]), *map(problem.get, CONDITION_ARGUMENTS)]


def _read_overrides(overrides: Any) -> list[tuple[str, object]]:
    """Return the keys and values of overrides, apart from those of ``[notices]``."""
    if not isinstance(overrides, Mapping):
        texts = [overrides] if isinstance(overrides, str) else overrides
        pairs = [(key_of(text), parse_toml_value(text.partition("=")[2])) for text in texts]
    else:
        pairs = [(key_of(key), value) for key, value in overrides.items()]
    return [(key, value) for key, value in pairs if key.partition(".")[0] != "notices"]


def _fingerprint_named_files(texts: set[str]) -> list[object]:
    """Return a value that changes with the content, for each file that one of these texts names."""
    fingerprints: list[object] = []
    for path in sorted(filter(os.path.isfile, map(os.path.expanduser, texts))):
        status = os.stat(path)
        if status.st_size > _MAX_HASHED_BYTES or not os.access(path, os.R_OK):
            fingerprints.append((status.st_size, status.st_mtime_ns))
        else:
            fingerprints.append(hashlib.sha256(Path(path).read_bytes()).digest())
    return fingerprints


def _survives_pickling(source: object) -> bool:
    """Return whether a source is a graph that another process would read in the same order."""
    if isinstance(source, nx.Graph):
        return not nx.is_frozen(source)  # a subgraph's view iterates over a set
    return is_graph_object(source) and not isinstance(source, Mapping | set | frozenset)
