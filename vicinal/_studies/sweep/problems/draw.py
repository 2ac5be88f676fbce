"""One graph with its inputs, in a compact form that any process can load when its runs are due."""

import contextlib
import io
import pickle
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.garbage import collect_garbage_rarely
from vicinal._base.input_snapshot import InputChanged, use_snapshot
from vicinal._studies.sweep.arguments import SweepArguments, insert_agent, read_for_one_scenario
from vicinal._studies.sweep.options import AGENT_KEY
from vicinal._studies.sweep.planning.grid import quote_literal_texts
from vicinal._studies.sweep.planning.grid_functions import NamedGrid
from vicinal._studies.sweep.planning.source import InlineScenario, LoadedDraw
from vicinal._studies.sweep.problems.graph_notices import format_row_entry
from vicinal._studies.sweep.running.worker_code import WorkerCode
from vicinal.node._user_code.importable import assign_import_path
from vicinal.node._user_code.imports import import_object
from vicinal.topologies import ScenarioError
from vicinal.topologies._loading.user_objects import is_local_function

if TYPE_CHECKING:
    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.running.cell import MetricsRow, SweepPlan

# A scenario keeps larger arrays on disk, which a pickle for each graph would not. The number is arbitrary.
_ON_DISK_ABOVE_BYTES = 2**20


@dataclass(frozen=True, slots=True)
class DrawnProblem:
    """The arguments of a sweep, with the values of its functions for one graph.

    Attributes:
        label: the text of ``describe_draw``.
        agents: the grid's agents by their text, or under None the argument ``agent``.
        grid: the keys that do not go to functions.
        applied_keys: as in ``InlineScenario``.
        keeps_rules: as for ``insert_agent``.
    """

    label: str
    graph: object
    problem: Mapping[str, Any]
    agents: Mapping[str | None, object]
    grid: Mapping[str, Any]
    applied_keys: frozenset[str]
    keeps_rules: bool = False

    @collect_garbage_rarely()
    def load(self, agent: str | None, seed: int | None = None) -> tuple[SweepArguments, LoadedDraw]:
        """Build the scenario of one agent. Raise ``ScenarioError``, naming the graph, if it is invalid.

        Args:
            seed: that of the run which is due. It gets this scenario, unless the grid changes it further.
        """
        if not self.grid.keys() <= self.applied_keys:
            seed = None
        notices: list[str] = []
        # With an argument, a scenario's file is read now.
        problem = insert_agent(
            {"environment": None, **self.problem}, self.agents[agent], keeps_rules=self.keeps_rules
        )
        metrics = assign_import_path(problem.pop("metrics")) if "metrics" in problem else None
        try:
            given = read_for_one_scenario(self.graph, problem, NamedGrid(self.grid), notices.append, seed)
        except InputChanged:
            raise
        except ScenarioError as error:
            raise ScenarioError(f"{error} (with the graph of {self.label})") from None
        assert isinstance(given.scenario, InlineScenario)
        settings = quote_literal_texts(given.settings, given.literal_texts)
        scenario = replace(given.scenario, applied_keys=self.applied_keys, metrics=metrics, settings=settings)
        return replace(given, scenario=scenario), (scenario, format_row_entry(notices))


class ProblemPickler(pickle.Pickler):
    """Pickles a script's code by its ``__main__:name``, under which a run finds a copy.

    Attributes:
        code: the objects of those names.
    """

    def __init__(self) -> None:
        self._buffer = io.BytesIO()
        super().__init__(self._buffer)
        self.code: dict[str, object] = {}
        self._array_bytes = 0

    def pack(self, value: object) -> bytes | None:
        """Return the pickle of a value, or None if it has none, or holds large arrays."""
        try:
            self.dump(value)
        except Exception:  # an object's own `__reduce__` may raise anything
            return None
        return self._buffer.getvalue()

    def reducer_override(self, part: Any) -> Any:
        """Return how to rebuild an object, or ``NotImplemented`` to leave that to ``pickle``."""
        if isinstance(part, np.ndarray):
            self._array_bytes += part.nbytes
            if self._array_bytes > _ON_DISK_ABOVE_BYTES:
                raise pickle.PicklingError("large arrays")
        is_data = not isinstance(part, type) and (isinstance(part, Iterable) or hasattr(part, "gradient"))
        if is_data or not is_local_function(part) or getattr(part, "__module__", None) == "builtins":
            return NotImplemented
        name = assign_import_path(part)
        self.code[name] = part
        return import_object, (name,)


class DrawLoader:
    """Loads the draws of one sweep in one process. It keeps the last, whose runs come one after another."""

    def __init__(self) -> None:
        self._number: int | None = None
        self._loaded: dict[str | None, LoadedDraw] = {}

    @contextlib.contextmanager
    def prepare_run(self, plan: SweepPlan, cell: SweepCell) -> Iterator[tuple[SweepPlan, MetricsRow]]:
        """Yield the plan with a cell's own scenario, and entries for its row.

        Raises:
            ScenarioError: if its graph or its inputs cannot be used.
        """
        if (draw := cell.draw) is None:
            yield plan, {}
            return
        if draw.number != self._number:
            self._loaded = dict(draw.loaded)
            self._number = draw.number
        assert isinstance(plan.source, InlineScenario)
        agent = dict(cell.values)[AGENT_KEY] if AGENT_KEY in plan.source.applied_keys else None
        with WorkerCode(draw.own_code).prepare_run():
            if agent not in self._loaded:
                assert draw.packed is not None
                with use_snapshot(plan.inputs):
                    self._loaded[agent] = pickle.loads(draw.packed).load(agent, cell.seed)[1]
            scenario, entries = self._loaded[agent]
            own_plan = replace(plan, source=scenario, overrides=scenario.settings, metrics=scenario.metrics)
            yield own_plan, entries
