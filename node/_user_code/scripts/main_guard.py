"""Decide whether and when the workers of a process pool import the main script.

A new worker of ``multiprocessing`` does so first of all. Without ``if __name__ == "__main__":``, it would
repeat all that the script does, and even with it, it could empty the script's log. So the script is hidden
while workers start. They import one that has a guard once they are ready.
"""

import ast
import contextlib
import re
import sys
import threading
import warnings
from collections.abc import Iterator
from multiprocessing import current_process, spawn
from pathlib import Path
from typing import Any

# A line that may belong to a guard. A comment does not, nor does a label such as "__main__:mix".
_GUARD_TEXT = re.compile(rb"^(?![ \t]*#).*(_main__(?!:)|parent_process|current_process)", re.MULTILINE)
_WORKER_NAMES = frozenset(("__mp_main__", "parent_process", "current_process"))
_SCRIPT_KEYS = ("init_main_from_name", "init_main_from_path")
# Without it, a second thread could take the replaced function for the real one, and restore that.
_hiding_lock = threading.Lock()


def is_script_unguarded() -> bool:
    """Return whether a new worker of ``multiprocessing`` would try to run the whole main script again."""
    main = sys.modules["__main__"]
    file = getattr(main, "__file__", None)
    module = getattr(getattr(main, "__spec__", None), "name", "")
    if file is None or module.rpartition(".")[2] == "__main__":
        return False  # workers run neither a notebook nor a package's __main__.py
    try:
        return not _has_guard(Path(file).read_bytes())
    except OSError:
        return not module  # a script on standard input, unless it is a module in an archive


def find_guarded_script() -> dict[str, str]:
    """Return the argument of ``import_script``. It is empty if workers must not import the main script."""
    if is_script_unguarded():
        return {}
    return {key: value for key, value in spawn.get_preparation_data("").items() if key in _SCRIPT_KEYS}


def import_script(script: dict[str, str]) -> None:
    """Import the caller's script in a new process, as ``multiprocessing`` would."""
    process: Any = current_process()
    process._inheriting = True  # so that the script cannot start workers of its own
    try:
        spawn.prepare(script)
    finally:
        del process._inheriting


@contextlib.contextmanager
def hide_script() -> Iterator[None]:
    """Let the workers that this thread starts in the ``with`` block skip the main script."""
    with _hiding_lock:
        describe, thread = spawn.get_preparation_data, threading.get_ident()

        def describe_without_script(name: str) -> dict[str, Any]:
            hidden = _SCRIPT_KEYS if threading.get_ident() == thread else ()
            return {key: value for key, value in describe(name).items() if key not in hidden}

        spawn.get_preparation_data = describe_without_script
        try:
            yield
        finally:
            spawn.get_preparation_data = describe


def _has_guard(source: bytes) -> bool:
    if _GUARD_TEXT.search(source) is None:
        return False
    try:
        with warnings.catch_warnings(action="ignore"):  # Python has shown these warnings already
            tree = ast.parse(source)
    except SyntaxError, ValueError:  # a compiled script, or one that is being edited
        return True
    return not _WORKER_NAMES.isdisjoint(_list_words(tree)) or _reads_own_name(tree)


def _reads_own_name(tree: ast.AST) -> bool:
    """Return whether a script reads the name of its module, other than to name a logger."""
    logger_names = set[ast.AST]()
    for node in ast.walk(tree):  # a call comes before its arguments
        match node:
            case ast.Call() if "getLogger" in _list_words(node.func):
                logger_names.update(node.args)
            case ast.Name("__name__") | ast.Constant("__name__") if node not in logger_names:
                return True
            case ast.Compare():  # such as `main.__module__ == "__main__"`
                words = set(_list_words(node))
                if "__main__" in words and words & {"__name__", "__module__"}:
                    return True
    return False


def _list_words(tree: ast.AST) -> Iterator[str]:
    """Yield the names, attributes and whole strings in a piece of code."""
    for node in ast.walk(tree):
        yield from (value for _, value in ast.iter_fields(node) if isinstance(value, str))
