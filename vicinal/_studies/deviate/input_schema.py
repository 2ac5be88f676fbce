"""Read from the JSON schema of a declared input type which values a place in an input may hold."""

import itertools
import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from pydantic import PydanticUserError
from pydantic.json_schema import GenerateJsonSchema

from vicinal._functions.input_types import build_input_adapter

# A range of whole numbers, the subsets of a set and the combinations of a report's parts are listed up to
# this count. The count is arbitrary, and keeps one reply below a second in a small game.
MAX_COMBINATIONS = 256
# How far a float stays inside an exclusive bound, relative to the bound or to 1. The number is arbitrary.
_INSIDE_BOUND = 1e-9
_JSON_TYPES = {
    bool: "boolean",
    int: "integer",
    float: "number",
    str: "string",
    list: "array",
    dict: "object",
    type(None): "null",
}


class _QuietSchemaGenerator(GenerateJsonSchema):
    """Leave out a default that is no JSON data without a warning, since the user did not ask for a schema."""

    def emit_warning(self, kind: str, detail: str) -> None:
        pass


@dataclass(frozen=True, slots=True)
class InputSchema:
    """The declaration of one place in an input. Without ``keywords``, it allows anything.

    Attributes:
        keywords: the JSON schema of this place.
        definitions: the schemas to which ``$ref`` refers.
    """

    keywords: Mapping[str, Any]
    definitions: Mapping[str, Any]

    @classmethod
    def of(cls, mechanism: type) -> InputSchema:
        """Return the schema of ``T`` in ``DirectMechanism[T]``, or an empty one if there is none."""
        try:
            adapter = build_input_adapter(mechanism)
            keywords = adapter.json_schema(by_alias=False, schema_generator=_QuietSchemaGenerator)
        except PydanticUserError, NameError:  # a type can be valid and still have no JSON schema
            keywords = {}
        return cls(keywords, keywords.get("$defs", {}))

    def _nested(self, keywords: object) -> InputSchema:
        return InputSchema(keywords if isinstance(keywords, dict) else {}, self.definitions)

    def list_alternatives(self) -> list[InputSchema]:
        """Return the members of a union, or else this schema alone. References are resolved."""
        rest = {key: x for key, x in self.keywords.items() if key not in ("$ref", "anyOf", "oneOf")}
        if "$ref" in self.keywords:
            members = [self.definitions.get(self.keywords["$ref"].rpartition("/")[2], {})]
        else:
            members = self.keywords.get("anyOf") or self.keywords.get("oneOf") or []
        if not members:
            return [self]
        return [
            alternative
            for member in members
            for alternative in self._nested(member | rest).list_alternatives()
        ]

    def select(self, value: object) -> InputSchema:
        """Return the alternative to which a valid value belongs."""
        return next(
            (alternative for alternative in self.list_alternatives() if alternative._describes(value)),
            self._nested({}),
        )

    def _describes(self, value: object) -> bool:
        if (listed := self._list_literals()) is not None:
            return value in listed
        kind = _JSON_TYPES.get(type(value))
        if self.keywords.get("type", kind) not in (kind, "number" if kind == "integer" else kind):
            return False
        if not isinstance(value, dict):
            return True
        tags = {key: self.child(key)._list_literals() for key in value}
        has_own_tags = all(listed is None or value[key] in listed for key, listed in tags.items())
        return has_own_tags and value.keys() >= set(self.keywords.get("required", ()))

    def child(self, key: str | int) -> InputSchema:
        """Return the schema of a record's field, or of a list's item."""
        if isinstance(key, str):
            fields = self.keywords.get("properties", {})
            return self._nested(fields.get(key, self.keywords.get("additionalProperties")))
        places = self.keywords.get("prefixItems", ())
        return self._nested(places[key] if key < len(places) else self.keywords.get("items"))

    @property
    def is_tuple(self) -> bool:
        """Whether each place of a list has a type of its own."""
        return "prefixItems" in self.keywords

    @property
    def is_set(self) -> bool:
        return bool(self.keywords.get("uniqueItems"))

    def fixes_shape(self, value: list[Any] | dict[str, Any]) -> bool:
        """Return whether every valid value has the length, or the keys, of this one."""
        if isinstance(value, list):
            return bool(self.keywords.get("minItems", 0) == self.keywords.get("maxItems"))
        fields = self.keywords.get("properties")
        if fields is None or value.keys() != fields.keys():
            return False
        required = self.keywords.get("required", ())
        return all(key in required or "default" in field for key, field in fields.items())

    def _list_literals(self) -> list[object] | None:
        return [self.keywords["const"]] if "const" in self.keywords else self.keywords.get("enum")

    def list_members(self) -> list[object] | None:
        """Return all values of a schema that is no union, or None unless they are few or listed."""
        if (listed := self._list_literals()) is not None:
            return listed
        kind = self.keywords.get("type")
        if kind == "boolean":
            return [False, True]
        if kind == "null":
            return [None]
        if self.is_set:
            return self._list_subsets()
        return self._list_multiples() if kind in ("integer", "number") else None

    def list_all_members(self) -> list[object] | None:
        """Return the values of all alternatives, or None if one of them cannot be listed."""
        members: list[object] = []
        for alternative in self.list_alternatives():
            if (listed := alternative.list_members()) is None:
                return None
            members += listed
        return members

    def _list_subsets(self) -> list[object] | None:
        items = self.child(0).list_all_members()
        if items is None or 2 ** len(items) > MAX_COMBINATIONS:
            return None
        sizes = range(self.keywords.get("minItems", 0), self.keywords.get("maxItems", len(items)) + 1)
        return [list(subset) for size in sizes for subset in itertools.combinations(items, size)]

    def _list_multiples(self) -> list[object] | None:
        number_type = int if self.keywords["type"] == "integer" else float
        step = self.keywords.get("multipleOf", 1 if number_type is int else None)
        low, high = self.find_bounds()
        if step is None or low is None or high is None or (high - low) / step >= MAX_COMBINATIONS:
            return None
        # Rounding keeps 0.3 / 0.1 from falling short of 3, and 3 * 0.1 from exceeding 0.3.
        counts = range(math.ceil(round(low / step, 12)), math.floor(round(high / step, 12)) + 1)
        return [number_type(round(count * step, 12)) for count in counts]

    def find_bounds(self) -> tuple[float | None, float | None]:
        """Return the smallest and the largest valid number, each None unless it is declared."""
        low = self._find_bound("minimum", "exclusiveMinimum", inwards=1)
        high = self._find_bound("maximum", "exclusiveMaximum", inwards=-1)
        return low, high

    def _find_bound(self, inclusive: str, exclusive: str, inwards: int) -> float | None:
        bound = self.keywords.get(inclusive, self.keywords.get(exclusive))
        if bound is None or not math.isfinite(bound):
            return None
        if self.keywords.get("type") == "integer":
            return int(bound) if inclusive in self.keywords else int(bound) + inwards
        margin = 0.0 if inclusive in self.keywords else _INSIDE_BOUND * (abs(bound) or 1.0)
        return float(bound + inwards * margin)
