"""The agents of ``benchmarks.services`` that run in processes."""

import time
from typing import Any

from vicinal import Say
from vicinal.agents import Node, run_rounds

WARM_UP_ROUNDS = 10


def average(config: Any) -> Any:
    """Run the manual's first algorithm, and return the CPU seconds of this process in a round."""
    x = config.private
    degree = len(config.neighbours)
    for round_ in range(WARM_UP_ROUNDS + config.rules["rounds"]):
        if round_ == WARM_UP_ROUNDS:
            began = time.process_time()
        heard = yield Say((x, degree), record={"estimate": x})
        received = heard.broadcasts.values()
        x = x + sum((y - x) / (1 + max(degree, theirs)) for y, theirs in received)
    return (time.process_time() - began) / config.rules["rounds"]


async def average_on_node(node: Node) -> Any:
    """Run ``average`` once."""
    return await run_rounds(node, average, quantity="mean", every=node.rules["every"])
