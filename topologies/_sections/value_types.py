"""The value types of scenario sections: numbers, lists, agent ids and distributions."""

import math
from typing import Annotated, Literal

from pydantic import (
    BeforeValidator,
    Discriminator,
    Field,
    PlainSerializer,
    PlainValidator,
    Tag,
    field_validator,
)
from pydantic_core import PydanticCustomError

from vicinal.broker.topics import LEVEL
from vicinal.interface.section import Section as Section
from vicinal.node._values.nodes import key_from_json

ID_RULE = "1 to 64 of the characters A-Z a-z 0-9 _ -"


def _validate_agent_id(value: object) -> str:
    if not isinstance(value, str) or not LEVEL.match(value):
        raise PydanticCustomError("agent_id", "not an agent id")
    return value


def format_node(node: object) -> object:
    """Return the name of a node that is an integer or a tuple, which a file writes as a list."""
    if isinstance(node, list | tuple):
        return str(key_from_json(list(node)))
    return str(node) if type(node) is int else node


def _validate_edge(value: object) -> tuple[str, str]:
    if isinstance(value, (list, tuple)) and len(value) == 2:
        start, end = value
        if isinstance(start, str) and isinstance(end, str):
            return (start, end)
    raise PydanticCustomError("edge", "not a pair of agent ids")


def to_float(value: object) -> float:
    """Convert a scenario value to a float.

    Raises:
        PydanticCustomError: if it is not a finite number.
    """
    # bool is a subclass of int, but `true` is not a valid number in a scenario.
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise PydanticCustomError("number", "not a number")
    try:
        result = float(value)
    except OverflowError:
        result = math.inf
    if not math.isfinite(result):
        raise PydanticCustomError("number", "not finite")
    return result


def validate_per_good(value: object) -> float | tuple[float, ...]:
    if not isinstance(value, list | tuple):
        return to_float(value)
    if not value:
        raise PydanticCustomError("per_good", "empty")
    return tuple(to_float(item) for item in value)


Number = Annotated[float, PlainValidator(to_float)]
AgentId = Annotated[str, PlainValidator(_validate_agent_id)]
# An agent's id or its node's name, for an environment that looks up both.
AgentName = Annotated[str, BeforeValidator(format_node)]
Edge = Annotated[tuple[str, str], BeforeValidator(_validate_edge)]
Seed = Annotated[int | None, Field(ge=0, description="a whole number >= 0; by default the scenario's seed")]
PaymentRule = Annotated[
    Literal["market", "vcg", "vcg-balanced"] | None,
    Field(
        title="the tax: the market's, or VCG payments, with which no false input pays",
        description='"market", "vcg" or "vcg-balanced"; without it "market"',
    ),
]
# Without a serializer of its own, pydantic warns when it dumps a table of such tuples as JSON.
PerGood = Annotated[
    float | tuple[float, ...], PlainValidator(validate_per_good), PlainSerializer(lambda value: value)
]
NO_FLOOR = "none"
FloorOrNone = Annotated[
    float | tuple[float, ...] | Literal["none"],
    PlainValidator(lambda value: value if value == NO_FLOOR else validate_per_good(value)),
    PlainSerializer(lambda value: value),
]


class Uniform(Section):
    """A seeded uniform distribution, ``{uniform = [lo, hi]}``, lo <= hi; drawn from [lo, hi)."""

    uniform: Annotated[tuple[Number, Number], Field(strict=False)] = Field(
        description="[lo, hi], two finite numbers with lo <= hi"
    )

    @field_validator("uniform")
    @classmethod
    def _check_ordered(cls, value: tuple[float, float]) -> tuple[float, float]:
        if value[0] > value[1] or not math.isfinite(value[1] - value[0]):
            raise PydanticCustomError("range", "not a range")
        return value


def distribution_tag(value: object) -> str:
    """Return pydantic's union tag for a parameter: "uniform" if it is sampled, otherwise "fixed"."""
    return "uniform" if isinstance(value, dict | Uniform) else "fixed"


def drawn_or_given_tag(value: object) -> str:
    """Return pydantic's union tag for values that are either sampled, or given in a table by agent."""
    is_drawn = isinstance(value, Uniform) or (isinstance(value, dict) and [*value] == ["uniform"])
    return "drawn" if is_drawn else "given"


Parameter = Annotated[
    Annotated[Uniform, Tag("uniform")] | Annotated[PerGood, Tag("fixed")], Discriminator(distribution_tag)
]


def conflicting_key_error(key: str, value: object, expected: str) -> PydanticCustomError:
    """Build the validation error for a value that conflicts with another key in the same scenario section."""
    return PydanticCustomError("crossed", "{expected}", {"key": key, "value": value, "expected": expected})
