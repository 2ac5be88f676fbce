"""What agents play in a consensus run, in the form of all lives."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.node.consensus import run
from vicinal.node.consensus.run_freely import consensus_freely

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Protocol

__all__ = ["consensus", "consensus_freely"]


def consensus(part: AgentConfig, resume: Any = None) -> Protocol:
    """As ``vicinal.node.consensus.run``, which has no snapshots: it is replayed from the start.

    Raises:
        ValueError: if there is one.
    """
    if resume is not None:
        raise ValueError("consensus takes no snapshots of its own; it is replayed from the start")
    return run.consensus(part)
