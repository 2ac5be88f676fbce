"""Translate a protocol function or a mechanism class, and its inputs, into scenario sections."""

import dataclasses
from collections.abc import Callable, Hashable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import invalid, invalid_from_message
from vicinal.interface.mechanism import PRIVATE_INPUTS
from vicinal.node._user_code.importable import assign_import_path, find_import_root, import_path_of
from vicinal.node._user_code.instance_caches import forget_instances
from vicinal.node.protocol._rules.function_inputs import UTILITY_FUNCTION_KEY
from vicinal.topologies._files.array_files import names_users_function
from vicinal.topologies._sections.merging import join

if TYPE_CHECKING:
    from pathlib import Path

_MECHANISM_KEYS_WITH_CODE = ("f", "contract")  # of fair sharing, and of private and public goods


def arguments_to_sections(
    arguments: Mapping[str, Any], nodes: Mapping[str, Hashable] | None, function_kind: str | None
) -> tuple[dict[str, Any], list[Path]]:
    """Convert the arguments ``agent``, ``private`` and ``rules`` of ``vicinal.run`` into the scenario
    sections ``mechanism`` and ``environment``, and ``expected`` and ``world`` into their import paths.

    Args:
        arguments: the keyword arguments of ``vicinal.run``.
        nodes: agent id -> node, if the program passed a graph.
        function_kind: the ``mechanism.name`` for ``agent`` if that is a user's function, or else None.
    Returns:
        The new arguments, and the folders from which the agents must import the user's code.
    Raises:
        Invalid: for conflicting arguments, or an object that is no function or class.
    """
    translated = dict(arguments)
    translated["mechanism"], import_path = _build_mechanism_section(arguments, function_kind)
    import_paths = [import_path]
    private_inputs, inputs_key = arguments.get("private"), "private"
    utilities = arguments.get("utilities")
    settings = arguments.get("environment") or {}
    runs_on_graph = function_kind is not None and nodes is not None
    if runs_on_graph and private_inputs is None and utilities is None:
        private_inputs, inputs_key = settings.get("values"), "environment.values"
        if private_inputs is None:
            private_inputs = {node: {} for node in (nodes or {}).values()}
    if private_inputs is not None:
        values = _index_inputs_by_agent(inputs_key, private_inputs, nodes or {})
        if utilities is not None:
            raise invalid("private", "given together with utilities", "only one of the two")
        if inputs_key == "private" and settings.get("values") is not None:
            others = _index_inputs_by_agent("environment.values", settings["values"], nodes or {})
            values = join(values, others, "environment.values", "private= and environment=")
        if function_kind is None:
            values = _name_input_functions(inputs_key, values, import_paths)
        translated["environment"] = {"kind": PRIVATE_INPUTS, **settings, "values": values}
    if callable(expected := arguments.get("expected")):
        translated["expected"] = _import_path_of_argument("expected", expected)
        import_paths.append(translated["expected"])
    if (world := arguments.get("world")) is not None:
        translated["world"] = _import_path_of_argument("world", world)
        import_paths.append(translated["world"])
    for key in _MECHANISM_KEYS_WITH_CODE:
        if callable(code := (translated["mechanism"] or {}).get(key)):
            import_paths.append(_import_path_of_argument(key, code))
            translated["mechanism"] = {**translated["mechanism"], key: import_paths[-1]}
    return translated, _find_folders(import_paths)


def name_utility_code(utilities: Any, *, takes_functions: bool, are_inputs: bool) -> tuple[Any, list[Path]]:
    """Return the argument ``utilities`` with tables in place of functions and objects, and their folders.

    Args:
        takes_functions: whether the environment takes plain functions. If not, a callable is an object.
        are_inputs: whether they are the inputs of a ``DirectMechanism``, which takes functions too.
    """
    import_paths: list[str] = []

    def name_functions(entry: object, key: object = None) -> object:
        if isinstance(entry, Mapping):
            named = {inner: name_functions(value, inner) for inner, value in entry.items()}
            return named if any(named[inner] is not value for inner, value in entry.items()) else entry
        if not callable(entry) or isinstance(entry, type) or hasattr(entry, "gradient"):
            return entry
        import_paths.append(path := _import_path_of_argument("utilities", entry))
        return path if key in ("function", "gradient") else {"function": path}

    is_column = isinstance(utilities, list | tuple) or getattr(utilities, "ndim", None) == 1
    if (takes_functions or are_inputs) and is_column and any(map(callable, utilities)):
        utilities = dict(utilities.items() if hasattr(utilities, "iloc") else enumerate(utilities))
    if takes_functions:
        utilities = name_functions(utilities)
    elif are_inputs and isinstance(utilities, Mapping):
        utilities = _name_input_functions("utilities", utilities, import_paths)
    if isinstance(utilities, Mapping) and (objects := _describe_utility_objects(utilities)):
        utilities = {**utilities, **objects}
        import_paths += [description["class"] for description in objects.values()]
    return utilities, _find_folders(import_paths)


