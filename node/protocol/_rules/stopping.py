"""What all modes must know of the two ways in which a protocol function stops: alone, or together."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.node.protocol._rules.wire_format import runs_user_function
from vicinal.node.protocol._rules.world import find_world, format_acting_advice

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

# While ``all_settled`` is undecided, a message's kind ends with this, and its broadcast is the pair of the
# function's own and the rule's. Only the first counts as a cost.
SETTLING_KIND = "<all_settled>"
SETTLE_TOGETHER = (
    "all agents must call config.all_settled in the same rounds and with the same phase, until it returns "
    "True; put all conditions into one call, in one place"
)
TREE_KIND = "tree"  # of the messages of ``convergecast``, whose agents all finish in one round


def is_settling(kind: object) -> bool:
    """Return whether the broadcasts of this kind also carry the rule of ``all_settled``."""
    return isinstance(kind, str) and kind.endswith(SETTLING_KIND)


def checks_only_rule(accepts: object) -> bool:
    """Return whether a validator checks only the part of ``all_settled``, which vicinal itself writes."""
    return getattr(accepts, "checks_only_rule", False) is True


def format_kind_advice(*kinds: str) -> str:
    """Return the rule to append to an error about these different kinds, or "" if they are the user's own."""
    if len(set(map(is_settling, kinds))) > 1:
        return f"; {SETTLE_TOGETHER}"
    if TREE_KIND in kinds:
        return "; tree_sum needs an undirected graph, and all agents must call it in the same round"
    return format_acting_advice(*kinds)


def may_return_alone(config: AgentConfig) -> bool:
    """Return whether an agent's rounds go on when a neighbour has returned."""
    return runs_user_function(config) and not (config.free or find_world(config.rules))


def list_returning_peers(configs: Mapping[AgentId, AgentConfig]) -> dict[AgentId, tuple[AgentId, ...]]:
    """Return each agent's neighbours in either direction, or nothing if all must return together."""
    if not may_return_alone(next(iter(configs.values()))):
        return {}
    return {
        i: x.in_neighbours
        if x.in_neighbours == x.out_neighbours
        else (*{*x.in_neighbours, *x.out_neighbours},)
        for i, x in configs.items()
    }


class MessagesAfterReturns(Mapping[Any, Any]):
    """``heard.messages`` once a sender has returned. Only the algorithm knows what its silence means."""

    def __init__(self, senders: tuple[Any, ...], arrived: Mapping[Any, Any]) -> None:
        self.senders = senders
        self.arrived = arrived

    def __getitem__(self, sender: Any) -> Any:
        if sender not in self.arrived and sender in self.senders:
            raise ValueError(
                f"heard.messages has nothing from {sender!r}, which has returned. To leave it out, read "
                "heard.broadcasts; to let its last broadcast stand, keep `latest |= heard.broadcasts`; to "
                "stop together, loop `while not config.all_settled(condition)`"
            )
        return self.arrived[sender]

    def __iter__(self) -> Iterator[Any]:
        return iter(self.senders)

    def __len__(self) -> int:
        return len(self.senders)

    def __repr__(self) -> str:
        return f"<{self.arrived!r}, and the others have returned>"
