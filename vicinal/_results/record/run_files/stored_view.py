"""Write and read ``view.json``, which holds a run's labels, targets and check results. With it, figures and
the web page can display the run without importing the user's code. A run of version 0.1 has no such file,
and is displayed from ``result.json``.
"""

import json
from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass, field, fields
from typing import TYPE_CHECKING, Any

import numpy as np
from pydantic import ConfigDict, create_model

from vicinal._results.record.run_files.files import write_file_atomically
from vicinal.interface import plugins
from vicinal.interface.checks import Check
from vicinal.interface.environment import Environment
from vicinal.interface.legend import Legend, Link, Quantity
from vicinal.interface.mechanism import Mechanism
from vicinal.interface.outcome import Column, OutcomeSpec
from vicinal.topologies._files.array_files import names_users_function
from vicinal.topologies._graphs.listed_nodes import note_listed_nodes
from vicinal.topologies._loading.graph_building import build_any_graph
from vicinal.topologies._loading.loaded_scenario import LoadedScenario
from vicinal.topologies._loading.stored_scenarios import read_hashed_sections
from vicinal.topologies.model import Scenario

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.judge.result import Result
    from vicinal.interface._run_data.chart import PeriodChart
    from vicinal.interface._run_data.record import Record
    from vicinal.interface.game import Game

VIEW_FILE = "view.json"
FORMAT = 1
# For runs with more agents than this, the live web page omits the values that the agents should converge to.
_MAX_TARGET_AGENTS = 2000


def initial_view(loaded: LoadedScenario) -> dict[str, object]:
    """Return the entries of ``view.json`` that are known before the run starts, such as rules and labels."""
    mechanism = loaded.family
    rules = loaded.rules
    base = loaded.spec.mechanism.name
    if ":" in base:
        base = plugins.find_registered_base(mechanism) or ""
    view = {
        "format": FORMAT,
        "rules": rules,
        "private": loaded.private,
        "legend": loaded.environment.legend(loaded.game()),
        "name": mechanism.name,
        "base": base,
        "says": mechanism.says,
        "agreed": mechanism.agreed,
        "stop_text": getattr(mechanism, "stop_text", "converged"),
        "silent": mechanism.may_skip_measurements(rules),
        "outcome": mechanism.outcome,
    }
    return dict(json.loads(json.dumps(view, default=_encode)))


def view_from_result(result: Mapping[str, Any]) -> dict[str, object]:
    """Return a view of a run of version 0.1, which stored none, from its ``result.json`` alone.

    Each of the mechanism's numbers by agent becomes a quantity, with ``optimal_NAME`` as its target.
    """
    agents = result["component_size"].keys()
    by_agent = {
        name: {i: np.atleast_1d(value).tolist() for i, value in values.items()}
        for name, values in result.items()
        if name not in ("component_size", "left", "died", "joined") and _has_numbers_of(agents, values)
    }
    view = {
        "format": FORMAT,
        "rules": {"mechanism": result["mechanism"]},
        "private": {i: {} for i in agents},
        "legend": Legend(),
        "name": result["mechanism"],
        "base": "",
        "says": "",
        "agreed": [],
        "stop_text": "converged",
        "silent": True,
        "outcome": None,
        "checks": result["laws"],
        "quantities": [
            Quantity(name, name, name.capitalize(), "", values, by_agent.get(f"optimal_{name}", {}))
            for name, values in by_agent.items()
            if not name.startswith("optimal_")
        ],
        "series": {},
    }
    return dict(json.loads(json.dumps(view, default=_encode)))


def _has_numbers_of(agents: Set[str], values: object) -> bool:
    """Return whether JSON data has a number, or a list of numbers, for some of these agents."""
    if not isinstance(values, dict) or not values or not values.keys() <= agents:
        return False
    rows = (value if isinstance(value, list) else [value] for value in values.values())
    return all(isinstance(x, int | float) for row in rows for x in row)


