"""Translate a protocol function or a mechanism class, and its inputs, into scenario sections."""

from __future__ import annotations

import dataclasses
from collections.abc import Hashable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface import plugins
from vicinal.interface._importable import find_import_root, import_path_of
from vicinal.interface.errors import invalid
from vicinal.interface.mechanism import PRIVATE_INPUTS

if TYPE_CHECKING:
    from pathlib import Path


def arguments_to_sections(
    arguments: Mapping[str, Any], nodes: Mapping[str, Hashable] | None
) -> tuple[dict[str, Any], list[Path]]:
    """Convert the ``protocol``, ``private`` and ``rules`` arguments of ``vicinal.run`` into the scenario
    sections ``mechanism`` and ``environment``.

    Args:
        arguments: the keyword arguments of ``vicinal.run``.
        nodes: agent id -> node, if the program passed a graph.
    Returns:
        The new arguments, and the folders from which the agents must import the user's code.
    Raises:
        Invalid: for conflicting arguments, or an object that cannot be imported by name.
    """
    protocol, mechanism, private, rules = map(arguments.get, ("protocol", "mechanism", "private", "rules"))
    translated, name = dict(arguments), ""
    if isinstance(mechanism, Mapping) and isinstance(mechanism.get("name"), type):
        mechanism, rules = mechanism["name"], {**mechanism, **(rules or {})}
    if protocol is not None:
        if mechanism is not None:
            raise invalid("protocol", "given together with mechanism", "only one of the two")
        name = _import_path_of_argument("protocol", protocol)
        translated["mechanism"] = {"name": "protocol", "function": name, "rules": rules or {}}
        if private is None and nodes is not None and arguments.get("utilities") is None:
            private = {node: {} for node in nodes.values()}
    elif not isinstance(mechanism, Mapping | None):
        translated["mechanism"] = {**(rules or {}), "name": _import_path_of_argument("mechanism", mechanism)}
        if not isinstance(mechanism, str):
            name = translated["mechanism"]["name"]
            plugins.load_mechanism.cache_clear()  # a notebook may have redefined the class
    elif rules is not None:
        raise invalid(
            "rules", "given alone", "it together with protocol= or with a mechanism's name or class"
        )
    if private is not None:
        if not isinstance(private, Mapping):
            raise invalid("private", f"got a {type(private).__name__}", "a dict from each node to its input")
        if arguments.get("utilities") is not None:
            raise invalid("private", "given together with utilities", "only one of the two")
        ids = {node: agent for agent, node in (nodes or {}).items()}
        values = {ids.get(node, str(node)): value for node, value in private.items()}
        translated["environment"] = {
            "kind": PRIVATE_INPUTS,
            **(arguments.get("environment") or {}),
            "values": values,
        }
    names = [name]
    if isinstance(utilities := arguments.get("utilities"), Mapping) and (
        objects := {
            i: utility_class_and_arguments(i, own)
            for i, own in utilities.items()
            if callable(own) or hasattr(type(own), "gradient")
        }
    ):
        translated["utilities"] = {**utilities, **objects}
        names += [own["class"] for own in objects.values()]
    return translated, [root for root in map(find_import_root, dict.fromkeys(names)) if root is not None]


def utility_class_and_arguments(agent: Hashable, utility: Any) -> dict[str, Any]:
    """Return the class and arguments from which an agent rebuilds a utility object."""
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
    return {"class": _import_path_of_argument("utilities", type(utility)), **arguments}


def _import_path_of_argument(argument: str, target: object) -> str:
    try:
        return import_path_of(target)
    except ValueError as error:
        got, _, expected = str(error).partition("; expected ")
        raise invalid(argument, got, expected) from None
