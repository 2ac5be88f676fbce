"""Decide what the labels of a pandas Series or frame mean, wherever a mechanism's settings hold one.

One whose labels are names becomes a dict, which ``named_lists`` or the key itself matches by name. Any other
is left as it is, and is then read by position.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Annotated, Any, TypeAliasType, get_args, get_origin

from pydantic import BaseModel

from vicinal.interface import plugins
from vicinal.interface.errors import Invalid, format_key_path, format_name_list, invalid
from vicinal.interface.mechanism import Mechanism
from vicinal.interface.section import derive_section_model
from vicinal.node._arrays.references import find_parts
from vicinal.node._user_code.source_files import is_bundled
from vicinal.topologies._files.array_files import names_users_function
from vicinal.topologies._loading.user_classes import import_user_class
from vicinal.topologies._loading.validation_errors import fields_by_key
from vicinal.topologies._sections.key_paths import look_up, split_key
from vicinal.topologies._sections.overrides import TimedValues, to_builtin_types
from vicinal.topologies._tables.agent_table import AGENT_COLUMN
from vicinal.topologies._tables.named_lists import (
    ORDERED_TAG,
    KeyPath,
    can_match_names,
    order_by_names,
    spell_name,
)

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface.environment import Environment

# A date, a clock time or a Unix time. Such labels make a device's values a time series.
_TIME = re.compile(r"\d{9}|\d[./:-]\d")


def has_pandas(value: object) -> bool:
    """Return whether nested data holds a Series or a frame of pandas."""
    return any(True for _ in find_parts(value, _is_pandas))


def _is_pandas(value: object) -> bool:
    return hasattr(value, "iloc")


@dataclass(frozen=True)
class LabelReader:
    """Turns the Series and frames among the settings of one scenario into dicts, where they have names.

    Attributes:
        sections: the scenario's sections before validation, as far as they are known.
        environment, mechanism: the plugins that read them.
        models: section -> its pydantic model, which tells the keys that take a table.
    """

    sections: Mapping[str, Any]
    environment: Environment
    mechanism: Mechanism | type[Mechanism] | None
    models: Mapping[str, object]
    # The labels of each Series that has been read by position -> their order, and its key.
    _orders: dict[frozenset[str], tuple[list[str], str]] = field(default_factory=dict)

    @classmethod
    def of(cls, sections: Mapping[str, Any], overrides: object, folder: Path) -> LabelReader | None:
        """Return the reader for a scenario whose own modules are in ``folder``.

        Return None for a user's function, which gets its Series, and if a plugin cannot be loaded.
        """
        merged = {name: dict(x) for name, x in sections.items() if isinstance(x, Mapping)}
        for key, value in overrides.items() if isinstance(overrides, Mapping) else ():
            match split_key(str(key)):
                case [name] if isinstance(value, Mapping):
                    merged[name] = dict(value)
                case [name, entry]:
                    merged.setdefault(name, {})[entry] = value
        if names_users_function(merged.get("mechanism")):
            return None
        section = merged.setdefault("environment", {})
        try:
            mechanism = _find_mechanism(look_up(merged, ["mechanism", "name"]), folder)
            default = mechanism.environments[0] if mechanism else plugins.DEFAULT_PLUGIN_NAME
            kind = str(section.setdefault("kind", default))
            if ":" in kind:
                import_user_class(folder, "environment.kind", kind)
            environment = plugins.environment(kind)
            mechanism = mechanism or _find_mechanism(environment.mechanism, folder)
        except Invalid, KeyError, plugins.BadFamily:  # loading reports these
            return None
        model = getattr(mechanism, "section", None)
        if model is None and isinstance(mechanism, type):
            model = derive_section_model(mechanism, "name")
        return cls(merged, environment, mechanism, {"environment": environment.section, "mechanism": model})

    def read_setting(self, key: str, value: Any) -> Any:
        """Return the value of a section or of a dotted key, with dicts for what has names.

        Raises:
            Invalid: if labels do not fit the names, or two inputs have them in different orders.
        """
        if not has_pandas(value):
            return value
        path = tuple(re.findall(r"[^\[\]]+", part) for part in split_key(str(key)))
        section, *entries = (step for steps in path for step in steps)
        forms: list[Any] = [self.models.get(section)]
        for entry in entries:
            forms = _list_entry_forms(forms, entry)
        return self._read(value, (section, *entries), forms)

    def read_overrides(self, overrides: Any) -> Any:
        """Do as ``read_setting`` for each of the overrides, unless they are text."""
        if not isinstance(overrides, Mapping):
            return overrides
        return {key: self.read_setting(key, value) for key, value in overrides.items()}

    def read_rows(self, utilities: Any, capacities: object) -> Any:
        """Return the argument ``utilities`` with lists for the Series in its rows that have no names.

        The reader of that table takes any other labels for names.
        """
        tables = find_parts([utilities, capacities], _is_pandas)
        orders = {tuple(x.index) for x in tables if x.ndim == 1 and x.index.dtype.kind in "iu"}
        if isinstance(capacities, Mapping) and not any(isinstance(name, str) for name in capacities):
            orders.add(tuple(capacities))

        def read(value: Any, path: KeyPath) -> Any:
            if isinstance(value, Mapping):
                return {name: read(item, (*path, str(name))) for name, item in value.items()}
            if type(value) is list and has_pandas(value):
                return [read(item, (*path, str(k))) for k, item in enumerate(value)]
            if not _is_pandas(value) or path == self._agent_table:
                return value
            if value.ndim == 2:
                return self._read(value, path, [])
            if path[-1] in self.environment._keys_by_period and path[:-1] != self._agent_table:
                is_timed = TimedValues.has_time_index(value) or any(map(_TIME.search, map(str, value.index)))
                return value if is_timed and len(value) else to_builtin_types(value)
            # Numbers that come in several orders are matched with each other. Scores may name their things.
            pattern = self._find_named_list(path) if orders == {tuple(value.index)} else None
            if pattern and (self.environment.takes_utilities or self._names[pattern]):
                return value if self._are_names(value.index, path) else value.tolist()
            return value

        return read(utilities, self._agent_table) if has_pandas(utilities) else utilities

    @cached_property
    def _agent_table(self) -> KeyPath:
        return tuple(str(self.environment.agent_table).split("."))

    @cached_property
    def _names(self) -> Mapping[KeyPath, Any]:
        """Pattern of a list -> the names of its entries, which is empty if they have none."""
        data = to_builtin_types(self.sections)
        lists = {**self.environment._list_named_keys(data)}
        lists |= self.mechanism._list_named_keys(data) if self.mechanism else {}
        return {pattern: names if isinstance(names, list) else [] for pattern, names in lists.items()}

    def _find_named_list(self, path: KeyPath) -> KeyPath | None:
        fitting = (x for x in self._names if len(x) == len(path))
        return next((x for x in fitting if all(a in ("*", b) for a, b in zip(x, path, strict=True))), None)

    def _read(self, value: Any, path: KeyPath, forms: Sequence[Any]) -> Any:
        """Convert a value whose key takes the types ``forms``."""
        if path[-1] in self.environment._keys_by_period and not _takes_table(forms):
            return value
        if _is_pandas(value):
            value = self._read_labels(value, path, forms)
        if not has_pandas(value):
            return value
        takes_lists = _select_lists(_list_entry_forms(forms, ""))
        if path == self._agent_table and takes_lists and not self._find_named_list((*path, "")):
            value = _list_numbered_rows(value)

        def read_entry(name: object, item: Any) -> Any:
            return self._read(item, (*path, str(name)), _list_entry_forms(forms, str(name)))

        if isinstance(value, Mapping):
            return {name: read_entry(name, item) for name, item in value.items()}
        if isinstance(value, list | tuple):
            return [read_entry(k, item) for k, item in enumerate(value)]
        return value

    def _read_labels(self, table: Any, path: KeyPath, forms: Sequence[Any]) -> Any:
        """Return a Series or a frame as a dict if its index has names. Other frames may become lists."""
        pattern = self._find_named_list(path)
        if path[-1] in self.environment._keys_with_frames:
            return table
        lists = _select_lists(forms)
        if (
            table.ndim == 1
            and str in _flatten(_list_entry_forms(lists, ""))
            and table.map(type).eq(str).all()
        ):
            return table  # it lists names
        is_row = path[:-1] == self._agent_table
        is_named_row = is_row and is_bundled(self.environment, "mechanisms")  # whatever type its key declares
        if not (pattern or is_named_row or _takes_table(forms)):
            if lists or is_row:
                self._require_one_order(table, path)
            return table
        if table.ndim == 2 and AGENT_COLUMN in table:
            table = table.set_index(AGENT_COLUMN)
        if not table.index.is_unique:
            return table
        if pattern and (column := self._find_column_of_names(table.index, pattern)) is not None:
            return table.loc[column.index] if table.index.inferred_type != "integer" else table
        if table.ndim == 1:
            entries = table.tolist()
        else:  # as objects, whole numbers stay whole beside floats
            entries = [row.dropna() for _, row in table.astype(object).iterrows()]
        if (pattern or lists) and not self._are_names(table.index, path):
            return table if table.ndim == 1 else entries
        named = dict(zip(table.index.tolist(), entries, strict=True))
        if pattern and path[0] == "mechanism":  # its keys take only lists
            names = self._names[pattern]
            return order_by_names(named, names, path) if can_match_names(names, named) else entries
        if pattern and path[:-1] != self._agent_table and not can_match_names(self._names[pattern], named):
            named[ORDERED_TAG] = True
        return named

    def _require_one_order(self, table: Any, path: KeyPath) -> None:
        """Refuse to read a Series by position if another input has its labels in another order."""
        labels = table.index.tolist()
        if table.ndim != 1 or table.index.inferred_type != "string" or not table.index.is_unique:
            return
        key, names = format_key_path(path), frozenset(labels)
        order, other = self._listed_names.get(names) or self._orders.setdefault(names, (labels, key))
        if order != labels:
            got = f"{format_name_list(labels)} appear in different orders here and in {other}"
            raise invalid(key, got, "one order in both, as after series.loc[names]")

    @cached_property
    def _listed_names(self) -> Mapping[frozenset[str], tuple[list[str], str]]:
        """Like ``_orders``, for the settings that are lists of text."""
        return {
            frozenset(value): (value, f"{section}.{key}")
            for section in self.models
            for key, value in to_builtin_types(self.sections.get(section, {})).items()
            if isinstance(value, list) and all(isinstance(x, str) for x in value)
            if len(set(value)) == len(value)
        }

    def _find_column_of_names(self, labels: Any, pattern: KeyPath) -> Any:
        """Return the Series that lists the names for a list, if it has these labels too."""
        for column in find_parts(self.sections, _is_pandas) if self._names[pattern] else ():
            lists_names = column.ndim == 1 and column.tolist() == self._names[pattern]
            if lists_names and set(column.index) == set(labels):
                return column
        return None

    def _are_names(self, labels: Any, path: KeyPath) -> bool:
        """Return whether labels are text, the things that a list is by, or nodes. Else they number rows."""
        if all(isinstance(label, str) for label in labels):
            return True
        if pattern := self._find_named_list(path):
            names = set(map(spell_name, self._names[pattern]))
            return set(map(spell_name, labels)) == names or (bool(names) and labels.dtype.kind == "f")
        if labels.inferred_type != "integer":
            return True
        # An agent's row may be by the other agents, but then its own name is a number too.
        return path[-1].removeprefix("-").isdecimal() and int(path[-1]) not in labels


def _list_numbered_rows(rows: Any) -> Any:
    """Return a table by agent with lists for its Series of integer labels, unless all are by other agents."""
    if not isinstance(rows, Mapping):
        return rows
    numbered = {
        agent: row
        for agent, row in rows.items()
        if _is_pandas(row) and row.ndim == 1 and row.index.inferred_type == "integer"
    }
    agents = set(map(str, rows))
    if all(str(x) in agents and str(x) != str(agent) for agent, row in numbered.items() for x in row.index):
        return rows
    return {**rows, **{agent: row.tolist() for agent, row in numbered.items()}}


def _find_mechanism(name: object, folder: Path) -> Mechanism | type[Mechanism] | None:
    """Return the mechanism that a name or a class stands for, or None if there is neither."""
    if isinstance(name, type) and issubclass(name, Mechanism):
        return name
    if not isinstance(name, str):
        return None
    if ":" in name:
        import_user_class(folder, "mechanism.name", name)
    return plugins.load_mechanism(name)


def _flatten(forms: Iterable[Any]) -> Iterator[Any]:
    """Yield the types that some annotations allow, without unions, aliases and metadata."""
    for form in forms:
        origin = get_origin(form)
        if isinstance(form, TypeAliasType):
            yield from _flatten([form.__value__])
        elif origin is Annotated:
            yield from _flatten(get_args(form)[:1])
        elif origin in (None, dict, list, tuple):
            yield form
        else:
            yield from _flatten(get_args(form))


def _is_model(form: object) -> bool:
    return isinstance(form, type) and issubclass(form, BaseModel)


def _select_lists(forms: Iterable[Any]) -> list[Any]:
    return [form for form in _flatten(forms) if get_origin(form) in (list, tuple)]


def _takes_table(forms: Iterable[Any]) -> bool:
    return any(get_origin(form) is dict or _is_model(form) for form in _flatten(forms))


def _list_entry_forms(forms: Iterable[Any], name: str) -> list[Any]:
    """Return the types that an entry of a table or a list may have."""
    entry_forms: list[Any] = []
    for form in _flatten(forms):
        if _is_model(form) and name in fields_by_key(form):
            entry_forms.append(fields_by_key(form)[name].annotation)
        elif get_origin(form) is dict:
            entry_forms.append(get_args(form)[1])
        elif get_origin(form) in (list, tuple):
            entry_forms.append(get_args(form)[0])
    return entry_forms
