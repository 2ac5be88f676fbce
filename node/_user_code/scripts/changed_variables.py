"""Find the variables of the user's modules that the script has changed.

The script's text shows only which names it assigns to, and an assignment to ``self.rate`` need not change
``model.rate``. So each variable with such a name is compared with its value after an import in a new process.
That process has the program's folder, arguments and environment, unlike the one of ``fresh_import.py``.
"""

import importlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path

from vicinal.node._user_code.cached_results import list_literal_calls, repeat_calls
from vicinal.node._user_code.scripts.comparison import digest_object
from vicinal.node._user_code.scripts.sources import list_names_in_targets

# The name of an imported module, and that of one of its variables.
type ModuleVariable = tuple[str, str]


def list_changed_variables(variables: Collection[ModuleVariable]) -> list[ModuleVariable]:
    """Return the variables whose name the script assigns to, and which differ after a new import."""
    assigned = list_names_in_targets(vars(sys.modules["__main__"])) if variables else set()
    return list_unlike_import(sorted({(module, name) for module, name in variables if name in assigned}))


def list_unlike_import(suspects: list[ModuleVariable]) -> list[ModuleVariable]:
    """Return the variables to which a new import gives another value, or all if that import fails."""
    calls = [list_literal_calls(vars(sys.modules[module]).get(name)) for module, name in suspects]
    if not suspects or (imported := _digest_in_new_process(suspects, calls)) is None:
        return suspects
    live = _digest_variables(suspects, calls)
    return [x for x, here, there in zip(suspects, live, imported, strict=True) if not here or here != there]


def _digest_variables(variables: Iterable[ModuleVariable], calls: Iterable[list[str]]) -> list[str | None]:
    """Return the digest of each value, or None if it is missing or nested too deeply.

    Args:
        calls: for each variable, the result of ``list_literal_calls`` in the program.
    """
    digests: list[str | None] = []
    for (module, name), texts in zip(variables, calls, strict=True):
        scope = vars(importlib.import_module(module))
        try:
            value = [scope[name], *repeat_calls(scope[name], texts)] if name in scope else None
            digests.append(None if value is None else digest_object(value))
        except RecursionError:
            digests.append(None)
    return digests


def _digest_in_new_process(
    variables: Sequence[ModuleVariable], calls: Sequence[list[str]]
) -> list[str | None] | None:
    request = {"path": [*map(str, sys.path)], "arguments": sys.argv, "variables": variables, "calls": calls}
    optimisation = ["-O"] * sys.flags.optimize  # it changes the bytecode
    with tempfile.TemporaryDirectory() as folder:
        answer = Path(folder, "answer.json")
        command = [sys.executable, "-B", "-P", *optimisation, "-m", __name__, str(answer)]
        subprocess.run(command, input=json.dumps(request).encode(), capture_output=True, check=False)
        return json.loads(answer.read_text()) if answer.exists() else None


def _answer_request(answer: Path) -> None:
    request = json.load(sys.stdin)
    sys.path[:] = request["path"]
    sys.argv[:] = request["arguments"]
    answer.write_text(json.dumps(_digest_variables(request["variables"], request["calls"])))


if __name__ == "__main__":
    try:
        _answer_request(Path(sys.argv[1]))
    finally:
        os._exit(0)  # without the user's threads and exit handlers; a missing answer shows a failure