def write_initial_view(directory: Path, loaded: LoadedScenario, *, live: bool) -> None:
    """Write ``view.json`` for a run that is about to start. If the run can be watched live, include the
    target values that the agents should converge to. An expected answer is always included, so that the
    error of a run that fails can be drawn.
    """
    view = initial_view(loaded)
    needs_target = live or loaded._expected is not None
    if needs_target and loaded.spec.record.every and len(loaded.agents) <= _MAX_TARGET_AGENTS:
        try:
            view["target"] = loaded.family.target(loaded.game())
        # Do not abort if the target values cannot be computed, because they are only for display. The run
        # itself reports errors in the user's code.
        except Exception as error:
            view["target_error"] = repr(error)
    _write(directory, view)


def write_final_view(directory: Path, loaded: LoadedScenario, result: Result, record: Record | None) -> None:
    """Write ``view.json`` for a finished run, including its check results and the quantities to plot."""
    quantities, series = result.quantities, {}
    if record is not None and len(record):
        record = loaded.family.trim_record_to_outcome(record, result.as_dict())
        largest = next((component for component in result.components if component.stranded is None), None)
        series = {q.key: q.read(record, loaded.game(), largest) for q in quantities if q.read is not None}
    final_entries = {
        "target": next((q for q in quantities[:1] if q.of == "agent" and q.targets), None),
        "checks": list(loaded.family.checks(result)),
        "quantities": quantities,
        "series": series,
        "judge_docstrings": loaded.family._list_judge_docstrings(),
    }
    _write(directory, initial_view(loaded) | final_entries)


def _write(directory: Path, view: Mapping[str, object]) -> None:
    write_file_atomically(directory / VIEW_FILE, json.dumps(view, default=_encode).encode())


def _encode(value: Any) -> object:
    if isinstance(value, np.ndarray | np.generic):
        return value.tolist()
    if hasattr(value, "__dataclass_fields__"):
        encoded = {f.name: getattr(value, f.name) for f in fields(value) if f.name != "read"}
        if isinstance(value, Quantity) and value.scale == 1.0:
            del encoded["scale"]  # the default
        return encoded
    return dict(value) if hasattr(value, "keys") else list(value)


class StoredMechanism(Mechanism):
    """A stand-in for a mechanism that returns the display data saved in ``view.json``. It cannot run agents
    or evaluate results.
    """

    def __init__(self, view: Mapping[str, Any]) -> None:
        is_registered = view["base"] in plugins.mechanism_names()
        self._base = plugins.load_mechanism(view["base"]) if is_registered else Mechanism()
        self._runs_bare_function = ("mechanisms", view["base"]) in plugins.ADAPTERS and not is_registered
        self._judge_docstrings: list[str] = view.get("judge_docstrings", [])
        self._silent = bool(view["silent"])
        self._target = Quantity(**view["target"]) if view.get("target") else None
        self._checks = [Check(**check) for check in view["checks"]] if "checks" in view else None
        self._quantities = [
            Quantity(
                **q, read=_StoredSeries(view["series"][q["key"]]) if q["key"] in view["series"] else None
            )
            for q in view.get("quantities", ())
        ]
        vars(self).update({key: view[key] for key in ("name", "says", "agreed", "stop_text")})
        vars(self)["_strategy_fields"] = self._base._strategy_fields
        if outcome := view["outcome"]:
            main: dict[str, Any] = {"extra": tuple(Column(**column) for column in outcome["extra"])}
            main |= {key: outcome[key] and Column(**outcome[key]) for key in ("payment", "allocation")}
            vars(self)["outcome"] = OutcomeSpec(**main)
            # For safety, take the layout of the outcome table from the installed mechanism and not from
            # view.json. A layout names a function to call, so an untrusted file could use it to run code.
            if self._base.outcome is not None and self._checks is None:
                vars(self)["outcome"] = self._base.outcome

    def __getattr__(self, name: str) -> object:
        return getattr(object.__getattribute__(self, "_base"), name)

    @property
    def _extends_bundled(self) -> bool:
        return self._base._extends_bundled

    def _list_judge_docstrings(self) -> list[str]:
        return self._judge_docstrings or self._base._list_judge_docstrings()

    def checks(self, found: Result) -> Iterable[Check]:
        return self._base.checks(found) if self._checks is None else self._checks

    def quantities(self, found: Result) -> Iterable[Quantity]:
        return self._base.quantities(found) if self._checks is None else self._quantities

    def list_period_charts(self, game: Game, found: Result) -> list[PeriodChart]:
        return self._base.list_period_charts(game, found)

    def target(self, game: Game) -> Quantity | None:
        return self._target

    def may_skip_measurements(self, rules: Mapping[str, object]) -> bool:
        return self._silent

    def upgrade_stored_result(self, found: Mapping[str, object]) -> dict[str, object]:
        return self._base.upgrade_stored_result(found)

    def trim_record_to_outcome(self, record: Record, found: Mapping[str, object]) -> Record:
        return self._base.trim_record_to_outcome(record, found)


