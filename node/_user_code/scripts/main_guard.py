"""Keep the workers of a process pool from running a script again that has no ``__main__`` guard.

A new worker of ``multiprocessing`` imports the main script. Without ``if __name__ == "__main__":``, it would
repeat all that the script does. So such a script is hidden while workers start.
"""

import ast
import contextlib
import re
import sys
import threading
import warnings
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

# A line that may belong to a guard. A comment does not, nor does a label such as "__main__:mix".
_GUARD_TEXT = re.compile(rb"^(?![ \t]*#).*(_main__(?!:)|parent_process|current_process)", re.MULTILINE)
_WORKER_NAMES = frozenset(("__mp_main__", "parent_process", "current_process"))
# Without it, a second thread could take the empty module for the script, and restore that one.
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


@contextlib.contextmanager
def hide_unguarded_script() -> Iterator[None]:
    """Let the workers that start in the ``with`` block skip the main script, unless it has a guard."""
    with _hiding_lock:
        main = sys.modules["__main__"]
        try:
            if is_script_unguarded():
                sys.modules["__main__"] = ModuleType("__main__")
            yield
        finally:
            sys.modules["__main__"] = main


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
