"""Put an agent's id in place of its node, in every field of a scenario's section that takes ids."""

from collections.abc import Callable, Hashable, Mapping
from functools import cache, cached_property
from types import NoneType, UnionType
from typing import Annotated, Any, Union, get_args, get_origin

import networkx as nx
from pydantic import BaseModel

from vicinal.broker.topics import LEVEL
from vicinal.topologies._files.naming import assign_agent_ids, replace_control_characters
from vicinal.topologies._sections.value_types import AgentId, format_node

_, _ID_VALIDATOR = get_args(AgentId)


class NodeTranslator:
    """Translates unvalidated data by its type. A valid id stays, and so does whatever is malformed.

    Args:
        find_nodes: returns agent id -> node or name. It may build the graph, so it is called only if needed.
    """

    def __init__(self, find_nodes: Callable[[], Mapping[str, Hashable] | None]) -> None:
        self._find_nodes = find_nodes
        self._seen_ids: set[str] = set()
        self._unknown_names: set[str] = set()
        self._mentioned: dict[str, None] = {}

    @cached_property
    def _ids(self) -> dict[str, str]:
        return {str(node): agent for agent, node in (self._find_nodes() or {}).items()}

    def translate(self, value: Any, annotation: Any) -> Any:
        """Return the value with ids for nodes wherever its type has an ``AgentId``."""
        origin, arguments = get_origin(annotation), get_args(annotation)
        if origin is Annotated:
            return self._find_id(value) if _ID_VALIDATOR in arguments else self.translate(value, arguments[0])
        if origin in (Union, UnionType):
            # In a type such as `AgentId | int`, the value need not mean an agent.
            if all(alternative is NoneType or _takes_ids(alternative) for alternative in arguments):
                for alternative in arguments:
                    value = self.translate(value, alternative)
        elif origin is dict and arguments and isinstance(value, dict):
            return self._translate_table(value, *arguments)
        elif (origin is list or ... in arguments) and _takes_ids(annotation):
            items = list(value.edges()) if isinstance(value, nx.Graph) else value
            if isinstance(items, list | tuple | set):
                translated = [self.translate(item, arguments[0]) for item in items]
                return tuple(translated) if isinstance(items, tuple) else translated
        elif _is_model(annotation) and isinstance(value, dict):
            fields = _list_fields_with_ids(annotation)
            return value | {key: self.translate(value[key], fields[key]) for key in value if key in fields}
        return value

    def assign_missing_ids(self) -> dict[str, str]:
        """Give an id to each name so far that is no node, for later translations. Return id -> name."""
        names = sorted(self._unknown_names)
        if not names:
            return {}
        assigned = assign_agent_ids([*names, *self._seen_ids.union(self._ids.values())])
        ids = {name: assigned[name] for name in names}
        self._ids.update(ids)
        return {new_id: name for name, new_id in ids.items()}

    def list_mentioned_ids(self) -> list[str]:
        """Return the ids of all that has been translated, in the order of its first mention."""
        return [name if LEVEL.match(name) else self._ids.get(name, name) for name in self._mentioned]

    def _translate_table(self, table: dict[Any, Any], key_type: Any, value_type: Any) -> dict[Any, Any]:
        has_ids_in_values = _takes_ids(value_type)
        translated = {}
        for name, value in table.items():
            key = self.translate(name, key_type)
            if key in table:  # an agent that is there by name and by id is left to validation
                key = name
            translated[key] = self.translate(value, value_type) if has_ids_in_values else value
        return translated

    def _find_id(self, node: object) -> object:
        name = format_node(node)
        if not isinstance(name, str):
            return name
        self._mentioned[name] = None
        if LEVEL.match(name):
            self._seen_ids.add(name)
            return name
        if name not in self._ids and (label := replace_control_characters(name)) in self._ids:
            return self._ids[label]
        if isinstance(node, str) and name.strip() and name not in self._ids:
            self._unknown_names.add(name)
        return self._ids.get(name, node)


def _is_model(annotation: object) -> bool:
    return isinstance(annotation, type) and issubclass(annotation, BaseModel)


def _takes_ids(annotation: object) -> bool:
    """Return whether a type has an id, or a model that may have one."""
    return annotation is _ID_VALIDATOR or _is_model(annotation) or any(map(_takes_ids, get_args(annotation)))


@cache
def _list_fields_with_ids(model: type[BaseModel]) -> dict[str, object]:
    types = {field.alias or name: field.rebuild_annotation() for name, field in model.model_fields.items()}
    return {key: annotation for key, annotation in types.items() if _takes_ids(annotation)}
