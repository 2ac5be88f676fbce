"""The two-sided proportional mechanism on networks, as a family."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.interface.errors import Invalid, Problem
from vicinal.interface.legend import Quantity
from vicinal.interface.mechanism import Mechanism, later
from vicinal.interface.outcome import Column, OutcomeSpec
from vicinal.mechanisms.proportional.mechanism import refuse_capacities, safeguards, upgrade_result
from vicinal.mechanisms.proportional.network_deviations import NetworkMarketDeviations
from vicinal.mechanisms.proportional.sections import NetworkMechanismSection

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from vicinal.interface.game import Amounts, Game, Precheck, Rules
    from vicinal.interface.section import Section
    from vicinal.runner.judge.result import Result
    from vicinal.topologies.model import Scenario

# Below this the rounding of shares keeps players from ever converging.
FINEST = 1e-10
# Rounds of play where the scenario says nothing else: some ten times what networks take that settle.
MOST_ROUNDS = 1000


class ProportionalNetwork(Mechanism):
    """Every edge has a price of its own; consumers bid on all edges of their ways."""

    outcome = OutcomeSpec(payment=Column("tax", "taxes"))
    name = "proportional-network"
    environments = ("two-sided-network",)
    section: ClassVar[type[Section]] = NetworkMechanismSection
    protocols: ClassVar[Mapping[str, str]] = {"rounds": "vicinal.mechanisms.proportional.network:sending"}
    diagnostics = frozenset({"play_rounds"})
    deviations = NetworkMarketDeviations()
    says = "a player's bid of money for an edge, or the edge's reply: the sum of all bids and its price"
    measures: ClassVar[Mapping[str, str]] = {"ratio": "welfare as a fraction of the optimum"}

    def check(self, spec: Scenario) -> None:
        """The tolerance."""
        if spec.stopping.tolerance < FINEST:
            expected = f"at least {FINEST:g}, or rounding keeps players from ever converging"
            raise Invalid(Problem("stopping.tolerance", f"got {spec.stopping.tolerance!r}", expected))

    def rules(self, spec: Scenario) -> Rules:
        """Nothing proves that prices settle, so there is always a limit."""
        rules = super().rules(spec)
        return {**rules, **safeguards(spec), "stopping": {"max_rounds": MOST_ROUNDS, **rules["stopping"]}}

    def forecast(self, game: Game, *, thorough: bool = False) -> Precheck | None:
        """Refuse capacities that rounding cannot resolve."""
        return refuse_capacities(game)

    judge = later("vicinal.mechanisms.proportional.network_judge:judge")
    checks = later("vicinal.mechanisms.proportional.network_judge:laws")
    verify = later("vicinal.mechanisms.proportional._checking:checked")

    def upgraded(self, found: Mapping[str, Any]) -> dict[str, Any]:
        """Add the keys that results of version 0.1 lack, with the scales that it used."""
        return upgrade_result(found)

    def quantities(self, found: Result) -> Iterator[Quantity]:
        """Flows and supplies, the prices of edges, payments, and how far players are from rest."""
        yield _amounts(found.allocation, found.equilibrium)
        prices = {e: [price] for e, price in found.prices.items()}
        yield Quantity("price", "prices", "Prices of edges", "money per unit", prices)
        taxes = {i: [tax] for i, tax in found.taxes.items()}
        yield Quantity("tax", "taxes", "Payments", "money; negative: received", taxes, money=True)
        yield Quantity("residual", "residuals", "Residuals", "units", log=True)

    def target(self, game: Game) -> Quantity:
        """The equilibrium."""
        from vicinal.mechanisms.proportional.planner import equilibrium

        return _amounts({}, {i: [x] for i, x in equilibrium(game).items()})

    workloads = later("vicinal.mechanisms.proportional.simulated:ON_NETWORKS")


def _amounts(values: Amounts, targets: Amounts) -> Quantity:
    return Quantity(
        "allocation",
        "allocations",
        "Flows and supplies",
        "units",
        values,
        targets,
        target="the equilibrium",
        relative=False,
        distance="error of an amount",
        share=True,
    )
