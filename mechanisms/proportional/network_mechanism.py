"""The mechanism class for two-sided markets on networks."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.interface.errors import Invalid, Problem
from vicinal.interface.legend import Quantity
from vicinal.interface.mechanism import Mechanism, ProtocolGuarantees, later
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

# The smallest allowed stopping tolerance. Below it, rounding errors keep players from ever converging.
FINEST = 1e-10
# The default limit on bidding rounds, about ten times as many as a converging network needs.
MOST_ROUNDS = 1000


class ProportionalNetwork(Mechanism):
    """A market with one price per edge, in which consumers bid on all edges of their routes."""

    outcome = OutcomeSpec(payment=Column("tax", "taxes"))
    judge_accepts_sampled_record = True
    protocol_guarantees = ProtocolGuarantees(
        deterministic=True, standard_counts=True, records_measurements=True
    )
    outcome_keys = Mechanism.outcome_keys | {"prices", "payoffs"}
    name = "proportional-network"
    environments = ("two-sided-network",)
    section: ClassVar[type[Section]] = NetworkMechanismSection
    protocols: ClassVar[Mapping[str, str]] = {"rounds": "vicinal.mechanisms.proportional.network:sending"}
    diagnostics = frozenset({"play_rounds"})
    deviations = NetworkMarketDeviations()
    says = "a player's bid of money for an edge, or the edge's reply: the sum of all bids and its price"
    measures: ClassVar[Mapping[str, str]] = {"ratio": "welfare as a fraction of the optimum"}
    estimate_footprint = later("vicinal.mechanisms.proportional._footprint:estimate")

    def check(self, spec: Scenario) -> None:
        """Refuse a tolerance below rounding error."""
        if spec.stopping.tolerance < FINEST:
            expected = f"at least {FINEST:g}, or rounding keeps players from ever converging"
            raise Invalid(Problem("stopping.tolerance", f"got {spec.stopping.tolerance!r}", expected))

    def rules(self, spec: Scenario) -> Rules:
        """Return the public rules. They always include a round limit, because convergence is not proved."""
        rules = super().rules(spec)
        return {**rules, **safeguards(spec), "stopping": {"max_rounds": MOST_ROUNDS, **rules["stopping"]}}

    def precheck_game(self, game: Game, *, thorough: bool = False) -> Precheck | None:
        """Refuse the run if suppliers' capacities differ so much that the smallest is lost to rounding."""
        return refuse_capacities(game)

    judge = later("vicinal.mechanisms.proportional.network_judge:judge")
    checks = later("vicinal.mechanisms.proportional.network_judge:laws")
    verify = later("vicinal.mechanisms.proportional._checking:checked")

    def upgrade_stored_result(self, found: Mapping[str, Any]) -> dict[str, Any]:
        """Upgrade a result stored by version 0.1 by adding the keys that it lacks.

        The added error scales are those that version 0.1 used.
        """
        return upgrade_result(found)

    def quantities(self, found: Result) -> Iterator[Quantity]:
        """Yield the quantities to display: flows and supplies, edge prices, payments and residuals."""
        yield _amounts(found.allocation, found.equilibrium)
        prices = {e: [price] for e, price in found.prices.items()}
        yield Quantity("price", "prices", "Prices of edges", "money per unit", prices)
        taxes = {i: [tax] for i, tax in found.taxes.items()}
        yield Quantity("tax", "taxes", "Payments", "money; negative: received", taxes, money=True)
        yield Quantity("residual", "residuals", "Residuals", "units", log=True)

    def target(self, game: Game) -> Quantity:
        """Return each consumer's flow and each supplier's supply at the centrally computed equilibrium."""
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
