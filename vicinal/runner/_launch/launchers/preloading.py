"""Choose the modules that the fork server imports once, so that the agents' processes need not each do so.

The user's own modules are never among them: each process runs those itself, so agents share none of their
state. This module imports nothing heavy, because commands use it before they load the launcher.
"""

import ast
import inspect
import sys
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from vicinal.interface.registry import protocol_path
from vicinal.node._user_code.imports import DEFAULT_PROTOCOL
from vicinal.node._user_code.source_files import is_bundled, is_users_module

# The libraries that are known to survive a fork. They seed no generator but NumPy's global one, which each
# process seeds again. Do not add PyTorch or JAX untested: they have threads and generators of their own.
_FORK_SAFE_LIBRARIES = frozenset(
    ("cloudpickle", "networkx", "numpy", "pydantic", "pytest", "scipy", "vicinal")
)


def list_modules_to_preload(
    rules: Mapping[str, Any], *, free: bool, start: str = DEFAULT_PROTOCOL, copied: Iterable[str] = ()
) -> list[str]:
    """Return what the fork server should import for a run, each as ``module`` or ``module:name``.

    Args:
        rules: the public rules.
        free: whether the run is asynchronous.
        start: the agents' entry point, as ``module:function``.
        copied: the modules that the copy of a script's code needs.
    """
    protocol = protocol_path(rules, free=free) if start == DEFAULT_PROTOCOL else start
    # For a protocol function or an async agent, a bundled protocol calls the user's function.
    agent_code = str(rules.get("function", "")) if is_bundled(protocol) else protocol
    modules = [_module_of(path) for path in (start, protocol) if is_bundled(path)]
    if _module_of(agent_code) != "__main__":  # the agents do not run a script's imports
        modules += _find_library_imports(_module_of(agent_code), set())
    for module in copied:
        package = module.partition(".")[0]
        if package in _FORK_SAFE_LIBRARIES and not is_users_module(package):
            modules.append(module)
    return list(dict.fromkeys(modules))


def _module_of(path: str) -> str:
    return path.partition(":")[0]


def _find_library_imports(module: str, visited: set[str]) -> Iterator[str]:
    """Yield what a module imports from the fork-safe libraries, itself or through the user's modules."""
    visited.add(module)
    for path in _list_leading_imports(module):
        imported = _module_of(path)
        package = imported.partition(".")[0]
        if not is_users_module(package):
            if package in _FORK_SAFE_LIBRARIES:
                yield path
        elif imported not in visited:
            yield from _find_library_imports(imported, visited)


def _list_leading_imports(module: str) -> list[str]:
    """Return the absolute imports with which an imported module begins, or none if it has no source.

    Later imports are left out, because the statements before them may configure the library.
    """
    try:
        tree = ast.parse(inspect.getsource(sys.modules[module]))
    except KeyError, OSError, TypeError, SyntaxError, RecursionError:
        return []
    has_docstring = ast.get_docstring(tree) is not None
    paths = []
    for statement in tree.body[1:] if has_docstring else tree.body:
        if isinstance(statement, ast.Import):
            paths += [alias.name for alias in statement.names]
        elif not isinstance(statement, ast.ImportFrom):
            break
        elif statement.level == 0:
            paths += [f"{statement.module}:{alias.name}" for alias in statement.names]
    return paths
