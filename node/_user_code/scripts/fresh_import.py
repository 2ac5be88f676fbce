"""Check that containers will get the same values as the program has, before ``vicinal.compose`` returns.

The files that it writes may give other values when imported, for example if they read an environment
variable. So they are imported in a new process, without this program's folder, arguments and environment, and
the variables there are compared with the live ones.
"""

import functools
import importlib
import json
import os
import re
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import FunctionType
from typing import Any

from vicinal.errors import UserError
from vicinal.node._user_code.cached_results import find_cached_function, list_literal_calls, repeat_calls
from vicinal.node._user_code.imports import extend_import_path
from vicinal.node._user_code.scripts.comparison import digest_object, list_members
from vicinal.node._user_code.scripts.source_module import USE_MODULE
from vicinal.node._user_code.shared_state.variables import AgentCode
from vicinal.node._user_code.source_files import is_library_path, is_users_module

# Python and its libraries need these environment variables to start.
_SYSTEM_VARIABLE = re.compile(
    r"PATH|HOME|LANG|TMP|TMPDIR|TEMP|USERPROFILE|SYSTEMROOT|WINDIR|(LOCAL)?APPDATA|(PYTHON|(DY)?LD_|LC_).*"
)
_SYSTEM_FOLDERS = ("/dev/", "/proc/", "/sys/", "/usr/share/")
_READ_IT_FIRST = "read it in the script, and pass the data as rules= or private="


def list_unequal_imports(
    files: Mapping[str, bytes], variables: Mapping[str, object]
) -> list[tuple[str, str]]:
    """Return the variables to which an import of these files does not give their live values.

    Each is a pair of its ``module:name`` and either "", or ".name" if an attribute of a class differs.

    Args:
        variables: the live values by ``module:name``.
    Raises:
        UserError: if the import fails, or if all else is equal and a cached function gives other results.
    """
    live = {path: _digest_variable(value) for path, value in variables.items()}
    cached = dict(pair for path, value in variables.items() for pair in _list_cached_functions(path, value))
    calls = {path: texts for path, function in cached.items() if (texts := list_literal_calls(function))}
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary).resolve()
        for name, content in files.items():
            (folder / "code" / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / "code" / name).write_bytes(content)
        (folder / "empty").mkdir()
        (folder / "request.json").write_text(json.dumps({"paths": list(live), "calls": calls}))
        optimisation = ["-O"] * sys.flags.optimize  # it changes the bytecode
        command = [sys.executable, "-B", "-P", *optimisation, "-m", __name__, str(folder)]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if not (folder / "answer.json").exists():
            reason = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
            raise UserError(
                f"an import of the agent's code ends its process with {done.returncode}: {reason}"
            )
        fresh = json.loads((folder / "answer.json").read_text())
    if isinstance(fresh, str):
        raise UserError(fresh)
    differences = [
        (path, member)
        for path, digests in live.items()
        for member, digest in digests.items()
        if fresh["variables"][path].get(member) != digest
    ]
    for path, texts in () if differences else calls.items():
        if fresh["results"][path] != _digest_results(cached[path], texts):
            name = path.partition(":")[2]
            raise UserError(
                f"the cached result of {name} has another value in your program than the containers would "
                f"compute; make your change inside {name}, pass the value as rules=, or call "
                f"{name}.cache_clear() first if each container may have a new result"
            )
    return differences


def _list_cached_functions(path: str, value: object) -> Iterator[tuple[str, object]]:
    """Yield the path and the function if a value is a cached function, or a class with such methods."""
    members = list_members(value) if isinstance(value, type) and is_users_module(value.__module__) else {}
    for name, part in ({"": value} | {f".{name}": x for name, x in members.items()}).items():
        if cached := find_cached_function(part):
            yield path + name, cached


def _digest_results(function: object, calls: list[str]) -> str | None:
    """Return a digest of a function's results for the calls of ``list_literal_calls``, or None."""
    try:
        return digest_object(repeat_calls(function, calls))
    except Exception:  # the user's function may raise anything, and the caller reports the difference
        return None


def _digest_variable(value: object) -> dict[str, str]:
    """Return the digests of a class's data attributes under ".name", and that of the value under "".

    The attributes come first, so that an error can name the one that differs.
    """
    if _is_dispatcher(value):  # the rest of it is a cache, which calls have filled
        value = dict(vars(value)["registry"])
    members = list_members(value) if isinstance(value, type) and is_users_module(value.__module__) else {}
    data = {f".{name}": x for name, x in members.items() if not hasattr(type(x), "__get__")}
    try:
        return {name: digest_object(part) for name, part in (data | {"": value}).items()}
    except RecursionError:
        raise UserError(f"a {type(value).__name__} is nested too deeply; {_READ_IT_FIRST}") from None


def _is_dispatcher(value: object) -> bool:
    """Return whether ``functools.singledispatch`` has made a value."""
    return type(value) is FunctionType and value.__code__.co_qualname.startswith("singledispatch.")


