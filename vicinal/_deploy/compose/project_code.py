"""Collect the code of a call as files that work without the script, or say why that is not possible."""

import importlib.util
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._base.user_errors import as_user_error
from vicinal._caller.threads.caller import list_waiting_imports
from vicinal.errors import UserError
from vicinal.node._user_code.classes import FOREIGN, find_class
from vicinal.node._user_code.given_code import get_given_objects
from vicinal.node._user_code.imports import ask_for_guard, import_object
from vicinal.node._user_code.modules.bundle import UserCodeBundle, collect_user_files
from vicinal.node._user_code.own_variables.current_values import list_number_settings
from vicinal.node._user_code.own_variables.unread import hide_unread_values
from vicinal.node._user_code.script_objects import SCRIPT_PREFIX
from vicinal.node._user_code.scripts import surroundings
from vicinal.node._user_code.scripts.fresh_import import list_unequal_imports, refuse_difference
from vicinal.node._user_code.scripts.main_guard import is_script_unguarded
from vicinal.node._user_code.scripts.secret_texts import read_secrets_of_code
from vicinal.node._user_code.scripts.shared_parts import is_changed_through_another, list_split_variables
from vicinal.node._user_code.scripts.source_module import USE_MODULE, ModuleWriter
from vicinal.node._user_code.scripts.sources import decode_python_files
from vicinal.node._user_code.shared_state.contents import list_parts
from vicinal.node._user_code.shared_state.variables import AgentCode, list_bound_values
from vicinal.node._user_code.source_files import is_bundled, is_users_module
from vicinal.node._values.library_types import LIBRARY_TYPES
from vicinal.node._values.typed_json import list_packed_names
from vicinal.node.secret_values import SECRET_VALUES_FILE, format_secret_values

if TYPE_CHECKING:
    from vicinal.node._user_code.scripts.secret_texts import SecretTexts
    from vicinal.topologies import LoadedScenario

_HEADER = '"""The code of the agents. Each `docker compose up` runs it with your latest edits."""'
_LOOKS_UP_NAMES = frozenset(("getattr", "vars", "globals", "eval", "__dict__"))


@dataclass
class ProjectCode:
    """The code of a project.

    Attributes:
        sections: the scenario, which names the written module in place of the script.
        files: that module, and the user's modules and data files, by name.
        imports: the modules that these need from other packages.
        secrets: the texts that the written module reads, because it must not hold them.
    """

    sections: dict[str, Any]
    secrets: SecretTexts
    files: dict[str, bytes] = field(default_factory=dict)
    imports: list[str] = field(default_factory=list)
    notices: list[str] = field(default_factory=list)


def collect_code(
    loaded: LoadedScenario,
    sections: dict[str, Any],
    out: Path,
    input_tables: Sequence[object],
    secrets: SecretTexts,
) -> ProjectCode:
    """Return the code that a scenario's sections name, after comparing an import of it with the live objects.

    Args:
        out: the project's folder.
        input_tables: the tables of all agents' private inputs, which the code must not reach.
        secrets: takes the texts that must not be handed out.
    Raises:
        UserError: naming what cannot be written, and the cure.
    """
    module = _choose_module_name(out)
    objects = _find_named_objects(loaded, sections)
    classes = {path: value for path, value in objects.items() if isinstance(value, type)}
    functions = [path for path in objects if path not in classes]
    _refuse_all_inputs(AgentCode(functions, list(classes.values())), input_tables)
    with hide_unread_values(functions, list(classes.values())):
        code, bundle = _write_code(loaded, sections, module, objects, secrets)
    code.notices += _describe_copied_inputs(bundle, input_tables)
    return code


