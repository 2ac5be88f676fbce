"""Define the ``[environment]`` and ``[mechanism]`` sections of a scenario file for fair sharing."""

import itertools
import math
from typing import Annotated, Literal

from pydantic import Field, field_validator, model_validator
from pydantic_core import PydanticCustomError

from vicinal._base.spelling import format_count
from vicinal.interface.section import Section
from vicinal.topologies._sections.derived_settings import omit_absent_from_dumps
from vicinal.topologies._sections.value_types import AgentId, Number, Seed, conflicting_key_error

# The error allowed in a sum of probabilities, since decimals are not exact in float64.
PROBABILITY_SUM_TOLERANCE = 1e-12


class FairnessFunctionSection(Section):
    """The key of ``FairSharing`` that names the function f in v - eps f(v)."""

    f: str | None = Field(
        default=None,
        pattern=":",
        description='the "module:name" of a convex function of one number, or in rules= the function itself',
    )
    _dump_f = omit_absent_from_dumps("f")


def validate_probabilities(values: tuple[float, ...]) -> tuple[float, ...]:
    """Return the values, or raise ``PydanticCustomError`` unless they are positive and sum to 1."""
    if min(values, default=0.0) <= 0.0 or abs(math.fsum(values) - 1.0) > PROBABILITY_SUM_TOLERANCE:
        raise PydanticCustomError("prior", "no probabilities")
    return values


Numbers = Annotated[tuple[Number, ...], Field(strict=False)]


class CommonStateSection(Section):
    """One hidden state common to all agents, with its probability and its distribution of types."""

    likely: float = Field(gt=0, le=1, title="the probability of this state", description="a probability > 0")
    prior: Numbers = Field(
        title="the distribution of types in this state",
        description="a probability > 0 for each type, summing to 1",
    )

    @field_validator("prior")
    @classmethod
    def _validate_prior(cls, prior: tuple[float, ...]) -> tuple[float, ...]:
        return validate_probabilities(prior)


class TypesSection(Section):
    """One divisible good, and agents whose private types come from a small public set.

    To the type t, x units are worth:

    - ``grid``: t x - x^2/4 up to x = 2t, and t^2 beyond. Any total X is supplied, for ``cost`` times X^2.
    - ``linear``: t x, and ``capacity`` is shared.
    - ``corn``: 2t x - t x^2, and ``capacity`` is shared.

    Correlated types (``weather``) need SciPy.
    """

    kind: Literal["types"] = Field(description="the name of an environment")
    valuation: Literal["grid", "linear", "corn"] = Field(
        title="the form of the agents' valuations", description='"grid", "linear" or "corn"'
    )
    types: Numbers = Field(
        title="the possible types of an agent",
        description="a list of at least two numbers > 0, each larger than the one before",
    )
    prior: Numbers | None = Field(
        default=None,
        title="the distribution of types",
        description="a probability > 0 for each type, summing to 1; by default all types are equally likely",
    )
    weather: Annotated[tuple[CommonStateSection, ...], Field(strict=False)] | None = Field(
        default=None,
        title="common states, each with its probability and the prior that holds in it",
        description="a list of tables { likely = P, prior = [...] } in place of environment.prior, each "
        "P > 0, summing to 1",
    )
    counts: Annotated[tuple[int, ...], Field(strict=False)] | None = Field(
        default=None,
        description="the number of agents of each type, summing to the number of agents; "
        "by default types are sampled from the prior",
    )
    values: dict[AgentId, Number] | None = Field(
        default=None,
        title="the agents' true types",
        description="for every agent id one of environment.types; by default they are sampled",
    )
    cost: float = Field(
        default=0.0,
        ge=0,
        title="the cost of supply",
        description='a finite number >= 0, with valuation = "grid"',
    )
    minimum: float = Field(
        default=0.0,
        ge=0,
        title="the smallest share of an agent",
        description='a finite number >= 0, with valuation = "grid"',
    )
    capacity: float = Field(
        default=1.0,
        gt=0,
        title="the amount to share",
        description='a finite number > 0, with valuation = "linear" or "corn"',
    )
    seed: Seed = None

    @field_validator("types")
    @classmethod
    def _require_ascending_types(cls, types: tuple[float, ...]) -> tuple[float, ...]:
        if len(types) < 2 or types[0] <= 0.0 or any(b <= a for a, b in itertools.pairwise(types)):
            raise PydanticCustomError("types", "not ascending")
        return types

    @field_validator("prior")
    @classmethod
    def _validate_prior(cls, prior: tuple[float, ...] | None) -> tuple[float, ...] | None:
        return None if prior is None else validate_probabilities(prior)

    @model_validator(mode="after")
    def _check_key_combinations(self) -> TypesSection:
        for key, entries in (("prior", self.prior), ("counts", self.counts)):
            if entries is not None and len(entries) != len(self.types):
                raise conflicting_key_error(
                    key,
                    list(entries),
                    f"{format_count(len(self.types), 'number')}, one for each of environment.types",
                )
        if self.weather is not None:
            if self.prior is not None:
                raise conflicting_key_error(
                    "prior", list(self.prior), "no such key beside environment.weather"
                )
            if abs(math.fsum(state.likely for state in self.weather) - 1.0) > PROBABILITY_SUM_TOLERANCE:
                raise conflicting_key_error(
                    "weather", [state.likely for state in self.weather], "probabilities that sum to 1"
                )
            if any(len(state.prior) != len(self.types) for state in self.weather):
                raise conflicting_key_error(
                    "weather",
                    "priors of other lengths",
                    f"{format_count(len(self.types), 'number')} in each prior",
                )
        if self.counts is not None and min(self.counts) < 0:
            raise conflicting_key_error("counts", list(self.counts), "whole numbers >= 0")
        if self.values is not None and self.counts is not None:
            raise conflicting_key_error("counts", list(self.counts), "no such key beside environment.values")
        defaults = {"capacity": 1.0} if self.valuation == "grid" else {"cost": 0.0, "minimum": 0.0}
        for key, default in defaults.items():
            if (value := getattr(self, key)) != default:
                expected = f'no such key, because valuation = "{self.valuation}"'
                raise conflicting_key_error(key, value, expected)
        return self

    @property
    def beliefs(self) -> tuple[tuple[float, ...], tuple[tuple[float, ...], ...]]:
        """The probability of each hidden state (``weather``), and the distribution of types in each state."""
        if self.weather is not None:
            return tuple(state.likely for state in self.weather), tuple(state.prior for state in self.weather)
        return (1.0,), (self.prior or (1.0 / len(self.types),) * len(self.types),)


