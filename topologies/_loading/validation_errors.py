"""Translate pydantic's validation errors into messages about the keys of a scenario file."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, get_args

from pydantic import BaseModel
from pydantic_core import PydanticCustomError

from vicinal._base.notice import NOTICE_NAMES
from vicinal.broker.mqtt import STORED_DEFAULT_CLIENT
from vicinal.broker.transport import PERCENT_ENCODING_ADVICE, has_unencoded_login
from vicinal.interface import plugins
from vicinal.interface._declarations.utility_parameters import SCALAR_FAMILIES
from vicinal.interface._lookup.hints import suggest_environment, suggest_mechanism, suggest_primitive
from vicinal.interface._lookup.payment_rules import VCG_MECHANISMS
from vicinal.interface.errors import Problem, did_you_mean, format_for_error, format_got, format_key_path
from vicinal.topologies._graphs.generators import AnyGenerator
from vicinal.topologies._sections.utility_families import FAMILY_PARAMETER_MODELS, FAMILY_SECTIONS
from vicinal.topologies._sections.value_types import Uniform
from vicinal.topologies._tables.column_types import AgentTableFile
from vicinal.topologies.faults import ALL_EVENTS, FaultsSection, LinkFaults, RandomFaultSchedule
from vicinal.topologies.model import (
    ExplicitTopology,
    FileTopology,
    NoticesSection,
    PrivacySection,
    Scenario,
    SharedLinkTopology,
    UnitsSection,
    fill_default_plugins,
    plugin_section_model,
)

if TYPE_CHECKING:
    from pydantic import ValidationError
    from pydantic.fields import FieldInfo
    from pydantic_core import ErrorDetails

Keys = tuple[str | int, ...]
_QUOTED = re.compile(r'"([a-z0-9-]+)"')
_ALTERNATIVE = re.compile(r"constrained-(float|int|str)|(literal|list|tuple|dict|function-\w+)\[.*\]")

GENERATORS: dict[str, type[BaseModel]] = {
    get_args(model.model_fields["generator"].annotation)[0]: model for model in get_args(AnyGenerator)
}

EMPTY: Mapping[str, Any] = {}
# This maps a scenario section to the key whose value selects the section's pydantic model.
MODEL_SELECTOR_KEYS = {"environment": "kind", "mechanism": "name"}
# The main key of each scenario section. An error message suggests this key if the user sets the whole section
# to a string, as in topology = "ring".
MAIN_KEYS = MODEL_SELECTOR_KEYS | {
    "topology": "generator",
    "utilities": "family",
    "learning": "dynamics",
    "synchrony": "mode",
}

SECTIONS: dict[str, type[BaseModel]] = {
    name: info.annotation
    for name, info in Scenario.model_fields.items()
    if isinstance(info.annotation, type) and issubclass(info.annotation, BaseModel)
} | {"faults": FaultsSection, "privacy": PrivacySection, "units": UnitsSection, "notices": NoticesSection}


def translate_validation_errors(error: ValidationError, data: Mapping[str, object] = EMPTY) -> list[Problem]:
    """Convert pydantic's validation errors to ``Problem`` objects that name scenario keys. Unknown keys come
    before missing ones, because a typo often explains a missing key.
    """
    items = sorted(error.errors(), key=lambda item: item["type"] != "extra_forbidden")
    # The keys that the environment needs depend on the mechanism, so report an unknown mechanism first.
    items.sort(key=lambda item: item["type"] != "unknown_name")
    filled_data = fill_default_plugins(data)
    # A value that fits none of its key's alternatives has an error for each, and they read the same.
    problems = list(dict.fromkeys(_translate_error(item, filled_data) for item in items))
    if any(problem.key.startswith("environment.") for problem in problems):
        return [*_list_missing_environment_kind(filled_data), *problems]
    return problems


def advise_on_misplaced_key(problem: Problem) -> Problem:
    """Add where an unknown key belongs if the top level has it. TOML puts a line at the end of a file into
    the file's last table.
    """
    key = problem.key.rpartition(".")[2]
    if problem._case != "unknown-key" or key not in fields_by_key(Scenario):
        return problem
    return replace(problem, expected=f"{problem.expected}; a line for `{key}` belongs above the first table")


def _list_missing_environment_kind(data: Mapping[str, Any]) -> list[Problem]:
    """Return a problem if the mechanism cannot use the default environment, by which the keys were judged."""
    environment, mechanism = data.get("environment"), data.get("mechanism")
    if not (isinstance(environment, dict) and isinstance(mechanism, dict)) or "kind" in environment:
        return []
    expected = suggest_environment(str(mechanism.get("name")))
    return [] if expected is None else [Problem("environment.kind", "missing", expected)]


def _translate_error(item: ErrorDetails, data: Mapping[str, object]) -> Problem:
    keys, model = error_key_path(item["loc"], data)
    keys, got, expected = _describe_error(item, _drop_alternative(keys), model)
    problem = Problem(format_key_path(keys), got, expected)
    if item["type"] == "extra_forbidden":
        return replace(problem, _case="unknown-key")
    return replace(problem, _case="text") if isinstance(item["input"], str) else problem


def _drop_alternative(keys: Keys) -> Keys:
    """Remove pydantic's name for the alternative that it tried, such as ``constrained-float``."""
    return keys[:-1] if keys and _ALTERNATIVE.fullmatch(str(keys[-1])) else keys


