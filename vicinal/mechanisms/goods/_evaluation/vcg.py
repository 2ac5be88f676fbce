"""The goods mechanisms with VCG payments: the inputs that they refuse, and the central solves that check
their taxes.
"""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface._judging.coarse_answers import ROUNDING
from vicinal.interface.errors import invalid
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.goods._evaluation.quadratic_optimum import QuadraticProblem
from vicinal.mechanisms.goods._evaluation.searched_optimum import PriceSearchProblem
from vicinal.mechanisms.goods._protocol.scales import compute_scales_centrally, share_bounds
from vicinal.mechanisms.goods._protocol.vcg import measure_stake
from vicinal.mechanisms.vcg._plugin import VcgMechanism
from vicinal.mechanisms.vcg._report import Stakes
from vicinal.node.utilities import build

if TYPE_CHECKING:
    from vicinal.interface.game import FinishedRun, Game
    from vicinal.node.utilities import Utility
    from vicinal.topologies.model import Scenario

# Each good has its own grid of up to about 2,000 points, and all grids share a message.
MAX_VCG_GOODS = 64
# The relative errors of a sum of utilities, and of one at prices that a search has found.
_ROUNDING, _PRICE_ACCURACY = 1e-15, 1e-12


class GoodsWithVcg(VcgMechanism):
    """The private-goods, public-goods or summary mechanism with VCG payments."""

    protocol_path = "vicinal.mechanisms.goods._protocol.vcg:allocate_with_vcg"
    solves_economies = False

    def check(self, spec: Scenario) -> None:
        super().check(spec)
        if spec.environment.goods > MAX_VCG_GOODS:
            key = "capacities" if hasattr(spec.environment, "capacities") else "features"
            expected = f"at most {MAX_VCG_GOODS} with VCG payments; split them among several runs"
            raise invalid(f"environment.{key}", f"got {spec.environment.goods} goods", expected)

    def explain_refusal(self, game: Game) -> str | None:
        utilities = {i: build(private_input) for i, private_input in game.private.items()}
        for agent, utility in utilities.items():
            if not utility.separable:
                return (
                    f"utilities: the goods depend on each other for agent {agent}; expected sums over single "
                    "goods, because VCG payments search the price of each good separately"
                )
        if "features" in game.rules:
            # Utilities of one amount were tested for this when they were loaded.
            return None if "unscaled_level" in game.rules else _find_sole_curved_utility(utilities)
        return None if "price_cap" in game.rules else _find_indispensable_agent(game, utilities)

    def solve_welfare_without(self, run: FinishedRun, absent: str) -> float:
        others = {i: private_input for i, private_input in run.game.private.items() if i != absent}
        rules = dict(run.game.rules)
        if "capacities" in rules:
            rules["capacities"] = [c * len(others) / (len(others) + 1) for c in rules["capacities"]]
        typed_rules, cap = goods_rules(rules), rules.get("price_cap")
        if (
            cap is None
            and not rules.get("at_most")
            and (quadratic := QuadraticProblem.build(typed_rules, others))
        ):
            return quadratic.optimum().welfare
        scales = compute_scales_centrally(typed_rules, others.values())
        if cap is not None:
            # Two more agents sell and, if the capacities must be used up, dispose of any amount at the cap.
            zeros = [0.0] * len(rules["capacities"])
            linear = {"family": "quadratic", "theta": zeros}
            others["(seller)"] = {**linear, "sigma": [cap] * len(zeros), "ceiling": zeros}
            if not rules.get("at_most"):
                others["(disposer)"] = {**linear, "sigma": [-cap] * len(zeros), "floor": zeros}
        return (
            PriceSearchProblem(
                typed_rules, {i: build(private_input) for i, private_input in others.items()}, scales
            )
            .optimum()
            .welfare
        )

    def measure_stakes(self, run: FinishedRun, numbers: Mapping[str, Any]) -> Stakes:
        utilities, optimal, stakes = {}, {}, []
        for agent, amounts in numbers["allocation"].items():
            utility = build(run.game.private[agent])
            utilities[agent] = utility.value(np.array(amounts))
            optimal[agent] = utility.value(np.array(numbers["optimal_allocation"][agent]))
            stakes.append(measure_stake(utility, np.array(amounts), np.array(numbers["prices"][agent])))
        min_stake = compute_scales_centrally(
            goods_rules(run.game.rules), run.game.private.values()
        ).tax_error_floor
        scale = (math.fsum(stakes) or min_stake) / (len(utilities) - 1)
        highest_price = max(map(abs, numbers["multiplier"]), default=0.0)
        rules = goods_rules(run.game.rules)
        if "features" in rules and (quadratic := QuadraticProblem.build(rules, run.game.private)):
            taxes, noise = _compute_clarke_taxes(quadratic)
            return Stakes(utilities, scale, highest_price, optimal, noise, taxes)
        # Without a capacity, the welfare is flat at its optimum, and only rounding remains.
        accuracy = _ROUNDING if "features" in rules else _PRICE_ACCURACY
        noise = accuracy * math.fsum([*stakes, *map(abs, utilities.values())])
        return Stakes(utilities, scale, highest_price, optimal, noise)


