"""Hand the messages of a plain round from their senders to their receivers."""

from collections import defaultdict
from typing import TYPE_CHECKING, Any

from numpy import ndarray

from vicinal.node._values.decoder import decode_body
from vicinal.node._values.instances import is_hashable
from vicinal.node._values.tags import SCALAR_TYPES, are_scalars, is_tagged

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from vicinal._functions.body_packer import Opener


class RoundMail:
    """What the agents of an island have sent in one round. All must post before the first collects.

    Senders are known by their nodes, as functions see them, and receivers by their ids. A receiver's copies
    are made only when it collects. Until then it holds those of the previous round, so making them all at
    once would double the memory.

    Attributes:
        broadcasts: sender -> its body. It is empty if all are silent.
        openers: sender -> what makes a receiver's copy of its broadcast, unless all can share it.
        inboxes: receiver -> sender -> its direct message.
        encoded_senders: those whose ordinary direct messages have needed ``decode_body``. They stay listed,
            because an agent inspects its next message before this round is cleared.
        settling_parts: id -> the agent's part of ``all_settled``, if that is undecided.
        actions, readings: the messages to a world by sender, and those from it by receiver.
    """

    def __init__(self) -> None:
        self.encoded_senders: set[Any] = set()
        self.clear()

    def clear(self) -> None:
        """Forget the round."""
        self.broadcasts: dict[Any, Any] = {}
        self.openers: dict[Any, Opener] = {}
        self.inboxes: dict[str, dict[Any, Any]] = defaultdict(dict)
        self.settling_parts: dict[str, tuple[int, object]] = {}
        self.actions: Mapping[Any, tuple[Any]] = {}
        self.readings: Mapping[str, tuple[Any]] = {}
        self._codec_senders: set[Any] = set()  # whose direct messages have passed the codec

    def post_decoded(self, sender: Any, body: Any, direct: Mapping[str, Any]) -> None:
        """Take a broadcast or None, and direct messages, as the codec has decoded them."""
        if body is not None:
            self.broadcasts[sender] = body
        if type(body) not in SCALAR_TYPES and (opener := _choose_opener(body)):
            self.openers[sender] = opener
        for receiver, message in direct.items():
            self.inboxes[receiver][sender] = message
            self._codec_senders.add(sender)

    def fill_in_silence(self, silence: dict[Any, None]) -> None:
        """End the posting, given None for each agent. That spares every receiver a test for each sender."""
        if 0 < len(self.broadcasts) < len(silence):
            self.broadcasts = silence | self.broadcasts

    def collect_direct(self, receiver: str, senders: Iterable[Any]) -> dict[Any, Any]:
        """Return the direct messages in an agent's inbox, in the order of ``senders``."""
        direct = self.inboxes.pop(receiver)
        if len(direct) > 1:
            direct = {sender: direct[sender] for sender in senders if sender in direct}
        if self.encoded_senders or self._codec_senders:
            for sender, body in direct.items():
                if sender in self.encoded_senders or sender in self._codec_senders:
                    direct[sender] = decode_body(body)
        return direct

    def collect_broadcasts(self, silence: dict[Any, Any]) -> dict[Any, Any]:
        """Return a receiver's own copies of the broadcasts, given None for each of its senders."""
        bodies = self.broadcasts
        collected = silence.copy()
        if openers := self.openers:
            for sender in silence:
                collected[sender] = openers[sender](bodies[sender]) if sender in openers else bodies[sender]
        elif bodies:
            for sender in silence:
                collected[sender] = bodies[sender]
        return collected


def _choose_opener(body: Any) -> Opener | None:
    """Return the cheapest stand-in for ``decode_body`` on a body, or None if that would return it."""
    if type(body) is ndarray:
        return ndarray.copy
    if type(body) is dict:
        return dict.copy if are_scalars(map(type, body.values())) else decode_body
    return None if is_hashable(body) and not is_tagged(body) else decode_body
