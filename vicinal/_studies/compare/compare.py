"""Run several mechanisms on one problem and tabulate their outcomes."""

import contextlib
import inspect
import logging
import math
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Never

from vicinal._base.notice import reword
from vicinal._caller.request import limits as _limits
from vicinal._caller.request.notices import is_ignored, log_notice
from vicinal._caller.request.ways import list_named_parameters, refuse_unknown_keywords
from vicinal._caller.scenario_variables import drop_unused_declarations, require_known_variables
from vicinal._results.judge.result import Result
from vicinal._results.judge.verdict_summary import summarise_verdict
from vicinal._show.data_frame import arrow_to_frame, choose_frame_library
from vicinal._show.python_progress import show_finished_runs
from vicinal._studies.compare.compare_direct import find_direct_class, is_scenario, pose_to_direct_class
from vicinal._studies.sweep.running.measurement import list_payments, measure_scenario
from vicinal.errors import RunFailed, UserError
from vicinal.interface import plugins
from vicinal.interface._lookup.hints import suggest_mechanism
from vicinal.interface.mechanism import PRIVATE_INPUTS
from vicinal.node._user_code.given_code import keeps_given_code
from vicinal.node.protocol._exceptions.agent_traceback import with_short_traceback
from vicinal.topologies import LoadedScenario, ScenarioError
from vicinal.topologies._files.array_files import names_users_function
from vicinal.topologies._python_api import from_python
from vicinal.topologies._python_api.sources import make_graph_reusable
from vicinal.topologies._sections.overrides import make_reusable, to_builtin_types

if TYPE_CHECKING:
    from vicinal._caller.request.keywords import FrameLibrary
    from vicinal.interface.environment import Environment
    from vicinal.topologies._sections.overrides import Overrides

_COLUMNS = {
    "mechanism": "string",
    **dict.fromkeys(("welfare", "payments", "gini"), "float64"),
    **dict.fromkeys(("rounds", "bytes"), "int64"),
    "passed": "bool",
    "reason": "string",
}
# Maps each mechanism's label to the scenario that the mechanism will run, or to a message that explains why
# the mechanism does not apply.
type _Problems = dict[str, LoadedScenario | str]


@with_short_traceback
@keeps_given_code
def compare(
    source: Any,
    mechanisms: Sequence[Any] | Mapping[str, Any] | None = None,
    *,
    utilities: Any = None,
    capacities: Any = None,
    environment: Mapping[str, Any] | None = None,
    private: Mapping[Any, Any] | None = None,
    variables: Mapping[str, Literal["own", "shared"]] | None = None,
    overrides: Overrides = (),
    seed: int | None = None,
    lockstep: bool = False,
    gain: bool = False,
    out: str | Path | Literal[False] | None = None,
    progress: bool | None = None,
    library: FrameLibrary | None = None,
    **unknown: Never,
) -> Any:
    """Run several mechanisms on one problem over the simulated network, and return a data frame with one row
    per mechanism.

    A graph with ``utilities`` and one capacity is offered to every environment that can share a capacity.
    Any other problem keeps its environment, and only the mechanism changes. Beside a bundled mechanism, a
    ``DirectMechanism`` gets ``private``, or else each agent's utility parameters. Its attribute ``capacity``
    or ``capacities`` is set to the problem's.

    With such a graph, private goods run with ``floor = 0`` and ``at_most = true``. ``maxmin`` and
    ``trading-post`` do not see the utilities, but their shares are valued with them. A scenario's own
    mechanism, given by name or class, keeps its settings. Any other entry starts from the defaults, also a
    dict with the same name. The welfare of a ``DirectMechanism`` comes from its own ``utility``.

    ``gini`` is the Gini index of the utilities before payments, and ``payments`` is the sum of the payments.

    Args:
        source: a scenario or a graph, as for ``run``.
        mechanisms: a name or a class, a list of names, classes or sections, or a mapping from row labels to
            them. By default all installed mechanisms, those that apply first.
        utilities, capacities, environment, private, variables, overrides, seed: as for ``run``.
        lockstep: run without a network, which is faster but counts no bytes.
        gain: add a column ``gain``, the most that ``vicinal deviate --search`` finds an agent to gain with
            a false input. It is missing if no false input could be tested.
        out: a folder in which to keep each run under its label. By default the runs are discarded.
        progress: whether to show progress; by default only in a notebook.
        library: the data frame library, as for ``Result.to_frame``.
        **unknown: any other keyword is refused with advice.
    Returns:
        The columns ``mechanism``, ``welfare``, ``payments``, ``gini``, ``rounds``, ``bytes``, ``passed`` and
            ``reason``. If a mechanism does not apply, only its name and the reason are present. If a
            function uses ``all_settled``, ``rounds`` includes its waits, and the last column is
            ``rounds_without_waits``.
    Raises:
        UserError: if a mechanism is unknown, or none accepts the problem.

    Examples:
        Equal shares lose welfare if Ann values the good much less than the others do:

        >>> import vicinal
        >>> edges = [("ann", "ben"), ("ben", "cem"), ("cem", "ann")]
        >>> values = {"ann": 1, "ben": 8, "cem": 10}
        >>> utilities = {name: {"theta": -0.5, "sigma": value} for name, value in values.items()}
        >>> mechanisms = ["summary", "maxmin"]
        >>> table = vicinal.compare(edges, mechanisms, utilities=utilities, capacities=[6], library="pandas")
        >>> [round(welfare) for welfare in table["welfare"]]
        [46, 32]
    """
    refuse_unknown_keywords("compare", unknown, list_named_parameters(compare))
    _refuse_runs_and_functions(source, mechanisms)
    chosen_library = choose_frame_library(library)
    problem_arguments = {"utilities": utilities, "capacities": capacities, "environment": environment}
    problem_arguments |= {"overrides": make_reusable(overrides), "seed": seed, "variables": variables}
    comparison = _Comparison(make_graph_reusable(source), mechanisms, problem_arguments, private)
    comparison.require_applicable_mechanism()
    comparison.require_known_variables()
    comparison.log_notices()
    rows = comparison.run(out, lockstep=lockstep, gain=gain, progress=progress)
    if mechanisms is None:
        rows.sort(key=lambda row: "passed" not in row)  # those that apply come first
    import pyarrow as pa  # the agents' image lacks it

    columns = _COLUMNS | ({"gain": "float64"} if gain else {})
    if any("rounds_without_waits" in row for row in rows):
        columns["rounds_without_waits"] = "int64"
    return arrow_to_frame(pa.Table.from_pylist(rows, pa.schema(columns)), chosen_library)


