"""Private and public goods, and the mechanism with full tables, as environments and families."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.mechanisms.family import Environment, Family, Game, Quantity, later
from vicinal.mechanisms.goods import _settings, bounds, sections
from vicinal.mechanisms.goods.lies import Answers
from vicinal.topologies.errors import Invalid, Problem, shown
from vicinal.topologies.valuations import draw_utilities, spelt

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence
    from pathlib import Path

    import networkx as nx

    from vicinal.mechanisms.family import Amounts, Own, Rules, Workload
    from vicinal.runner.judge.result import Result
    from vicinal.topologies.generators import Section
    from vicinal.topologies.model import Scenario

_PRIVATE = {
    "quadratic": "[utilities]  private; v(x) = sum over goods of theta x^2 + sigma x",
    "quadratic-form": "[utilities]  private; v(x) = x'Hx/2 + sigma'x, H the Hessian, row by row",
    "log-cosh": "[utilities]  private; v(x) = sum over goods of sigma x - low x^2/2"
    " - (high - low) width^2 log cosh((x - centre)/width)",
    "custom": "[utilities]  private; arguments of {}",
}

# ``vicinal.mechanisms.game.play.ROUNDING``, without its imports.
FINEST = 16 * sys.float_info.epsilon


class PrivateGoods(Environment):
    """Capacities that are shared out."""

    kind = "private-goods"
    section: ClassVar[type[Section]] = sections.Environment
    mechanism = "private-goods"
    takes_utilities = True
    wants = "utilities.agents"
    capacity_rule = "capacities"
    capacity_use = later("vicinal.mechanisms.goods._partitions:capacity_use")
    why_indivisible = later("vicinal.mechanisms.goods._partitions:why_indivisible")

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[str, Own]:
        """Everybody's utility."""
        environment = spec.environment.model_copy(update={"eta": _settings.eta_of(spec)})
        own = draw_utilities(spec.utilities, environment, tuple(graph), spec.seed, folder)
        if getattr(environment, "bounded", False):
            own = bounds.bounded(environment, own)
        _settings.check_problem(spec, own)
        return own

    def spelt(self, spec: Scenario, own: Mapping[str, Own]) -> dict[str, Any]:
        """Return the utilities agent by agent, and the environment with the eta that applies."""
        environment = spec.environment.model_copy(update={"eta": _settings.eta_of(spec)})
        return {
            "environment": environment.model_dump(mode="json", exclude_none=True),
            "utilities": spelt(spec.utilities, bounds.without(own)),
        }

    def optimum(self, game: Game) -> Amounts:
        """The planner's; raises UtilityError if there is none."""
        from vicinal.mechanisms.goods.judge import environment_of

        best = environment_of(game.rules, game.own).optimum()
        return {i: x.tolist() for i, x in best.allocation.items()}

    def value(self, own: Own, amounts: Sequence[float]) -> float:
        """v_i(x_i)."""
        import numpy as np

        from vicinal.node.utilities import build

        return build(own).value(np.asarray(amounts, float))

    def described(self, own: Own) -> tuple[str, Mapping[str, Any]]:
        """The utility, and its parameters."""
        given = {key: value for key, value in own.items() if key != "family"}
        return _PRIVATE[own["family"]].format(own.get("class")), own.get("parameters", given)


class PublicGoods(PrivateGoods):
    """One good that all have alike, with several features."""

    kind = "public-goods"
    section = sections.PublicEnvironment
    mechanism = "public-goods"


def shared_rules(spec: Scenario) -> Rules:
    """The public rules that all games over goods have: what there is, how agents learn, when they stop.

    What is shared are the ``capacities`` of private goods, or the ``features`` of public ones. ``max_rounds``
    is there only if set, ``bounded`` only if shares have a floor or ceiling; ``learning`` is a name or, if it
    has a window, a table. With ``solver`` the agents derive their scales from the problem.
    """
    environment, learning, stopping = spec.environment, spec.learning, spec.stopping
    public = isinstance(environment, sections.PublicEnvironment)
    limit = {"max_rounds": stopping.max_rounds} if stopping.max_rounds is not None else {}
    window = {"dynamics": learning.dynamics, "k": learning.k}
    solver = _settings.solver_of(spec)
    scale = 1.0 if public and stopping.scale is None and solver is None else stopping.scale
    unproved = getattr(spec.mechanism, "unguaranteed", False) or getattr(environment, "bounded", False)
    return {
        **({"features": environment.features} if public else {"capacities": list(environment.capacities)}),
        **({"bounded": True} if getattr(environment, "bounded", False) else {}),
        **({"at_most": True} if getattr(environment, "at_most", None) else {}),
        **({"solver": solver} if solver else {}),
        **({"detect_stall": True} if unproved and spec.defaults > 1 else {}),
        "eta": _settings.eta_of(spec),
        "learning": window if learning.k is not None else learning.dynamics,
        "stopping": {"rule": stopping.rule, "tolerance": stopping.tolerance, "scale": scale, **limit},
    }


