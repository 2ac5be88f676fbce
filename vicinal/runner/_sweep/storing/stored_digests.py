"""Find the rules by which the digests of a stored sweep were computed, so that a later call repeats them."""

from __future__ import annotations

import contextlib
import dis
import importlib
import sys
from collections.abc import Callable, Iterator
from functools import partial
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING

from vicinal.broker._spelling import spell_option
from vicinal.interface.errors import format_name_list
from vicinal.node._notice import Notice
from vicinal.node.protocol.imports import import_object
from vicinal.runner._scripts.changed_variables import list_changed_variables
from vicinal.runner._scripts.code_digest import DigestRules
from vicinal.runner._sweep.storing.finished_cells import BY_ROW, MANIFEST_FILE, read_manifest

if TYPE_CHECKING:
    from pathlib import Path


def is_digest_of_0_15(digest: str) -> bool:
    """Return whether a row's digest, or a version, is of the first release that had such digests."""
    return digest.startswith("0.15.")


class StoredDigests:
    """The rules for the digests of a sweep that may go on in a directory.

    Attributes:
        rules: those of this version.
        rules_of_0_15: those for the rows of version 0.15, if that version began the sweep.
    """

    def __init__(self, directory: Path | None) -> None:
        manifest = directory / MANIFEST_FILE if directory else None
        stored = read_manifest(manifest) if manifest and manifest.is_file() else {}
        if stored.get("modules", {}).get("__main__") != BY_ROW:
            stored = {}
        self.rules = DigestRules(late_imports=dict(stored.get("late_imports", {})))
        began = str(stored.get("first_version", stored.get("version")))
        self.rules_of_0_15 = DigestRules(is_of_0_15=True) if is_digest_of_0_15(began) else None
        # The stored rows had the values that an import gives. Others make the digests differ.
        since = [name for name in self.rules.unimported if name in sys.modules]
        variables = [(module, name) for module in since for name in vars(sys.modules[module])]
        for module, _ in list_changed_variables(variables):
            self.rules.late_imports[module] = True
        script = vars(sys.modules["__main__"])
        homes = {_find_home(value) for value in script.values()} if since else set()
        self._uncompared = [name for name in self.rules.unimported if name in homes]

    def warn_of_uncompared_modules(self, warn: Callable[[str], None]) -> None:
        """Name the modules whose variables the script may have changed by a call."""
        if self._uncompared:
            text = (
                f"your script had not imported {format_name_list(self._uncompared)} when the sweep began; if "
                f"it has changed variables there, the reused rows are stale: choose another "
                f"{spell_option('out')}"
            )
            warn(Notice("stored-runs", text))


def import_first_modules(agent: str) -> None:
    """Import the modules that every run of the function ``module:name`` is sure to import."""
    try:
        function = import_object(agent)
    except ValueError:  # the agents play a mechanism
        return
    for name in _list_first_imports(function):
        with contextlib.suppress(Exception, SystemExit):  # a run reports the error
            importlib.import_module(name)


def _list_first_imports(agent: object) -> Iterator[str]:
    """Yield the names that a function imports before its first branch or loop. Some may be no modules."""
    while isinstance(agent, partial):
        agent = agent.func
    if not isinstance(agent, FunctionType):
        return
    package = ""
    for step in dis.get_instructions(agent):
        if step.opcode in dis.hasjrel:
            return
        if step.opname == "IMPORT_NAME":
            package = step.argval
            yield package
        elif step.opname == "IMPORT_FROM":
            yield f"{package}.{step.argval}"


def _find_home(value: object) -> str:
    """Return the name of a module, or that of the module which defines a function or class."""
    if issubclass(type(value), ModuleType):
        return str(vars(value).get("__name__"))
    return str(getattr(value, "__module__", None)) if callable(value) else ""