def _name_input_functions(argument: str, inputs: Any, import_paths: list[str]) -> Any:
    """Return a ``DirectMechanism``'s inputs with a table for each function, and add to ``import_paths``."""
    tables = {}
    for agent, value in inputs.items():
        if callable(value) and not dataclasses.is_dataclass(value):  # a dataclass is a record
            import_paths.append(_import_path_of_argument(argument, value))
            tables[agent] = {UTILITY_FUNCTION_KEY: import_paths[-1], "times": 1.0}
    return {**inputs, **tables} if tables else inputs


def _find_folders(import_paths: list[str]) -> list[Path]:
    return [root for root in map(find_import_root, dict.fromkeys(import_paths)) if root is not None]


def is_local_function(value: object) -> bool:
    """Return whether a value is a function that other processes cannot import, such as a lambda."""
    if not callable(value):
        return False
    try:
        return import_path_of(value).startswith("__main__:")
    except ValueError:
        return True


def _build_mechanism_section(
    arguments: Mapping[str, Any], function_kind: str | None
) -> tuple[Mapping[str, Any] | None, str]:
    """Return the section ``[mechanism]``, or None if the arguments give none. Also return the import path of
    the user's function or class, or "" if there is none.
    """
    mechanism, rules = arguments.get("agent"), arguments.get("rules")
    if function_kind is not None:
        function = _import_path_of_argument("agent", mechanism)
        section: dict[str, Any] = {"name": function_kind, "function": function, "native": True}
        return section if rules is None else section | {"rules": rules}, function
    if isinstance(mechanism, Mapping) and _is_name_with_rules(mechanism, rules):
        rules = join(mechanism, rules, "mechanism", "the mechanism's dict and rules=")
        mechanism = mechanism["name"]
    if mechanism is None or isinstance(mechanism, Mapping):
        if rules is not None:
            expected = "it together with a function, or a mechanism's name or class, as the second argument"
            raise invalid("rules", "given alone", expected)
        return mechanism, ""
    section = {**(rules or {}), "name": _import_path_of_argument("agent", mechanism)}
    if isinstance(mechanism, str):
        return section, ""
    forget_instances()  # a notebook may have changed the class
    return section, section["name"]


def _is_name_with_rules(section: Mapping[str, Any], rules: object) -> bool:
    """Return whether a mechanism's dict must be read as its name, and the start of the argument ``rules``."""
    if isinstance(section.get("name"), type):
        return True
    return rules is not None and "name" in section and not names_users_function(section)


def _index_inputs_by_agent(key: str, private_inputs: object, nodes: Mapping[str, Hashable]) -> dict[str, Any]:
    if not isinstance(private_inputs, Mapping):
        raise invalid(key, f"got a {type(private_inputs).__name__}", "a dict from each node to its input")
    ids = {node: agent for agent, node in nodes.items()}
    return {ids.get(node, str(node)): value for node, value in private_inputs.items()}


def _describe_utility_objects(utilities: Mapping[Hashable, Any]) -> dict[Hashable, dict[str, Any]]:
    """Return the class and arguments of each utility that is an object and not a table of parameters."""
    return {
        agent: utility_class_and_arguments(agent, utility, assign_import_path)
        for agent, utility in utilities.items()
        if callable(utility) or hasattr(type(utility), "gradient")
    }


def _name_top_level_class(cls: object) -> str:
    """Do as ``assign_import_path``, but raise ``ValueError`` for a class that no module holds."""
    import_path_of(cls)
    return assign_import_path(cls)


def utility_class_and_arguments(
    agent: Hashable, utility: Any, name: Callable[[object], str] = _name_top_level_class
) -> dict[str, Any]:
    """Return the class and arguments from which an agent rebuilds a utility object.

    Args:
        name: returns the ``module:name`` of its class.
    """
    if isinstance(utility, type) or not dataclasses.is_dataclass(utility):
        raise invalid(
            "utilities",
            f"agent {agent}: got a {type(utility).__name__}, which an agent cannot rebuild",
            "an instance of a dataclass with value(x), gradient(x) and curvature, or "
            '{"class": "module:Class", "ARGUMENT": VALUE, ...}',
        )
    arguments = {
        field.name: getattr(utility, field.name) for field in dataclasses.fields(utility) if field.init
    }
    return {"class": _import_path_of_argument("utilities", type(utility), name), **arguments}


def _import_path_of_argument(
    argument: str, target: object, name: Callable[[object], str] = assign_import_path
) -> str:
    try:
        return name(target)
    except ValueError as error:
        raise invalid_from_message(argument, str(error)) from None