class Sharing(Family):
    """What all mechanisms over goods have in common, with tables or on a tree."""

    agreed = ("parameters", "bound", "norm", "guaranteed", "play_rounds")
    diagnostics = frozenset({"residual", "play_rounds", "stopped"})
    takes_learning = True
    lives: ClassVar[Mapping[str, str]] = {
        "rounds": "",
        "free": "",
    }  # ``mechanisms.registry`` has them by name

    def check(self, spec: Scenario) -> None:
        """Learning, stopping and scale."""
        _settings.check_solver(spec)
        problem = None
        if spec.synchrony.mode == "free" and spec.learning.dynamics != "cournot":
            expected = (
                '"cournot", because synchrony.mode = "free": averages over ticks hang on who ticks how fast'
            )
            problem = Problem("learning.dynamics", f"got {shown(spec.learning.dynamics)}", expected)
        elif spec.stopping.rule != "counters":
            expected = (
                '"counters"; windows measure the spread of estimates of one thing, which allocations are not'
            )
            problem = Problem("stopping.rule", f"got {shown(spec.stopping.rule)}", expected)
        elif spec.stopping.tolerance < FINEST:
            expected = f"at least {FINEST:.2g}: in double precision agents compute nothing more exactly"
            problem = Problem("stopping.tolerance", f"got {spec.stopping.tolerance}", expected)
        elif (
            _settings.solver_of(spec) is None
            and spec.stopping.scale is None
            and not any(getattr(spec.environment, "capacities", (1.0,)))
        ):
            problem = Problem(
                "stopping.scale",
                "missing, and all of environment.capacities are 0",
                "a number > 0: the size of allocation that stopping.tolerance is relative to",
            )
        if problem is not None:
            raise Invalid(problem)
        if not getattr(spec.environment, "bounded", False):
            return
        for key, got, wanted in (
            ("learning.dynamics", spec.learning.dynamics, "cournot"),
            ("synchrony.mode", spec.synchrony.mode, "rounds"),
        ):
            if got != wanted:
                why = "shares have a floor or ceiling: only the last messages, all of one round, prove them"
                raise Invalid(Problem(key, f"got {shown(got)}", f"{shown(wanted)}, because {why}"))

    judge = later("vicinal.mechanisms.goods.judge:judge")
    laws = later("vicinal.mechanisms.goods.judge:laws")
    checked = later("vicinal.mechanisms.goods.checking.laws:_lines")

    def quantities(self, found: Result) -> Iterator[Quantity]:
        """Shares, prices, taxes, and how far agents are from rest."""
        private = bool(found.multiplier)
        yield _allocation(private, found.allocation, found.optimal_allocation)
        yield Quantity(
            "price",
            "prices",
            "Prices",
            "money a unit",
            found.prices,
            found.optimal_prices,
            each="good" if private else "feature",
            distance="price error",
        )
        taxes = {i: [tax] for i, tax in found.taxes.items()}
        yield Quantity("tax", "taxes", "Taxes", "money; negative: received", taxes, money=True)
        yield Quantity("residual", "residuals", "Residuals", "units of demand", log=True)

    def aim(self, game: Game) -> Quantity | None:
        """The optimum, unless it is that of a class of the user's and there is none: the run itself says
        so."""
        from vicinal.node.utilities import UtilityError

        private = "features" not in game.rules
        kind = PrivateGoods if private else PublicGoods
        try:
            return _allocation(private, {}, kind().optimum(game))
        except UtilityError:
            return None


def _allocation(private: bool, values: Amounts, targets: Amounts) -> Quantity:
    each = "good" if private else "feature"
    return Quantity(
        "allocation",
        "allocations",
        "Allocations",
        f"units of the {each}",
        values,
        targets,
        each=each,
        distance="allocation error (relative)",
        share=private,
    )


class PrivateTable(Sharing):
    """Every agent hears what every other would have."""

    name = "private-goods"
    environments = ("private-goods",)
    section: ClassVar[type[Section]] = sections.Mechanism
    lies = Answers("vicinal.mechanisms.strategies.answers:allocating")
    says = "its sender's demand, and damped copies of all other demands that have reached it"

    def rules(self, spec: Scenario) -> Rules:
        """``xi`` and ``delta`` are there only if given, ``unguaranteed`` only if true."""
        mechanism = spec.mechanism
        explicit = {"xi": mechanism.xi, "delta": mechanism.delta}
        return {
            "mechanism": self.name,
            **shared_rules(spec),
            "parameters": mechanism.parameters,
            **({"unguaranteed": True} if mechanism.unguaranteed else {}),
            **(explicit if mechanism.parameters == "explicit" else {}),
        }

    forecast = later("vicinal.mechanisms.goods.forecast:forecast")

    def workloads(self) -> Mapping[str, Workload]:
        """As ``mechanisms.goods.simulated``."""
        from vicinal.mechanisms.goods import simulated

        return simulated.workloads(self.name)


class PublicTable(PrivateTable):
    """The same about a public good."""

    name = "public-goods"
    environments = ("public-goods",)