def _refuse_runs_and_functions(*arguments: Any) -> None:
    """Point a caller who wants to compare algorithms, and not mechanisms, to the functions that do so."""
    for argument in arguments:
        entries = argument.values() if isinstance(argument, dict) else argument
        for entry in entries if isinstance(argument, dict | list | tuple) else [argument]:
            if isinstance(entry, Result) or inspect.isfunction(entry) or isinstance(entry, partial):
                raise UserError(
                    f"compare: got a {'result' if isinstance(entry, Result) else 'function'}; expected a "
                    "problem and the names or classes of mechanisms. To compare runs, pass their results to "
                    'vicinal.plot, as in vicinal.plot({"first": vicinal.run(graph, first), ...})'
                )


class _Comparison:
    """One problem, posed to each mechanism.

    Args:
        source, mechanisms, private: as for ``compare``.
        problem_arguments: the other arguments of ``compare`` that describe the problem.
    """

    def __init__(self, source: Any, mechanisms: Any, problem_arguments: dict[str, Any], private: Any) -> None:
        self._source = source
        self._problem_arguments = problem_arguments
        self._entries = _label_mechanisms(mechanisms)
        self._direct_classes = {
            label: direct_class
            for label, entry in self._entries.items()
            if (direct_class := find_direct_class(entry, source))
        }
        if private is not None and not self._direct_classes:
            raise UserError("private: given without a DirectMechanism; expected utilities instead")
        self._problems: _Problems = {}
        # The scenario of which the mechanisms run copies. There is none if each gets its own environment.
        self._base: LoadedScenario | None = None
        self._has_environment_per_mechanism = False

        # A DirectMechanism cannot load a scenario that is built around a capacity, so it gets its own.
        direct_stand_apart = not is_scenario(source) and (
            problem_arguments["capacities"] is not None or private is not None
        )
        excluded = self._direct_classes if direct_stand_apart else ()
        self._pose_common_problem(excluded, named=mechanisms is not None)
        if mechanisms is None:
            self._add_scenarios_own_class()
        if direct_stand_apart or private is not None or self._base_lacks_private_inputs():
            self._pose_to_direct_classes(private)

    def _pose_common_problem(self, excluded: Container[str], *, named: bool) -> None:
        source, problem_arguments = self._source, self._problem_arguments
        common = {label: entry for label, entry in self._entries.items() if label not in excluded}
        if _shares_one_capacity(source, problem_arguments) and any(map(_reads_utilities, common.values())):
            self._has_environment_per_mechanism = True
            for label, entry in common.items():
                self._problems[label] = _build_capacity_scenario(source, entry, problem_arguments)
            self._problems |= _refuse_ignored_bounds(self._problems)
        elif common:
            self._base, self._problems = _copy_scenario_per_mechanism(
                source, common, problem_arguments, named=named
            )
            if problem_arguments["environment"] and _shares_one_capacity(
                source, problem_arguments | {"environment": None}
            ):
                _warn_of_lost_sharing_settings(self._base)

    def _add_scenarios_own_class(self) -> None:
        """Add the scenario's mechanism if it is a user's class, whose problem no installed one may solve."""
        if self._base and self._base.spec.environment.kind == PRIVATE_INPUTS:
            name = self._base.spec.mechanism.name
            self._entries[name] = name
            self._problems[name] = self._base

    def _base_lacks_private_inputs(self) -> bool:
        return self._base is not None and self._base.spec.environment.kind != PRIVATE_INPUTS

    def _pose_to_direct_classes(self, private: Any) -> None:
        problem_arguments = self._problem_arguments | {"private": private}
        for label, direct_class in self._direct_classes.items():
            posed = pose_to_direct_class(
                direct_class, self._entries[label], self._source, self._base, problem_arguments
            )
            self._problems[label] = _load_source(**posed)

    def _accepted_scenarios(self) -> dict[str, LoadedScenario]:
        return {label: loaded for label, loaded in self._problems.items() if not isinstance(loaded, str)}

    def _scenarios_with_utilities(self) -> list[LoadedScenario]:
        """Return the accepted scenarios that hold the agents' utilities."""
        accepted = list(self._accepted_scenarios().values())
        if not self._has_environment_per_mechanism:
            return accepted
        return [loaded for loaded in accepted if not loaded.environment.allocates_without_utilities]

    def require_applicable_mechanism(self) -> None:
        """Raise ``UserError`` with each mechanism's reason, unless some mechanism accepts the problem."""
        if self._scenarios_with_utilities():
            return
        lines = ["no mechanism accepts this problem:"]
        for label, entry in self._entries.items():
            if (
                not self._has_environment_per_mechanism
                or label in self._direct_classes
                or _reads_utilities(entry)
            ):
                lines.append(f"  {label}: {self._problems[label]}")
        raise UserError("\n".join(lines))

    def require_known_variables(self) -> None:
        """Raise ``UserError`` if a variable is declared that the agents of no mechanism use."""
        require_known_variables(list(self._accepted_scenarios().values()))

    def log_notices(self) -> None:
        """Log each notice once, with the mechanisms that it concerns."""
        accepted = self._accepted_scenarios()
        notes = (
            note
            for loaded in self._scenarios_with_utilities()
            for note in loaded.notes
            if not is_ignored(loaded, note)
        )
        for note in dict.fromkeys(notes):
            labels = ", ".join(label for label, loaded in accepted.items() if note in loaded.notes)
            text = note.removeprefix(f"{from_python.PSEUDO_PATH}: ")
            log_notice(reword(note, f"{labels}: {text}"))

    def run(
        self, out: str | Path | Literal[False] | None, *, lockstep: bool, gain: bool, progress: bool | None
    ) -> list[dict[str, Any]]:
        """Run the mechanisms that apply, and return a row for every mechanism."""
        accepted = self._accepted_scenarios()
        folders = {} if out is None or out is False else _choose_run_folders(out, accepted)
        rows: dict[str, dict[str, Any]] = {
            label: {"reason": reason} for label, reason in self._problems.items()
        }
        with show_finished_runs(len(accepted), progress=progress) as advance:
            for label, posed in accepted.items():
                valued = loaded = drop_unused_declarations(posed)
                if loaded.environment.allocates_without_utilities:
                    valued = self._base or self._scenarios_with_utilities()[0]
                folder = folders.get(label)
                rows[label] = _measure_row(label, loaded, valued, folder, lockstep=lockstep, gain=gain)
                advance(label)
        return [{"mechanism": label, **rows[label]} for label in self._entries]


