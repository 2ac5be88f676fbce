"""Reconstruct all agents' utilities from one agent's inbox, for the figure in docs/reference/limits.md.

    python docs/checks/reconstruct.py

Agent a30, a leaf of binary-tree-31, stores the messages of its only neighbour. Otherwise it uses only data
that every agent has after a run: N, the capacity, xi, delta, its own distances and its final price.
"""

import sys
from typing import TYPE_CHECKING

import networkx as nx

from vicinal.mechanisms.goods._protocol.agent import allocate
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol import Say

SPY = "a30"


def main() -> None:
    """Print the error of the reconstructed utility coefficients theta and sigma, for two ways of choosing
    the mechanism's parameters.
    """
    for mode in ("tuned", "eta"):
        loaded = load_scenario("binary-tree-31", [f"mechanism.parameters={mode}"])
        configs = loaded.parts("run")
        in_neighbours = {agent: config.in_neighbours for agent, config in configs.items()}
        (neighbour,) = in_neighbours[SPY]
        inbox = []

        def keep(
            round_: int, says: Mapping[str, Say], neighbour: str = neighbour, inbox: list = inbox
        ) -> None:
            if "play" in says[neighbour].kind:
                inbox.append(says[neighbour].body[0])

        known = lockstep.run(
            {i: allocate(config) for i, config in configs.items()}, in_neighbours, keep
        ).results[SPY]
        n, (c,), price = known.agents, loaded.spec.environment.capacities, known.price[0]
        distance = nx.single_source_shortest_path_length(
            nx.DiGraph((i, j) for i in in_neighbours for j in in_neighbours[i]), SPY
        )
        worst = 0.0
        for row, agent in enumerate(loaded.agents, start=1):
            if agent == SPY:
                continue
            damping = known.parameters["xi"] ** max(1, distance[agent] - 1)
            demands = [float(message[row, 0]) / damping for message in inbox]
            # After receiving only zeros, an agent sends -c/N plus its demand at price 0.
            at_zero = next(y for y in demands if y) + c / n
            # The agent's last demand is its equilibrium message, given by equation (4.48) of the thesis.
            # Solve that equation for the agent's allocation at the final price.
            at_price = (demands[-1] - known.parameters["delta"] * price / n) * n / (n - 1) + c / n
            theta = price / (2 * (at_price - at_zero))
            sigma = -2 * theta * at_zero
            truth = loaded.private[agent]
            worst = max(worst, abs(theta / truth["theta"][0] - 1), abs(sigma / truth["sigma"][0] - 1))
        sys.stdout.write(
            f"{mode}: theta and sigma of the other {n - 1} agents, relative error at most {worst:.1e}\n"
        )


if __name__ == "__main__":
    main()
