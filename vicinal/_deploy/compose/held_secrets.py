"""Move the secrets in a project's scenario to ``secrets/values.json``, and write that file."""

import ast
import contextlib
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._base.spelling import choose_spelling, format_name_list
from vicinal._deploy.compose.written_files import DIGESTS_FILE, replace_files
from vicinal._deploy.project_writer import foreign_file_error
from vicinal.node._arrays.references import is_reference
from vicinal.node._values.tags import KEYS_TAG, SET_TYPES
from vicinal.node._values.typed_json import TUPLE_TAG, find_tag, pack_input
from vicinal.node.secret_values import (
    SECRET_KEY_PREFIX,
    SECRET_TAG,
    SECRET_VALUES_FILE,
    format_secret_values,
)

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.node._user_code.scripts.secret_texts import SecretTexts


def hold_back_in_scenario(sections: dict[str, Any], places: Mapping[str, str], secrets: SecretTexts) -> Any:
    """Return a scenario with a reference in place of each secret among the user's data.

    Args:
        places: the dotted key of each part with such data -> the name by which the user knows it.
    """

    def visit(part: Any, path: str) -> Any:
        if path in places:
            return _hold_back_in_data(part, places[path], secrets, names_entries=True)
        if isinstance(part, dict) and any(place.startswith(f"{path}.") for place in places):
            return {key: visit(item, f"{path}.{key}") for key, item in part.items()}
        return part

    return {name: visit(section, name) for name, section in sections.items()}


def _hold_back_in_data(part: Any, variable: str, secrets: SecretTexts, *, names_entries: bool = False) -> Any:
    """Do so for data that ``pack_input`` has packed. With ``names_entries``, each entry is a variable."""
    if isinstance(part, str):
        name = secrets.hold_back(part, variable)
        return part if name is None else {SECRET_TAG: name}
    if isinstance(part, list | tuple):
        return [_hold_back_in_data(item, variable, secrets) for item in part]
    if not isinstance(part, dict) or is_reference(part):
        return part
    tag = find_tag(part)
    if tag is not None and isinstance(part[tag], str):  # a number that JSON cannot hold
        return part
    if tag is None:
        return _hold_back_in_dict(part, variable, secrets, names_entries=names_entries)
    if tag not in (TUPLE_TAG, *SET_TYPES):  # an object or a graph, whose class comes first
        kind, *contents = part[tag]
        return {tag: [kind, *_hold_back_in_data(contents, variable, secrets)]}
    return {key: _hold_back_in_data(item, variable, secrets) for key, item in part.items()}


def _hold_back_in_dict(
    table: dict[str, Any], variable: str, secrets: SecretTexts, *, names_entries: bool
) -> dict[str, Any]:
    """Do so for the keys and values of a packed dict, in which a label stands for a key that is no text."""
    keys = dict(table.get(KEYS_TAG, ()))
    held: dict[str, Any] = {}
    held_keys = []
    for label, item in table.items():
        if label == KEYS_TAG:
            continue
        key = keys[label] if label in keys else _read_label(label)
        held_key = _hold_back_in_data(key, variable, secrets)
        name = None if held_key == key else secrets.hold_back(label, variable)
        # The name of a variable is handed out too, so a secret key must not become part of it.
        entry = f"{variable}.{label}" if names_entries and name is None else variable
        held[label if name is None else SECRET_KEY_PREFIX + name] = _hold_back_in_data(item, entry, secrets)
        if label in keys:
            held_keys.append([label if name is None else {SECRET_TAG: name}, held_key])
    return held | {KEYS_TAG: held_keys} if held_keys else held


def _read_label(label: str) -> object:
    """Return the packed tuple that a label spells, or else the label. ``expected`` keeps only its labels."""
    if label.startswith("("):
        with contextlib.suppress(ValueError, TypeError, SyntaxError):
            if repr(key := ast.literal_eval(label)) == label:
                return pack_input(key)
    return label


def describe_secrets(secrets: SecretTexts) -> list[str]:
    """Return the notice that names the variables whose texts are held back, if there are any."""
    if not (variables := list(secrets.variables)):
        return []
    declare = choose_spelling(command=f"--public {variables[0]}", python=f"public={variables[:1]}")
    text = (
        f"the text in {format_name_list(variables)} may be secret, so it is in {SECRET_VALUES_FILE}, which "
        f"Git ignores and a clone needs; name what everyone may read, as in {declare}"
    )
    return [Notice("interpreted-input", text)]


@contextlib.contextmanager
def replace_secret_values(out: Path, values: Mapping[str, str]) -> Iterator[None]:
    """Do as ``replace_files`` for the secrets. Their digest stays with them: it would confirm a guess."""
    file = out / SECRET_VALUES_FILE
    folder = file.parent
    if not (values or (folder / DIGESTS_FILE).exists()):
        yield
        return
    if folder.exists() and not (file.exists() or (out / "compose.yaml").exists()):
        raise foreign_file_error(folder, "compose")
    folder.mkdir(mode=0o700, exist_ok=True)
    folder.chmod(0o700)
    try:
        with replace_files(folder, {file.name: format_secret_values(values)} if values else {}):
            yield
    finally:
        if not file.exists():
            (folder / DIGESTS_FILE).unlink(missing_ok=True)
        if not any(folder.iterdir()):
            folder.rmdir()