def _warn_of_lost_sharing_settings(base: LoadedScenario) -> None:
    implied = base.environment.capacity_sharing_settings or {}
    stated = base.spec.environment.model_fields_set
    if lost := {key: value for key, value in implied.items() if key not in stated}:
        notice = "environment: replaces the settings for sharing a capacity; add %s to keep them"
        logging.getLogger("vicinal").warning(notice, lost)


def _choose_run_folders(out: str | Path, labels: Iterable[str]) -> dict[str, Path]:
    """Return a new folder inside ``out`` for each label. Raise ``UserError`` if one exists already."""
    folders = {label: Path(out) / label.replace("/", "_") for label in labels}
    for label, folder in folders.items():
        if folder.exists():
            raise UserError(f"{out}: contains a run of {label} already; choose another folder")
    return folders


def _mechanism_name(entry: object) -> str:
    name = entry.get("name") if isinstance(entry, Mapping) else entry
    return str(getattr(name, "__name__", name))


def _is_setting(value: object) -> bool:
    """Return whether a value is plain data that names no mechanism."""
    if isinstance(value, str):
        return ":" not in value and value not in plugins.mechanism_names()
    return isinstance(value, int | float | list)


def _label_mechanisms(mechanisms: Sequence[object] | Mapping[str, object] | None) -> dict[str, object]:
    if isinstance(mechanisms, Mapping):
        if "name" in mechanisms and any(map(_is_setting, mechanisms.values())):
            raise UserError(
                "mechanisms: got one mechanism's dict; expected it in a list, because the keys of a dict are "
                "the labels of the rows"
            )
        entries = {str(label): entry for label, entry in mechanisms.items()}
    else:
        if mechanisms is None:
            mechanisms = plugins.mechanism_names()
        listed = [mechanisms] if isinstance(mechanisms, str | type) else list(mechanisms)
        entries = {_mechanism_name(entry): entry for entry in listed}
        if len(entries) < len(listed):
            raise UserError("mechanisms: a name appears twice; pass a dict with a label for each variant")
    if not entries:
        raise UserError("mechanisms: empty; expected at least one, or None for all")
    for entry in entries.values():
        if names_users_function(entry):
            continue
        name = entry.get("name", "") if isinstance(entry, Mapping) else entry
        if isinstance(name, str) and ":" not in name and name not in plugins.mechanism_names():
            known = ", ".join(plugins.mechanism_names())
            raise UserError(f"mechanisms: got {name!r}; expected one of {known}{suggest_mechanism(name)}")
    return entries