class FairMechanismSection(Section):
    """The settings of ``fair``: more equal shares, with taxes that make truthful reporting dominant.

    The ``"highest"`` taxes leave the high type indifferent between its reports. With ``"strict"``, both types
    lose by misreporting. Truthful taxes exist if the high type gains at least as much as the low type from
    the larger share, whatever the others report. That holds up to ``eps_max``.
    """

    name: Literal["fair"] = Field(description="the name of a mechanism")
    eps: float = Field(
        default=0.0,
        ge=0,
        title="the weight of fairness against welfare",
        description="a finite number >= 0 and at most eps_max, which `vicinal show` prints",
    )
    taxes: Literal["highest", "strict"] = Field(
        default="highest",
        title="the choice among the taxes that make truth a dominant strategy",
        description='"highest" or "strict"',
    )


class BayesianMechanismSection(Section):
    """The settings of ``fair-bayesian``: fair shares, with taxes that make truth optimal in expectation.

    - ``"balanced"`` taxes sum to zero for all reports.
    - ``"unique"`` taxes also make truth the only equilibrium, for at most 8 agents with two types. They need
      SciPy.
    - ``"least"`` taxes have the smallest total that covers the expected supply cost plus ``margin``.
    - ``"most"`` taxes are the highest that leave no agent worse off, for all types or in expectation
      (``rationality``).

    ``nudge`` is the thesis' own construction (5.16) of a unique equilibrium. It fails in floating point, so
    use it only to study the theorem.
    """

    name: Literal["fair-bayesian"] = Field(description="the name of a mechanism")
    eps: float = Field(
        default=0.0, ge=0, title="the weight of fairness against welfare", description="a finite number >= 0"
    )
    taxes: Literal["balanced", "unique", "least", "most"] = Field(
        default="balanced",
        title="the choice among the taxes that make truth a Bayesian equilibrium",
        description='"balanced", "unique" (few agents with independent types), or "least" or "most" (two '
        "independent types)",
    )
    nudge: float = Field(
        default=0.0,
        ge=0,
        description="a finite number >= 0 and below the bound that `vicinal show` prints, with "
        'taxes = "balanced", independent types and a valuation that is not linear',
    )
    margin: float = Field(
        default=0.0, ge=0, description='a finite number >= 0 of money for the supplier, with taxes = "least"'
    )
    rationality: Literal["ex-post", "interim"] = Field(
        default="ex-post", description='"ex-post" or "interim", with taxes = "most"'
    )

    @model_validator(mode="after")
    def _check_key_combinations(self) -> BayesianMechanismSection:
        expected = f'no such key, because mechanism.taxes = "{self.taxes}"'
        if self.nudge and self.taxes != "balanced":
            raise conflicting_key_error("nudge", self.nudge, expected)
        if self.margin and self.taxes != "least":
            raise conflicting_key_error("margin", self.margin, expected)
        if self.rationality != "ex-post" and self.taxes != "most":
            raise conflicting_key_error("rationality", self.rationality, expected)
        return self


class ClarkeMechanismSection(Section):
    """The settings of ``clarke``: efficient shares with VCG taxes."""

    name: Literal["clarke"] = Field(description="the name of a mechanism")


class PeakPriceMechanismSection(Section):
    """The settings of ``peak-price``: the supplier posts the price that maximises its expected profit."""

    name: Literal["peak-price"] = Field(description="the name of a mechanism")
