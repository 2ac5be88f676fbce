"""Apply ``faults.bandwidth`` to the messages that the drivers of protocols publish."""

from typing import TYPE_CHECKING

from vicinal.broker import codec, topics
from vicinal.node._values.tags import measure_tags
from vicinal.node.protocol._rules.stopping import is_settling

if TYPE_CHECKING:
    from vicinal.broker._faults.link_queues import LinkQueues

_STATUS_SUFFIX = f"/{topics.STATUS}"


def is_status_topic(topic: str) -> bool:
    """Return whether a topic carries an agent's status, and not messages to an agent named "status"."""
    return topic.endswith(_STATUS_SUFFIX) and topic.count("/") <= 2


class BandwidthModel:
    """The time that published messages spend on links of limited bandwidth.

    As in a run's costs, only the bodies count, once for each link and without the tags that keep their types.
    Headers, statuses and retransmissions take no time of their own, but wait for their turn. Otherwise
    heartbeats alone could fill a slow link.
    """

    def __init__(self, queues: LinkQueues) -> None:
        self._queues = queues
        # The incarnation, epoch and round of the newest message on each link.
        self._newest: dict[tuple[str, str], tuple[int, int, int]] = {}

    def enqueue(self, sender: str, receiver: str, topic: str, payload: bytes, now: float) -> float:
        """Put a payload on a link, and return the seconds until it has left."""
        size = 0
        if not is_status_topic(topic):
            for message in codec.decode_all_checked(payload):
                number = (message.incarnation, message.epoch, message.round)
                if number > self._newest.get((sender, receiver), (-1, -1, -1)):
                    self._newest[sender, receiver] = number
                    size += _measure_without_tags(message)
        return self._queues.enqueue(sender, receiver, size, now)


def _measure_without_tags(message: codec.Message) -> int:
    has_rule = is_settling(message.kind) and message.body is not None
    body = message.body[0] if has_rule else message.body
    return codec.measure_bodies(message) - measure_tags(body) - measure_tags(message.direct)
