"""Random dynamic games for ``vicinal simulate``: two players on any graph, with the others as relays."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.interface.game import Workload
from vicinal.node.consensus.sealed import derive_secret

if TYPE_CHECKING:
    import random

    import networkx as nx

    from vicinal.interface.game import PrivateInput, Rules


def _sample_game(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
    players = sorted(rng.sample(sorted(graph), 2))
    costs = [round(rng.uniform(1.05, 1.5), 2), round(rng.uniform(0.05, 0.9), 2)]
    prior = rng.choice((0.25, 0.5, 0.75))
    rules: Rules = {
        "mechanism": "dynamic-game",
        "life": "vicinal.mechanisms.dynamic._protocol.agent:play",
        "game": {
            "kind": "contribution",
            "delta": rng.choice((0.0, 0.5, 0.9)),
            "costs": costs,
            "prior": [prior, 1.0 - prior],
            "priors": {},
            "players": players,
        },
        "stages": rng.randint(1, 4),
        "endless": False,
        "grid": 4,
        "unexpected": "intuitive2",
        "tolerance": 1e-6,
        "sweeps": 100,
        "refine": 2,
        "unguaranteed": False,
        "stopping": {"tolerance": 1e-6},
    }
    seed = rng.randrange(2**32)
    private_inputs: dict[str, PrivateInput] = {
        i: {"family": "type", "secret": derive_secret(seed, i)} for i in sorted(graph)
    }
    for i in players:
        type_index = rng.randint(0, 1)
        private_inputs[i] |= {"type": type_index, "cost": costs[type_index]}
    return rules, private_inputs


# No agent may leave: it could be one of the two players, which would end the game.
WORKLOADS: Mapping[str, Workload] = {
    "rounds": Workload(_sample_game, directed=True, may_lose=lambda rules: False)
}