def _compute_clarke_taxes(problem: QuadraticProblem) -> tuple[dict[str, float], float]:
    """Return the taxes for a public good, and their rounding error.

    At the optimum, the others' slope is minus an agent's own, so they lose its square over twice their
    curvature. Unlike a difference of welfares, that keeps its digits far from the zero of the good's scale.
    """
    slopes = np.abs(list(problem.optimum().prices.values()))
    curvatures = -2.0 * (problem.theta.sum(axis=0) - problem.theta)
    weights = np.divide(0.5, curvatures, out=np.zeros_like(curvatures), where=curvatures > 0.0)
    taxes = (weights * np.square(slopes)).sum(axis=1)
    highest = (weights * np.square(slopes + ROUNDING * np.abs(problem.sigma).sum(axis=0))).sum(axis=1)
    return dict(zip(problem.agents, taxes.tolist(), strict=True)), float((highest - taxes).max())


def _find_indispensable_agent(game: Game, utilities: Mapping[str, Utility]) -> str | None:
    """Describe an agent without whom the others' bounds conflict with their endowments, if there is one."""
    agents = list(utilities)
    bounds = np.array([share_bounds(utility) for utility in utilities.values()])
    for good, capacity in enumerate(game.rules["capacities"]):
        endowed = capacity * (len(agents) - 1) / len(agents)
        for side, sign, verb in ((0, 1.0, "need at least"), (1, -1.0, "can take at most")):
            if side and game.rules.get("at_most"):
                continue
            signed = sign * bounds[:, side, good]
            absent = int(signed.argmin())
            total = sign * math.fsum(np.delete(signed, absent))
            if sign * (total - endowed) > 1e-12 * abs(endowed):
                return (
                    f"environment.price_cap: missing, but agent {agents[absent]} is indispensable: the "
                    f"others {verb} {total:.6g} of good {good}, and their endowments are {endowed:.6g}; "
                    "expected the most that such an agent is paid for a unit"
                )
    return None


def _find_sole_curved_utility(utilities: Mapping[str, Utility]) -> str | None:
    """Describe an agent without whom the others want an unlimited level of a public good, if there is one."""
    agents = list(utilities)
    curved = np.array([utility.curvature[1] > 0.0 for utility in utilities.values()])
    for feature in np.flatnonzero(curved.sum(axis=0) == 1):
        agent = agents[int(curved[:, feature].argmax())]
        if math.fsum(u.gradient(np.zeros(u.goods))[feature] for i, u in utilities.items() if i != agent):
            return (
                f"utilities: only agent {agent} has theta < 0 for feature {feature}, so its VCG tax would be "
                "infinite; expected each agent's share of the cost in its own utility"
            )
    return None
