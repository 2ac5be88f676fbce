"""Load the scenario of a stored run, if possible without importing the user's Python files saved with it. If
they must be imported, tell the user first.
"""

import hashlib
import re
from typing import TYPE_CHECKING, Any

from vicinal._results.record.run_files import stored_view
from vicinal._results.record.run_files.code_consent import confirm_stored_code
from vicinal._results.record.run_files.directory import (
    find_other_version,
    is_written_before,
    read_json_object,
    read_meta,
)
from vicinal.errors import UserError
from vicinal.interface.errors import Invalid, ScenarioError
from vicinal.node._user_code.imports import explain_lost_code
from vicinal.node._user_code.script_objects import find_script_names
from vicinal.topologies import scenario
from vicinal.topologies._files.array_files import names_users_function
from vicinal.topologies._loading import user_classes
from vicinal.topologies._loading.stored_scenarios import replace_weighted_summary

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

# The advice of a failed import. It is wrong if the module was part of vicinal, as these packages once were.
_INSTALL_ADVICE = re.compile(
    r"(No module named '(?:vicinal|node|broker|runner|topologies)\b[^;]*); expected a module .*", re.DOTALL
)


def load_for_display(directory: Path) -> LoadedScenario:
    """Load a stored run's scenario for display. The user's saved Python code is imported only if the
    mechanism needs it and the run has neither a ``view.json`` nor a ``result.json``.

    Raises:
        UserError: if the files are damaged, or code is needed and refused.
    """
    path = directory / "resolved.json"
    view: dict[str, Any] | None
    if (directory / stored_view.VIEW_FILE).is_file():
        view = read_json_object(directory / stored_view.VIEW_FILE)
    else:
        loaded, names = _load_without_imports(path)
        if loaded is None and not (directory / "result.json").is_file():
            return load_with_code(directory)
        if loaded is not None and not names:
            return loaded
        view = None if loaded is None else stored_view.initial_view(loaded)
    try:
        if view is None:
            view = stored_view.view_from_result(read_json_object(directory / "result.json"))
        return stored_view.restore_scenario_for_display(path, *scenario.read_scenario_file(path), view)
    except (ScenarioError, Invalid, LookupError, TypeError, ValueError, AttributeError) as error:
        cause = " ".join(f"{type(error).__name__}: {error}".split())[:300]
        raise UserError(
            f"{directory}: {stored_view.VIEW_FILE} or {path.name} cannot be read ({cause})"
        ) from None


def load_with_code(directory: Path) -> LoadedScenario:
    """Load a stored run's scenario and import the user's Python files saved with it. Before the import,
    verify the files' hashes and print their names.

    Raises:
        UserError: if a file differs from the one that was run, or the code is refused.
    """
    path = directory / "resolved.json"
    loaded, names = _load_without_imports(path)
    if loaded is not None and not names:
        return loaded
    verify_archived_files(directory)
    confirm_stored_code(directory, names)
    try:
        return _load_resolved(path)
    except UserError as error:
        if version := find_other_version(directory):
            raise refuse_outdated_code(directory, version, str(error)) from None
        raise UserError(f"{error}\n`vicinal check --no-code` runs the checks that need no code") from None


def refuse_outdated_code(directory: Path, version: str, cause: str) -> UserError:
    """Return the error for a run whose code worked in the ``version`` that stored it, but does not here."""
    # Version 0.20.0 runs the code of all versions before it.
    needed = "0.20.0" if is_written_before(read_meta(directory), (0, 21)) else version
    cause = _INSTALL_ADVICE.sub(r"\1", cause)
    return UserError(
        f"{directory}: this version cannot run the code that version {version} has stored: {cause}\n"
        "The run keeps its stored verdict. `vicinal check --no-code` runs the checks that need no code; "
        f"for the others, use vicinal {needed}"
    )


def explain_unloadable_code(directory: Path) -> str | None:
    """Return why a run's scenario cannot be loaded with the code that it ran, or None.

    A scenario of the user's own agents loads without their script. The checks that need it say so one by one.
    """
    path = directory / "resolved.json"
    text = path.read_text("utf-8", "replace") if path.is_file() else ""
    lost = explain_lost_code(*sorted(find_script_names([text])))
    return lost if lost and not names_users_function(read_json_object(path).get("mechanism")) else None


def verify_archived_files(directory: Path) -> None:
    """Raise ``UserError`` if an archived file is missing or differs from its hash in ``meta.json``."""
    digests = read_meta(directory).get("code", {})
    if not isinstance(digests, dict):
        raise UserError(f"{directory / 'meta.json'}: code = {digests!r:.40}; expected hashes by file name")
    for name, digest in digests.items():
        file = directory / name
        content = file.read_bytes() if file.is_file() else None
        if content is not None and hashlib.sha256(content).hexdigest() == digest:
            continue
        if content is not None and (line_ends := _find_original_line_ends(content, digest)):
            raise UserError(
                f"{file}: only its line ends have changed, as git does on Windows; convert them back to "
                f"{line_ends}, and keep git from changing them with a line `* -text` in .gitattributes"
            )
        raise UserError(f"{file}: missing or changed; expected the file that was run, as in meta.json")


def _find_original_line_ends(content: bytes, digest: object) -> str | None:
    """Return "LF" or "CRLF" if a file has the digest with these line ends."""
    plain = content.replace(b"\r\n", b"\n")
    versions = {"LF": plain, "CRLF": plain.replace(b"\n", b"\r\n")}
    return next((name for name, text in versions.items() if hashlib.sha256(text).hexdigest() == digest), None)


def _load_resolved(path: Path) -> LoadedScenario:
    try:
        text, data = scenario.read_scenario_file(path)
        replace_weighted_summary(data)
        return scenario.resolve_scenario(path, text, data, {}, is_stored=True)
    except ScenarioError as error:
        raise UserError(str(error)) from None


def _load_without_imports(path: Path) -> tuple[LoadedScenario | None, list[str]]:
    """Load a scenario without importing user code, and return (scenario, names of the skipped imports). The
    scenario is None if it cannot be loaded without them.
    """
    with user_classes.skip_user_imports() as names:
        try:
            return _load_resolved(path), names
        except user_classes.CodeRequired, UserError, ValueError:
            if not names:
                raise
            return None, names
