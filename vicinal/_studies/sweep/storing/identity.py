"""What identifies a sweep, as ``sweep.json`` holds it, and how a later call differs from it."""

import hashlib
import json
import tomllib
from collections.abc import Mapping, Sequence
from importlib.metadata import version
from typing import TYPE_CHECKING, Any, NotRequired, TypedDict

from vicinal._base.spelling import spell_option
from vicinal._caller.user_code.user_state import digest_agent_variables, list_scenario_agent_code
from vicinal._functions.answer_forms import without_labels
from vicinal._studies.sweep.options import FUNCTION_KEYS, MANIFEST_FILE
from vicinal._studies.sweep.planning.source import InlineScenario
from vicinal._studies.sweep.storing.unlisted_files import fingerprint_unlisted_files
from vicinal.errors import UserError
from vicinal.interface.errors import format_name_list
from vicinal.topologies._sections.overrides import key_of

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.planning.grid import Grid
    from vicinal._studies.sweep.running.cell import SweepPlan
    from vicinal.topologies import LoadedScenario

FORMAT = 3  # of a sweep's files. Those of every format can be read.
# In ``sweep.json``, this stands for what each row has a digest of instead.
BY_ROW = "by row"
_SETTINGS = ("scenario", "overrides", "mode")
_FUNCTION_KEYS = {"mechanism", *FUNCTION_KEYS}  # the keys by which a grid can vary the function


class StaleSweep(UserError):
    """A folder holds runs that the current call would not give.

    Attributes:
        finding: what the folder holds, without advice.
    """

    def __init__(self, directory: Path, description: str, advice: str = "") -> None:
        self.finding = f"{directory}: contains a sweep {description}"
        super().__init__(f"{self.finding}; choose another {spell_option('out')}{advice}")


class SweepIdentity(TypedDict):
    """What a later call must share with a sweep to continue it. The grid and the seeds may change.

    Attributes:
        version: that of vicinal.
        modules: the hashes of the user's modules and included files.
        grid_modules: those of further modules, which only some values of the grid use.
        data: the hashes of the graphs, tables and other data files that vicinal has read.
        unlisted: the result of ``fingerprint_unlisted_files`` when the sweep first met each file.
        outputs: the names of those of them that the runs write.
        variables: the digests of each variable that the agents' code mentions, when the sweep first met it.
        variables_left: the digests of those that the runs of the latest call have changed, as a cache.
        late_imports: as in ``DigestRules``.
    """

    format: int
    version: str
    scenario: str
    overrides: list[str]
    mode: str
    modules: Mapping[str, str]
    grid_modules: Mapping[str, str]
    data: Mapping[str, str]
    unlisted: Mapping[str, str]
    variables: Mapping[str, list[str]]
    outputs: NotRequired[list[str]]
    variables_left: NotRequired[Mapping[str, list[str]]]
    late_imports: NotRequired[Mapping[str, bool]]


def identify_sweep(plan: SweepPlan, variants: Sequence[LoadedScenario]) -> SweepIdentity:
    """Return the identity of the requested sweep. ``variants`` are as in ``PreparedSweep``."""
    assert plan.inputs is not None
    loaded = variants[0]
    modules = loaded._bundle.digests
    used = {name: digest for variant in variants for name, digest in variant._bundle.digests.items()}
    sections = (json.loads if loaded.text.lstrip().startswith("{") else tomllib.loads)(loaded.text)
    identity: SweepIdentity = {
        "format": FORMAT,
        "version": version("vicinal"),
        "scenario": digest_sections(sections),
        "overrides": [x for x in plan.overrides if key_of(x).partition(".")[0] != "notices"],
        "mode": "lockstep" if plan.lockstep else "virtual",
        "modules": modules,
        "grid_modules": {name: digest for name, digest in used.items() if name not in modules},
        "data": plan.inputs.name_data_digests(loaded.path.parent),
        "unlisted": fingerprint_unlisted_files(variants, plan.inputs),
        "variables": digest_variables(variants) if plan.script_token is None else {},
    }
    if plan.script_token is not None:
        identity["modules"] = {**modules, "__main__": BY_ROW}
        identity["overrides"] = []
        if isinstance(plan.source, InlineScenario):
            identity["scenario"] = BY_ROW
    return identity


def digest_sections(sections: Mapping[str, Any]) -> str:
    """Return the hash of a parsed scenario. Its title and ``[notices]`` do not count."""
    content = {name: section for name, section in sections.items() if name not in ("title", "notices")}
    if "mechanism" in content:  # a row notes the labels
        content["mechanism"] = without_labels(content["mechanism"])
    if isinstance(topology := content.get("topology"), dict):  # a row notes the attributes, if it read any
        content["topology"] = {key: x for key, x in topology.items() if key != "attributes"}
    return hashlib.sha256(json.dumps(content, default=str).encode()).hexdigest()