def _write_code(
    loaded: LoadedScenario,
    sections: dict[str, Any],
    module: str,
    objects: dict[str, Any],
    secrets: SecretTexts,
) -> tuple[ProjectCode, UserCodeBundle]:
    """Return the code of a project, and the user's files in it. ``module`` is to hold the script's code."""
    classes = {path: value for path, value in objects.items() if isinstance(value, type)}
    functions = [path for path in objects if path not in classes]
    secrets.keep(read_secrets_of_code(loaded._bundle))
    secrets.allow([*loaded.nodes, *loaded.nodes.values()])
    writer = ModuleWriter(objects.values(), secrets)
    renamed = _rename_script_paths(sections, module, writer)
    foreign = FOREIGN if loaded._runs_function else []
    has_preparations = _write_preparations(loaded, sections, writer)
    if foreign or has_preparations or any(path.startswith(SCRIPT_PREFIX) for path in classes):
        _import_agent_through(module, renamed["mechanism"], writer)
    imported = {path: value for path, value in objects.items() if not path.startswith(SCRIPT_PREFIX)}
    # The second pass is for the values that the program has changed in its modules.
    for may_assign in (loaded._runs_function or bool(writer.values), False):
        bundle = _collect_files(loaded, module, writer.finish(_HEADER, foreign) if writer.values else "")
        files = loaded._bundle.copied_files | bundle.copied_files
        # Only the module's names lead to the code within a library's wrapper, such as `np.vectorize`.
        reached = AgentCode(functions, [*classes.values(), *writer.values.values()])
        notices = _check_surroundings(reached, loaded._bundle)
        variables = imported | dict(_list_module_variables(reached, bundle))
        variables |= {f"{module}:{name}": value for name, value in writer.values.items()}
        all_files = files | {SECRET_VALUES_FILE: format_secret_values(secrets.values)}
        if not (differences := list_unequal_imports(all_files, variables) if variables else []):
            break
        if not (may_assign and _assign_current_values(differences, variables, module, writer)):
            path, member = differences[0]
            raise refuse_difference(path + member, variables[path], module)
        if loaded._runs_function:
            _import_agent_through(module, renamed["mechanism"], writer)

    _refuse_lost_sharing(reached, writer)
    notices += _describe_written_code(module, writer, bundle)
    _allow_handed_out_texts(
        secrets, files, [*loaded._user_code_paths(), *(f"{module}:{x}" for x in writer.values)]
    )
    project = ProjectCode(
        renamed,
        secrets,
        files,
        _list_needed_packages(bundle, imported, sections),
        list(dict.fromkeys(notices)),
    )
    return project, bundle


def _write_preparations(loaded: LoadedScenario, sections: dict[str, Any], writer: ModuleWriter) -> bool:
    """Write what must run before any agent: the imports of the inputs' classes, and the program's settings
    for numbers. Return whether there is any of that.
    """
    homes = _list_modules_of_inputs(loaded, sections)
    for name in homes:
        writer.add(sys.modules[name], name)
    settings = list_number_settings() if loaded._runs_function or writer.values else []
    writer.add_calls(settings)
    return bool(homes or settings)


def _check_surroundings(reached: AgentCode, bundle: UserCodeBundle) -> list[str]:
    """Return notices on what the functions use outside the project, or refuse it."""
    included = set(bundle.paths.values())
    return [x for function in reached.functions for x in surroundings.check_function(function, included)]


def _refuse_lost_sharing(reached: AgentCode, writer: ModuleWriter) -> None:
    """Refuse a changing variable that the written module would separate from another."""
    for place in list_split_variables(reached):
        if place.key in writer.copied_globals:
            raise UserError(
                f"the agents change {place.label}, of which a closure would get a separate copy in the "
                "project; let the closure reach it through a function at the top level of that module"
            )
    for name in writer.written_variables:
        if is_changed_through_another(writer.values.get(name), reached):
            raise UserError(
                f"the agents change memory that {name} shares with another array, as it would not in the "
                "project; create the view inside the agent"
            )


