"""Step a protocol function with the messages of one interval."""

import math
from typing import TYPE_CHECKING, Any

from vicinal.node._values.decoder import decode
from vicinal.node._values.encoder import Encoder
from vicinal.node.protocol import Heard
from vicinal.node.protocol._contract import format_round
from vicinal.node.protocol._measuring.measurement_names import select_recordable
from vicinal.node.protocol._rules.stopping import is_settling
from vicinal.node.protocol._stepping.changed_diameter import REDUCED_GRAPH, ReducedGraph
from vicinal.node.protocol._stepping.validation import describe_rejection, require_same_kind
from vicinal.node.protocol.errors import AgentError, ComponentTooSmall

if TYPE_CHECKING:
    from vicinal._functions.function_agent import FunctionAgent
    from vicinal._functions.node_rounds.interval import Interval
    from vicinal.node._async.node import Node
    from vicinal.node.protocol import Say


class FunctionDriver:
    """The driver of one function on a node.

    The node gets bodies as the function has sent them, so that it reads their classes as in any message,
    and diagrams show them so. ``FunctionAgent`` gives and takes their encodings.
    """

    def __init__(self, node: Node, interval: Interval, agent: FunctionAgent) -> None:
        self._node = node
        self._interval = interval
        self._agent = agent
        self._ids = agent.adapter.nodes.ids
        self._id = self._ids[node.id]
        self._encoder = Encoder("message", node._wire_format)
        self._round = 0
        self._gone: tuple[str, ...] = ()

    async def run(self) -> Any:
        """Return the function's value."""
        agent = self._agent
        left_out = agent.adapter.config.absent
        if left_out or self._node._has_any_neighbours:
            agent.adapter.run(REDUCED_GRAPH.set, ReducedGraph(left_out))
        protocol = agent.call_function()
        try:
            say = self._step(None)
            while True:
                heard = await self._exchange(say)
                self._round += 1
                say = self._step(heard)
        except StopIteration as stop:
            value = stop.value
        finally:
            agent.adapter.close(protocol)
        agent.finish(value)  # it refuses, for example, an infinity that comes from divergence
        return value

    def _step(self, heard: Heard | None) -> Say:
        try:
            say = self._agent.start() if heard is None else self._agent.step(heard)
        except StopIteration:
            raise
        except ComponentTooSmall as error:
            raise TimeoutError(f"agent {self._node.id} has no result: {error}") from None
        except Exception as error:
            error.add_note(format_round(self._id, self._round))
            raise
        if say.record:
            recordable = select_recordable(say.record, {})
            self._node.record(**{name: x for name, x in recordable.items() if math.isfinite(x)})
        return say

    async def _exchange(self, say: Say) -> Heard:
        if not isinstance(say.kind, str):
            raise TypeError(f"Say(kind={say.kind!r:.60}); expected a string")
        body = decode(say.body)
        contents = {
            j: (say.kind, body, decode(say.to.get(self._ids[j]))) for j in self._interval.links.active
        }
        bodies, direct = {}, {}
        for j, content in (await self._interval.exchange(contents, are_equal=not say.to)).items():
            sender = self._ids[j]
            if content is None:
                self._gone += (sender,)
                continue
            bodies[sender], own = self._read(say, sender, content)
            if own is not None:
                direct[sender] = own
        return Heard(bodies, direct, self._gone)

    def _read(self, say: Say, sender: str, content: Any) -> tuple[Any, Any]:
        """Return the encodings of a neighbour's broadcast and direct message, once they are checked."""
        kind, body, direct = content
        require_same_kind(say.kind, self._id, self._round, sender, kind)
        body = (self._encode(body[0]), body[1]) if is_settling(kind) else self._encode(body)
        rejection = describe_rejection(say, self._id, self._round, sender, body)
        if direct is not None and rejection is None:
            direct = self._encode(direct)
            rejection = describe_rejection(say, self._id, self._round, sender, direct, direct=True)
        if rejection is not None:
            raise AgentError(rejection)
        return body, direct

    def _encode(self, body: object) -> Any:
        return self._encoder.mark_body(self._encoder.encode(body))
