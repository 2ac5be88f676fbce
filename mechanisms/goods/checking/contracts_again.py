"""Reconstruction of all agents' contracts from the scenario.

Before play, the agents learn the network and the contract's parameters by exact protocols whose results
depend only on the scenario. Running those protocols in lockstep reproduces the results without trusting any
data from the recorded run.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.game.play import ROUNDING
from vicinal.mechanisms.goods import agent as protocol
from vicinal.mechanisms.goods import private_goods, public_goods
from vicinal.mechanisms.goods.private_contraction import BLOCK_NORM, NoGuarantee
from vicinal.mechanisms.goods.proxies import equilibrium_message
from vicinal.mechanisms.summary import EchoContract
from vicinal.mechanisms.summary import agent as scalable
from vicinal.node.protocol import AgentConfig, lockstep

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from vicinal.interface.contract import Contract
    from vicinal.interface.game import Game
    from vicinal.mechanisms.goods.optimum import Optimum
    from vicinal.mechanisms.summary import TreePosition
    from vicinal.node.protocol.numbers import Matrix
    from vicinal.node.utilities import Utility

Profile = dict[str, "Matrix"]


@dataclass(frozen=True, slots=True)
class RebuiltContracts:
    """The contracts of all agents, with the convergence guarantees that apply to them.

    Attributes:
        contracts: agent -> its contract, in ascending order of ids.
        hears: agent -> its in-neighbours.
        parameters: the agreed contract parameters.
        bound, norm, guaranteed: the contraction certificate that the agents should report.
        threshold: the largest residual of a converged agent.
        reach: a bound on the distance from the Nash message once all agents have converged.
        constant, factor: after k rounds the recorded residual is at most ``constant * factor**k`` times its
            earlier value.
        settled: if the factor is 0, the rounds of play after which messages are exact; otherwise None.
        nash: computes the Nash message profile from the optimum.
        size: computes the norm of a profile, or of a difference of profiles.
        diameter: the diameter of the graph or of the spanning tree.
    """

    contracts: Mapping[str, Contract[Any]]
    hears: Mapping[str, tuple[str, ...]]
    parameters: dict[str, float]
    bound: float
    norm: str
    guaranteed: bool
    threshold: float
    reach: float
    constant: float
    factor: float
    settled: int | None
    nash: Callable[[Optimum], Profile]
    size: Callable[[Profile], float]
    diameter: int = 0

    def view(self, agent: str, profile: Mapping[str, Matrix]) -> Any:
        """Decode the messages of an agent's neighbours in a profile."""
        return self.contracts[agent].view({j: profile[j] for j in self.hears[agent]})


def rebuild(game: Game, run: str = "check") -> RebuiltContracts:
    """Rebuild every agent's contract from the scenario, using the agents' set-up code.

    Raises:
        ValueError: if the agents would refuse to play.
    """
    parts = game.parts(run)
    utilities = {i: protocol.utility_of(part) for i, part in parts.items()}
    build = _summary if "variant" in game.rules else _tables
    try:
        return build(parts, utilities)
    except NoGuarantee as error:
        raise ValueError(str(error)) from error


def _tables(parts: Mapping[str, AgentConfig], utilities: Mapping[str, Utility]) -> RebuiltContracts:
    """Rebuild the contracts with full tables, for private or public goods."""
    hears = {i: part.in_neighbours for i, part in parts.items()}
    found = lockstep.run({i: protocol.prepare(parts[i], utilities[i]) for i in parts}, hears).results
    games = {i: protocol.game_of(parts[i], utilities[i], found[i]) for i in parts}
    first = next(iter(parts))
    rules, certificate, rest = parts[first].contract, found[first].certificate, games[first].rest
    goods = utilities[first].goods
    block = certificate.norm == BLOCK_NORM
    # Agents test single entries, but the block norm uses the Euclidean length of K entries: hence sqrt(K).
    lengths = math.sqrt(goods) if block else 1.0

    def nash(optimum: Optimum) -> Profile:
        agents = sorted(parts)
        if "capacities" in rules:
            allocation = np.array([optimum.allocation[i] for i in agents])
            demands = private_goods.equilibrium_demands(
                allocation, optimum.multiplier, rules["capacities"], certificate.delta
            )
        else:
            prices = np.array([optimum.prices[i] for i in agents])
            demands = public_goods.equilibrium_demands(optimum.allocation[first], prices, certificate.delta)
        return {i: equilibrium_message(found[i].routes, demands, certificate.xi) for i in agents}

    def size(profile: Profile) -> float:
        if block:
            return max(float(np.linalg.norm(message, axis=1).max()) for message in profile.values())
        return max(float(np.abs(message).max()) for message in profile.values())

    return RebuiltContracts(
        contracts={i: game.contract for i, game in games.items()},
        hears=hears,
        parameters={"xi": certificate.xi, "delta": certificate.delta},
        bound=certificate.bound,
        norm=certificate.norm,
        guaranteed=certificate.guaranteed,
        threshold=rest.threshold,
        reach=rest.reach * lengths,
        # With floors or ceilings, residuals are non-increasing only after each proxy is divided by its power
        # of xi. That changes the norm by at most xi^-D.
        constant=certificate.xi ** -found[first].routes.diameter if rules.get("bounded") else lengths,
        factor=certificate.bound,
        settled=None,
        diameter=found[first].routes.diameter,
        nash=nash,
        size=size,
    )


