"""Compare a table of a scenario with the one that replaces it, and word the notice ``unused-input``."""

from __future__ import annotations

import json
import re
import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from itertools import islice
from typing import Any, TypeGuard

from vicinal.broker._spelling import choose_spelling
from vicinal.interface.errors import format_for_error, format_key_path
from vicinal.node._arrays.references import KEY as ARRAY_KEY
from vicinal.node._notice import Notice
from vicinal.node._user_code.nodes import KEYS_TAG
from vicinal.node._user_code.script_objects import SCRIPT_PREFIX
from vicinal.node._user_code.typed_json import find_tag

KeyPath = tuple[str | int, ...]
# Values by their paths from the top of the scenario.
Entries = dict[KeyPath, Any]

# A run stores every key of these sections, whether the user has stated it or not.
_STORED_SECTIONS = frozenset({"title", "seed", "learning", "synchrony", "broker", "recovery", "record"})
# Two tables that differ in one of these keys describe different things, so their entries do not combine.
_KIND_KEYS = ("family", "device", "form", "function", "class", "file")
_DISTRIBUTIONS = frozenset({"uniform", "integers", "choice", "each"})
_LINK_TABLES = ("faults", "link")
# The lists whose items are entries of their own -> the key that an item keeps when it is only changed.
_LISTS_OF_ENTRIES: Mapping[KeyPath, str | None] = {
    ("faults", "event"): "kind",
    _LINK_TABLES: "links",
    ("mechanism", "always"): None,
    ("mechanism", "eventually"): None,
}
_PLAIN_TYPES = (int, float, str, list, dict)  # others, such as data frames, cannot be compared
# These limits keep a notice within a few lines.
_MAX_NAMED_ENTRIES = 4
_MAX_ADVISED_ENTRIES = 6
_MAX_ADVISED_CHARS = 240
# Advice leaves out packed values, objects, names that last only as long as a script, and passwords.
_UNSPELLABLE = re.compile(rf"vicinal:|{ARRAY_KEY}|<|{SCRIPT_PREFIX}|://.*@")


def is_stored_run(sections: Collection[str]) -> bool:
    """Return whether a scenario with these sections was written by a run, and so lists its defaults too."""
    return _STORED_SECTIONS.issubset(sections)


def look_up(data: Any, path: Iterable[str | int]) -> Any:
    """Return the entry of nested tables under these keys, or None."""
    for key in path:
        data = data.get(key) if isinstance(data, Mapping) else None
    return data


def find_dropped_entries(stated: Any, kept: Any, path: KeyPath, *, count_changes: bool = False) -> Entries:
    """Return the values in ``stated`` that its replacement ``kept`` lacks. Both stand at ``path``.

    With ``count_changes``, also return those for which ``kept`` has another value. Applied to ``kept`` as
    overrides, the result then restores all that was stated. Without it, an empty replacement drops nothing,
    since it asks for just that.
    """
    if stated is None or stated is kept or (_is_empty(kept) and not count_changes):
        return {}
    if _is_table(stated) and (kept is None or _is_table_of_same_kind(kept, stated)):
        dropped: Entries = {}
        for key, value in stated.items():
            inner = look_up(kept, [key])
            dropped |= find_dropped_entries(value, inner, (*path, key), count_changes=count_changes)
        return dropped
    if kept is None:
        return {} if _is_empty(stated) else {path: stated}
    if count_changes:
        is_equal = isinstance(stated, _PLAIN_TYPES) and isinstance(kept, _PLAIN_TYPES) and stated == kept
        return {} if is_equal else {path: stated}
    missing, _ = _match_items(stated, kept, path)
    return {path: missing} if missing else {}


def _is_empty(value: object) -> bool:
    return isinstance(value, dict | list) and not value


def _is_table(value: object) -> TypeGuard[Mapping[str, Any]]:
    """Return whether a value has entries of its own. An array, a packed object or a draw is one value."""
    if not isinstance(value, Mapping) or ARRAY_KEY in value or KEYS_TAG in value or find_tag(value):
        return False
    return len(value) != 1 or _DISTRIBUTIONS.isdisjoint(value)


def _is_table_of_same_kind(value: object, other: Mapping[str, Any]) -> bool:
    if not _is_table(value):
        return False
    pairs = [(value.get(key), other.get(key)) for key in _KIND_KEYS]
    return all(a == b for a, b in pairs if isinstance(a, str) and isinstance(b, str))


def _match_items(stated: object, kept: object, path: KeyPath) -> tuple[list[Any], list[Any]]:
    """Return the items of the list ``stated`` that ``kept`` drops, and a list that has those of both.

    An item of ``kept`` stands for one of ``stated`` at most. The table of a link must keep all its rates.
    """
    if path not in _LISTS_OF_ENTRIES or not (isinstance(stated, list) and isinstance(kept, list)):
        return [], []
    key, both = _LISTS_OF_ENTRIES[path], list(kept)
    unchanged = set(map(_format_without_quotes, stated)).intersection(map(_format_without_quotes, kept))
    changed = defaultdict(list)  # the value of the key -> indices in `kept`
    for index, item in enumerate(kept):
        if key and look_up(item, [key]) and _format_without_quotes(item) not in unchanged:
            changed[_format_without_quotes(item[key])].append(index)
    absent, incomplete = [], []
    for item in (item for item in stated if _format_without_quotes(item) not in unchanged):
        indices = changed[_format_without_quotes(look_up(item, [key]))] if key else []
        if not indices:
            absent.append(item)
            continue
        index = indices.pop(0)
        if path == _LINK_TABLES and item.keys() - kept[index].keys():
            incomplete.append(item)
            both[index] = item | kept[index]
    return absent + incomplete, absent + both


