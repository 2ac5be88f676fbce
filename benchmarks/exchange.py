"""A workload for runs under faults: each agent sends 33 float64 to its neighbours in every round."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.protocol import Heard, Say

if TYPE_CHECKING:
    from collections.abc import Generator

    from vicinal.node.protocol.agent_config import AgentConfig

NUMBERS = 33


@dataclass(frozen=True)
class Exchanged:
    """An agent's result: the mean of its final vector. The value serves to verify that the agent processed
    its messages.
    """

    mean: float


def exchange(config: AgentConfig, resume: None = None) -> Generator[Say, Heard, Exchanged]:
    """Repeatedly average this agent's vector with its neighbours' vectors, for the configured number of
    rounds.
    """
    x = np.full(NUMBERS, float(len(config.agent)))
    for _ in range(config.rules["rounds"]):
        heard = yield Say(x, kind="exchange", accepts=_is_valid_vector)
        x = sum(heard.messages.values(), x) / (1 + len(heard.messages))
    return Exchanged(float(x.mean()))


def _is_valid_vector(body: object, sender: str) -> bool:
    return type(body) is np.ndarray and body.shape == (NUMBERS,)