def _summary(parts: Mapping[str, AgentConfig], utilities: Mapping[str, Utility]) -> RebuiltContracts:
    """Rebuild the contracts of the summary mechanism."""
    hears = {i: part.in_neighbours for i, part in parts.items()}
    ground = lockstep.run({i: scalable.prepare(parts[i], utilities[i]) for i in parts}, hears).results
    first = next(iter(parts))
    rules, agents, diameter = parts[first].contract, ground[first].tree.agents, ground[first].tree.diameter
    terms = {i: scalable.agree(ground[i].tree, utilities[i], rules) for i in parts}
    agreed = terms[first]
    rest = scalable.rest_of(agreed, ground[first]._completed(rules), agents)
    games = {i: scalable.game_of(ground[i], utilities[i], terms[i], rules, rest) for i in parts}
    sides: dict[str, Any] = {i: game.contract for i, game in games.items()}

    def nash(optimum: Optimum) -> Profile:
        profile = {}
        for i, side in sides.items():
            message = side.opening()
            if "features" in rules:
                message[0] = side.weight * optimum.allocation[i] + optimum.prices[i] / side.delta
            else:
                # Solve x = own y - other A + c/N for y, with A = delta lambda - y. Except in the plain
                # variant, own + other = 1.
                stretch = agreed.stretch if isinstance(side, EchoContract) else 1.0
                own, other = stretch * side.rest, stretch * side.weight
                gained = optimum.allocation[i] - side.share
                message[0] = (gained + other * side.delta * optimum.multiplier) / (own + other)
            profile[i] = message
        return _passed_on(ground[first].tree.root, {i: one.place for i, one in ground.items()}, profile)

    def size(profile: Profile) -> float:
        """Return the weighted norm. A row q that echoes agent j's demand has j's weight."""
        sizes: list[float] = [sides[i].size(message) for i, message in profile.items()]
        for i, message in profile.items():
            own = ground[i].place.own
            for j in own.carried:
                echo = np.zeros(sides[j].shape)
                echo[0] = message[own.q(j)]
                sizes.append(sides[j].size(echo))
        return max(sizes)

    limit = agreed.limit
    return RebuiltContracts(
        contracts=sides,
        hears=hears,
        parameters=scalable.parameters_of(agreed),
        bound=agreed.bound(diameter),
        norm=scalable.NORM,
        guaranteed=agreed.guaranteed,
        threshold=rest.threshold,
        reach=agreed.distance * rest.threshold,
        # Residuals are recorded in the norm at kappa = 1, which is within a factor of kappa^D = 1/L of the
        # one in which a round contracts by L^(1/D).
        constant=1.0 / limit if 0.0 < limit < 1.0 else 1.0,
        factor=agreed.bound(diameter),
        diameter=diameter,
        settled=diameter + 1 if limit == 0.0 else None,
        nash=nash,
        size=size,
    )


def _passed_on(root: str, places: Mapping[str, TreePosition], profile: Profile) -> Profile:
    """Complete a profile of demands: set n_i^j to the sum of the demands behind j, and q_i^j to y_j.

    Subtree sums are accumulated from the leaves to the root.
    """
    order, parent = [root], {root: ""}
    for i in order:
        for j in places[i].own.neighbours:
            if j not in parent:
                parent[j] = i
                order.append(j)
    below = {i: profile[i][0].copy() for i in order}  # total demand in the subtree of i
    for i in reversed(order[1:]):
        below[parent[i]] += below[i]
    total = below[root]
    for i in order:
        own = places[i].own
        for row, j in enumerate(own.neighbours, 1):
            profile[i][row] = below[j] if parent[j] == i else total - below[i]
        for j in own.carried:
            profile[i][own.q(j)] = profile[j][0]
    return profile


def rounding(rebuilt: RebuiltContracts, profile: Profile) -> float:
    """Return the residual that rounding explains at this profile. Agents also treat it as converged."""
    return ROUNDING * rebuilt.size(profile)