def _format_without_quotes(value: object) -> str:
    """Return a value as a text in which the node 0 equals its id "0"."""
    return str(value).replace("'", "")


def list_enclosing_keys(key: str) -> list[str]:
    """Return the dotted keys of the tables and lists in which a key lies."""
    return [key[: mark.start()] for mark in re.finditer(r"[.\[]", key)]


def is_overridden(key: str, overridden: Collection[str]) -> bool:
    """Return whether a dotted key is among the ``overridden`` ones, or lies within one of them."""
    return any(other in overridden for other in (key, *list_enclosing_keys(key)))


def without_overridden(entries: Entries, overridden: Collection[str]) -> Entries:
    """Leave out the entries that an override has replaced, which is what it is for."""
    if not overridden:
        return entries
    return {path: x for path, x in entries.items() if not is_overridden(format_key_path(path), overridden)}


def describe_unused_input(
    dropped: Entries, cause: str, advice: str, *, source: str = "", within: KeyPath = ()
) -> list[str]:
    """Return the notice that names the ``dropped`` entries, or no notice if there are none.

    Args:
        source: the argument or table that gave them, unless that is the scenario.
        within: the start of their paths, which ``cause`` has named already.
    """
    if not dropped:
        return []
    names = ", ".join(
        f"{format_key_path(path[len(within) :] or path[-1:])} = {_format_value_for_notice(value)}"
        for path, value in islice(dropped.items(), _MAX_NAMED_ENTRIES)
    )
    if len(dropped) > _MAX_NAMED_ENTRIES:
        names += f" and {len(dropped) - _MAX_NAMED_ENTRIES:,} more"
    if source:
        names += f" from {source}"
    return [Notice("unused-input", f"{cause}, so the scenario runs without {names}; {advice}")]


def _format_value_for_notice(value: object) -> str:
    return "an array" if isinstance(value, dict) and ARRAY_KEY in value else format_for_error(value)


def describe_overwritten_table(
    winner: str, path: KeyPath, stated: Any, kept: Any, overridden: Collection[str], source: str = ""
) -> list[str]:
    """Return a notice if the table that ``winner`` has written differs from what ``source`` had stated."""
    dropped = without_overridden(find_dropped_entries(stated, kept, path, count_changes=True), overridden)
    cause = f"{winner} replaces all of {format_key_path(path)}"
    return describe_unused_input(dropped, cause, advise_overrides(dropped), source=source, within=path)


def describe_replaced_table(
    argument: str, path: KeyPath, stated: Any, kept: Any, overridden: Collection[str]
) -> list[str]:
    """Return a notice if an argument has replaced a table of the scenario by one that lacks some entries."""
    if kept is None:
        return []
    dropped = without_overridden(find_dropped_entries(stated, kept, path), overridden)
    if path[0] != "environment":  # a rate or a delay of 0 is the default
        dropped = {key: value for key, value in dropped.items() if value and value != [0, 0]}
    if not dropped:
        return []
    changes = find_dropped_entries(kept, stated, path, count_changes=True)
    for key in changes.keys() & dropped.keys():
        _, changes[key] = _match_items(look_up(stated, key[len(path) :]), changes[key], key)
    given = f"{path[-1]} in {argument}" if path[0] == "environment" else argument
    if not changes:
        advice = f"leave out {given}, since it changes nothing else"
    elif isinstance(kept, list) and SCRIPT_PREFIX in str(kept):
        advice = f"list them all in {argument}"
    else:
        advice = f"pass {spell_overrides(changes)} in place of {given}"
    cause = f"{argument} replaces all of {format_key_path(path)}"
    return describe_unused_input(dropped, cause, f"to keep both, {advice}", within=path)


def advise_overrides(entries: Entries) -> str:
    """Return the advice to state these entries as overrides, which no other input replaces."""
    return f"to use that, add {spell_overrides(entries)}"


def spell_overrides(entries: Entries) -> str:
    """Return the first few entries as ``overrides=`` or as ``--set``, each under its whole dotted key."""
    shown = {
        format_key_path(path): spell_value(x) for path, x in islice(entries.items(), _MAX_ADVISED_ENTRIES)
    }
    flags = " ".join("--set " + shlex.quote(f"{key}={text}") for key, text in shown.items())
    items = ", ".join(f"{json.dumps(key, ensure_ascii=False)}: {text}" for key, text in shown.items())
    text = choose_spelling(command=flags, python=f"overrides={{{items}}}")
    rest = len(entries) - len(shown)
    return f"{text} (and likewise for {rest:,} more)" if rest else text


def spell_value(value: object) -> str:
    """Return a value in TOML for a command and in Python for a call, or "..." if a notice cannot hold it."""
    text = repr(value)
    if len(text) > _MAX_ADVISED_CHARS or _UNSPELLABLE.search(text):
        return "..."
    if '"' not in text:
        text = text.replace("'", '"')
    # With these separators, JSON is TOML.
    in_toml = json.dumps(value, separators=(", ", " = "), ensure_ascii=False, default=str)
    return choose_spelling(command=in_toml, python=text)
