"""An agent's own part of a scenario: all that it is told, and nothing of anybody else's.

Parts travel from the runner to the process of their agent and nowhere else. They are plain data, so that
an agent starts without the libraries that read scenario files.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import MISSING, asdict, dataclass, fields
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping

AgentId = str


@dataclass(frozen=True, slots=True)
class AgentConfig:
    """What one agent knows when it starts.

    Attributes:
        agent: its own id.
        run: id of the run, first level of every topic.
        hears: ids of the agents it listens to, ascending.
        heard_by: ids of the agents that listen to it, ascending. Equal to ``hears`` on undirected graphs.
        utility: its private utility: ``{"family": ..., parameters}``; see ``vicinal.node.utilities.build``.
        contract: the public rules, the same at every agent: mechanism, its parameters, learning, stopping.
        record_every: rounds between two rows of telemetry; 0 for none.
        tick: free-running mode: seconds between two ticks of this agent; None: it keeps rounds.
        on_down: what to do about a neighbour that is down: ``wait`` for it, or ``continue`` without it.
        grace: seconds for which a neighbour must seem away to be down.
        absent: neighbours that this computation is played without, ascending; not in ``hears`` and
            ``heard_by``. With ``on_down = "wait"`` they have said that they leave for good.
        epoch: which computation of the run this is. All who play it have the same number, and no agent plays
            two of one number. Results must not depend on it.
        seal: what all agents of one launch have in common and no other launch has: what is left at a broker
            of a run with the same id is not taken for this one's. "" for none.
    """

    agent: AgentId
    run: str
    hears: tuple[AgentId, ...]
    heard_by: tuple[AgentId, ...]
    utility: Mapping[str, Any]
    contract: Mapping[str, Any]
    record_every: int = 1
    tick: float | None = None
    on_down: str = "wait"
    grace: float = 10.0
    absent: tuple[AgentId, ...] = ()
    epoch: int = 0
    seal: str = ""

    @property
    def private(self) -> Mapping[str, Any]:
        """The agent's private input."""
        return self.utility

    @property
    def rules(self) -> Mapping[str, Any]:
        """The public rules, which are the same for every agent."""
        return self.contract

    @property
    def in_neighbours(self) -> tuple[AgentId, ...]:
        """The agents that this agent receives messages from, in ascending order."""
        return self.hears

    @property
    def out_neighbours(self) -> tuple[AgentId, ...]:
        """The agents that this agent sends messages to, in ascending order."""
        return self.heard_by

    @property
    def voice(self) -> str:
        """How messages name the run: by its id and the seal."""
        return f"{self.run}~{self.seal}" if self.seal else self.run

    def context(self, exchange: str) -> str:
        """A name for one exchange of this computation that no other one has, in this run or any other."""
        return f"{self.run}/{self.epoch}/{exchange}"

    @property
    def free(self) -> bool:
        """Whether agents run freely, each on ticks of its own, instead of keeping rounds."""
        return self.tick is not None

    def digest(self) -> str:
        """Fingerprint of the public rules; neighbours whose digests differ refuse to play each other.

        How fast an agent ticks is its own affair, and for how long it bears silence; whether it keeps rounds
        and whether it goes on without others is not.
        """
        rules = json.dumps(self.contract, sort_keys=True)
        rules += " free" if self.free else ""
        rules += " continue" if self.on_down == "continue" else ""
        return hashlib.sha256(rules.encode()).hexdigest()[:16]

    def as_dict(self) -> dict[str, Any]:
        """Plain JSON-able data; ``AgentConfig.from_dict`` is the inverse."""
        return asdict(self)

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> AgentConfig:
        """Rebuild a part from ``as_dict``.

        Raises:
            ValueError: naming unknown or missing keys.
        """
        names = {f.name: f.default is not MISSING for f in fields(cls)}
        unknown = set(data) - set(names)
        missing = {name for name, optional in names.items() if not optional and name not in data}
        if unknown or missing:
            raise ValueError(
                f"agent configuration: unknown keys {sorted(unknown)}, missing keys {sorted(missing)}"
            )
        ids = ("hears", "heard_by", "absent")
        return cls(**{**data, **{name: tuple(data[name]) for name in ids if name in data}})
