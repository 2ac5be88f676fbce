"""What a compose project needs so that the faults of its scenario happen: the recorder makes them.

Agents wait for its word to start, and their processes take its signals. If messages are to be harmed, agents
connect through it; if the broker is to die, it sees the broker's processes. It never gets at the engine.
"""

from __future__ import annotations

import math
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

from vicinal.runner.errors import UserError
from vicinal.runner.launch import faults
from vicinal.runner.launch.broker_beside import COMMAND
from vicinal.runner.launch.container_faults import FaultEndpoints
from vicinal.runner.launch.link_faults import harms_messages
from vicinal.topologies.faults import BrokerKill, Crash, Leave, schedule

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.topologies import LoadedScenario

# Of the recorder, in the network of the containers.
PROXY_PORT, LINE_PORT = 8885, 8886


@dataclass(frozen=True, slots=True)
class FaultTargets:
    """What is going to be harmed besides the agents' processes.

    Attributes:
        messages: those of the agents.
        broker: the broker's process.
    """

    messages: bool
    broker: bool


def harm_of(loaded: LoadedScenario, shares: Sequence[Sequence[str]]) -> FaultTargets | None:
    """What the faults of a scenario come to in containers; None without any.

    Args:
        loaded: the scenario.
        shares: the agents of each process.
    Raises:
        UserError: naming what cannot be made to happen there.
    """
    if (wanted := loaded.spec.faults) is None:
        return None
    for k, event in enumerate(wanted.event):
        if isinstance(event, Leave) or (isinstance(event, Crash) and event.seconds == math.inf):
            raise UserError(
                f"faults.event[{k}]: a permanent {event.kind} is not supported in containers, where "
                "the recorder waits for every agent's result; remove the event or use `vicinal run`"
            )
    events = schedule(wanted, loaded.agents, loaded.graph.edges, loaded.spec.seed)
    faults.check(wanted, events, loaded, own_broker=True)
    faults.check_shares(events, shares)
    return FaultTargets(
        harms_messages(wanted, events), any(isinstance(event, BrokerKill) for event in events)
    )


def reach_of(harm: FaultTargets, shares: Sequence[Sequence[str]], secrets: str) -> dict[str, Any]:
    """What the recorder is told; ``secrets`` is the folder of its certificate."""
    files = f"{secrets}/recorder.pem", f"{secrets}/recorder-key.pem"
    return asdict(
        FaultEndpoints(
            [list(share) for share in shares], "0.0.0.0", PROXY_PORT, LINE_PORT, *files, harm.broker
        )
    )


def of_the_broker(harm: FaultTargets | None, config: str) -> dict[str, Any]:
    """What is different at its service: it comes back when the recorder lets it."""
    if harm is None or not harm.broker:
        return {}
    # A dollar sign alone would be compose's.
    return {"command": ["sh", "-c", COMMAND.format(config).replace("$", "$$")]}
