"""Keep an agent that starts late or restarts from running other code than the rest of its run."""

import hashlib
from collections.abc import Mapping, Sequence
from pathlib import Path

from vicinal.node._user_code.source_files import ModuleChanged


class ImportGuard:
    """An entry of ``sys.meta_path`` that refuses edited modules, and leaves all importing to the others.

    Args:
        modules: module name -> its file, and the file's SHA-256 when the run began.
    """

    def __init__(self, modules: Mapping[str, Sequence[str]]) -> None:
        self._modules = modules

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        """Raise ``ModuleChanged`` if the module's file has another content than when the run began."""
        if name not in self._modules:
            return
        file, digest = self._modules[name]
        if Path(file).is_file() and hashlib.sha256(Path(file).read_bytes()).hexdigest() != digest:
            raise ModuleChanged(
                f"{file} changed during the run, so the agents would run different code; start the run again"
            )
