"""A user's own environments, mechanism and strategies, whose payoffs are known in closed form.

An agent that claims the value r gets the amount r and pays 0.4 r^2. So with the true value v, claiming s v
pays v^2 (s - 0.4 s^2), which is largest at s = 1.25.
"""

from pathlib import Path
from typing import ClassVar

from vicinal.interface.deviations import DeviationModel
from vicinal.interface.environment import Environment
from vicinal.interface.mechanism import Mechanism
from vicinal.interface.outcome import Column, OutcomeSpec
from vicinal.mechanisms import Allocation, Say, Strategy
from vicinal.node.protocol.errors import Diverged
from vicinal.topologies._sections.overrides import apply_overrides
from vicinal.topologies.scenario import resolve_scenario

VALUES = {"a": 2.0, "b": -3.0, "c": 0.0}


def payoff(agent, size):
    return VALUES[agent] ** 2 * (size - 0.4 * size**2)


class Customers(Environment):
    """The scenario has no table of the agents' inputs."""

    def build(self, spec, graph, folder):
        return {i: {"worth": VALUES[i]} for i in graph}

    def value(self, private, amounts):
        return private["worth"] * sum(amounts)


class ListedCustomers(Customers):
    """The scenario may list values, which are rounded. Agents may leave a harmful amount unused, and each
    agent that is served costs 0.5.
    """

    agent_table = "environment.bids"
    bids: dict[str, float] | None = None

    def build(self, spec, graph, folder):
        bids = spec.environment.bids or VALUES
        return {i: {"worth": float(round(bids.get(i, 0)))} for i in graph}

    def vary_entry(self, game, agent, entry, factor):
        return [-7.0]

    def value_after_misreport(self, game, agent, amounts):
        return max(self.value(game.private[agent], amounts[agent]), 0)

    def allocation_cost(self, game, amounts):
        return 0.5 * len(amounts)


class Inflate(Strategy):
    honest = 1.0


class Gamble(Inflate):
    """With the others fixed, it wins in even rounds what it loses in odd ones."""

    random = True


class NeverHonest(Strategy):
    pass


def buy(config, resume, strategy=None):
    """Converge unless the size is above 100, and diverge if it is negative."""
    size = 1.0 if strategy is None else strategy.size
    if size < 0:
        raise Diverged("too much")
    amount = size * config.private["worth"]
    yield Say(amount)
    return Allocation([amount] if amount else [], 0.4 * amount**2, satisfied=size <= 100)


class Haggling(DeviationModel):
    protocol = f"{__name__}:buy"
    strategies: ClassVar = {"inflate": Inflate, "gamble": Gamble, "never-honest": NeverHonest}

    def unilateral_payoffs(self, game, results, agents):
        def payoff_of(agent):
            def expect(strategy, round_):
                size = 1.0 if type(strategy) is Strategy else strategy.size
                return payoff(agent, size) + strategy.random * (size - 1) * (-1) ** round_

            return expect

        return {agent: payoff_of(agent) for agent in agents}

    def naive(self, game, liars):
        """Pay 7 times the size, but only for sizes below 3."""
        sizes = dict.fromkeys(VALUES, 1.0) | {i: strategy.size for i, strategy in liars.items()}
        return {i: 7 * size for i, size in sizes.items()} if max(sizes.values()) < 3 else {}


class Shop(Mechanism):
    environments = (f"{__name__}:Customers", f"{__name__}:ListedCustomers")
    protocols: ClassVar = {"rounds": f"{__name__}:buy", "free": f"{__name__}:buy"}
    outcome = OutcomeSpec(payment=Column("payment"))
    deviations = Haggling()

    def rules(self, spec):
        """Publish whether some listed value is above 50."""
        bids = getattr(spec.environment, "bids", None) or {}
        return super().rules(spec) | {"rush": any(bid > 50 for bid in bids.values())}


def load_shop(kind="Customers", overrides=None, **environment):
    sections = {
        "topology": {"edges": [["a", "b"], ["b", "c"]]},
        "mechanism": {"name": f"{__name__}:Shop"},
        "environment": {"kind": f"{__name__}:{kind}", **environment},
    }
    origins = apply_overrides(sections, overrides or {})
    return resolve_scenario(Path("shop.toml"), "", sections, origins)