def _supported_environments(entry: object) -> tuple[str, ...] | None:
    """Return the kinds of environment (problem types) that a mechanism supports. Return None if the kinds are
    unknown until the mechanism's module is loaded.
    """
    name = _mechanism_name(entry)
    return getattr(
        plugins.load_mechanism(name) if name in plugins.mechanism_names() else entry, "environments", None
    )


def _default_environment(entry: object) -> Environment:
    return plugins.environment((_supported_environments(entry) or (plugins.DEFAULT_PLUGIN_NAME,))[0])


def _reads_utilities(entry: object) -> bool:
    environment = _default_environment(entry)
    return environment.capacity_sharing_settings is not None and not environment.allocates_without_utilities


def _shares_one_capacity(source: object, problem_arguments: Mapping[str, object]) -> bool:
    if is_scenario(source) or problem_arguments["environment"] or problem_arguments["utilities"] is None:
        return False
    amounts = to_builtin_types(problem_arguments["capacities"])
    return amounts is not None and (not isinstance(amounts, list | dict) or len(amounts) == 1)


def _load_source(source: Any, **arguments: Any) -> LoadedScenario | str:
    try:
        return from_python.scenario_from_arguments(
            source, **{key: value for key, value in arguments.items() if value is not None}
        )
    except ScenarioError as error:
        return (
            str(error)
            .partition("\n")[0]
            .removeprefix(f"{getattr(source, 'path', from_python.PSEUDO_PATH)}: ")
        )


def _build_capacity_scenario(
    source: object, entry: object, problem_arguments: Mapping[str, object]
) -> LoadedScenario | str:
    """Build the scenario for one mechanism (``entry``) of a comparison in which the agents share one
    resource of limited capacity.

    If the mechanism cannot solve that problem, return a message with the reason instead.
    """
    environment = _default_environment(entry)
    if environment.capacity_sharing_settings is None:
        return f'solves another kind of problem (environment.kind = "{environment.kind}")'
    arguments = {
        **problem_arguments,
        "environment": {"kind": environment.kind, **environment.capacity_sharing_settings},
    }
    if environment.allocates_without_utilities:
        del arguments["utilities"]
    return _load_source(source, agent=entry, **arguments)


def _refuse_ignored_bounds(problems: _Problems) -> _Problems:
    """Find the mechanisms that ignore the agents' minimum or maximum allocations. Comparing them with
    mechanisms that obey these bounds would be unfair.

    A mechanism is excluded only if another one obeys those bounds. Return the reason for each exclusion, by
    mechanism label.
    """
    refused: _Problems = {}
    sections = {
        label: loaded.spec.environment for label, loaded in problems.items() if not isinstance(loaded, str)
    }
    for key in ("floors", "ceilings"):
        unbounded = [label for label, section in sections.items() if not getattr(section, key, None)]
        if len(unbounded) < len(sections):
            refused.update(dict.fromkeys(unbounded, f"does not read the agents' {key} from the table"))
    return refused


