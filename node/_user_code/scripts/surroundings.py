"""Find what the agents' code takes from this machine and this program: files, environment and settings.

Containers have none of those, so code that works here would fail there, or compute something else.
"""

import ast
import os
import re
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any

from vicinal._base.notice import Notice
from vicinal.errors import UserError
from vicinal.node._user_code.modules.bundle import find_named_files
from vicinal.node._user_code.scripts.comparison import find_import
from vicinal.node._user_code.scripts.sources import find_function, list_nodes, list_sources
from vicinal.node._user_code.scripts.spelling import DRAW_OWN_NUMBERS
from vicinal.node._user_code.shared_state.variables import read_cell
from vicinal.node._user_code.source_files import is_users_module

# A call of one of these opens a file, whatever it is a method of.
_OPENS_FILE = re.compile(
    r"(read|write)_(text|bytes)|(load|save|genfrom)txt|fromfile|loadmat|imread|memmap|listdir"
    r"|read_(csv|table|json|parquet|excel|pickle|feather|edgelist|weighted_edgelist|adjlist|gml|graphml)"
)
# These open a file only if they belong to a library. An agent's own `load` may be an electrical one.
_MAY_OPEN_FILE = ("open", "load", "save", "glob")
_CHANGES_SETTING = re.compile(r"seed|^set|[cC]onfig")
_NUMBER_SETTING = re.compile(r"\b(seterr|setcontext|getcontext)\b")  # the written module repeats these
# These have no setting on which a result depends.
_WITHOUT_SETTINGS = ("vicinal", "networkx", "builtins", "logging")


def check_function(function: FunctionType, included: Collection[Path]) -> Iterator[str]:
    """Raise ``UserError`` if a function needs a file or an environment variable of this machine.

    Yield a notice where that is possible but not certain.

    Args:
        included: the data files that the containers get.
    """
    code = function.__code__
    if (snippet := find_function(code, function.__globals__)) is None:
        return  # a dataclass has generated it
    scope = {name: x for name, x in function.__globals__.items() if name not in code.co_varnames}
    scope |= zip(code.co_freevars, map(read_cell, function.__closure__ or ()), strict=True)
    nodes = list(ast.walk(snippet.node))
    texts = [text for node in nodes if (text := _read_text(node, scope))]
    words = {getattr(node, key, "") for node in nodes for key in ("id", "attr")}
    name = code.co_name if snippet.is_definition else f"the lambda in line {code.co_firstlineno}"
    if "__subclasses__" in words and scope["__name__"] == "__main__":
        raise UserError(f"{name} uses __subclasses__, so what it needs cannot be found; move it to a module")
    if calls := [node for node in nodes if isinstance(node, ast.Call) and _opens_file(node, scope)]:
        named = _find_mentioned_files(texts, Path(code.co_filename).absolute().parent)
        _refuse_files(name, [_read_file_name(call, scope) for call in calls])
        _refuse_files(name, [file.name for file in named if file not in included])
        if not named:
            call = ast.unparse(calls[0])[:100]
            yield Notice(
                "unlisted-file",
                f"{name} calls {call}, but the containers get none of your files",
            )
    yield from _check_environment(name, words, texts)


def _find_mentioned_files(texts: list[str], code_folder: Path) -> list[Path]:
    return [file for folder in (Path.cwd(), code_folder) for file in find_named_files(folder, texts)]


def _refuse_files(function: str, files: Iterable[str | None]) -> None:
    if file := next(filter(None, files), None):
        raise UserError(
            f"{function} opens {file}, which the containers do not have; read it before the call, and pass "
            "the data as rules= or private="
        )


def _check_environment(function: str, words: set[str], texts: list[str]) -> Iterator[str]:
    if words & {"environ", "getenv"} and (variables := [text for text in texts if text in os.environ]):
        raise UserError(
            f"{function} reads the environment variable {variables[0]}, which the containers do not have; "
            "if everyone may read it, pass it as rules= or private="
        )
    if found := sorted(words & {"environ", "getenv", "argv", "parse_args"}):
        text = f"{function} uses {found[0]}, but containers get neither your environment nor your arguments"
        yield Notice("shared-state", text)


