"""The [mechanism] section of a scenario that runs the trading post."""

from typing import Literal

from pydantic import Field, model_validator

from vicinal.interface.section import Section
from vicinal.topologies._sections.value_types import conflicting_key_error


class TradingPostSection(Section):
    """The trading post's welfare exponent and the dynamics that find its equilibrium.

    A bid b costs b^(1-rho) of a budget of 1, times the agent's coefficient for the link. Each link is divided
    in proportion to the bids on it. A special bid requests a link for free, and is granted if nobody pays for
    that link and the requests fit. At the equilibrium, the prices are the multipliers of the planner's
    problem. To claim a link that it does not need, an agent needs ``topology.links = "complete"``. With
    ``"hub"``, groups without a common link are joined by one extra edge. Runs with coefficients are slower,
    because a process steps its agents one by one.

    The default ``response`` is ``"momentum"``, with a switch to ``"curvature"`` if it makes no progress.
    Convergence is proved for ``"curvature"`` and ``"price"``, but not for ``"momentum"`` or for ``"best"``,
    which uses damped best responses. Asynchronous mode supports ``"auto"``, ``"price"`` and ``"curvature"``.
    """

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

    def selected_price_rule(self) -> str:
        """Return the name of the price update rule that the scenario selects, or else the default.

        The default is "price" when a relaxation factor is set, and "auto" otherwise.
        """
        if "response" not in self.model_fields_set and self.relaxation != 1.0:
            return "price"
        return self.response