def _copy_scenario_per_mechanism(
    source: object, entries: Mapping[str, object], problem_arguments: Mapping[str, Any], *, named: bool
) -> tuple[LoadedScenario, _Problems]:
    """Load a scenario and make a copy of it for each mechanism to compare. Return the original and the
    copies. The scenario is loaded only once, so that all mechanisms get the same inputs.
    """
    arguments = {key: value for key, value in problem_arguments.items() if value is not None}
    if named and not is_scenario(source):
        arguments["agent"] = next(iter(entries.values()))
    base = from_python.scenario_from_arguments(source, **arguments)
    kind = base.spec.environment.kind
    source_of_copies = base
    if "agent" in arguments:  # the other mechanisms must not inherit the settings of the first
        stated = base.spec.model_fields_set - {"mechanism"}
        source_of_copies = replace(base, spec=base.spec.model_construct(stated, **dict(base.spec)))
    problems: _Problems = {}
    for label, entry in entries.items():
        kinds = _supported_environments(entry) or (kind,)
        is_own_class = "agent" not in arguments and entry is type(base.family)
        if is_own_class or entry == arguments.get("agent", base.spec.mechanism.name):
            problems[label] = base  # The scenario already uses this mechanism, so keep its settings.
        elif kind not in kinds:
            problems[label] = (
                f'solves another kind of problem (environment.kind = "{kinds[0]}", not "{kind}")'
            )
        else:
            loaded = problems[label] = _load_source(source_of_copies, agent=entry)
            if not isinstance(loaded, str):
                built = replace(loaded._built, labels=loaded.labels or base.labels)
                folders = (*base.code_folders, *loaded.code_folders)
                problems[label] = replace(loaded, _built=built, code_folders=folders)._with_notes(base.notes)
    return base, problems


def _measure_row(
    label: str,
    loaded: LoadedScenario,
    valued: LoadedScenario,
    out: Path | None,
    *,
    lockstep: bool,
    gain: bool,
) -> dict[str, object]:
    """Run one mechanism and return its row. If its own scenario defines no utilities, the welfare uses those
    of the scenario ``valued``.
    """

    def warn(text: str) -> None:
        if not is_ignored(loaded, text):
            log_notice(reword(text, f"{label}: {text}"))

    lockstep |= _limits.switches_to_lockstep(loaded.spec, len(loaded.agents))
    try:
        if out is None:  # a recorded run checks its own limits
            execution = _limits.ExecutionMode("lockstep" if lockstep else "virtual", recorded=False)
            _limits.require_within_limits(loaded, execution, warn)
        result, row = measure_scenario(loaded, lockstep=lockstep, gain=gain, out=out, warn=warn)
    except UserError as error:
        return {"reason": str(error).removeprefix(f"{loaded.path}: ")}
    except RunFailed as error:
        return {"passed": False, "reason": str(error)}
    welfare = result.numbers.get("welfare", row["welfare"])
    row["gini"] = None
    if loaded.family.outcome is not None:
        row["payments"] = math.fsum(list_payments(result) or ())
    if (amounts := result.numbers.get("allocation")) and valued is not loaded:
        welfare = valued.environment.welfare(valued.game(), amounts)
    if amounts and welfare is not None:
        # The Gini index needs each agent's utility for the allocation. Omit the index if this type of problem
        # cannot compute those utilities.
        with contextlib.suppress(NotImplementedError):
            row["gini"] = _gini_index(
                list(valued.environment.utilities_of_allocation(valued.game(), amounts).values())
            )
    verdict = summarise_verdict(result)
    if verdict.lacks_only_results or (verdict.state == "unchecked" and not verdict.details):
        warn(str(verdict))  # other details have had their own notices
    reason = None if row["kept"] else result.verdict
    return row | {"welfare": welfare, "rounds": result.rounds, "passed": row["kept"], "reason": reason}


def _gini_index(values: Sequence[float]) -> float | None:
    """Return the Gini index, which measures the inequality of ``values``. Return None if all values are zero,
    or if one is negative by more than a rounding error.
    """
    total = math.fsum(values)
    count = len(values)
    if not total > 0 or min(values) < -1e-9 * total:
        return None
    return math.fsum((2 * k - count + 1) * x for k, x in enumerate(sorted(values))) / (count * total)