def _describe_written_code(module: str, writer: ModuleWriter, bundle: UserCodeBundle) -> Iterator[str]:
    """Yield notices on how the project's code differs from the running program."""
    if names := ", ".join(writer.written_variables):
        yield Notice("interpreted-input", f"{module}.py states the present value of {names}")
    code = "\n".join(decode_python_files(bundle.contents))
    yield from surroundings.describe_lost_settings(bundle.imports, code)


def _allow_handed_out_texts(secrets: SecretTexts, files: Mapping[str, bytes], paths: Sequence[str]) -> None:
    """Let the scenario repeat the texts in the code and the names of its objects, which are public anyway."""
    secrets.allow_literals(decode_python_files(files))
    secrets.allow(paths)


def _assign_current_values(
    differences: Iterable[tuple[str, str]],
    variables: Mapping[str, object],
    written: str,
    writer: ModuleWriter,
) -> bool:
    """Let the written module set the data that differs in the user's modules. Return whether there is any."""
    has_assigned = False
    for path, member in differences:
        module, _, name = path.partition(":")
        value = getattr(variables[path], member[1:]) if member else variables[path]
        if module != written and not (callable(value) or isinstance(value, ModuleType)):
            writer.assign(sys.modules[module], name + member, value)
            has_assigned = True
    return has_assigned


def _find_named_objects(loaded: LoadedScenario, sections: dict[str, Any]) -> dict[str, Any]:
    """Return the user's functions and classes that a scenario names, by ``module:name``."""
    paths = [path for path in loaded._user_code_paths() if not is_bundled(path)]
    with as_user_error(ValueError):
        return {path: _find_object(path) for path in (*_list_script_paths(sections), *paths)}


def _list_modules_of_inputs(loaded: LoadedScenario, sections: object) -> list[str]:
    """Return the user's modules that define the classes of the inputs. The agent need not import them."""
    names = list_packed_names(sections) if loaded._runs_function else ()
    modules = {name.partition(":")[0] for name in names if ":" in name and not name.startswith(SCRIPT_PREFIX)}
    return sorted(x for x in modules - set(loaded._bundle.modules) if x in sys.modules and is_users_module(x))


def _list_needed_packages(bundle: UserCodeBundle, paths: Iterable[str], sections: object) -> list[str]:
    """Return the modules of other packages that some files import, these paths name, or the inputs need."""
    named = (path.partition(":")[0] for path in paths)
    of_inputs = {name.partition(".")[0] for name in list_packed_names(sections) if name in LIBRARY_TYPES}
    return [
        *bundle.third_party_modules,
        *(name for name in named if not is_users_module(name)),
        *sorted(of_inputs),
    ]


def _choose_module_name(out: Path) -> str:
    """Return "agent", unless this program could import another module of that name."""
    spec = getattr(sys.modules["agent"], "__spec__", None) if "agent" in sys.modules else None
    origin = getattr(spec or importlib.util.find_spec("agent"), "origin", None)
    script = getattr(sys.modules["__main__"], "__file__", "")
    is_free = origin is None or Path(origin).resolve() in (Path(script).resolve(), out.resolve() / "agent.py")
    return "agent" if is_free else "script"


def _find_object(path: str) -> Any:
    return import_object(path) if path in get_given_objects() else find_class(path) or import_object(path)


def _list_script_paths(part: object) -> Iterator[str]:
    if isinstance(part, dict | list | tuple):
        for inner in part.values() if isinstance(part, dict) else part:
            yield from _list_script_paths(inner)
    elif isinstance(part, str) and part.startswith(SCRIPT_PREFIX):
        yield part


