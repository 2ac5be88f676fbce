"""The JSON schema of scenario files, generated from the models of all installed plugins."""

from typing import TYPE_CHECKING, Any

from pydantic.json_schema import models_json_schema

from vicinal._functions.async_agents import AsyncAgentsSection
from vicinal._functions.function_mechanism import BareProtocolSection, ProtocolFunctionSection
from vicinal.interface import plugins
from vicinal.topologies._loading.validation_errors import MODEL_SELECTOR_KEYS
from vicinal.topologies._sections.derived_settings import DERIVED_KEY
from vicinal.topologies._sections.function_keys import STORED_KEYS
from vicinal.topologies._tables.column_types import AgentTableFile
from vicinal.topologies.model import Scenario

if TYPE_CHECKING:
    from pydantic import BaseModel


_OWN_SECTIONS: dict[str, type[BareProtocolSection]] = {
    "protocol": ProtocolFunctionSection,
    "async": AsyncAgentsSection,
}
# This matches a [mechanism] that runs a user's function.
_RUNS_FUNCTION = {
    "properties": {"name": {"enum": list(_OWN_SECTIONS)}},
    "anyOf": [{"required": [key]} for key in ("name", "agent")],
}


def build_schema() -> dict[str, object]:
    """Return the JSON schema of scenario files, which checks keys, types and ranges. It leaves out rules that
    involve several keys.
    """
    variants = {
        "environment": {kind: plugins.environment(kind).section for kind in plugins.environment_kinds()},
        "mechanism": {name: plugins.load_mechanism(name).section for name in plugins.mechanism_names()},
    }
    variants["mechanism"].update(_OWN_SECTIONS)
    models: list[type[BaseModel]] = [
        Scenario,
        AgentTableFile,
        *plugins.section_models("environment"),
        *plugins.section_models("mechanism"),
        *_OWN_SECTIONS.values(),
    ]
    references, schema = models_json_schema([(model, "validation") for model in models])
    root = schema["$defs"].pop("Scenario")
    root["required"].remove("mechanism")
    # Only a user's function needs no [environment].
    root["required"].remove("environment")
    root["anyOf"] = [
        {"required": ["environment"]},
        {"required": ["mechanism"], "properties": {"mechanism": _RUNS_FUNCTION}},
    ]
    is_consensus = {"required": ["kind"], "properties": {"kind": {"const": "consensus"}}}
    relative = {"properties": {"stopping": {"properties": {"tolerance": {"exclusiveMaximum": 1}}}}}
    root["allOf"] = [{"if": {"properties": {"environment": is_consensus}}, "else": relative}]
    root["properties"][DERIVED_KEY] = {
        "description": "written by vicinal: the settings whose values stand for ones that the run derives",
        "type": "object",
        "additionalProperties": {"type": "object"},
    }
    root["properties"]["utilities"] = {
        "anyOf": [root["properties"]["utilities"], references[AgentTableFile, "validation"]]
    }
    for section, key in MODEL_SELECTOR_KEYS.items():
        named = {name: references[model, "validation"] for name, model in variants[section].items()}
        cases: list[dict[str, Any]] = [
            {"if": {"required": [key], "properties": {key: {"const": name}}}, "then": reference}
            for name, reference in named.items()
        ]
        adapters = [name for group, name in plugins.ADAPTERS if group == f"{section}s"]
        names = list(dict.fromkeys([*named, *adapters]))
        root["properties"][section] = {
            "type": "object",
            "properties": {key: {"anyOf": [{"enum": names}, {"type": "string", "pattern": ":"}]}},
            "allOf": cases,
        }
        if section == "mechanism":
            cases.append({"if": {"required": [key]}, "else": {"anyOf": list(named.values())}})
            # mechanism.name is optional, because the environment may have a default mechanism.
            for reference in named.values():
                _make_optional(schema["$defs"][reference["$ref"].rpartition("/")[2]], key)
        else:
            # If a scenario omits environment.kind, validate its [environment] section against the default
            # environment. User-defined mechanisms are exempt, because they bring their own environment.
            custom = {
                "anyOf": [{"required": ["name"], "properties": {"name": {"pattern": ":"}}}, _RUNS_FUNCTION]
            }
            root["if"] = {"required": ["mechanism"], "properties": {"mechanism": custom}}
            root["else"] = {
                "properties": {
                    section: {"if": {"required": [key]}, "else": named[plugins.DEFAULT_PLUGIN_NAME]}
                }
            }
    for model in _OWN_SECTIONS.values():
        _offer_only_agent(schema["$defs"][model.__name__])
    for definition in schema["$defs"].values():
        # The utility family is optional, because it can be inferred from the parameters.
        _make_optional(definition, "family")
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        **_replace_one_of_with_any_of({**root, **schema}),
    }


def _offer_only_agent(definition: dict[str, Any]) -> None:
    """Require ``agent``, and remove the keys under which a run stores it."""
    for key in STORED_KEYS:
        _make_optional(definition, key)
        definition["properties"].pop(key, None)
    definition["required"].append("agent")


def _make_optional(definition: dict[str, Any], key: str) -> None:
    if key in definition.get("required", ()):
        definition["required"].remove(key)


def _replace_one_of_with_any_of(node: Any) -> Any:
    """Replace ``oneOf`` with ``anyOf`` throughout a JSON schema, so that a section may match several
    variants.

    That happens when the section omits the key that selects its variant.
    """
    if isinstance(node, dict):
        return {
            "anyOf" if k == "oneOf" else k: _replace_one_of_with_any_of(v)
            for k, v in node.items()
            if k != "discriminator"
        }
    return [_replace_one_of_with_any_of(item) for item in node] if isinstance(node, list) else node
