"""Generate the reference of scenario keys from the pydantic models.

A field provides its key's type, range and default. Its ``title`` says what the key is for. Its
``description`` says which values are expected, and error messages use it too. The page shows only the part of
it that the key's row does not already say.
"""

import enum
import inspect
import json
import re
import types
import typing
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, get_args, get_origin

import annotated_types as limits
from pydantic.fields import FieldInfo
from pydantic_core import PydanticUndefined

from vicinal._base.notice import NOTICE_NAMES
from vicinal._functions.async_agents import AsyncAgentsSection
from vicinal._functions.function_mechanism import ProtocolFunctionSection
from vicinal._functions.private_inputs import PrivateInputsSection
from vicinal._standing.files.input_times import TimeOptions
from vicinal._standing.files.network import _DecisionsSection
from vicinal.interface import plugins
from vicinal.interface.section import Section
from vicinal.mechanisms.convex._series.series_options import SeriesOptions
from vicinal.topologies._loading.validation_errors import MODEL_SELECTOR_KEYS, taught_fields
from vicinal.topologies._tables.column_types import AgentTableFile
from vicinal.topologies.model import Scenario

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pydantic import BaseModel

# The search ranks long sections low, so without the boost a key's definition comes after its mentions.
_HEAD = """---
search:
  boost: 4
---

# Scenario file: every key

Generated from the models that read scenario files. [Scenario files](../guides/scenarios.md) explains them
with examples, and [network mechanisms](../mechanisms/networks.md#scenarios) covers networks.

"""
# Words with which a description spells out a type or a range.
_FILLER = {"a", "an", "at", "finite", "from", "in", "least", "most", "of", "or", "to"}
_LEFT_OUT = {"kind", "generator", "name", "family"}  # keys that select the variant of a table
# The model of a scenario requires these tables, but the loader may fill them in.
_FILLED_IN = {
    "topology": "required, unless `utilities.file` lists the agents",
    "environment": "required, except for your own agents",
    "mechanism": "that of the environment, if it has one",
}
# The models for a user's own agents, which no plugin registers, and their headings.
_OWN_CODE: dict[str, dict[type[BaseModel], str]] = {
    "environment": {PrivateInputsSection: "for your own agents"},
    "mechanism": {AsyncAgentsSection: '`name = "async"`', ProtocolFunctionSection: '`name = "protocol"`'},
}
# Tables that are read before or beside the scenario's own model.
_OTHER_TABLES: dict[str, type[BaseModel]] = {
    "a time series": SeriesOptions,
    "[decisions]": _DecisionsSection,
    "times of a study's inputs": TimeOptions,
}


@dataclass(frozen=True)
class Table:
    """A TOML table of the scenario file, with the pydantic models that define its keys.

    Attributes:
        header: the TOML header, such as ``[topology]`` or ``[[faults.event]]``.
        models: one model per variant of the table.
    """

    header: str
    models: tuple[type[BaseModel], ...]


def tables() -> list[Table]:
    """Return all tables in the order of the models' fields, each followed by its nested tables."""
    others = [Table(header, (model,)) for header, model in _OTHER_TABLES.items()]
    return [Table("top level", (Scenario,)), *_below(Scenario, ""), *others]


def _below(model: type[BaseModel], prefix: str) -> Iterator[Table]:
    for key, field in model.model_fields.items():
        if model is Scenario and key in MODEL_SELECTOR_KEYS:  # plugins provide the models of this table
            inside = (*plugins.section_models(key), *_OWN_CODE[key])
        else:
            inside = tuple(dict.fromkeys(_sections(_annotation(field))))
        # Add the model for utilities that are given as a file. The field's type does not include this model,
        # because the file is replaced by its rows before validation.
        if model is Scenario and key == "utilities":
            inside = (*inside, AgentTableFile)
        if not inside or inside[0].__name__ == "Uniform":
            continue
        name = prefix + (field.alias or key)
        shape = _outer(_annotation(field))
        if shape is tuple:
            header = f"[[{name}]]"
        elif shape is dict:
            name += ".ID"
            header = f"[{name}]"
        else:
            header = f"[{name}]"
        yield Table(header, inside)
        for one in inside:
            yield from _below(one, f"{name}.")


def page() -> str:
    """Return the page as Markdown."""
    return _HEAD + "\n".join(_table(table) for table in _merged(tables()))


def _merged(found: list[Table]) -> list[Table]:
    """Merge tables with the same header, such as the ``[utilities.agents.ID]`` of all utility families."""
    by_header: dict[str, tuple[type[BaseModel], ...]] = {}
    for table in found:
        by_header[table.header] = tuple(dict.fromkeys((*by_header.get(table.header, ()), *table.models)))
    return [Table(header, models) for header, models in by_header.items()]