def refuse_difference(path: str, value: object, written: str) -> UserError:
    """Return the error for a variable that differs. The module ``written`` holds the script's code."""
    module, _, name = path.partition(":")
    if "@pytest_ar" in AgentCode((), [value]).list_names():
        return UserError(
            f"pytest has rewritten an assert in {name} or in code that it calls, so that code cannot be "
            "compared with its source text; move it to a module that is no test, or put the word "
            "PYTEST_DONT_REWRITE into the docstring of its module"
        )
    if _is_dispatcher(value) and value.__module__ == "__main__":
        return UserError(
            f"{name} is a singledispatch function, whose registered implementations cannot be written as "
            f"text; {USE_MODULE}"
        )
    if module == written:
        return UserError(
            f"{name} is no longer what its source text defines: it, or something that its definition reads, "
            "was changed afterwards; put the change into the definition and run that again, or pass the "
            "value as rules="
        )
    return UserError(
        f"{module}.{name} differs from what a new import of {module} gives it, so the containers would run "
        "something else; state it in that file and restart Python, or pass it as rules= or private="
    )


def _list_frames_in(folder: Path, frames: traceback.StackSummary) -> list[traceback.FrameSummary]:
    return [frame for frame in frames if Path(frame.filename).is_relative_to(folder)]


def _format_frame(folder: Path, frame: traceback.FrameSummary) -> str:
    return f"`{(frame.line or '')[:100]}` in {Path(frame.filename).relative_to(folder).as_posix()}"


def _watch_files(folder: Path, errors: list[str], event: str, arguments: tuple[Any, ...]) -> None:
    """As an audit hook, stop the code in a folder from opening files that a container would not have."""
    if event != "open" or isinstance(arguments[0], int):
        return
    file = os.path.abspath(os.fsdecode(arguments[0]))
    if Path(file).is_relative_to(folder) or file.startswith(_SYSTEM_FOLDERS) or is_library_path(file):
        return
    if not (arguments[2] & (os.O_WRONLY | os.O_RDWR) or os.path.isfile(file)):
        # The file is missing here too, so the import fails or takes a default, which the comparison sees.
        return
    for frame in traceback.StackSummary.extract(traceback.walk_stack(sys._getframe()), lookup_lines=False):
        if frame.filename.startswith("<frozen importlib"):
            return  # a library is being imported
        if _list_frames_in(folder, traceback.StackSummary([frame])):
            errors.append(_describe_opened_file(_format_frame(folder, frame)))
            raise PermissionError(file)


def _describe_opened_file(location: str) -> str:
    return f"{location} opens a file on import, which the containers do not have; {_READ_IT_FIRST}"


def _describe_failure(folder: Path, error: BaseException) -> str:
    frames = _list_frames_in(folder, traceback.extract_tb(error.__traceback__))
    location = _format_frame(folder, frames[-1]) if frames else "the agent's code"
    if isinstance(error, OSError):
        return _describe_opened_file(location)
    if isinstance(error, NameError) and error.name:
        return (
            f"{location} needs `{error.name}` before it has a value, as when decorators register classes or "
            "inner functions call each other; move this code to the top level of a module beside the script"
        )
    return (
        f"{location} fails without your script, its arguments and its environment ({error!r:.200}); pass "
        "what it needs as rules= or private="
    )


def _digest_imported(paths: list[str]) -> Iterator[tuple[str, dict[str, str]]]:
    modules = {name: importlib.import_module(name) for name in dict.fromkeys(x.split(":")[0] for x in paths)}
    for path in paths:
        module, _, name = path.partition(":")
        yield path, _digest_variable(getattr(modules[module], name)) if hasattr(modules[module], name) else {}


def _digest_calls(calls: Mapping[str, list[str]]) -> Iterator[tuple[str, str | None]]:
    for path, texts in calls.items():
        module, _, names = path.partition(":")
        function: object = sys.modules[module]
        for name in names.split("."):
            function = getattr(function, name, None)
        yield path, _digest_results(function, texts)


def _answer_request(folder: Path) -> None:
    """Write the digests of the requested variables and calls, or else the text of an error."""
    request = json.loads((folder / "request.json").read_text())
    code = folder / "code"
    sys.path[:] = [str(code), *map(os.path.abspath, sys.path)]
    extend_import_path([str(code)])
    os.chdir(folder / "empty")
    del sys.argv[1:]
    for name in [name for name in os.environ if not _SYSTEM_VARIABLE.fullmatch(name)]:
        del os.environ[name]
    with (folder / "answer").open("w") as answer:
        errors: list[str] = []
        digests = {}
        sys.addaudithook(functools.partial(_watch_files, code, errors))
        try:
            digests = dict(_digest_imported(request["paths"]))
        except BaseException as error:  # argparse exits
            errors.append(_describe_failure(code, error))
        if errors:
            json.dump(errors[0], answer)
        else:
            json.dump({"variables": digests, "results": dict(_digest_calls(request["calls"]))}, answer)
    (folder / "answer").rename(folder / "answer.json")


if __name__ == "__main__":
    _answer_request(Path(sys.argv[1]))
    os._exit(0)  # the user's threads and exit handlers are not needed
