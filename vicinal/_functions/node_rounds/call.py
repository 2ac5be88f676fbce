"""``run_rounds``: check a call, find its interval, and run the function there."""

import functools
import inspect
import math
from collections.abc import Callable, Mapping, Sequence
from numbers import Real
from typing import TYPE_CHECKING, Any

from vicinal._functions.function_agent import FunctionAgent
from vicinal._functions.node_rounds.driver import FunctionDriver
from vicinal._functions.node_rounds.interval import WORKING_SHARE, Interval
from vicinal._functions.node_rounds.links import Links
from vicinal._functions.node_rounds.terms import state_terms
from vicinal._functions.node_rounds.turns import find_timetable, read_turns, require_one_channel_per_task
from vicinal.node._arrays.references import copy_with_arrays
from vicinal.node._privacy.keyring import MASKED_SUMS
from vicinal.node._values.config_copies import copy_config
from vicinal.node._values.encoder import Encoder
from vicinal.node._values.typed_json import find_refusal, pack_input
from vicinal.node.protocol._rules.default_tolerance import DEFAULT_TOLERANCE

if TYPE_CHECKING:
    from vicinal.node._async.node import Node
    from vicinal.node.protocol import AgentConfig, Protocol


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

    A call ends within its interval, and raises at once if a neighbour that it needs has moved on. Once faults
    end and the clocks agree, agents that call in every interval have the result of all within a few
    intervals. Agents that skip different intervals never meet. An agent warns if a missing neighbour has
    called in an interval that it skipped, and raises ``TimeoutError`` if it hears nobody else.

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
        every: the period of your calls. The rounds begin at the next multiple of these seconds on
            ``node.time()``, or under ``connect`` on the system's clock, and may take nine tenths of them.
            They wait for a neighbour whose clock is behind, so the clocks must agree to well within that
            time.
        patience: the seconds after which the function begins without a neighbour that has not answered, as
            over a link that works only one way. By default, all must take part. Each connected part of the
            others finds its own result, so the graph's size and diameter may be other than your rules say.
            ``all_settled``, ``tree_sum`` and ``survey`` measure them, and other helpers accept only a
            diameter that was measured so. With ``neighbours="any"``, it is required, and the agents spend
            half of it on finding each other.
        turns: if the node computes several quantities, all of them in the order of its calls. The intervals
            go to them in turn, and a call waits for one of its own. Give the same list and the same ``every``
            to all calls of all agents.

    Raises:
        TimeoutError: if there is no result in this interval. It says whom the agent waited for, and why.
        TypeError, ValueError: at once, for a mechanism, masked sums, one-way edges or ``node.parse``, and
            for calls that do not fit the node's ``turns``, or that one task makes on several channels.
        RuntimeError: if another task receives from the node during the rounds. Pass a ``channel`` instead.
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
    if node._has_any_neighbours and patience is None:
        raise ValueError(
            "run_rounds: with neighbours='any', expected patience=, in which to find the members"
        )
    rules = _pack_copy(dict(node.rules), "node.rules")
    turns = read_turns(quantity, turns)
    require_one_channel_per_task(node)
    timetable = find_timetable(node, turns)
    clock = node._read_common_clock()
    number = timetable.find_next_interval(clock(), every, quantity, turns)
    terms = state_terms(number * every, every, quantity, function, rules)
    timetable.add_call(terms, turns)
    measure = functools.partial(_measure_content, Encoder("message", node._wire_format))
    idle_since = timetable.idle_since
    neighbours = None if node._has_any_neighbours else node.neighbours
    links = Links(node, neighbours, terms, turns=turns, clock=clock, measure=measure, idle_since=idle_since)
    interval = Interval(node, links)
    await interval.wait_for_start()
    private = _pack_copy(node.private, "node.private")
    async with node._reading_alone("run_rounds", 'run_rounds(node.channel("rounds"), ...)'):
        with timetable.take_interval(terms, clock):
            await interval.call_roll(patience)
            config = _configure_function(node, links, private, rules, number)
            value = await FunctionDriver(node, interval, FunctionAgent(config, None, function=function)).run()
            await interval.leave()
    return value


def _measure_content(encoder: Encoder, content: object) -> int:
    encoder.encode(content)
    return encoder.size


def _pack_copy(value: object, name: str) -> Any:
    """Return a copy of an input in the form that ``vicinal.run`` stores, so that it gets the same types."""
    if refusal := find_refusal(value):
        raise TypeError(f"{name}: {refusal}")
    return pack_input(copy_with_arrays(value), may_be_packed=False)


def _configure_function(
    node: Node, links: Links, private: object, rules: Mapping[str, Any], number: int
) -> AgentConfig:
    """Return the configuration that a scenario would give the function, on the links that take part."""
    return copy_config(
        node._configure_among(links.active),
        private={"value": private},
        rules={"stopping": {"tolerance": DEFAULT_TOLERANCE}, "rules": rules},
        seed=number,
        epoch=number,
        tick=None,
        _trace=0,
        _wire_format=node._wire_format,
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
    if node._has_one_way_edges():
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
