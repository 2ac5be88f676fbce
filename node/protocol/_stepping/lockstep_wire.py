"""Put the messages of a user's protocol through the codec in lockstep, where they cross no network."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from numpy import ndarray

from vicinal.broker import codec
from vicinal.broker._arrays import FLOAT64
from vicinal.node._values.tags import measure_tags
from vicinal.node.protocol._contract import note_refused_message
from vicinal.node.protocol._measuring.send_log import SendLog, find_first_stray_message
from vicinal.node.protocol._rules.stopping import is_settling
from vicinal.node.protocol._rules.wire_format import runs_user_function, wire_format_of
from vicinal.node.protocol._rules.world import find_world, remove_world
from vicinal.node.protocol._stepping.validation import format_body

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId
    from vicinal.node.protocol.protocol import Heard, Say

# No header is longer than this, apart from its prefix and its kind.
_MAX_COUNTER_BYTES = 32
_SCALAR_TYPES = frozenset({float, int, str, bytes, bool, type(None)})

type DirectMessages = dict["AgentId", "Mapping[AgentId, Any]"]  # sender -> receiver -> message


class LockstepWire:
    """What a network would do to a run's messages. It encodes, checks, counts and decodes each of them.

    Args:
        configs: agent -> its configuration.
    Attributes:
        logs: agent -> what it has sent.
        mutable_payloads: sender -> its encoded broadcast of this round, if each receiver needs its own copy.
    """

    def __init__(self, configs: Mapping[AgentId, AgentConfig]) -> None:
        self.logs = {i: SendLog(configs[i]) for i in sorted(configs)}
        self.mutable_payloads: dict[AgentId, bytes] = {}
        first = next(iter(configs.values()))
        self._format = wire_format_of(first)
        # A protocol function's messages are copied when it sends them, and again for each listener. One
        # decoding therefore serves all listeners.
        self._copies_messages = runs_user_function(first)
        self._listener_counts = {i: len(remove_world(config).out_neighbours) for i, config in configs.items()}
        self._world = find_world(first.rules)
        self._prefixes = {
            i: codec.Prefix(config.voice, i, 0, wire=self._format) for i, config in configs.items()
        }
        self._longest_prefix = max(len(prefix.head) for prefix in self._prefixes.values())
        # Sender -> body and its size. Flooding repeats one object for many rounds, which is encoded once.
        self._latest_broadcasts: dict[AgentId, tuple[object, int]] = {}
        # The length of a float64 vector -> its encoded size. Further copies of that length need no encoding.
        self._vector_sizes: dict[int, int] = {}

    def find_stray_message(self) -> str | None:
        """Return the notice for the first message that nobody has received, if there is one."""
        return find_first_stray_message(log.stray_message for log in self.logs.values())

    def transmit(
        self, round_: int, kind: str, says: Mapping[AgentId, Say]
    ) -> tuple[dict[AgentId, Any], DirectMessages]:
        """Send one round's messages, and return the broadcasts and the direct messages that arrive.

        Raises:
            TypeError, ValueError: if a message is refused. A note names the agent and the round.
        """
        bodies = {}
        direct: DirectMessages = {}
        self.mutable_payloads.clear()
        longest_header = self._longest_prefix + _MAX_COUNTER_BYTES + len(codec.pack(kind))
        safe_size = self._format.size_limit - longest_header
        for i, say in says.items():
            has_rule = say.kind and is_settling(say.kind)
            body = say.body[0] if has_rule else say.body
            messages = size = body_size = 0
            if body is not None:
                previous_body, body_size = self._latest_broadcasts.get(i, (None, 0))
                if body is not previous_body:
                    payload, body_size, body = self._transmit_body(i, round_, kind, body)
                    is_reusable = _is_flat(body)
                    self._latest_broadcasts[i] = body if is_reusable else None, body_size
                    if not (self._copies_messages or is_reusable or type(body) is ndarray):  # read-only
                        self.mutable_payloads[i] = payload
                messages = self._listener_counts[i]
                size = messages * (body_size - measure_tags(body) if type(body) is tuple else body_size)
                # The rule of ``all_settled`` nests a body one level deeper.
                if body_size > safe_size or (has_rule and not _is_flat(body)):
                    self._check_whole(i, round_, say, None)
            bodies[i] = (body, say.body[1]) if has_rule else body
            log = self.logs[i]
            if say.to:
                log.look_for_stray_message(round_, say)
                direct[i], direct_size = self._transmit_direct(i, round_, say, safe_size - body_size)
                messages += len(direct[i]) - (self._world in direct[i])
                size += direct_size
            log.add_costs(round_, messages, size, say)
        return bodies, direct

    def decode_for_receiver(self, heard: Heard) -> None:
        """Give a receiver its own copy of each broadcast in ``mutable_payloads``."""
        payloads = self.mutable_payloads
        heard.messages = {
            j: _decode(payloads[j]) if j in payloads else body for j, body in heard.messages.items()
        }

    def _transmit_direct(
        self, sender: AgentId, round_: int, say: Say, safe_size: int
    ) -> tuple[dict[AgentId, Any], int]:
        """Return an agent's direct messages as they arrive, and their total size."""
        receivers = self.logs[sender].receivers
        arriving = {}
        size = 0
        for j, message in say.to.items():
            if message is not None and j in receivers:
                _, message_size, arriving[j] = self._transmit_body(sender, round_, say.kind, message)
                if j != self._world:
                    size += message_size - measure_tags(message) if type(message) is tuple else message_size
                if message_size > safe_size:
                    self._check_whole(sender, round_, say, message)
        return arriving, size

    def _transmit_body(self, sender: AgentId, round_: int, kind: str, body: Any) -> tuple[bytes, int, Any]:
        """Return a body's encoding if it is mutable, its encoded size, and what its receivers get."""
        is_vector = type(body) is ndarray and body.ndim == 1 and body.dtype is FLOAT64
        if is_vector and len(body) in self._vector_sizes and codec.is_finite_array(body):
            body.setflags(False)  # this copy now equals what decoding would give
            return b"", self._vector_sizes[len(body)], body
        try:
            payload = codec.encode_body(body, self._format)
        except (TypeError, ValueError) as error:
            _explain_refusal(error, sender, round_, kind, body)
            raise
        if is_vector and self._copies_messages:
            self._vector_sizes[len(body)] = len(payload)
        return payload, len(payload), body if _is_flat(body) else _decode(payload)

    def _check_whole(self, sender: AgentId, round_: int, say: Say, direct_message: object) -> None:
        """Check the limits of a whole message, in which a broadcast and a direct message travel together."""
        try:
            codec.encode(self._prefixes[sender], 0, round_, say.kind, say.body, direct_message)
        except (TypeError, ValueError) as error:
            body = say.body if direct_message is None else direct_message
            _explain_refusal(error, sender, round_, say.kind, body)
            raise


def _explain_refusal(error: Exception, sender: AgentId, round_: int, kind: str, body: object) -> None:
    error.args = (f"{error}; the message is {format_body(body)}",)
    note_refused_message(error, sender, round_, kind)


def _is_flat(body: Any) -> bool:
    """Return whether a body is a built-in scalar or a tuple of those. It equals its decoding for good."""
    kind = type(body)
    return kind in _SCALAR_TYPES or (kind is tuple and _SCALAR_TYPES.issuperset(map(type, body)))


def _decode(payload: bytes) -> Any:
    return codec.unpack(payload, len(payload), typed_arrays=True)
