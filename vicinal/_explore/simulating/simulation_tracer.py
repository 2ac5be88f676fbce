"""The lines of a simulated run's trace: those of its agents, and what only the simulator knows."""

import json
import math
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from vicinal._explore.setup import list_edges
from vicinal.broker import codec
from vicinal.node._async.async_tracer import AsyncTracer
from vicinal.node._async.port import NODE_KINDS
from vicinal.node._driver.tracer import pool_shares

if TYPE_CHECKING:
    from vicinal.broker._faults.virtual_links import LinkOutage
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

_TRACED_BY_AGENTS = ("restart", "return")
_INSTANT_SECONDS = 1e-6  # a search uses shorter cuts to lose single messages


def is_from_socket(payload: bytes) -> bool:
    """Return whether a message is a datagram or a segment under ``intercept``, which a trace leaves out."""
    return codec.decode_checked(payload).kind not in NODE_KINDS


class SimulationTracer:
    """Collects the lines of ``trace.jsonl`` in memory.

    Attributes:
        agents: each agent's tracer, which outlives its crashes.
    """

    def __init__(self, configs: Mapping[AgentId, AgentConfig], clock: Callable[[], float]) -> None:
        self.lines: list[str] = []
        configs = pool_shares(configs)
        self.agents = {i: AsyncTracer(config, self.lines.append, clock) for i, config in configs.items()}
        self._links = [(sender, receiver) for receiver, sender in list_edges(configs)]
        self._clock = clock

    def add_fault(
        self, kind: str, agent: AgentId | None, text: str, lasts: float, outages: Iterable[LinkOutage]
    ) -> None:
        """Trace a fault of an agent, or of the links that ``outages`` block."""
        if kind in _TRACED_BY_AGENTS:
            return
        links = [link for outage in outages for link in self._links if outage.blocks_link(*link)]
        if kind == "broker-kill":
            links = self._links
        details = {"lasts": lasts if lasts < math.inf else None, "links": links}
        # The simulator's own text is part of the digest, so only this copy can be reworded.
        if kind == "release":
            text = "of the messages that were held back"
        elif 0 < lasts < _INSTANT_SECONDS:
            text = text.replace(f"for {lasts:g} s", "for an instant")
        words = " ".join(filter(None, (kind, agent, text)))
        self.lines.append(json.dumps([agent, 0, self._clock(), "fault", kind, words, details]))
