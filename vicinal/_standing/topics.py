"""Topics and broker permissions of a standing network. In such a network, the agents run continuously and
make one decision after another, and every agent has its own owner.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from vicinal.broker import access

# The broker user name of the network's operator, who admits and removes members.
OPERATOR = "operator"


class MemberTopics:
    """The topics that connect one member's agent with its owner and with the network's operator."""

    def __init__(self, network: str, member: str) -> None:
        prefix = f"{network}/{member}"
        self.set_input = f"{prefix}/input/set"
        self.acknowledgement = f"{prefix}/schedule/ack"
        self.input = f"{prefix}/input"
        self.schedule = f"{prefix}/schedule"
        self.decision = f"{prefix}/decision"
        self.limit = f"{prefix}/limit"
        self.problems = f"{prefix}/problems"
        self.availability = f"{prefix}/availability"
        # The topic for the member's current fallback share, the amount that it may use without a decision. It
        # is the only topic that the operator may read.
        self.fallback = f"{prefix}/fallback"

    @property
    def from_owner(self) -> tuple[str, ...]:
        """The topics on which the member's owner publishes to the agent."""
        return self.set_input, self.acknowledgement

    @property
    def to_owner(self) -> tuple[str, ...]:
        """The topics on which the agent publishes for its owner."""
        return self.input, self.schedule, self.decision, self.limit, self.problems, self.availability


def owner_user(member: str) -> str:
    """Return the broker user name of the owner who supplies this member's private input."""
    return f"owner-{member}"


def network_grants(
    network: str, neighbours: Mapping[str, Sequence[str]], passwords: Mapping[str, str]
) -> list[access.Grant]:
    """Return the broker users of a standing network: the operator, and an agent and an owner per member.

    Args:
        network: the network's name.
        neighbours: each member's neighbours.
        passwords: the passwords of existing users. Other users get new random ones.
    """
    reports = tuple(MemberTopics(network, member).fallback for member in neighbours)
    grants = [access.Grant(OPERATOR, access.new_password(), (), reports)]
    for member, adjacent in neighbours.items():
        topics = MemberTopics(network, member)
        agent_grant = access.agent_grant(network, member, adjacent, adjacent)
        grants += [
            replace(
                agent_grant,
                publish=(*agent_grant.publish, *topics.to_owner, topics.fallback),
                subscribe=(*agent_grant.subscribe, *topics.from_owner, topics.availability),
            ),
            access.Grant(owner_user(member), access.new_password(), topics.from_owner, topics.to_owner),
        ]
    return [replace(grant, password=passwords.get(grant.user, grant.password)) for grant in grants]
