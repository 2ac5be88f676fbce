"""The pydantic models of a scenario's ``[utilities]`` section, one for each family of utility functions.

These models validate single values. Checks that need the number of goods or the curvature bound eta are in
``vicinal.topologies._loading.utility_sampling``.
"""

import math
from collections.abc import Mapping
from typing import Annotated, Any, ClassVar, Literal

from pydantic import BaseModel, Discriminator, Field, PlainValidator, Tag, model_validator
from pydantic_core import PydanticCustomError

from vicinal.interface.section import Section
from vicinal.node._user_code.importable import MODULE_NAME
from vicinal.topologies._sections.value_types import (
    ID_RULE,
    AgentId,
    Parameter,
    PerGood,
    Seed,
    Uniform,
    conflicting_key_error,
    distribution_tag,
    to_float,
)

EXPECTED_NUMBERS = "a finite number, or a list of them with one per good"
EXPECTED_NUMBERS_OR_RANGE = f"{{ uniform = [lo, hi] }}, {EXPECTED_NUMBERS}"
_POSITIVE = "a number > 0, or a list of them with one per good"


def _validate_matrix(value: object) -> tuple[tuple[float, ...], ...]:
    if (
        not isinstance(value, list | tuple)
        or not value
        or not all(isinstance(r, list | tuple) for r in value)
    ):
        raise PydanticCustomError("matrix", "not a matrix")
    rows = tuple(tuple(to_float(item) for item in row) for row in value)
    if {len(row) for row in rows} != {len(rows)}:
        raise PydanticCustomError("matrix", "not square")
    return rows


def _validate_custom_argument(value: object) -> object:
    """Validate an argument of a custom class: a finite number, a string, a boolean, or a list of these."""
    if isinstance(value, list | tuple):
        return [_validate_custom_argument(item) for item in value]
    if not isinstance(value, bool | int | float | str) or (
        isinstance(value, float) and not math.isfinite(value)
    ):
        raise PydanticCustomError("plain", "not a plain value")
    return value


Matrix = Annotated[tuple[tuple[float, ...], ...], PlainValidator(_validate_matrix)]
Plain = Annotated[Any, PlainValidator(_validate_custom_argument)]
Argument = Annotated[
    Annotated[Uniform, Tag("uniform")] | Annotated[Plain, Tag("fixed")], Discriminator(distribution_tag)
]


class QuadraticParameters(Section):
    """The parameters of one agent's quadratic utility.

    The utility is the sum over goods of theta x^2 + sigma x, where x is the amount of the good.
    """

    theta: PerGood = Field(title="the coefficient of x^2", description=EXPECTED_NUMBERS)
    sigma: PerGood = Field(title="the slope at 0", description=EXPECTED_NUMBERS)


class QuadraticFormParameters(Section):
    """The parameters of one agent's quadratic utility with interactions between goods.

    The utility is x'Hx/2 + sigma'x, where x holds the amounts of the goods and H is ``hessian``.
    """

    hessian: Matrix = Field(
        title="the second derivatives, a symmetric matrix with negative eigenvalues",
        description="a list of K lists of K finite numbers",
    )
    sigma: PerGood = Field(title="the slope at 0", description=EXPECTED_NUMBERS)


class LogCoshParameters(Section):
    """The parameters of one agent's log-cosh utility, whose curvature peaks at the amount ``centre``.

    The utility is the sum over goods of sigma x - low x^2/2 - (high - low) width^2 log cosh((x -
    centre)/width), where x is the amount of the good.
    """

    low: PerGood = Field(title="the curvature far from the centre", description=_POSITIVE)
    high: PerGood = Field(title="the curvature at the centre", description=_POSITIVE)
    sigma: PerGood = Field(
        title="the slope at the centre, without the term in `low`", description=EXPECTED_NUMBERS
    )
    centre: PerGood = Field(
        default=0.0, title="the amount at which the curvature is largest", description=EXPECTED_NUMBERS
    )
    width: PerGood = Field(
        default=1.0, title="the width of the region of high curvature", description=_POSITIVE
    )


class UtilityFamily(Section):
    """Base class for utility sections. Parameters are either sampled or given per agent.

    Each subclass defines ``family`` and ``agents``, and lists the keys that can be sampled in ``drawn``.
    """

    seed: Seed = None
    drawn: ClassVar[tuple[str, ...]] = ()

    @model_validator(mode="after")
    def _check_sampled_or_given(self) -> UtilityFamily:
        for key in (*self.drawn, "seed"):
            if getattr(self, "agents", None) is not None and (value := getattr(self, key)) is not None:
                value = value.model_dump() if isinstance(value, Uniform) else value
                raise conflicting_key_error(
                    key, value, "no such key beside [utilities.agents], where nothing is drawn"
                )
        return self


def _parameter_field(title: str) -> Any:
    """Declare a parameter that is either common to all agents or sampled."""
    return Field(default=None, title=title, description=EXPECTED_NUMBERS_OR_RANGE)


def _agents_field(parameters: str, default: Any = None) -> Any:
    """Declare the tables that give each agent its own ``parameters``."""
    return Field(
        default=default,
        title="explicit parameters by agent, instead of sampled ones",
        description=f"one table per agent with {parameters}, named by the agent's id ({ID_RULE})",
    )


