"""Which agents run in which process (host), and how the processes connect to the broker."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig
    from vicinal.runner._launch.hosts.host_groups import HostGroupPlan


@dataclass(frozen=True, slots=True)
class HostLayout:
    """The distribution of a run's agents over processes.

    Attributes:
        configs: each agent's configuration.
        shares: host -> its agents.
        shared: whether the agents of a host share one connection.
        groups: one plan for each host if every host acts as a single network node, and otherwise None.
    """

    configs: Mapping[str, AgentConfig]
    shares: Sequence[Sequence[str]]
    shared: bool
    groups: Sequence[HostGroupPlan] | None

    @property
    def connection_count(self) -> int:
        """The number of connections that the agents open."""
        return len(self.shares) if self.shared else len(self.configs)

    @property
    def uses_last_wills(self) -> bool:
        """Whether any connection serves a single network node, and therefore sets a last will."""
        return not self.shared or self.groups is not None or min(map(len, self.shares)) == 1

    @property
    def node_names(self) -> Sequence[str]:
        """The names under which the hosts publish: those of the groups, or else those of the agents."""
        if self.groups is None:
            return list(self.configs)
        return [group.seat.agent for group in self.groups]
