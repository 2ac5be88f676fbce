"""Reconstruction of every agent's contract (allocation and tax rule) from the scenario, to verify a run.

Before play, the agents learn the network and the contract's parameters by exact protocols whose results
depend only on the scenario. Running those protocols in lockstep reproduces the results without trusting any
data from the recorded run.
"""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, cast
from typing import Protocol as Interface

import numpy as np

from vicinal.interface import plugins
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.game.play import ROUNDING
from vicinal.mechanisms.goods._protocol import agent as protocol
from vicinal.mechanisms.goods._protocol import private_goods, public_goods
from vicinal.mechanisms.goods._protocol.private_contraction import BLOCK_NORM, NoConvergenceGuarantee
from vicinal.mechanisms.goods._protocol.proxies import equilibrium_message
from vicinal.mechanisms.goods._protocol.scales import without_own_scales
from vicinal.node.protocol import AgentConfig, Protocol, lockstep

if TYPE_CHECKING:
    from vicinal.interface.contract import Contract
    from vicinal.interface.game import Game
    from vicinal.mechanisms.goods._evaluation.optimum import Optimum
    from vicinal.node.protocol.numbers import Matrix
    from vicinal.node.utilities import Utility

type MessageProfile = dict[str, "Matrix"]


@dataclass(frozen=True, slots=True)
class RebuiltContracts:
    """The allocation and tax rules (contracts) of all agents, rebuilt for checking a run, with their
    convergence guarantees.

    Attributes:
        contracts: agent -> its contract, in ascending order of ids.
        in_neighbours: agent -> its in-neighbours.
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
    in_neighbours: Mapping[str, tuple[str, ...]]
    parameters: dict[str, float]
    bound: float
    norm: str
    guaranteed: bool
    threshold: float
    reach: float
    constant: float
    factor: float
    settled: int | None
    nash: Callable[[Optimum], MessageProfile]
    size: Callable[[MessageProfile], float]
    diameter: int = 0

    def view(self, agent: str, profile: Mapping[str, Matrix]) -> object:
        """Decode the messages of an agent's neighbours, taken from ``profile``, which holds all agents'
        messages.
        """
        return self.contracts[agent].view({j: profile[j] for j in self.in_neighbours[agent]})


class _RebuildableMechanism(Interface):
    """The methods that a goods mechanism provides so that ``vicinal check`` can rebuild its agents'
    contracts.
    """

    def _prepare(self, config: AgentConfig, utility: Utility) -> Protocol: ...

    def _rebuild(
        self, configs: Mapping[str, AgentConfig], utilities: Mapping[str, Utility]
    ) -> RebuiltContracts: ...


def rebuildable_mechanism(game: Game) -> _RebuildableMechanism:
    """Return the built-in mechanism that can rebuild this game's allocation and tax rules.

    It is not looked up by the name in the rules, because a subclass has a different name.
    """
    return cast(
        "_RebuildableMechanism",
        plugins.load_mechanism("summary" if "variant" in goods_rules(game.rules) else "private-goods"),
    )


def rebuild_contracts(game: Game, run: str = "check") -> RebuiltContracts:
    """Rebuild every agent's contract from the scenario, using the agents' set-up code.

    Raises:
        ValueError: if the agents would refuse to play.
    """
    configs = replace(game, rules=dict(without_own_scales(game.rules))).parts(run)
    utilities = {i: protocol.utility_of(config) for i, config in configs.items()}
    try:
        return rebuildable_mechanism(game)._rebuild(configs, utilities)
    except NoConvergenceGuarantee as error:
        raise ValueError(str(error)) from error


def rebuild_full_table_contracts(
    configs: Mapping[str, AgentConfig], utilities: Mapping[str, Utility]
) -> RebuiltContracts:
    """Rebuild the agents' contracts for the goods mechanisms whose messages relay every agent's demand."""
    in_neighbours = {i: config.in_neighbours for i, config in configs.items()}
    setups = lockstep.run(
        {i: protocol.prepare(configs[i], utilities[i]) for i in configs}, in_neighbours
    ).results
    games = {i: protocol.game_of(configs[i], utilities[i], setups[i]) for i in configs}
    first = next(iter(configs))
    rules = configs[first].rules
    certificate = setups[first].certificate
    convergence_test = games[first].rest
    goods = utilities[first].goods
    block = certificate.norm == BLOCK_NORM
    # Agents limit the error of each good separately, but the contraction bound may use the Euclidean norm
    # over all goods. This factor converts their limit to that norm.
    norm_factor = math.sqrt(goods) if block else 1.0

    def equilibrium_messages(optimum: Optimum) -> MessageProfile:
        agents = sorted(configs)
        if "capacities" in rules:
            allocation = np.array([optimum.allocation[i] for i in agents])
            demands = private_goods.equilibrium_demands(
                allocation, optimum.multiplier, rules["capacities"], certificate.delta
            )
        else:
            prices = np.array([optimum.prices[i] for i in agents])
            demands = public_goods.equilibrium_demands(optimum.allocation[first], prices, certificate.delta)
        return {i: equilibrium_message(setups[i].routes, demands, certificate.xi) for i in agents}

    def size(profile: MessageProfile) -> float:
        if block:
            return max(float(np.linalg.norm(message, axis=1).max()) for message in profile.values())
        return max(float(np.abs(message).max()) for message in profile.values())

    return RebuiltContracts(
        contracts={i: game.contract for i, game in games.items()},
        in_neighbours=in_neighbours,
        parameters={"xi": certificate.xi, "delta": certificate.delta},
        bound=certificate.bound,
        norm=certificate.norm,
        guaranteed=certificate.guaranteed,
        threshold=convergence_test.threshold,
        reach=convergence_test.reach * norm_factor,
        # If shares have floors or ceilings, the proof that residuals do not grow uses a rescaled norm. Each
        # hop damps a relayed demand by the factor xi, and that norm undoes the damping. Recorded residuals
        # are not rescaled, so allow them to grow by a factor of xi^-diameter.
        constant=certificate.xi ** -setups[first].routes.diameter if rules.get("bounded") else norm_factor,
        factor=certificate.bound,
        settled=None,
        diameter=setups[first].routes.diameter,
        nash=equilibrium_messages,
        size=size,
    )


def message_rounding_error(rebuilt: RebuiltContracts, profile: MessageProfile) -> float:
    """Return the rounding error of the messages, which is proportional to their magnitude. An agent whose
    residual is smaller than this counts as converged.
    """
    return ROUNDING * rebuilt.size(profile)