class QuadraticFamily(UtilityFamily):
    """Separable quadratic utilities, as in the simulations of Sinha's thesis."""

    drawn = ("theta", "sigma")
    family: Literal["quadratic"] = Field(default="quadratic", description='"quadratic"')
    theta: Parameter | None = _parameter_field(
        "the coefficient of x^2; by default drawn from [-eta/2, -1/(2 eta)]"
    )
    sigma: Parameter | None = _parameter_field("the slope at 0")
    agents: dict[AgentId, QuadraticParameters] | None = _agents_field("theta and sigma")


class QuadraticFormFamily(UtilityFamily):
    """Quadratic utilities with interactions between goods. ``curvature`` gives the eigenvalues of each
    agent's negated Hessian.
    """

    drawn = ("curvature", "sigma")
    family: Literal["quadratic-form"] = Field(description='"quadratic-form"')
    curvature: Parameter | None = _parameter_field(
        "the eigenvalues of minus the Hessian; by default drawn from [1/eta, eta]"
    )
    sigma: Parameter | None = _parameter_field("the slope at 0")
    agents: dict[AgentId, QuadraticFormParameters] | None = _agents_field("hessian and sigma")


class LogCoshFamily(UtilityFamily):
    """Utilities with a high curvature near a target amount and a lower one away from it."""

    drawn = ("low", "high", "sigma", "centre", "width")
    family: Literal["log-cosh"] = Field(description='"log-cosh"')
    low: Parameter | None = _parameter_field(
        "the curvature far from the centre; by default drawn from [1/eta, 1]"
    )
    high: Parameter | None = _parameter_field("the curvature at the centre; by default drawn from [1, eta]")
    sigma: Parameter | None = _parameter_field("the slope at the centre, without the term in `low`")
    centre: Parameter | None = _parameter_field("the amount at which the curvature is largest")
    width: Parameter | None = _parameter_field("the width of the region of high curvature")
    agents: dict[AgentId, LogCoshParameters] | None = _agents_field(
        "low, high, sigma and optionally centre, width"
    )


class CustomFamily(UtilityFamily):
    """Custom utilities, given by an importable class and its arguments."""

    drawn = ("parameters",)
    family: Literal["custom"] = Field(description='"custom"')
    class_: str = Field(
        alias="class",
        pattern=rf"^{MODULE_NAME}:[A-Za-z_]\w*$",
        title="the utility class, searched on Python's path and then beside the scenario file",
        description='"module:Class", a class with value, gradient and curvature (docs/guides/utilities.md)',
    )
    parameters: dict[str, Argument] | None = Field(
        default=None,
        title="the arguments of the class, either common to all agents or sampled",
        description="a table of the class's arguments: { uniform = [lo, hi] }, numbers, strings or lists",
    )
    agents: dict[AgentId, dict[str, Plain]] | None = _agents_field(
        "the class's arguments: numbers, strings, lists of them"
    )


class MixedFamily(UtilityFamily):
    """Utilities whose family is chosen separately for each agent."""

    family: Literal["mixed"] = Field(description='"mixed"')
    agents: dict[AgentId, dict[str, Any]] = _agents_field(
        "family, its parameters, and class if the family is custom", default=...
    )


def utility_family_tag(value: object) -> object:
    """Return the ``family`` of a ``[utilities]`` section, by default "quadratic". Pydantic uses it to select
    the section's model.
    """
    family = value.get("family", "quadratic") if isinstance(value, dict) else "quadratic"
    return getattr(value, "family", family)


FAMILY_SECTIONS: dict[str, type[UtilityFamily]] = {
    "quadratic": QuadraticFamily,
    "quadratic-form": QuadraticFormFamily,
    "log-cosh": LogCoshFamily,
    "custom": CustomFamily,
    "mixed": MixedFamily,
}
# This maps each utility family to the model that validates one agent's parameters. A custom class defines its
# own arguments.
FAMILY_PARAMETER_MODELS: dict[str, type[Section]] = {
    "quadratic": QuadraticParameters,
    "quadratic-form": QuadraticFormParameters,
    "log-cosh": LogCoshParameters,
    "custom": CustomFamily,
    "mixed": MixedFamily,
}
AnyFamily = QuadraticFamily | QuadraticFormFamily | LogCoshFamily | CustomFamily | MixedFamily
AnyUtilities = Annotated[
    Annotated[QuadraticFamily, Tag("quadratic")]
    | Annotated[QuadraticFormFamily, Tag("quadratic-form")]
    | Annotated[LogCoshFamily, Tag("log-cosh")]
    | Annotated[CustomFamily, Tag("custom")]
    | Annotated[MixedFamily, Tag("mixed")],
    Discriminator(utility_family_tag),
]


class StandaloneUtilitiesSection(BaseModel):
    """A pydantic model for validating a generated ``[utilities]`` section without the rest of a scenario.

    Errors have the same key paths as in a complete scenario.
    """

    utilities: AnyUtilities


def group_into_sections(agents: Mapping[str, Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Group the agents' utility parameters into ``[utilities]`` sections: one for each utility family, and
    one for each custom class.

    Args:
        agents: agent -> its table, including ``family`` and, for a custom utility, ``class``.
    """
    sections: dict[tuple[Any, Any], dict[str, Any]] = {}
    for agent, table in agents.items():
        selector = {key: table[key] for key in ("family", "class") if key in table}
        section = sections.setdefault(
            (selector.get("family"), selector.get("class")), {**selector, "agents": {}}
        )
        section["agents"][agent] = {key: value for key, value in table.items() if key not in selector}
    return list(sections.values())
