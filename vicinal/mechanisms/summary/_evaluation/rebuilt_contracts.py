"""Reconstruction of the agents' allocation and tax rules in the summary mechanism, for ``vicinal check`` and
``vicinal deviate``.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.goods._evaluation.checking.rebuilt_contracts import MessageProfile, RebuiltContracts
from vicinal.mechanisms.summary._protocol import agent as scalable
from vicinal.mechanisms.summary._protocol.contracts import EchoContract
from vicinal.node.protocol import AgentConfig, lockstep

if TYPE_CHECKING:
    from vicinal.mechanisms.goods._evaluation.optimum import Optimum
    from vicinal.mechanisms.summary._protocol.tree_position import TreePosition
    from vicinal.node.utilities import Utility


def rebuild_contracts(
    configs: Mapping[str, AgentConfig], utilities: Mapping[str, Utility]
) -> RebuiltContracts:
    """Rebuild every agent's contract (allocation and tax rule) by running the protocol's set-up phase
    again, with all agents in this process.
    """
    in_neighbours = {i: config.in_neighbours for i, config in configs.items()}
    setups = lockstep.run(
        {i: scalable.run_setup_phase(configs[i], utilities[i]) for i in configs}, in_neighbours
    ).results
    first = next(iter(configs))
    rules = goods_rules(configs[first].rules)
    agents = setups[first].tree.agents
    diameter = setups[first].tree.diameter
    parameters_by_agent = {
        i: scalable.compute_checked_parameters(setups[i].tree, utilities[i], rules) for i in configs
    }
    parameters = parameters_by_agent[first]
    convergence_test = scalable.build_convergence_test(
        parameters, setups[first].rules_with_default_scale(rules), agents
    )
    games = {
        i: scalable.build_local_game(setups[i], utilities[i], parameters_by_agent[i], rules, convergence_test)
        for i in configs
    }
    contracts: dict[str, Any] = {i: game.contract for i, game in games.items()}

    def equilibrium_profile(optimum: Optimum) -> MessageProfile:
        profile = {}
        for i, contract in contracts.items():
            message = contract.opening()
            if "features" in rules:
                message[0] = contract.weight * optimum.allocation[i] + optimum.prices[i] / contract.delta
            else:
                # Find the demand that gives this agent its optimal share, by solving the allocation rule:
                #   share = own_factor * demand - other_factor * (the others' total demand) + equal share.
                # At equilibrium, all demands sum to the price scale times the price. The two factors sum to
                # 1, except in the plain variant.
                stretch = parameters.stretch if isinstance(contract, EchoContract) else 1.0
                own_factor, other_factor = stretch * contract.rest, stretch * contract.weight
                gained = optimum.allocation[i] - contract.share
                message[0] = (gained + other_factor * contract.delta * optimum.multiplier) / (
                    own_factor + other_factor
                )
            profile[i] = message
        return _fill_relayed_rows(
            setups[first].tree.root, {i: agent_setup.place for i, agent_setup in setups.items()}, profile
        )

    def profile_norm(profile: MessageProfile) -> float:
        """Return the weighted maximum norm of all agents' messages. A neighbour's copy of agent j's demand
        has the same weight as that demand.
        """
        sizes: list[float] = [contracts[i].size(message) for i, message in profile.items()]
        for i, message in profile.items():
            layout = setups[i].place.own
            for j in layout.carried:
                echo = np.zeros(contracts[j].shape)
                echo[0] = message[layout.q(j)]
                sizes.append(contracts[j].size(echo))
        return max(sizes)

    limit = parameters.limit
    return RebuiltContracts(
        contracts=contracts,
        in_neighbours=in_neighbours,
        parameters=scalable.shared_parameters_by_name(parameters),
        bound=parameters.bound(diameter),
        norm=scalable.NORM_NAME,
        guaranteed=parameters.guaranteed,
        threshold=convergence_test.threshold,
        reach=parameters.distance * convergence_test.threshold,
        # The contraction bound ``limit`` is proved in one norm, and residuals are recorded in another. The
        # norms differ by a factor of at most 1 / limit (see ``weights``), so the residuals may exceed the
        # bound by that factor.
        constant=1.0 / limit if 0.0 < limit < 1.0 else 1.0,
        factor=parameters.bound(diameter),
        diameter=diameter,
        settled=diameter + 1 if limit == 0.0 else None,
        nash=equilibrium_profile,
        size=profile_norm,
    )


def _fill_relayed_rows(
    root: str, positions: Mapping[str, TreePosition], profile: MessageProfile
) -> MessageProfile:
    """Fill in the relayed parts of all agents' messages, given each agent's own demand.

    These parts are the total demand in each neighbour's subtree and the copies of neighbours' demands.

    Subtree sums are accumulated from the leaves to the root.
    """
    order, parent = [root], {root: ""}
    for i in order:
        for j in positions[i].own.neighbours:
            if j not in parent:
                parent[j] = i
                order.append(j)
    subtree_demand = {i: profile[i][0].copy() for i in order}  # total demand in the subtree of i
    for i in reversed(order[1:]):
        subtree_demand[parent[i]] += subtree_demand[i]
    total = subtree_demand[root]
    for i in order:
        layout = positions[i].own
        for row, j in enumerate(layout.neighbours, 1):
            profile[i][row] = subtree_demand[j] if parent[j] == i else total - subtree_demand[i]
        for j in layout.carried:
            profile[i][layout.q(j)] = profile[j][0]
    return profile
