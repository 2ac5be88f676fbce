"""The scenario sections of a consensus run."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Discriminator, Field, Tag, model_validator

from vicinal.interface.section import Section
from vicinal.topologies.values import AgentId, PerGood, Seed, Uniform, crossed


def _values(value: Any) -> str:
    return (
        "drawn"
        if isinstance(value, Uniform) or (isinstance(value, dict) and [*value] == ["uniform"])
        else "given"
    )


class ConsensusEnvironment(Section):
    """The [environment] section: one or more private numbers per agent."""

    kind: Literal["consensus"] = Field(description="the name of an environment")
    values: Annotated[
        Annotated[Uniform, Tag("drawn")] | Annotated[dict[AgentId, PerGood], Tag("given")],
        Discriminator(_values),
    ] = Field(
        default=Uniform(uniform=(0.0, 1.0)),
        description="{ uniform = [lo, hi] }, or one finite number or a list of them for every agent id",
    )
    seed: Seed = None

    @model_validator(mode="after")
    def _one_way(self) -> ConsensusEnvironment:
        if self.seed is not None and not isinstance(self.values, Uniform):
            raise crossed("seed", self.seed, "no such key when environment.values lists the values")
        return self


class ConsensusMechanism(Section):
    """The [mechanism] section: the gossip primitive to run and its options (docs/consensus.md)."""

    name: Literal["consensus"] = Field(description="the name of a mechanism")
    primitive: Literal[
        "minimum", "maximum", "set", "tree", "diameter", "ratio", "metropolis", "flow", "trimmed"
    ] = Field(
        description='"minimum", "maximum", "set", "tree", "diameter", "ratio", "metropolis", "flow" or '
        '"trimmed"'
    )
    rho: float | None = Field(
        default=None, ge=0, lt=1, description='a number in [0, 1), with primitive = "metropolis"'
    )
    f: int | None = Field(
        default=None, ge=0, description='a whole number >= 0 of Byzantine agents, with primitive = "trimmed"'
    )
    diameter: int | None = Field(
        default=None,
        ge=1,
        description="a whole number >= 1: an upper bound on the diameter; by default agents compute it",
    )
    unguaranteed: bool = Field(
        default=False,
        description="true or false: run even without a proof that the graph tolerates f Byzantine agents",
    )

    @model_validator(mode="after")
    def _belongs(self) -> ConsensusMechanism:
        if self.rho is not None and self.primitive != "metropolis":
            raise crossed("rho", self.rho, f'no such key, because mechanism.primitive = "{self.primitive}"')
        if self.f is not None and self.primitive != "trimmed":
            raise crossed("f", self.f, f'no such key, because mechanism.primitive = "{self.primitive}"')
        if self.diameter is not None and self.primitive == "diameter":
            raise crossed("diameter", self.diameter, "no such key: this primitive computes the diameter")
        if self.f is None and self.primitive == "trimmed":
            raise crossed(
                "f", None, 'a whole number >= 0 of Byzantine agents, because mechanism.primitive = "trimmed"'
            )
        return self