@dataclass(frozen=True)
class _StoredSeries:
    """The per-round values of one plotted quantity, as saved in ``view.json``. Calling this object returns
    them, so it can replace the mechanism's ``Quantity.read`` function.
    """

    series: list[Any] | None

    def __call__(self, *_: object) -> tuple[Any, Any, tuple[str, ...]] | None:
        if self.series is None:
            return None
        rounds, values, names = self.series
        shape = len(rounds), len(names)
        return np.array(rounds, dtype=int), np.array(values, dtype=float).reshape(shape), tuple(names)


class _StoredEnvironment(Environment):
    def __init__(self, kind: str, legend: Mapping[str, Any]) -> None:
        vars(self)["kind"] = kind
        links = [Link(**{**link, "ends": link["ends"] and tuple(link["ends"])}) for link in legend["links"]]
        self._legend = Legend(**{**legend, "links": links, "givers": frozenset(legend["givers"])})

    def legend(self, game: Game) -> Legend:
        return self._legend


@dataclass(frozen=True)
class StoredScenario(LoadedScenario):
    """A run's scenario, rebuilt for display without importing the code that it names."""

    _rules: dict[str, Any] = field(repr=False)
    _mechanism: Mechanism = field(repr=False)
    _environment: Environment = field(repr=False)

    @property
    def family(self) -> Mechanism:
        return self._mechanism

    @property
    def environment(self) -> Environment:
        return self._environment

    @property
    def _placeholder_mechanism(self) -> Mechanism:
        return self._mechanism

    @property
    def rules(self) -> dict[str, object]:
        return self._rules

    def resolved(self) -> dict[str, object]:
        return dict(json.loads(self.text))

    def explicit_sections(self) -> dict[str, object]:
        return read_hashed_sections(self.text)


def restore_scenario_for_display(
    path: Path, text: str, data: dict[str, Any], view: Mapping[str, Any]
) -> StoredScenario:
    """Rebuild a scenario for display from the contents of ``resolved.json`` and ``view.json``. Scenario
    sections that user code may define are not validated.
    """
    if view["format"] != FORMAT:
        raise ValueError(f"format {view['format']!r}, but this version of vicinal reads format {FORMAT}")
    if names_users_function(data["mechanism"]):
        note_listed_nodes(data["topology"])
    any_table = create_model("AnyTable", __config__=ConfigDict(extra="allow"))
    sections: dict[str, Any] = {name: (f.annotation, f) for name, f in Scenario.model_fields.items()}
    sections |= dict.fromkeys(("environment", "mechanism", "utilities"), (any_table, None))
    if (kind := data["environment"]["kind"]) in plugins.environment_kinds():
        sections["environment"] = (plugins.environment(kind).section, ...)
    scenario = Scenario.model_construct(
        **dict(create_model("StoredSections", **sections).model_validate(data))
    )
    topology: Any = scenario.topology
    runs_function = names_users_function(dict(scenario.mechanism))
    built = build_any_graph(topology, scenario.seed, path.parent, runs_function)
    stand_ins = StoredMechanism(view), _StoredEnvironment(scenario.environment.kind, view["legend"])
    return StoredScenario(scenario, path, text, built, view["private"], view["rules"], *stand_ins)