def digest_variables(variants: Sequence[LoadedScenario]) -> dict[str, list[str]]:
    """Return the digests of the variables that the agents' code mentions in any variant, by label."""
    by_code = {tuple(list_scenario_agent_code(loaded)): loaded for loaded in variants}
    digests: dict[str, list[str]] = {}
    for code in sorted(by_code):
        if (variables := digest_agent_variables(by_code[code])) is not None:
            digests.update(variables.digests)
    return digests


def name_default_folder(
    plan: SweepPlan, variants: Sequence[LoadedScenario], grid: Grid, seeds: Sequence[int]
) -> str:
    """Return the name of a sweep's folder if the user gives none. The same call gets the same name.

    What the runs themselves may change, such as a variable, is no part of it.
    """
    identity = {**identify_sweep(plan, variants), "unlisted": None, "variables": None}
    content = json.dumps([identity, plan.script_token, grid, list(seeds)], sort_keys=True)
    return f"sweep-{variants[0].spec.name}-{hashlib.sha256(content.encode()).hexdigest()[:8]}"


def read_manifest(directory: Path | None) -> dict[str, Any]:
    """Return the ``sweep.json`` that any version has written in a folder, or {} if there is none."""
    if directory is None or not (path := directory / MANIFEST_FILE).is_file():
        return {}
    try:
        stored = {"format": 1, **json.loads(path.read_text("utf-8"))}
        if stored["format"] not in range(1, FORMAT + 1):
            raise UserError(f"{path}: format {stored['format']}; expected 1 to {FORMAT}: upgrade vicinal")
        if missing := {*_SETTINGS, "modules", "version"} - stored.keys():
            raise KeyError(min(missing))
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise UserError(
            f"{path}: not a sweep manifest ({error}); choose another {spell_option('out')}"
        ) from None
    return stored


def require_own_version(directory: Path) -> None:
    """Raise ``StaleSweep`` if another version of vicinal, whose results may differ, began a sweep there."""
    stored, current = read_manifest(directory), version("vicinal")
    if stored and (stored["version"], stored["format"]) != (current, FORMAT):
        raise StaleSweep(
            directory,
            f"of vicinal {stored['version']}, which version {current} cannot continue",
            f". To read its table, use `vicinal export {directory}`, `vicinal plot {directory}` or "
            f"vicinal.plot_sweep({str(directory)!r})",
        )


def list_other_settings(stored: Mapping[str, Any], current: SweepIdentity) -> list[str]:
    """Return the parts of the call in which a stored sweep differs."""
    if ("__main__" in stored["modules"]) != ("__main__" in current["modules"]):
        return ["kind: only one has drawn graphs or a script's code"]
    return [key for key in _SETTINGS if stored[key] != current.get(key)]


def list_edits(stored: Mapping[str, Any], current: SweepIdentity, grid: Grid) -> list[str]:
    """Return the code, files and variables that have changed since a stored sweep met them."""
    edits = ["modules"] if _has_other_modules(stored, current, grid) else []
    files = list_changed(stored.get("data", {}), current["data"])
    files += list_changed(stored.get("unlisted", {}), current["unlisted"])
    if files := [name for name in files if name not in stored.get("outputs", ())]:
        edits.append(f"data ({format_name_list(sorted(files))})")
    left, variables = stored.get("variables_left", {}), current["variables"]
    changed = list_changed(stored.get("variables", {}), variables)
    if changed := [label for label in changed if variables[label] != left.get(label)]:
        edits.append(f"variables ({format_name_list(changed)})")
    return edits


def list_changed(before: Mapping[str, object], now: Mapping[str, object]) -> list[str]:
    """Return the names that have a digest both before and now, but not the same."""
    return [name for name, digest in now.items() if before.get(name, digest) != digest]


def _list_all_modules(identity: Mapping[str, Any]) -> dict[str, str]:
    return {**identity.get("grid_modules", {}), **identity["modules"]}


def _has_other_modules(stored: Mapping[str, Any], current: SweepIdentity, grid: Grid) -> bool:
    if list_changed(_list_all_modules(stored), _list_all_modules(current)):
        return True
    unshared = stored["modules"].keys() ^ current["modules"].keys()
    if _FUNCTION_KEYS & {*stored.get("grid", ()), *grid}:
        # The grid may begin with another function than before, but needs the same included files.
        return not all(name.endswith(".py") for name in unshared)
    return bool(unshared)


def merge_identities(stored: Mapping[str, Any], current: SweepIdentity, grid: Grid) -> SweepIdentity:
    """Return the identity of a continued sweep. It keeps what only the rows of earlier grids depend on."""
    modules = _list_all_modules(stored) | _list_all_modules(current)
    # Unless a new value of the grid names it, a file that the stored runs did without is some output.
    has_same_grid = stored.get("grid") == {key: list(values) for key, values in grid.items()}
    return {
        **current,
        "grid_modules": {name: digest for name, digest in modules.items() if name not in current["modules"]},
        "data": {**stored.get("data", {}), **current["data"]},
        "unlisted": {**({} if has_same_grid else current["unlisted"]), **stored.get("unlisted", {})},
        "outputs": stored.get("outputs", []),
        "variables": {**current["variables"], **stored.get("variables", {})},
        "variables_left": stored.get("variables_left", {}),
    }
