"""Write a scenario and its metadata to a new run directory, before the agents start."""

import json
import os
import sys
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from vicinal._results.record.measurements.estimate_targets import write_estimate_targets
from vicinal._results.record.run_files.directory import FORMAT, describe_build, write_json
from vicinal._results.record.run_files.stored_arrays import save_input_arrays
from vicinal.errors import UserError
from vicinal.node._user_code.modules.assigned_values import list_changed_settings
from vicinal.node._user_code.modules.bundle import digest_files
from vicinal.node.secret_values import SECRET_TAG, SecretValues, locate_secret_values
from vicinal.topologies._python_api.sources import PSEUDO_PATH

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


def write_scenario_and_metadata(
    directory: Path, loaded: LoadedScenario, run: str, settings: Mapping[str, object]
) -> None:
    """Write the scenario's original text, its fully resolved form (``resolved.json``) and the run's metadata
    (``meta.json``) to the run directory.

    Raises:
        UserError: if it cannot be written, naming the directory and the cause.
    """
    if edited := loaded._bundle.list_edited_files():
        raise UserError(f"{edited[0]} has changed since the scenario was loaded; load the scenario again")
    try:
        _write_scenario_files(directory, loaded, run, settings)
    except OSError as error:
        raise UserError(f"run directory {directory} cannot be written: {error.strerror or error}") from None


def _describe_way_to_secrets(directory: Path, loaded: LoadedScenario) -> dict[str, str]:
    """Return the entry of ``meta.json`` by which a run of a Compose project finds that project's secrets."""
    reader = loaded._bundle.full_imports.get(SecretValues.__module__)
    if reader is None and SECRET_TAG not in loaded.text:
        return {}
    file = locate_secret_values(reader or loaded.path).resolve()
    is_same_drive = file.drive == directory.resolve().drive
    return {"secrets": os.path.relpath(file, directory.resolve()) if is_same_drive else str(file)}


def _write_scenario_files(
    directory: Path, loaded: LoadedScenario, run: str, settings: Mapping[str, object]
) -> None:
    text = _add_seed(loaded.text, loaded.spec.seed) if loaded.path == PSEUDO_PATH else loaded.text
    if loaded.spec.broker.url is not None and (password := urlsplit(loaded.spec.broker.url).password):
        text = text.replace(f":{password}@", ":***@")  # Mask the password, as run directories get shared.
    # Scenario text that starts with a brace must be JSON, because TOML never starts with one.
    name = "scenario.json" if text.lstrip().startswith("{") else "scenario.toml"
    (directory / name).write_text(text, encoding="utf-8", newline="")
    write_json(directory / "resolved.json", loaded.resolved())
    save_input_arrays(loaded, directory)
    write_estimate_targets(directory, loaded)
    # Copy the user's files that the scenario needs, so that resolved.json can be run again.
    files = loaded._bundle.copied_files
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)
    modules = [sys.modules[name] for name in loaded._bundle.modules if name in sys.modules]
    assigned = list_changed_settings(modules)  # the copies lack these values
    variables = {}
    if paths := loaded._user_code_paths():
        from vicinal._results.record.run_files.stored_view import write_initial_view
        from vicinal.node._user_code.modules.setting_digests import digest_settings

        variables = digest_settings(paths)
        write_initial_view(directory, loaded, live=not (settings.get("virtual") or settings.get("lockstep")))
    write_json(
        directory / "meta.json",
        {
            "format": FORMAT,
            "run": run,
            "scenario": loaded.spec.name,
            "hash": loaded.hash,
            **({"code": digest_files(files)} if files else {}),
            **({"assigned": assigned} if assigned else {}),
            **({"variables": variables} if variables else {}),
            **({"data": loaded._data_digests} if loaded._data_digests else {}),
            **_describe_way_to_secrets(directory, loaded),
            "seed": loaded.spec.seed,
            "started": time.strftime("%Y-%m-%dT%H:%M:%S%z"),
            "settings": settings,
            **describe_build(),
        },
    )


def _add_seed(text: str, seed: int) -> str:
    """Return the JSON text of a call's scenario with its seed, which it lacks because sweeps hash it."""
    sections = json.loads(text)
    if sections.get("seed", 0) == seed:
        return text
    sections["seed"] = seed
    return json.dumps(sections, indent=2 if "\n" in text else None)