def list_subjects() -> Iterator[tuple[str, str, type[BaseModel]]]:
    """Yield each table, variant and key that a link can name, with its anchor and the model that defines it.

    A key that several variants of a table have is yielded for each of them. Variants come first, because a
    name such as ``types`` may also be a key of another variant.
    """
    for table in _merged(tables()):
        yield table.header, _anchor(table.header), table.models[0]
        variants = _name_variants(table)
        for model, names in variants.items():
            for name in names:
                yield f"{table.header} {name}", _anchor(f"{table.header} {names[0]}"), model
        for model, names in variants.items():
            section = f"{table.header} {names[0]}" if names else table.header
            for key in _listed_fields(model):
                for prefix in (table.header, *(f"{table.header} {name}" for name in names)):
                    yield f"{prefix} {key}", _anchor(section, key), model


def _name_variants(table: Table) -> dict[type[BaseModel], list[str]]:
    """Return the names by which links refer to each variant: the values that select it, or its first key."""
    if len(table.models) == 1:
        return {table.models[0]: []}
    names: dict[type[BaseModel], list[str]] = {}
    for number, model in enumerate(table.models, 1):
        heading = _variant(model)
        first_key = [f"with {key}" for key in re.findall(r"`(\w+)`", heading)[:1]]
        values = re.findall(r'"([^"]+)"', heading) or first_key or ["own"]
        names[model] = [f"{values[0]}-{number}"] if values in names.values() else values
    return names


def _anchor(section: str, key: str = "") -> str:
    slug = "-".join(re.findall(r"\w+", section.lower().replace("]]", " array")))
    return f"{slug}--{key}" if key else slug


def _table(table: Table) -> str:
    title = f"`{table.header}`" if table.header.startswith("[") else table.header
    parts = [f"## {title[0].upper()}{title[1:]} {{#{_anchor(table.header)}}}\n"]
    for model, names in _name_variants(table).items():
        section = f"{table.header} {names[0]}" if names else table.header
        if names:
            parts.append(f"### {_variant(model)} {{#{_anchor(section)}}}\n")
        parts.append(f"{_prose(model)}\n")
        if rows := _rows(model, section):
            parts.append(
                "| key | type | range | default | meaning |\n|---|---|---|---|---|\n" + "\n".join(rows) + "\n"
            )
    if table.header == "[notices]":
        names_table = "".join(f"| `{name}` | {meaning} |\n" for name, meaning in NOTICE_NAMES.items())
        parts.append(f"| name of a notice | given if |\n|---|---|\n{names_table}")
    return "\n".join(parts)


def _variant(model: type[BaseModel]) -> str:
    """Return a variant's heading: the key and value that select it, or else some of its keys."""
    for headings in _OWN_CODE.values():
        if model in headings:
            return headings[model]
    for key in ("generator", "kind", "family", "name"):
        if key in model.model_fields and get_origin(model.model_fields[key].annotation) is Literal:
            values = " or ".join(f'"{value}"' for value in get_args(model.model_fields[key].annotation))
            return f"`{key} = {values}`"
    for kind in plugins.environment_kinds():
        if plugins.environment(kind).section is model:
            return f'`kind = "{kind}"`'
    if names := [name for name in plugins.mechanism_names() if plugins.load_mechanism(name).section is model]:
        return "`name = " + " or ".join(f'"{name}"' for name in names) + "`"
    required = [key for key, field in model.model_fields.items() if field.is_required()]
    return "with " + ", ".join(f"`{key}`" for key in required or [*model.__annotations__][:2])


def _prose(model: type[BaseModel]) -> str:
    doc = inspect.cleandoc(model.__doc__ or "")
    return re.sub(r"\s\(docs/[^)]*\)", "", doc).replace("``", "`")


def _listed_fields(model: type[BaseModel]) -> dict[str, FieldInfo]:
    """Return a model's fields by key, without the key whose only value selects the variant."""
    return {
        key: field
        for key, field in taught_fields(model).items()
        if not (
            key in _LEFT_OUT
            and get_origin(field.annotation) is Literal
            and len(get_args(field.annotation)) == 1
        )
    }


def _rows(model: type[BaseModel], section: str) -> list[str]:
    rows = []
    for key, field in _listed_fields(model).items():
        kind, bounds, title = _type(_annotation(field)), _range(field), field.title or ""
        addition = _strip_repetition(described(field), f"{kind} {bounds} {title}")
        text = "<br>".join(_escaped(part) for part in (title, addition) if part)
        anchor = f'<span id="{_anchor(section, key)}"></span>'
        default = _FILLED_IN[key] if model is Scenario and field.is_required() else _default(field)
        cells = (f"`{key}`", kind, bounds, default, anchor + text)
        rows.append("| " + " | ".join(cells) + " |")
    return rows


