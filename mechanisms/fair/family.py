"""Fair shares in dominant strategies as a family."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.mechanisms.fair import alone, environment, sections
from vicinal.mechanisms.fair.lies import STRATEGIES
from vicinal.mechanisms.family import Family, Forecast, Lies, Quantity, later
from vicinal.topologies.errors import Invalid, Problem

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    import networkx as nx

    from vicinal.mechanisms.family import Game, Payoff, Results, Rules, Workload
    from vicinal.mechanisms.strategies import Strategy
    from vicinal.runner.judge.result import Result
    from vicinal.topologies.generators import Section
    from vicinal.topologies.model import Scenario


SHARING = "vicinal.mechanisms.fair.agent:sharing"
BUYING = "vicinal.mechanisms.fair.agent:buying"


class Reports(Lies):
    """A liar reports another type than its own; the others' reports stay, for nobody can answer one.

    Args:
        life: what it plays, as ``module:function`` of (part, resume, strategy).
    """

    def __init__(self, life: str) -> None:
        self.life = life  # type: ignore[misc]  # of this mechanism

    @property
    def strategies(self) -> Mapping[str, type[Strategy]]:
        """Other types, and those of another utility."""
        return STRATEGIES

    def held(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """By what the others reported."""
        from vicinal.mechanisms.fair.judge import payoff

        return {i: payoff(game, results, i) for i in agents}


class Sharing(Family):
    """What all mechanisms for agents of a few types have in common."""

    environments = ("types",)
    agreed = ("counts", "play_rounds")
    lives: ClassVar[Mapping[str, str]] = {"rounds": SHARING}
    lies = Reports(SHARING)
    says = "reports of types, under seal at first and then opened, and passed on by everybody"
    measures: ClassVar[Mapping[str, str]] = {
        "gini": "Gini index of what everybody's share is worth to it",
        "peak": "what all get together",
    }

    def rules(self, spec: Scenario) -> Rules:
        """With what everybody knows of what is shared."""
        rules = {**super().rules(spec), **environment.rules_of(spec.environment)}
        return rules if spec.defaults == 1 else {**rules, "scaled": True}

    judge = later("vicinal.mechanisms.fair.judge:judge")
    laws = later("vicinal.mechanisms.fair.judge:laws")
    checked = later("vicinal.mechanisms.fair._checking:checked")

    def upgraded(self, found: Mapping[str, Any]) -> dict[str, Any]:
        """Add the keys that results of version 0.1 lack. That version judged amounts in absolute units."""
        benchmark = found.get("optimal_welfare") if found.get("minimum_holds") else None
        return {"amount_scale": 1.0, "efficient": False, "benchmark_welfare": benchmark, **found}

    def quantities(self, found: Result) -> Iterator[Quantity]:
        """Reports on the way; shares and taxes in the end."""
        yield _known({i: [float(part.size)] for part in found.components for i in part.heard})
        yield Quantity(
            "allocation",
            "allocations",
            "Shares",
            "units of the good",
            found.allocation,
            found.due,
            target="the share due",
            share=True,
        )
        taxes = {i: [tax] for i, tax in found.taxes.items()}
        yield Quantity("tax", "taxes", "Taxes", "money", taxes)

    def aim(self, game: Game) -> Quantity | None:
        """Everybody's report at every agent."""
        return _known({i: [float(len(game.own))] for i in game.own})

    def workloads(self) -> Mapping[str, Workload]:
        """As ``mechanisms.fair.simulated``."""
        from vicinal.mechanisms.fair.simulated import workloads

        return workloads(self.name)


def _known(targets: Mapping[str, Sequence[float]]) -> Quantity:
    return Quantity(
        "known",
        "reports",
        "Reports known",
        "agents",
        targets=targets,
        target="all agents",
        relative=False,
        distance="reports not opened yet",
    )


class Fair(Sharing):
    """Truth is best whatever others report, up to an eps_max that is found."""

    name = "fair"
    section: ClassVar[type[Section]] = sections.FairMechanism
    measures: ClassVar[Mapping[str, str]] = {
        **Sharing.measures,
        "eps_max": "the most fairness under which the truth can be best; null without a limit",
    }

    def check(self, spec: Scenario) -> None:
        """Two types."""
        types = spec.environment.types
        if len(types) != 2:
            expected = f'two, because mechanism.name = "{self.name}"'
            raise Invalid(Problem("environment.types", f"got {len(types)} types", expected))

    def forecast(self, game: Game, *, thorough: bool = False) -> Forecast:
        """Whether any taxes make the truth best at this eps, and up to which one some do."""
        from vicinal.mechanisms.fair.forecast import dominant

        return dominant(game)


class Bayesian(Sharing):
    """Truth is best on average over what the others may be; taxes can then add up to zero."""

    name = "fair-bayesian"
    section: ClassVar[type[Section]] = sections.BayesianMechanism

    def check(self, spec: Scenario) -> None:
        """Taxes that are not balanced are there for two types that are independent."""
        environment, taxes = spec.environment, spec.mechanism.taxes
        able = environment.weather is None and (len(environment.types) == 2 or taxes == "unique")
        if taxes != "balanced" and not able:
            expected = (
                '"balanced"; others are there without environment.weather, and but "unique" for two types'
            )
            raise Invalid(Problem("mechanism.taxes", f'got "{taxes}"', expected))
        if spec.mechanism.nudge and (environment.valuation == "linear" or environment.weather is not None):
            expected = (
                "no such key; nudges are there for independent types and valuations that are not linear"
            )
            raise Invalid(Problem("mechanism.nudge", f"got {spec.mechanism.nudge:g}", expected))

    def check_graph(self, spec: Scenario, graph: nx.DiGraph, directed: bool) -> None:
        """Whether agents are few enough for taxes that depend on who reports what."""
        numbers = alone.size(len(spec.environment.types), len(graph))
        if spec.mechanism.taxes == "unique" and numbers > alone.MOST:
            got = f'got "unique" for {len(graph)} agents of {len(spec.environment.types)} types'
            expected = (
                f"fewer agents: a table of {numbers:,} taxes is too large, at most {alone.MOST:,} are not"
            )
            raise Invalid(Problem("mechanism.taxes", got, expected))

    forecast = later("vicinal.mechanisms.fair.forecast:bayesian")


class Clarke(Sharing):
    """The most efficient shares, by the taxes of Vickrey, Clarke and Groves: a baseline."""

    name = "clarke"
    section: ClassVar[type[Section]] = sections.ClarkeMechanism


class PeakPrice(Sharing):
    """A price for all that the supplier sets: a baseline in which nobody reports anything."""

    name = "peak-price"
    section: ClassVar[type[Section]] = sections.PeakPriceMechanism
    lives: ClassVar[Mapping[str, str]] = {"rounds": BUYING}
    lies = Reports(BUYING)
    says = ""

    def check(self, spec: Scenario) -> None:
        """Power."""
        if spec.environment.valuation != "grid":
            expected = f'"grid", because mechanism.name = "{self.name}"'
            got = f'got "{spec.environment.valuation}"'
            raise Invalid(Problem("environment.valuation", got, expected))

    def quantities(self, found: Result) -> Iterator[Quantity]:
        """Shares and taxes: there are no reports."""
        return (quantity for quantity in super().quantities(found) if quantity.name != "known")

    def aim(self, game: Game) -> Quantity | None:
        """None: everybody has its share in the round in which it knows the price."""
        return None
