"""Links with capacities as an environment, and the three network mechanisms as families."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.mechanisms.family import Environment, Family, Forecast, Quantity, later
from vicinal.mechanisms.laws import CONTRACTION, NASH
from vicinal.mechanisms.network.lies import Quoting
from vicinal.mechanisms.network.scenario import rules as scenario
from vicinal.mechanisms.network.scenario.sections import NetworkEnvironment, NetworkMechanism
from vicinal.topologies.errors import invalid

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence
    from pathlib import Path

    import networkx as nx

    from vicinal.mechanisms.family import Amounts, Game, Own, Workload
    from vicinal.mechanisms.laws import Law
    from vicinal.mechanisms.legend import Legend
    from vicinal.runner.judge.result import Result
    from vicinal.runner.record.parquet import Record
    from vicinal.topologies.generators import Section
    from vicinal.topologies.model import Scenario


class Network(Environment):
    """Links, rows or pools with capacities, and who uses them."""

    kind = "network"
    wants = "environment.valuations.agents"
    section: ClassVar[type[Section]] = NetworkEnvironment

    def why_indivisible(self, game: Game) -> str:
        """Refuse: a link is never in two components."""
        return "a link is allocated only if all its remaining users are connected"

    def shared(self, capacities: Mapping[str, float], agents: Sequence[str]) -> dict[str, Any]:
        """A link for each good, which all use."""
        return {"links": {name: {"capacity": c, "agents": list(agents)} for name, c in capacities.items()}}

    def graph(self, spec: Scenario, folder: Path) -> tuple[nx.DiGraph, bool]:
        """That of [topology], or made from the links."""
        graph, directed = scenario.graph_of(spec, folder)
        if directed:
            expected = "an undirected graph; tables go both ways"
            raise invalid("topology", "has edges of one direction", expected)
        return graph, directed

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[str, Own]:
        """Everybody's utility, and the links that it uses."""
        return scenario.told(spec, graph, folder)

    def spelt(self, spec: Scenario, own: Mapping[str, Own]) -> dict[str, Any]:
        """Links by hand, utilities agent by agent."""
        stopping = spec.stopping.model_dump(mode="json", exclude_none=True)
        mechanism = spec.mechanism.model_dump(mode="json", exclude_none=True)
        if spec.defaults == 1:
            mechanism = scenario._ABSOLUTE | mechanism
        return {
            "mechanism": mechanism,
            "environment": scenario.resolved_environment(dict(own)),
            "stopping": {**stopping, "rule": scenario.rule(spec)},
        }

    def optimum(self, game: Game) -> Amounts:
        """The planner's."""
        from vicinal.mechanisms.network.judging.judge import contracts_of
        from vicinal.mechanisms.network.judging.optimum import program, solve

        contracts = contracts_of(game)
        best = solve(program(contracts), {i: c.valuation for i, c in contracts.items()})
        return {i: [x] for i, x in best.allocation.items()}

    def value(self, own: Own, amounts: Sequence[float]) -> float:
        """v_i(x_i)."""
        from vicinal.mechanisms.network.contracts.valuations import build

        return float(build(own["valuation"]).value(float(amounts[0])))

    def described(self, own: Own) -> tuple[str, Mapping[str, Any]]:
        """The utility, and the links."""
        title = "[environment.valuations]  private, and the links that each agent is told of"
        return title, {**own["valuation"], "on": ", ".join(own["rows"] if "rows" in own else own["links"])}

    def legend(self, game: Game) -> Legend:
        """Links, or rows, and who uses them."""
        from vicinal.mechanisms.legend import Legend, Link, ends_of

        told: dict[str, Any] = {}
        for own in game.own.values():
            told.update(own["rows"] if "rows" in own else own["links"])
        return Legend(
            links=[Link(j, told[j]["capacity"], told[j]["coefficients"], ends_of(j)) for j in sorted(told)]
        )