def _strip_repetition(description: str, shown: str) -> str:
    """Return a description without its first clause, if that has no word or number that ``shown`` lacks."""
    first, *rest = re.split(r"[;:] |, (?=with |for )", description, maxsplit=1)
    if _find_terms(first.removeprefix("one of ")) <= _find_terms(shown) | _FILLER:
        return "".join(rest)
    return description


def _find_terms(text: str) -> set[str]:
    """Return the words and numbers of a text."""
    return set(re.findall(r"\w+(?:\.\d+)?", text))


def described(field: FieldInfo) -> str:
    """Return the description of a field, falling back to that of its annotated type."""
    if field.description:
        return field.description
    for note in _notes(field):
        if isinstance(note, FieldInfo) and note.description:
            return note.description
    return ""


def _annotation(field: FieldInfo) -> Any:
    """Return the type of a field with None removed from the union."""
    options = [option for option in _options(field.annotation) if option is not type(None)]
    return options[0] if len(options) == 1 else typing.Union[tuple(options)]  # noqa: UP007 - built at run time


def _options(annotation: Any) -> tuple[Any, ...]:
    if get_origin(annotation) in (typing.Union, types.UnionType):
        return get_args(annotation)
    return (annotation,)


def _bare(annotation: Any) -> Any:
    return get_args(annotation)[0] if get_origin(annotation) is typing.Annotated else annotation


def _outer(annotation: Any) -> Any:
    bare = _bare(annotation)
    return get_origin(bare) or bare


def _sections(annotation: Any) -> Iterator[type[Section]]:
    if isinstance(annotation, type) and issubclass(annotation, Section):
        yield annotation
    for inner in get_args(annotation):
        yield from _sections(inner)


def _notes(field: FieldInfo) -> list[Any]:
    """Return a field's metadata, including the metadata of ``X`` in ``X | None``."""
    notes = list(field.metadata)
    for option in _options(field.annotation):
        if get_origin(option) is typing.Annotated:
            for note in get_args(option)[1:]:
                notes += [note, *note.metadata] if isinstance(note, FieldInfo) else [note]
    return notes


class TypeName(enum.StrEnum):
    """Names of types as the reference shows them."""

    TABLE = "table"
    LIST = "list"
    TEXT = "text"
    FLAG = "true or false"
    WHOLE = "whole number"
    NUMBER = "number"
    ANY = "any"


def _type(annotation: Any) -> str:
    if get_origin(annotation) is Literal:
        return " or ".join(f"`{_toml(value)}`" for value in get_args(annotation))
    bare = _bare(annotation)
    if len(_options(bare)) > 1:
        return " or ".join(dict.fromkeys(_type(option) for option in _options(bare)))
    origin = get_origin(bare) or bare
    if origin is bare and isinstance(bare, type) and issubclass(bare, Section):
        return TypeName.TABLE
    words = {
        dict: TypeName.TABLE,
        tuple: TypeName.LIST,
        list: TypeName.LIST,
        bool: TypeName.FLAG,
        int: TypeName.WHOLE,
    }
    return (words | {float: TypeName.NUMBER, str: TypeName.TEXT}).get(origin, TypeName.ANY)


def _range(field: FieldInfo) -> str:
    low = high = ""
    more = []
    for note in _notes(field):
        match note:
            case limits.Ge(ge):
                low = f"[{ge}"
            case limits.Gt(gt):
                low = f"({gt}"
            case limits.Le(le):
                high = f"{le}]"
            case limits.Lt(lt):
                high = f"{lt})"
            case limits.MinLen(least):
                more.append(f"at least {least} long")
            case _:
                continue
    if low and high:
        return f"{low}, {high}"
    if low:
        more.insert(0, ("≥ " if low[0] == "[" else "> ") + low[1:])
    if high:
        more.insert(0, ("≤ " if high[-1] == "]" else "< ") + high[:-1])
    return ", ".join(dict.fromkeys(more))


def _default(field: FieldInfo) -> str:
    if field.is_required():
        return "required"
    value = field.get_default(call_default_factory=True, validated_data={})
    if value is None or value is PydanticUndefined:
        return "none"
    if isinstance(value, Section):
        value = value.model_dump(mode="json", exclude_none=True)
        if field.default_factory is not None:
            return "all defaults"
    if value in ((), {}):
        return "empty"
    return f"`{_toml(value)}`"


def _toml(value: Any) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{key} = {_toml(inner)}" for key, inner in value.items()) + " }"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(_toml, value)) + "]"
    return json.dumps(value)


def _escaped(text: str) -> str:
    return text.replace("|", "\\|").replace("<", "&lt;").replace("*", "\\*")
