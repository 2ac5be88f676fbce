"""Random trading post instances for ``vicinal simulate``. Each agent manages one link, and needs some of the
links managed by itself and its neighbours.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.interface.game import Workload

if TYPE_CHECKING:
    import random

    import networkx as nx

    from vicinal.interface.game import PrivateInput, Rules


def build_bandwidth_workload(rules: Mapping[str, object], **choices: tuple[object, ...]) -> Workload:
    """Build a simulation workload for a mechanism on the ``bandwidth`` environment.

    Args:
        rules: the public rules shared by all instances. Stopping rules are sampled.
        choices: further rules, each sampled from the given values.
    """

    def sample_instance(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
        private_inputs: dict[str, PrivateInput] = {}
        for i in sorted(graph):
            reachable = sorted([i, *graph.successors(i)])
            needs = sorted(rng.sample(reachable, rng.randint(1, min(4, len(reachable)))))
            private_inputs[i] = {
                "needs": {j: j for j in needs},
                "holds": {i: round(rng.uniform(0.5, 2.0), 3)},
            }
        drawn = {key: rng.choice(values) for key, values in choices.items()}
        few = len(graph) <= 10
        stopping = {
            "tolerance": rng.choice((1e-2, 1e-4, 1e-6)) if few else 1e-1,
            "max_rounds": 2000 if few else rng.randint(5, 60),
        }
        return {**rules, **drawn, "stopping": stopping}, private_inputs

    return Workload(sample_instance)


WORKLOADS = {
    "rounds": build_bandwidth_workload(
        {"mechanism": "trading-post", "life": "vicinal.mechanisms.trading._protocol.agent:run_trading_agent"},
        rho=(-2.0, 0.0, 0.5),
        response=("price", "curvature", "momentum", "best"),
    ),
}
