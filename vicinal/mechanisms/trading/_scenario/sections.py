"""The [mechanism] section of a scenario that runs the trading post."""

from __future__ import annotations

from typing import Literal

from pydantic import Field, model_validator

from vicinal.interface.section import Section
from vicinal.topologies._sections.value_types import conflicting_key_error


class TradingPostSection(Section):
    """The trading post's welfare exponent and the dynamics that find its equilibrium."""

    name: Literal["trading-post"] = Field(description="the name of a mechanism")
    rho: float = Field(
        default=0.0,
        lt=1,
        description="a finite number < 1, the exponent of the power mean of utilities that is maximised",
    )
    response: Literal["auto", "price", "curvature", "momentum", "best"] = Field(
        default="auto",
        title="the price dynamics",
        description='"auto", "price", "curvature", "momentum" or "best"',
    )
    relaxation: float = Field(
        default=1.0,
        ge=1,
        lt=2,
        title='a factor that lengthens the price steps; it selects "price" if `response` is not set',
        description='a number from 1 to less than 2, with response = "price"',
    )

    @model_validator(mode="after")
    def _check_relaxation(self) -> TradingPostSection:
        if self.relaxation != 1.0 and self.response != "price" and "response" in self.model_fields_set:
            raise conflicting_key_error(
                "relaxation", self.relaxation, f'no such key, because mechanism.response = "{self.response}"'
            )
        return self

    def selected_price_rule(self, defaults: int) -> str:
        """Return the name of the price update rule that the scenario selects, or else the default.

        The default is "price" when ``defaults`` is 1 or a relaxation factor is set, and "auto" otherwise.
        """
        if "response" not in self.model_fields_set and (defaults == 1 or self.relaxation != 1.0):
            return "price"
        return self.response
