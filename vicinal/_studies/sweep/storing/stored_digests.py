"""Find the rules by which the digests of a stored sweep were computed, so that a later call repeats them."""

import sys
from typing import TYPE_CHECKING

from vicinal._caller.scripts.changed_variables import list_changed_variables
from vicinal._caller.scripts.code_digest import DigestRules
from vicinal._studies.sweep.storing.identity import BY_ROW, read_manifest

if TYPE_CHECKING:
    from pathlib import Path


class StoredDigests:
    """The ``rules`` for the digests of a sweep that may go on in a directory."""

    def __init__(self, directory: Path | None) -> None:
        stored = read_manifest(directory)
        if stored.get("modules", {}).get("__main__") != BY_ROW:
            stored = {}
        self.rules = DigestRules(late_imports=dict(stored.get("late_imports", {})))
        # The stored rows had the values that an import gives. Others make the digests differ.
        since = [name for name in self.rules.unimported if name in sys.modules]
        variables = [(module, name) for module in since for name in vars(sys.modules[module])]
        for module, _ in list_changed_variables(variables):
            self.rules.late_imports[module] = True
