"""Validate the bundles in which a host group sends its members' messages to other hosts.

A bundle's broadcast is a pair: one entry for each group of members that are stepped together, and the body of
the stopping rule. Its direct messages are tuples of (sender, receiver, body). Errors name the members.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._base.spelling import format_name_list
from vicinal.broker import codec
from vicinal.node.protocol._stepping.validation import Rejection, describe_rejection
from vicinal.node.protocol.protocol import Say

if TYPE_CHECKING:
    from vicinal.node.protocol._groups.local_group import LocalAgentGroup
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.protocol import Accepts

_MAX_NAMED_SENDERS = 3


class UserBundle(Say):
    """The messages of a user's function that leave a host in one round. Each of them alone can be sent."""

    __slots__ = ()

    def explain_refusal(self, host: AgentId, round_: int, error: Exception) -> str:
        """Name the members with the longest messages, after the codec has refused all of them together."""
        messages = [entry for _, entries in self.body[0] for entry in entries]
        messages += [(i, body) for direct in self.to.values() for i, _, body in direct]
        sizes: Counter[AgentId] = Counter()
        for i, body in messages:
            sizes[i] += len(codec.pack(body, typed_arrays=True))
        longest_first = [f"agent {i} ({size:,} bytes)" for i, size in sizes.most_common()]
        senders = format_name_list(longest_first, _MAX_NAMED_SENDERS)
        return (
            f"round {round_}: the messages of {senders} leave {host} as one message: {error}. "
            'With broker.connections = "host", each travels alone'
        )


def accepts_broadcast_bundle(
    active_groups: Sequence[LocalAgentGroup],
    homes: Mapping[AgentId, AgentId],
    stopping: Accepts | None,
    body: object,
    host: AgentId,
) -> Any:
    """Validate the bundle of agent broadcasts that another process has sent. Each local agent must find a
    valid message from each of its in-neighbours in that process.

    Returns:
        Whether the bundle is valid, or a ``Rejection`` if a member's validator has refused a message.
    """
    # This runs in every round, so it avoids ``match`` class patterns, which are slow.
    if type(body) is not tuple or len(body) != 2 or type(body[0]) is not tuple:
        return False
    broadcasts: dict[AgentId, Any] = {}
    for bundle in body[0]:
        if (
            type(bundle) is not tuple
            or len(bundle) < 2
            or type(bundle[0]) is not str
            or type(bundle[1]) is not tuple
        ):
            return False
        shared = bundle[2:]
        for entry in bundle[1]:
            if type(entry) is not tuple or len(entry) != 2:
                return False
            i, message = entry
            if type(i) is not str or i in broadcasts or homes.get(i, host) != host:
                return False
            broadcasts[i] = (*shared, message) if shared else message
    for group in active_groups:
        for j in group.readers:
            if homes[j] != host:
                continue
            if j not in broadcasts:
                if not group.reports_early_returns:
                    return False
            elif (reason := _find_broadcast_rejection(group, j, broadcasts[j])) is not None:
                return Rejection(reason)
    return stopping is None or stopping(body[1], host)


def _find_broadcast_rejection(group: LocalAgentGroup, src: AgentId, message: object) -> str | None:
    # The last validator that accepted the message. Receivers often share a validator, so this avoids running
    # it again.
    passed = None
    for reader in group.readers[src]:
        say = group.says.get(reader)  # None if it has returned
        if say is not None and say.accepts is not None and say.accepts != passed:
            if reason := describe_rejection(say, reader, group.round, src, message):
                return reason
            passed = say.accepts
    return None


def accepts_direct_messages(
    group_by_reader: Mapping[AgentId, LocalAgentGroup],
    homes: Mapping[AgentId, AgentId],
    direct_messages: object,
    host: AgentId,
) -> Any:
    """Return whether every direct message from another process passes the validator of the local agent that
    it addresses. If that validator refuses one, return a ``Rejection``.
    """
    if type(direct_messages) is not tuple:
        return False
    for entry in direct_messages:
        match entry:
            case (str(i), str(j), message) if homes.get(i) == host:
                group = group_by_reader.get(j)
                if group is None or j not in group.readers.get(i, ()):
                    return False
                if group.finished or j not in group.says:
                    if group.may_return_alone:
                        continue  # the sender gives the notice
                    return False
                if reason := describe_rejection(group.says[j], j, group.round, i, message, direct=True):
                    return Rejection(reason)
            case _:
                return False
    return True
