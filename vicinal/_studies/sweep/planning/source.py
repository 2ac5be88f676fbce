"""The scenario of a sweep: a file, a stored run, or a scenario that was built in Python."""

import json
import multiprocessing
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._base.garbage import collect_garbage_rarely
from vicinal._base.input_snapshot import compute_once
from vicinal._results.record.run_files.code_consent import confirm_stored_code
from vicinal._results.record.run_files.run_folder import is_run_directory, resolve_newest_run
from vicinal._results.record.run_files.stored_code import verify_archived_files
from vicinal.errors import UserError
from vicinal.interface import plugins
from vicinal.node._arrays.references import bind_references
from vicinal.topologies import load_scenario
from vicinal.topologies._sections.overrides import apply_overrides
from vicinal.topologies.scenario import resolve_scenario

if TYPE_CHECKING:
    from vicinal.node._arrays.array_file import ArrayFile
    from vicinal.node._user_code.script_copy import ScriptCopy
    from vicinal.topologies import LoadedScenario


@dataclass(frozen=True, slots=True)
class InlineScenario:
    """A scenario held in memory as JSON text. Files that it refers to are looked up in the folder of
    ``path``.

    Attributes:
        runs_mechanism: whether the agents run a mechanism, and not a user's function.
        alternatives: all scenarios, if the sweep has one for each agent, by the grid's text for it.
        applied_keys: the keys of the grid whose values this scenario has already.
        metrics: the ``__main__:name`` of ``compute_own_metrics``, with the user's function bound to it.
        settings: for a drawn graph, the overrides as they were then, with quotes around literal texts.
        resolved: the scenario of the run with its seed, if reading the arguments has yielded that already.
    """

    path: Path
    text: str
    code_folders: tuple[Path, ...] = ()
    # The arrays to which the text, the overrides and the grid refer, by name.
    arrays: Mapping[str, ArrayFile] = field(default_factory=dict, compare=False, repr=False)
    runs_mechanism: bool = False
    alternatives: Mapping[str | None, InlineScenario] = field(default_factory=dict, compare=False, repr=False)
    applied_keys: frozenset[str] = frozenset()
    metrics: str | None = None
    settings: tuple[str, ...] = ()
    resolved: LoadedScenario | None = field(default=None, compare=False, repr=False)

    def select(self, agent: str | None) -> InlineScenario:
        """Return the scenario for a value of the grid's key ``agent``."""
        if agent not in self.alternatives:
            raise UserError(f"agent {agent} is no part of this sweep")
        return self.alternatives[agent]


SweepSource = str | InlineScenario
# A scenario, and the entries that the rows of its runs get.
LoadedDraw = tuple[InlineScenario, dict[str, Any]]


@dataclass(frozen=True, slots=True)
class Draw:
    """A ``DrawnProblem`` as it was when it was drawn. Equal draws of a sweep are one object.

    Attributes:
        number: its place among the sweep's draws.
        digest: that of its graph and its inputs.
        packed: the result of ``ProblemPickler.pack``, or None if it is loaded already.
        loaded: in that case, the scenario of each agent.
        own_code: a copy of the functions and classes that came with it, such as utilities.
    """

    number: int
    digest: str
    packed: bytes | None = field(repr=False)
    loaded: Mapping[str | None, LoadedDraw] = field(repr=False)
    own_code: ScriptCopy | None = None


@collect_garbage_rarely()  # as in `run`; collections would take half of the time for a large graph
def load_sweep_scenario(
    source: SweepSource, overrides: Sequence[str] = (), seed: int | None = None
) -> LoadedScenario:
    """Load a sweep's scenario, as ``load_scenario`` does."""
    if isinstance(source, InlineScenario):
        data = json.loads(source.text)
        if source.arrays:  # also first, because an override of an entry makes a reference unrecognisable
            data = bind_references(data, source.arrays)
        notices: dict[str, str] = {}
        origins = apply_overrides(data, overrides, notices=notices)
        _drop_absent_tables(data)
        _restore_environment_kind(data)
        if source.arrays:
            data = bind_references(data, source.arrays)
        return resolve_scenario(
            source.path,
            source.text,
            data,
            origins,
            seed,
            override_notices=notices.values(),
            code_folders=source.code_folders,
        )
    # A folder of runs may get a newer run during the sweep.
    located = compute_once(("sweep source", source), lambda: locate_scenario(source))
    return load_scenario(located, overrides, seed)


def _drop_absent_tables(data: dict[str, Any]) -> None:
    """Remove ``faults`` and ``links`` where the grid has None for them."""
    for section, key in ((data, "faults"), (data.get("mechanism"), "links")):
        if isinstance(section, dict) and section.get(key) is None:
            section.pop(key, None)


def _restore_environment_kind(data: dict[str, Any]) -> None:
    """Give an ``environment`` from the grid the kind that its mechanism needs, as ``run`` does."""
    environment, mechanism = data.get("environment"), data.get("mechanism")
    if not (isinstance(environment, dict) and isinstance(mechanism, dict)) or "kind" in environment:
        return
    if mechanism.get("name") in list(plugins.mechanism_names()):
        kinds = plugins.load_mechanism(mechanism["name"]).environments
        if kinds and plugins.DEFAULT_PLUGIN_NAME not in kinds:
            environment["kind"] = kinds[0]


def locate_scenario(source: str | Path) -> str | Path:
    """If ``source`` is a run directory, return the path of the scenario stored there. Otherwise return
    ``source`` unchanged.
    """
    if not is_run_directory(source):
        return source
    run = resolve_newest_run(Path(source))
    # The run directory may contain Python code, which must be verified and approved before it is executed. Do
    # that in the main process only, and not again in every worker.
    if multiprocessing.parent_process() is None and any(run.rglob("*.py")):
        verify_archived_files(run)
        confirm_stored_code(run, [])
    return run / "resolved.json"