def _rename_script_paths(part: Any, module: str, writer: ModuleWriter, keys: tuple[str, ...] = ()) -> Any:
    """Return a part of a scenario that names the written module, and add its objects to that."""
    if isinstance(part, dict):
        return {key: _rename_script_paths(x, module, writer, (*keys, key)) for key, x in part.items()}
    if isinstance(part, list | tuple):
        return [_rename_script_paths(x, module, writer, keys) for x in part]
    if not (isinstance(part, str) and part.startswith(SCRIPT_PREFIX)):
        return part
    outer, dot, inner = part.partition(".")  # a class within a class
    if "<locals>" in inner:
        raise UserError(f"the class {inner.split('.')[-1]} is not defined at the top level; move it there")
    hint = "agent" if keys == ("mechanism", "function") else keys[-1]
    is_utility = keys[:2] == ("utilities", "agents") and hint != "class"
    if is_utility:
        hint = f"{'gradient' if hint == 'gradient' else 'utility'}_{keys[2]}"
    return f"{module}:{writer.add(_find_object(outer), hint, prefer_hint=is_utility)}{dot}{inner}"


def _import_agent_through(module: str, mechanism: dict[str, Any], writer: ModuleWriter) -> None:
    """Let containers take the agent from the written module, whose import declares the script's classes."""
    for key in mechanism.keys() & {"agent", "function"}:
        if not mechanism[key].startswith(f"{module}:"):
            mechanism[key] = f"{module}:{writer.add(import_object(mechanism[key]), 'agent')}"


def _refuse_all_inputs(reached: AgentCode, input_tables: Sequence[object]) -> None:
    bound = (pair for entry_point in reached.entry_points for pair in list_bound_values(entry_point))
    tables = set(map(id, input_tables))
    for label, value in (*bound, *reached.list_values()) if tables else ():
        if not tables.isdisjoint(map(id, list_parts(value, reached.is_users_class))):
            raise UserError(
                f"{label} holds the private inputs of all agents, which every container would get with the "
                "code; read the agent's own input, and compute public facts, such as the number of agents, "
                "before the call"
            )


def _describe_copied_inputs(bundle: UserCodeBundle, input_tables: Sequence[object]) -> Iterator[str]:
    for module, file in bundle.modules.items():
        for name, value in getattr(sys.modules.get(module), "__dict__", {}).items():
            if any(value is table for table in input_tables):
                text = f"{file.name} holds all private inputs as {name}, and every container gets that file"
                yield Notice("shared-state", text)


def _collect_files(loaded: LoadedScenario, module: str, text: str) -> UserCodeBundle:
    """Return the written module, if it has any text, and the user's modules that the project imports."""
    bundle = loaded._bundle
    if text:
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, f"{module}.py").write_bytes(text.encode())
            own = [f"{name}:" for name in (module, *bundle.modules)]
            bundle = collect_user_files(own, Path(folder))
    if "__main__" in bundle.imports and b"__main__ import" in b"".join(bundle.contents.values()):
        raise UserError(f"the agent's code imports from the script; for what it needs, {USE_MODULE}")
    script = Path(getattr(sys.modules["__main__"], "__file__", "")).resolve()
    for name, file in bundle.modules.items():
        if name in list_waiting_imports() or (file.resolve() == script and is_script_unguarded()):
            raise UserError(ask_for_guard(name))
    return bundle


def _list_module_variables(reached: AgentCode, bundle: UserCodeBundle) -> Iterator[tuple[str, object]]:
    """Yield ``module:name`` and the value of each variable of the user's modules that the code may read."""
    variables = [(x.module, x.path[0], x.value) for x in reached.list_variables() if len(x.path) == 1]
    if not _LOOKS_UP_NAMES.isdisjoint(reached.list_names()):
        modules = {name: vars(sys.modules[name]) for name in bundle.modules if name in sys.modules}
        variables += [(module, *pair) for module, scope in modules.items() for pair in scope.items()]
    for module, name, value in variables:
        # A package gains its submodules when they are imported.
        is_submodule = isinstance(value, ModuleType) and value.__name__ == f"{module}.{name}"
        if module in bundle.modules and not (is_submodule or name.endswith("__")):
            yield f"{module}:{name}", value
