"""Run a protocol function inside an async agent, through nothing but the agent's ``node``.

Time is divided into intervals, and a call waits for the next one of its quantity. So no agent takes part in
one twice, even if it restarts with another input, and all messages of an interval belong to one computation.
Each round gets exactly its messages, or the call runs out of time. No fault can therefore change a result.
"""

import inspect
import math
from collections.abc import Callable, Mapping, Sequence
from numbers import Real
from typing import TYPE_CHECKING, Any

from vicinal._functions.function_agent import FunctionAgent
from vicinal._functions.interval_links import WORKING_SHARE, IntervalLinks
from vicinal._functions.interval_terms import state_terms
from vicinal._functions.interval_turns import find_next_interval, read_turns, require_one_timetable
from vicinal.node._arrays.references import copy_with_arrays
from vicinal.node._privacy.keyring import MASKED_SUMS
from vicinal.node._values.config_copies import copy_config
from vicinal.node._values.decoder import decode
from vicinal.node._values.encoder import Encoder
from vicinal.node._values.typed_json import find_refusal, pack_input
from vicinal.node.protocol import Heard
from vicinal.node.protocol._contract import format_round
from vicinal.node.protocol._measuring.measurement_names import select_recordable
from vicinal.node.protocol._rules.default_tolerance import DEFAULT_TOLERANCE
from vicinal.node.protocol._rules.stopping import is_settling
from vicinal.node.protocol._stepping.changed_diameter import REDUCED_GRAPH, ReducedGraph
from vicinal.node.protocol._stepping.validation import describe_rejection, require_same_kind
from vicinal.node.protocol.errors import AgentError, ComponentTooSmall

if TYPE_CHECKING:
    from vicinal.node._async.node import Node
    from vicinal.node.protocol import AgentConfig, Protocol, Say


async def run_rounds(
    node: Node,
    function: Callable[[AgentConfig], Protocol],
    *,
    quantity: str,
    every: float,
    patience: float | None = None,
    turns: Sequence[str] | None = None,
) -> Any:
    """Run a protocol function once, together with the neighbours that compute the same quantity.

    It returns what ``vicinal.run`` gives this agent on the agents and links that took part, or it raises
    ``TimeoutError``. Some agents may get a result while others do not, so **do not divide a capacity with
    this**; ``vicinal.join`` keeps one.

    A neighbour does not take part if it is in another interval, or has another quantity, function or rules.
    Of the function, only its name and its own code are compared, so put its parameters into the rules. Such a
    neighbour is left out with a warning if there is a ``patience``. But an agent that hears nobody else
    raises ``TimeoutError``, since it may itself be the odd one.

    ``config.seed`` is not a scenario's seed, but the number of the interval: its start divided by ``every``.
    ``config.random`` draws as in ``vicinal.run`` with that seed. So all agents share a new seed in each call,
    and anybody can predict their draws. ``config.absent`` has the neighbours that were left out, and a
    ``record`` goes to ``node.record``.

    Args:
        node: the agent's node, of which it takes all messages. The function gets ``node.rules``, and
            ``node.private`` as it is when the interval begins.
        function: a generator function of ``config``, as for ``vicinal.run``.
        quantity: your name for what the call computes, such as ``"mean load"``. It says which calls of the
            agents belong together, wherever in their programs they stand.
        every: the rounds begin at the next multiple of these seconds on ``node.time()``, and may take nine
            tenths of them. They wait for a neighbour whose clock is behind, so the clocks must agree to well
            within that time.
        patience: the seconds after which the function begins without a neighbour that has not answered, as
            over a link that works only one way. By default, all must take part. Each connected part of the
            others finds its own result, so the graph's size and diameter may be other than your rules say.
            ``all_settled``, ``tree_sum`` and ``survey`` measure them, and other helpers accept only a
            diameter that was measured so.
        turns: if the node computes several quantities, all of them in the order of its calls. The intervals
            go to them in turn, and a call waits for one of its own. Give the same list and the same ``every``
            to all calls of all agents.

    Raises:
        TimeoutError: if there is no result in this interval. It says whom the agent waited for, and why.
        TypeError, ValueError: at once, for a mechanism, masked sums, one-way edges or ``node.parse``, and
            for calls that do not fit the node's ``turns``.
        Exception: that of the function, or for a message that ``vicinal.run`` would refuse. There is no
            ``config.world``.

    Examples:
        >>> import vicinal
        >>> from vicinal.agents import run_rounds
        >>> def largest(config):
        ...     best = config.private
        ...     for _ in range(2):
        ...         heard = yield vicinal.Say(best)
        ...         best = max([best, *heard.broadcasts.values()])
        ...     return best
        >>> async def agent(node):
        ...     return await run_rounds(node, largest, quantity="highest age", every=5)
        >>> ages = {0: 31, 1: 5, 2: 77}
        >>> vicinal.Simulation([(0, 1), (1, 2)], agent, private=ages).run().results
        {0: 77, 1: 77, 2: 77}
    """
    _require_function(function)
    _require_suitable_node(node)
    every, patience = _read_times(every, patience)
    rules = _pack_copy(dict(node.rules), "node.rules")
    turns = read_turns(quantity, turns)
    number = find_next_interval(node.time(), every, quantity, turns)
    terms = state_terms(number * every, every, quantity, function, rules)
    require_one_timetable(node, terms, turns)
    links = IntervalLinks(node, terms, turns)
    await links.wait_for_start()
    if any(not reader.done() for reader in node._port._readers):
        raise RuntimeError(
            f"another task of agent {node.id} is receiving from its node; expected run_rounds to get all "
            "messages, so make its calls one after another, or give it a node in a network of its own"
        )
    private = _pack_copy(node.private, "node.private")
    await links.call_roll(patience)
    config = _configure_function(node, links, private, rules, number)
    value = await _NodeRounds(node, links, FunctionAgent(config, None, function=function)).run()
    await links.leave()
    return value