def _describe_error(item: ErrorDetails, keys: Keys, model: type[BaseModel] | None) -> tuple[Keys, str, str]:
    """Return the key at fault, what was found there, and what was expected."""
    kind = item["type"]
    value = item["input"]
    context = item.get("ctx", {})
    if kind == "extra_forbidden":
        return keys, f"unknown key with value {format_for_error(value)}", _describe_known_keys(keys, model)
    info = _find_error_field(keys, model)
    expected = (info.description if info is not None else None) or item["msg"]
    got = "missing" if kind == "missing" else format_got(value)
    if len(keys) == 1 and isinstance(value, str) and keys[0] in MAIN_KEYS:
        hint = f"did you mean {keys[0]}.{MAIN_KEYS[str(keys[0])]} = {format_for_error(value)}?"
        return keys, got, f"{expected} ({hint})"
    if kind == "unknown_name":
        return _describe_unknown_plugin(keys, context)
    if kind == "notice_name":
        name = context["name"]
        advice = f"{did_you_mean(str(name), NOTICE_NAMES)}; correct or remove {format_for_error(name)}"
        return keys, f"{got}, but no notice is called {format_for_error(name)}", expected + advice
    if kind == "union_tag_invalid":
        return _describe_unknown_variant(keys, context["tag"])
    if kind == "union_tag_not_found" and keys[0] == "faults":
        return (*keys, "kind"), "missing", _describe_choices(list(ALL_EVENTS), "")
    if kind == "crossed":
        got = "missing" if context["value"] is None else format_got(context["value"])
        return (*keys, context["key"]), got, context["expected"]
    if keys in (("environment", "values"), ("environment", "values", "file")) and isinstance(value, str):
        expected += f"; to read a table, write utilities.file = {format_for_error(value)} instead"
    if keys == ("broker", "url"):
        got = "got a string that is not a broker URL"  # omit the value, which may contain a password
        if isinstance(value, str) and has_unencoded_login(value):
            expected = f"mqtt://USER:PASSWORD@HOST or mqtts://...; {PERCENT_ENCODING_ADVICE}"
    return keys, got, expected + _suggest_value(item, keys, expected)