class Unicast(Family):
    """What the three have in common; and the first of them."""

    name = "unicast"
    environments = ("network",)
    section: ClassVar[type[Section]] = NetworkMechanism
    lives: ClassVar[Mapping[str, str]] = {"rounds": ""}  # ``mechanisms.registry`` has it by name
    agreed = ("factor", "depth", "moves", "steps", "gap", "satisfied")
    diagnostics = frozenset({"depth", "moves", "steps", "gap", "proved"})
    # Whoever is silent may still use its share.
    leaving = frozenset({"leave"})
    lies = Quoting()
    says = (
        "what an agent demands and which prices it quotes on each of its links, for the others on that link"
    )
    lacks: ClassVar[Mapping[str, str]] = {
        NASH: "equilibrium messages are not unique (demands may be scaled, prices may tie), and what is "
        "proved at the end is the accuracy of allocations, not of messages",
        CONTRACTION: "price-taking dynamics with momentum and restarts; no bound a round is claimed",
    }

    check = staticmethod(scenario.check)
    rules = staticmethod(scenario.rules)

    def forecast(self, game: Game, *, thorough: bool = False) -> Forecast:
        """Whether the equilibrium that is claimed is one: somebody may gain by leaving it, or lose in it."""
        from vicinal.mechanisms.network.judging.equilibrium import found

        problem = found(game)
        good = f"of {len(game.own)} agents none is found that gains by leaving it or loses by taking part"
        remark = None
        if game.rules["dynamics"]["rule"] == "strategic":
            remark = (
                'prices = "strategic": best responses of the game. They do not converge here; they are '
                "played to show that. Prices stay near where they start or run off, and the allocation is "
                "not the planner's"
            )
        return Forecast(
            facts={"": good},
            refuse=None if problem is None else str(problem),
            remark=remark,
        )

    judge = later("vicinal.mechanisms.network.judging.judge:judge")

    def laws(self, found: Result) -> Iterator[Law]:
        """As ``mechanisms.network.judging.promises``."""
        from vicinal.mechanisms.network.judging import promises

        yield from promises.outcome(found)
        yield from promises.promises(found)

    checked = later("vicinal.mechanisms.network.judging.checking:_generate_lines")

    def upgraded(self, found: Mapping[str, Any]) -> dict[str, Any]:
        """Rounds of play were worked out by whoever wanted to know."""
        from vicinal.mechanisms.network.judging.judge import play_rounds

        return {"play_rounds": play_rounds(found, int(found["diameter"])), **found}

    def counted(self, record: Record, found: Mapping[str, Any]) -> Record:
        """Up to the step whose allocations are the outcome."""
        from vicinal.mechanisms.network.judging.record import last_step, to_outcome

        last = last_step(int(found["steps"]), int(found["stopped_unsatisfied"]))
        return to_outcome(record, last)

    def quantities(self, found: Result) -> Iterator[Quantity]:
        """Shares, prices and loads of links, taxes, and what is proved of the way."""
        from vicinal.mechanisms.network.judging import drawn

        yield _allocation(found.allocation, found.optimal_allocation)
        yield Quantity(
            "link_price",
            "prices",
            "Prices of links",
            "money a unit of capacity",
            {},
            {name: [price] for name, price in found.link_prices.items()},
            of="link",
            distance="error of link prices",
            read=drawn.link_prices,
        )
        yield Quantity("price", "net prices", "Net prices", "money a unit", found.prices)
        taxes = {i: [tax] for i, tax in found.taxes.items()}
        yield Quantity("tax", "taxes", "Taxes", "money; negative: received", taxes, money=True)
        yield Quantity("residual", "residuals", "Residuals", "part of a capacity", log=True)
        used = {name: [part] for name, part in found.used.items()}
        yield Quantity(
            "load", "loads", "Loads of links", "part of the capacity", used, of="link", read=drawn.loads
        )
        scale = abs(found.optimal_welfare) or 1.0
        yield Quantity(
            "gap_part",
            "gap",
            "Proved gap",
            "part of the welfare",
            distance="proved gap,\npart of the welfare",
            log=True,
            read=lambda record, game, part: drawn.gap(record, scale),
        )

    def aim(self, game: Game) -> Quantity:
        """The optimum."""
        return _allocation({}, Network().optimum(game))

    def workloads(self) -> Mapping[str, Workload]:
        """As ``mechanisms.network.simulated``."""
        from vicinal.mechanisms.network import simulated

        return simulated.workloads(self.name)


def _allocation(values: Amounts, targets: Amounts) -> Quantity:
    return Quantity(
        "allocation",
        "allocations",
        "Allocations",
        "units of the capacity",
        values,
        targets,
        distance="allocation error (relative)",
        share=True,
    )


class Multicast(Unicast):
    """Groups pay for a link together."""

    name = "multicast"


class Linear(Unicast):
    """Linear constraints, with public goods of groups."""

    name = "linear"