class _NodeRounds:
    """The driver of one function on a node.

    The node gets bodies as the function has sent them, so that it reads their classes as in any message,
    and diagrams show them so. ``FunctionAgent`` gives and takes their encodings.
    """

    def __init__(self, node: Node, links: IntervalLinks, agent: FunctionAgent) -> None:
        self._node = node
        self._links = links
        self._agent = agent
        self._ids = agent.adapter.nodes.ids
        self._id = self._ids[node.id]
        self._encoder = Encoder("message", node._port.wire)
        self._round = 0
        self._gone: tuple[str, ...] = ()

    async def run(self) -> Any:
        """Return the function's value."""
        agent = self._agent
        if left_out := agent.adapter.config.absent:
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
        contents = {j: (say.kind, body, decode(say.to.get(self._ids[j]))) for j in self._links.active}
        bodies, direct = {}, {}
        for j, content in (await self._links.exchange(contents, are_equal=not say.to)).items():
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


def _pack_copy(value: object, name: str) -> Any:
    """Return a copy of an input in the form that ``vicinal.run`` stores, so that it gets the same types."""
    if refusal := find_refusal(value):
        raise TypeError(f"{name}: {refusal}")
    return pack_input(copy_with_arrays(value), may_be_packed=False)


def _configure_function(
    node: Node, links: IntervalLinks, private: object, rules: Mapping[str, Any], number: int
) -> AgentConfig:
    """Return the configuration that a scenario would give the function, on the links that take part."""
    config = node._port.config
    present = {node._receiver_ids[j] for j in links.active}
    neighbours = tuple(j for j in config.out_neighbours if j in present)
    return copy_config(
        config,
        in_neighbours=neighbours,
        out_neighbours=neighbours,
        absent=tuple(j for j in config.out_neighbours if j not in present),
        private={"value": private},
        rules={"stopping": {"tolerance": DEFAULT_TOLERANCE}, "rules": rules},
        seed=number,
        epoch=number,
        tick=None,
        _trace=0,
        _wire_format=node._port.wire,
    )


def _require_function(function: object) -> None:
    is_mechanism = str(getattr(function, "__module__", "")).startswith("vicinal.mechanisms.")
    if is_mechanism or isinstance(function, type) or not callable(function):
        raise TypeError(
            f"run_rounds: got {function!r:.100}; expected a function that yields Say(...). To run a "
            "mechanism in your own program, use vicinal.join"
        )
    if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"run_rounds: got {function!r:.100}, which is async; expected a plain `def`")


def _require_suitable_node(node: Node) -> None:
    if set(node.neighbours) != set(node.in_neighbours):
        raise ValueError(f"run_rounds: agent {node.id} has one-way edges; expected an undirected graph")
    if node.parse is not None:
        raise ValueError("run_rounds: node.parse would get its messages; expected None, and Say(accepts=...)")
    if MASKED_SUMS in node.rules:
        raise ValueError(f"run_rounds: the rules have {MASKED_SUMS}, whose keys only vicinal.run hands out")


def _read_times(every: Any, patience: Any) -> tuple[float, float | None]:
    """Return both as floats. In float32, for one, a Unix time would be minutes off."""
    if not (isinstance(every, Real) and 0 < float(every) < math.inf):
        raise ValueError(f"run_rounds: got every={every!r:.100}; expected a positive number of seconds")
    longest = WORKING_SHARE * float(every)
    if patience is not None and not (isinstance(patience, Real) and 0 < float(patience) < longest):
        raise ValueError(
            f"run_rounds: got patience={patience!r:.100}; expected None, or seconds between 0 and {longest:g}"
        )
    return float(every), None if patience is None else float(patience)