def _suggest_value(item: ErrorDetails, keys: Keys, description: str) -> str:
    """Return `` (did you mean ...?)`` for a text that a key with this description does not take, or ""."""
    value = item["input"]
    if not isinstance(value, str):
        return ""
    if keys == ("broker", "client") and value == STORED_DEFAULT_CLIENT:
        return " (did you mean builtin?)"  # and not aiomqtt, which is closer in spelling but slower
    is_primitive = keys == ("mechanism", "primitive") and item["type"] == "literal_error"
    synonym = suggest_primitive(value) if is_primitive else ""
    # A field's description lists its allowed values in quotes.
    return synonym or did_you_mean(value, _QUOTED.findall(description))


def _describe_known_keys(keys: Keys, model: type[BaseModel] | None) -> str:
    """Return what was expected in place of the unknown key ``keys[-1]``."""
    known = list(taught_fields(model)) if model is not None else []
    if len(keys) == 1 and (nested := find_sections_with_key(str(keys[0]))):
        return f"one of {', '.join(known)} (did you mean {' or '.join(nested)}?)"
    choices = _describe_choices(known, str(keys[-1]))
    if keys == ("mechanism", "payments"):
        return f"{choices}; VCG payments exist for {VCG_MECHANISMS}"
    return choices


def _describe_unknown_plugin(keys: Keys, context: Mapping[str, Any]) -> tuple[Keys, str, str]:
    """Describe a missing or unknown ``mechanism.name`` or ``environment.kind``."""
    name, known = context["tag"], context["known"]
    got = format_got(name) if name else "missing"
    expected = _describe_choices(known, str(name))
    if keys[0] == "mechanism" and name:
        expected = f"one of {', '.join(known)}{suggest_mechanism(str(name))}"
    return (*keys, context["key"]), got, expected


def _describe_unknown_variant(keys: Keys, name: object) -> tuple[Keys, str, str]:
    """Describe an unknown family of utilities, kind of fault or graph generator."""
    if keys[0] == "utilities":
        key, known = "family", [*FAMILY_SECTIONS, *SCALAR_FAMILIES]
    elif keys[0] == "faults":
        key, known = "kind", list(ALL_EVENTS)
    else:
        key, known = "generator", list(GENERATORS)
    return (*keys, key), format_got(name), _describe_choices(known, str(name))


def find_sections_with_key(key: str) -> list[str]:
    """Return ``section.key`` for each scenario section that accepts ``key``, in the order of the sections.

    A key of a user's own agents comes first, because ``vicinal.run`` has arguments of the same names.
    """
    known = list_settable_keys()
    found = [dotted for section in fields_by_key(Scenario) if (dotted := f"{section}.{key}") in known]
    if any(key in taught_fields(plugins.load_mechanism(name).section) for name in ("protocol", "async")):
        found.insert(0, f"mechanism.{key}")
    return list(dict.fromkeys(found))


def _describe_choices(names: Sequence[str], written: str) -> str:
    return f"one of {', '.join(names)}{did_you_mean(written, names)}"


def error_key_path(loc: Keys, data: Mapping[str, object] = EMPTY) -> tuple[Keys, type[BaseModel] | None]:
    """Convert pydantic's error location to the key path in the scenario file. This removes the tags that
    pydantic inserts for the variants of a union.

    Args:
        loc: the location from pydantic.
        data: the parsed scenario, needed to select the models of some sections.

    Returns:
        The keys, and the model of the table that contains the offending key, or None if there is none.
    """
    if loc and loc[-1] == "[key]":  # pydantic's marker for an invalid dict key
        loc = loc[:-1]
    match loc:
        case ("topology", "generated", tag, *rest):
            return ("topology", *rest), GENERATORS.get(str(tag)) if rest else Scenario
        case ("topology", "generated" | "explicit" | "file" as tag, *rest):
            return ("topology", *rest), (
                ExplicitTopology if tag == "explicit" else FileTopology
            ) if rest else Scenario
        case ("topology", "links", *rest):
            return ("topology", *rest), SharedLinkTopology if rest else Scenario
        case ("environment" | "mechanism" as section, _, *rest):
            try:
                inner, model = plugin_section_model(
                    section, MODEL_SELECTOR_KEYS[section], data.get(section, {})
                ).located(loc[1:])
            except PydanticCustomError, plugins.BadFamily:
                return loc, None
            return (section, *inner), model
        case ("utilities", str() as tag, *rest) if tag in FAMILY_SECTIONS:
            return _utilities_error_key_path(tag, tuple(rest))
        case ("faults", "event", int(), str() as tag, *rest) if tag in ALL_EVENTS:
            return ("faults", "event", loc[2], *rest), ALL_EVENTS[tag]
        case ("faults", "link", int(), _, *_):
            return loc, LinkFaults
        case ("faults", "storm", _, *_):
            return loc, RandomFaultSchedule
        case (str() as section, _, *_) if section in SECTIONS:
            return loc, SECTIONS[section]
    return loc, Scenario


