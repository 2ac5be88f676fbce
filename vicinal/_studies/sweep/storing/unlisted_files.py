"""Detect edits to files that the user's code may read, although ``include`` does not list them."""

import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._caller.scripts.code_digest import fingerprint_file
from vicinal._studies.sweep.options import CELLS_FILE, MANIFEST_FILE, RESULT_FILE
from vicinal.topologies._files.snapshot import name_in_folder
from vicinal.topologies._user_code.bundle import find_named_files

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario
from vicinal.topologies._files.snapshot import InputSnapshot

_QUOTED_FILE_NAME = re.compile(r'"([^"]{1,250}\.[A-Za-z]\w{0,9})"')
# Any other `walk` is more likely a random walk on the graph.
_LISTING_CALL = re.compile(rb"\b([ir]?glob|iterdir|listdir|scandir|os\.walk)\(|\.walk\(\)|os import .*\bwalk")
_SECTIONS_FOR_USER_CODE = {"environment", "mechanism", "utilities", "learning"}


def fingerprint_unlisted_files(variants: Sequence[LoadedScenario], inputs: InputSnapshot) -> dict[str, str]:
    """Return, by name, a text that changes with each file which is mentioned but is not among ``inputs``.

    A sweep's own files do not count.
    """
    known = {*inputs.contents, *inputs.data_digests, *inputs.watched_digests}
    mentioned = {path for loaded in variants for path in list_mentioned_paths(loaded)}
    # The hidden files of an included folder are not among the inputs either.
    mentioned |= {path.absolute() for loaded in variants for path in loaded._bundle.paths.values()}
    mentioned |= _find_further_files(variants, known | mentioned)
    return {
        name_in_folder(path, variants[0].path.parent): fingerprint_file(path)
        for path in sorted(mentioned - known)
        if path.name not in (MANIFEST_FILE, CELLS_FILE, RESULT_FILE)
        and os.path.isfile(path)
        and os.access(path, os.R_OK)
    }


def _find_further_files(variants: Sequence[LoadedScenario], known: set[Path]) -> set[Path]:
    """Return the other files that the modules name by any path, from their own or the working folder."""
    by_module = {file: texts for loaded in variants for file, texts in loaded._bundle.possible_paths.items()}
    by_target: dict[str, Path] = {}
    for module, texts in sorted(by_module.items()):
        expanded = [os.path.expanduser(text) for text in texts]
        for base in (module.parent, Path.cwd()):
            for file in find_named_files(base, expanded):
                by_target.setdefault(os.path.realpath(file), file)
    return {by_target[target] for target in by_target.keys() - map(os.path.realpath, known)}


def may_list_folders(loaded: LoadedScenario) -> bool:
    """Return whether the user's modules have a call that would find a new file without knowing its name."""
    files = loaded._bundle.contents
    return any(_LISTING_CALL.search(code) for name, code in files.items() if name.endswith(".py"))


def list_mentioned_paths(loaded: LoadedScenario) -> Iterator[Path]:
    """Yield the paths that occur in the user's code, or in the settings that it receives."""
    if not loaded.own_modules:
        return
    yield from loaded._bundle.mentioned.values()
    settings = loaded.spec.model_dump_json(include=_SECTIONS_FOR_USER_CODE, warnings=False)
    for name in set(_QUOTED_FILE_NAME.findall(settings)):
        yield loaded.path.parent.absolute() / name
        yield Path(name).absolute()
