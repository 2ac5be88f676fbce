"""Protocol entry points for consensus runs, with the signature that all mechanisms share."""

from typing import TYPE_CHECKING

from vicinal.node.consensus._runs import synchronous_run
from vicinal.node.consensus._runs.asynchronous_run import run_asynchronous_consensus
from vicinal.node.protocol.block import vectorised

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Protocol

__all__ = ["consensus", "run_asynchronous_consensus"]


@vectorised("vicinal.mechanisms.consensus._protocol.vectorised")
def consensus(config: AgentConfig, resume: object = None) -> Protocol:
    """Return the consensus protocol. It takes no snapshots, so a restarted agent replays its log.

    Raises:
        ValueError: if ``resume`` is a snapshot.
    """
    if resume is not None:
        raise ValueError("consensus takes no snapshots of its own; it is replayed from the start")
    return synchronous_run.run_consensus(config)