def _utilities_error_key_path(family: str, rest: Keys) -> tuple[Keys, type[BaseModel]]:
    """Convert pydantic's location of an error inside ``[utilities]`` to the key path in the scenario file.
    Return that path and the model that defines the key.
    """
    match rest:
        case ():
            return ("utilities",), Scenario
        case ("agents", _, _, *_):
            return ("utilities", *rest), FAMILY_PARAMETER_MODELS[family]
        case ("parameters", key, "uniform", *inner) if inner:
            return ("utilities", "parameters", key, *inner), Uniform
        case ("parameters", key, "uniform" | "fixed", *inner):
            return ("utilities", "parameters", key, *inner), FAMILY_SECTIONS[family]
        case (key, "uniform", *inner) if inner and key != "agents":
            return ("utilities", key, *inner), Uniform
        case (key, "uniform" | "fixed", *inner) if key != "agents":
            return ("utilities", key, *inner), FAMILY_SECTIONS[family]
    return ("utilities", *rest), FAMILY_SECTIONS[family]


def fields_by_key(model: type[BaseModel]) -> dict[str, FieldInfo]:
    """Return a model's fields, indexed by their names in the scenario file."""
    return {info.alias or name: info for name, info in model.model_fields.items()}


def taught_fields(model: type[BaseModel]) -> dict[str, FieldInfo]:
    """Return the fields that errors, templates and the reference list, without those that loading writes."""
    stored = getattr(model, "_stored_keys", ())
    return {key: info for key, info in fields_by_key(model).items() if key not in stored}


def list_settable_keys(needed: str | None = None) -> list[str]:
    """Return all dotted keys that ``--set`` accepts, sorted.

    Sections with several models contribute the keys of all of them. Tables with user-defined names, such as
    agents or links, are not expanded. If only one section is ``needed``, the plugins of the others are not
    imported, and their keys are left out.
    """
    tables: dict[str, list[type[BaseModel]]] = {name: [model] for name, model in SECTIONS.items()}
    tables["utilities"] = [*FAMILY_SECTIONS.values(), AgentTableFile]
    for name in MODEL_SELECTOR_KEYS:
        tables[name] = list(plugins.section_models(name)) if needed in (None, name) else []
    tables["topology"] = [*GENERATORS.values(), ExplicitTopology, FileTopology, SharedLinkTopology]
    keys = {name for name in fields_by_key(Scenario) if name not in tables}
    for name, models in tables.items():
        keys |= {f"{name}.{key}" for model in models for key in fields_by_key(model)}
    return sorted(keys)


def _find_error_field(keys: Keys, model: type[BaseModel] | None) -> FieldInfo | None:
    """Return the field of the pydantic ``model`` that a validation error refers to, or None.

    This is the last entry of the error's path ``keys`` that is a field name.
    """
    fields = {} if model is None else fields_by_key(model)
    return next((fields[str(key)] for key in reversed(keys) if key in fields), None)