def _read_text(node: ast.AST, scope: Mapping[str, Any]) -> str | None:
    """Return the string or path that a literal or a variable holds."""
    value = scope.get(node.id) if isinstance(node, ast.Name) else getattr(node, "value", None)
    return str(value) if isinstance(value, str | Path) else None


def _read_file_name(call: ast.Call, scope: Mapping[str, Any]) -> str | None:
    """Return the name of the file that a call opens, unless it is computed or a device."""
    match call:
        case ast.Call(ast.Attribute(ast.Call(ast.Name("Path"), [name]))):
            pass
        case ast.Call(ast.Attribute(_, method), _) if re.search("_text|_bytes", method):
            return None
        case ast.Call(_, [name, *_]):
            pass
        case _:
            return None
    is_global_path = isinstance(name, ast.Name) and isinstance(scope.get(name.id), Path)  # it may be included
    text = None if is_global_path else _read_text(name, scope)
    return None if text is None or text.startswith("/dev/") or len(text) <= len("rb") else text


def _opens_file(call: ast.Call, scope: Mapping[str, Any]) -> bool:
    name: str = getattr(call.func, "attr", "") or getattr(call.func, "id", "")
    if name not in _MAY_OPEN_FILE:
        return bool(_OPENS_FILE.fullmatch(name))
    root = _find_root(call.func)
    if root == "open" and root not in scope:
        return True
    return isinstance(scope.get(root), Path) or _find_library(scope.get(root)) not in (None, "vicinal")


def _find_root(node: ast.AST) -> str:
    """Return the name with which an expression such as ``np.random.seed(1)`` begins."""
    while isinstance(node, ast.Attribute | ast.Subscript | ast.Call):
        node = node.func if isinstance(node, ast.Call) else node.value
    return getattr(node, "id", "")


def _find_library(value: object) -> str | None:
    """Return the package of a module, function or class that is not the user's."""
    home = (value.__name__,) if isinstance(value, ModuleType) else find_import(value)
    return None if home is None or is_users_module(home[0]) else home[0].partition(".")[0]


def describe_lost_settings(packages: Iterable[str], code: str) -> Iterator[str]:
    """Yield a notice for each statement of the script that sets up a library for the agents' code.

    Args:
        packages: those that this code imports.
        code: its text.
    """
    script = vars(sys.modules["__main__"])
    packages = set(packages).difference(_WITHOUT_SETTINGS)
    for source in list_sources(script):
        for node in list_nodes(source):
            if (target := _find_setting(node)) is None:
                continue
            if _NUMBER_SETTING.search(ast.unparse(target)) and _NUMBER_SETTING.search(code):
                continue
            root = _find_root(target)
            library = _find_library(script.get(root))
            # `np.random.seed` matters only to code that uses `np.random`.
            submodule = re.fullmatch(r"\w+\.(\w+)\.seed", ast.unparse(target))
            if library not in packages or (
                submodule and not re.search(rf"\b({root}|{library})(\.| import .*){submodule[1]}\b", code)
            ):
                continue
            if (statement := ast.get_source_segment(source, node) or "") not in code:
                is_seed = ast.unparse(target).endswith("seed")
                cure = DRAW_OWN_NUMBERS if is_seed else "if the agent needs it, move it into its function"
                yield Notice("shared-state", f"the containers do not run `{statement}`; {cure}")


def _find_setting(node: ast.AST) -> ast.expr | None:
    """Return the function or variable with which a statement may change a setting."""
    match node:
        case ast.Expr(ast.Call(ast.Name(name) | ast.Attribute(_, name) as function)):
            return function if _CHANGES_SETTING.search(name) else None
        case ast.Assign([ast.Attribute() | ast.Subscript() as target]):
            return target
    return None
