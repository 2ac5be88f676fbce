"""``Simulation`` and ``search``: the public entry points, which validate the user's arguments."""

from __future__ import annotations

import inspect
import math
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Literal, Self, Unpack

from vicinal.broker._faults.virtual_links import LinkOutage
from vicinal.node._async.agent_function import require_seconds
from vicinal.node._async.conditions import require_conditions, require_trace
from vicinal.node._driver.tracer import share_trace
from vicinal.runner._explore.arguments import DEFAULT_DURATION, build_setup, to_seed
from vicinal.runner._explore.audit import needs_audit
from vicinal.runner._explore.errors import is_verdict
from vicinal.runner._explore.hold_handle import Hold
from vicinal.runner._explore.holds import Trap, match_word
from vicinal.runner._explore.run_log import RUN_LOG
from vicinal.runner._explore.seed_search import count_conditions, find_failing_run
from vicinal.runner._explore.seeded_run import DIAGRAM_EVENTS, World, describe_groups
from vicinal.runner._explore.setup import list_edges, parse_faults, require_whole_number
from vicinal.runner._explore.traced_run import resolve_trace
from vicinal.runner._user_code.agent_traceback import with_short_traceback
from vicinal.topologies._loading.node_names import find_agent_id, number_groups
from vicinal.topologies.faults import NO_COPY_WITH_FIFO

if TYPE_CHECKING:
    import os

    from vicinal.node._async.agent_function import Agent
    from vicinal.node._async.conditions import Condition, Snapshot
    from vicinal.runner._request.keywords import FrameLibrary, SearchKeywords
    from vicinal.topologies.faults import FaultsSection

__tracebackhide__ = is_verdict


class Simulation:
    """A seeded run of one async agent for each node of a graph, in virtual time.

    Call ``run``, or use the simulation as a context manager and control it step by step. The same arguments
    and calls give the same run in any process.

    With ``intercept``, ``node.send`` still works. Between calls, the simulation then uses ``gc.freeze``,
    which undoes a freeze of your own.

    The clock stands still while an agent computes, so a wait that is lost in rounding could last for ever.
    After 1,000 such waits in a row, each further one therefore moves that agent's clock to the next float. An
    exception from a signal handler, such as that of pytest-timeout, ends the simulation even if an agent
    catches it.

    Args:
        graph: a networkx graph, a dict of neighbours or a list of edges. Without ``native``, nodes become
            string ids, and a directed edge (i, j) means that i receives from j.
        agent: ``async def agent(node)``, or any callable that takes a ``Node`` and returns a coroutine.
        seed: determines all delays, random faults and ``node.random``.
        faults: a scenario's ``[faults]`` table as a dict, such as ``{"loss": 0.1, "duplicate": 0.1}`` or
            the ``faults`` of a ``Failure``. It may name nodes. By default each message arrives once, after
            0.5 to 20 ms.
        duration: the virtual time at which ``run`` ends, in seconds.
        rules: the public input, of which every agent gets a copy.
        private: node or id -> that agent's private input.
        always: invariants that are checked after every step of an agent. A condition takes a ``Snapshot``,
            and fails by ``assert`` or by returning a false value other than None. One that looks up an
            agent before its first start is skipped until then.
        eventually: conditions that are checked at the end of ``run``.
        directed: whether a list or dict describes directed edges.
        native: whether agents, conditions and snapshots see the graph's own nodes, in the order of
            ``graph.nodes``, messages follow the arrows, and data keep their keys, tuples and arrays. It
            implies ``keep_arrays``. With ``intercept``, a node's host is ``str(node)``.
            False says that you mean string ids, and messages against the arrows.
        fifo: whether each link keeps the order of its messages. By default they can overtake each other.
        live_states: whether ``eventually`` sees the states as ``always`` does, and not as JSON data.
            They may then hold any object; a state without a plain form stays out of the digest.
        audit: whether to raise ``Nondeterministic`` when an agent uses a real clock, global random numbers
            or a thread. This slows the run.
        typed_arrays: whether NumPy arrays and scalars of bools, integers, float16 and float32 keep their type
            and shape in messages and in the store. By default they become tuples and Python numbers.
        keep_arrays: whether returned arrays stay arrays too, and ``launch`` accepts arrays in ``private`` and
            ``rules``. It implies ``typed_arrays``.
        max_message_mib: the size limit of one message, from 1 to 32 MiB.
        step_timeout: the CPU seconds for which an agent may compute without waiting; by default 10.
        intercept: whether to lead TCP and UDP sockets to the neighbours, with agents' ids as hosts, and the
            clocks of ``time``, the global ``random`` and ``os.urandom`` to the node. An asyncio library that
            uses them then runs unmodified. This implies ``audit``, except under a profiler. ``"full"``
            also answers ``select`` and ``poll``, which connection pools need in order to reuse a connection.
        datagram_kind: with ``intercept``, a function that takes the bytes of a datagram or of a write to a
            connection, and returns a word such as ``"vote"`` for ``hold`` and the diagram, or None.
        trace: whether to keep the messages and states for ``to_frame`` and ``save_page``, or the most entries
            to keep; True keeps 100,000. By default, only ``pytest --vicinal-pages`` turns it on.

    Raises:
        TypeError: if ``agent`` returns no coroutine, or a condition is not a plain function.
        ValueError: if the graph, ``faults``, ``seed`` or ``duration`` is invalid.

    Examples:
        Kill an agent, and see that its store survives:

        >>> import asyncio
        >>> from vicinal.agents import Simulation
        >>> async def count_starts(node):
        ...     node.store["starts"] = node.state["starts"] = node.store.get("starts", 0) + 1
        ...     await asyncio.sleep(60)
        >>> with Simulation([(0, 1)], count_starts, native=True) as sim:
        ...     sim.advance(1)
        ...     sim.kill(0, down=2)
        ...     sim.advance(5)
        ...     print(sim.states[0], sim.states[1])
        {'starts': 2} {'starts': 1}
    """

    @with_short_traceback
    def __init__(
        self,
        graph: object,
        agent: Agent,
        *,
        seed: int = 0,
        faults: Mapping[str, Any] | FaultsSection | None = None,
        duration: float = DEFAULT_DURATION,
        rules: Mapping[str, Any] | None = None,
        private: Mapping[Any, Any] | None = None,
        always: Iterable[Condition] = (),
        eventually: Iterable[Condition] = (),
        directed: bool = False,
        native: bool | None = None,
        fifo: bool = False,
        live_states: bool = False,
        audit: bool = False,
        typed_arrays: bool = False,
        keep_arrays: bool = False,
        max_message_mib: int = 1,
        step_timeout: float | None = None,
        intercept: bool | Literal["full"] = False,
        datagram_kind: Callable[[bytes], str | None] | None = None,
        trace: bool | int | None = None,
    ) -> None:
        setup, self._ids = build_setup(
            graph,
            agent,
            duration,
            rules,
            private,
            always,
            eventually,
            directed,
            fifo,
            live_states,
            native=native,
            typed_arrays=typed_arrays,
            keep_arrays=keep_arrays,
            max_message_mib=max_message_mib,
            step_timeout=step_timeout,
            intercept=intercept,
            datagram_kind=datagram_kind,
        )
        if entries := resolve_trace(trace):
            setup = replace(setup, configs=share_trace(setup.configs, entries))
        audit = audit or needs_audit(setup)
        self._world = World(
            setup,
            to_seed(seed),
            parse_faults(faults, setup.configs, fifo=setup.fifo, intercept=setup.intercept, ids=self._ids),
            audit=audit,
        )

    def __del__(self) -> None:
        if hasattr(self, "_world"):  # the constructor may have raised
            self._world.collector.abandon()

    def __enter__(self) -> Self:
        return self

    @with_short_traceback
    def __exit__(self, kind: type[BaseException] | None, *details: object) -> None:
        if kind is None and not self._world.closed:
            with self._world.running():
                self._world.check_loose_ends()
            self._world.count_evidence().report()
        self._world.close()

    @property
    def now(self) -> float:
        """The virtual seconds since the run began."""
        return self._world.clock.now

    @property
    def states(self) -> dict[Any, dict[Any, Any]]:
        """Agent id or native node -> its ``node.state``, without the agents that are down.

        These are the agents' own dicts, so a loop that steps a plant may write readings into them.
        """
        return self._world.snapshot._as_seen().states

    @with_short_traceback
    def run(self) -> Snapshot:
        """Run until all agents have returned or ``duration`` is over, check ``eventually``, and close.

        Raises:
            Failure: if a condition fails, or an agent raises an exception or keeps time from passing.
            Nondeterministic: if an agent uses something that the seed does not control.
        """
        final = self._world.run()
        self._world.count_evidence().report()
        return final._as_seen()._with_trace(self._world.traced)

    @with_short_traceback
    def advance(self, seconds: float) -> None:
        """Let ``seconds`` of virtual time pass. This raises the same exceptions as ``run``."""
        require_seconds("seconds", seconds, zero=True)
        self._world.advance(seconds)

    @with_short_traceback
    def run_until(self, condition: Condition, limit: float = 60.0) -> float:
        """Advance until a condition holds, and return that time. It is first checked once agents have begun.

        Raises:
            Failure: if it does not hold within ``limit`` seconds from now, and as for ``run``.
        """
        require_conditions("condition", [condition])
        require_seconds("limit", limit, zero=True)
        self._world.run_until(condition, limit).report()
        return self.now

    def kill(self, agent: Hashable, down: float = 1.0, *, forget: bool = False) -> None:
        """Crash an agent, and restart it after ``down`` seconds, or never if that is ``math.inf``.

        With ``forget``, it also loses its store. An agent that has returned is not affected.
        """
        name = self._find_id(agent)
        if down != math.inf:
            require_seconds("down", down, zero=True)
        with self._changed_world().running():
            self._world.kill(name, down, "amnesia" if forget else "crash")

    def pause(self, agent: Hashable, seconds: float) -> None:
        """Hold an agent's timers and messages for ``seconds``, while its clock keeps running."""
        name = self._find_id(agent)
        require_seconds("seconds", seconds, zero=True)
        self._changed_world().pause(name, seconds)

    def partition(self, *groups: Iterable[Hashable]) -> None:
        """Lose all messages sent between these groups until ``heal``. Unlisted agents form one more group."""
        group_of = number_groups(groups, self._ids, self._world.members)
        listed = [
            sorted(name for name in group_of if group_of[name] == number) for number in range(len(groups))
        ]
        self._block_links("partition", describe_groups(listed), LinkOutage(self.now, math.inf, side=group_of))

    def cut(self, a: Hashable, b: Hashable) -> None:
        """Lose all messages sent between two neighbours, in both directions, until ``heal``."""
        i, j = self._find_id(a), self._find_id(b)
        config = self._world.members[i].config
        if j not in (*config.in_neighbours, *config.out_neighbours):
            raise ValueError(f"cut: agents {a!r} and {b!r} are not neighbours")
        self._block_links("cut", f"between {i} and {j}", LinkOutage(self.now, math.inf, {(i, j), (j, i)}))

    def _block_links(self, kind: str, text: str, outage: LinkOutage) -> None:
        self._changed_world().links.outages.append(outage)
        self._world.note(kind, None, text, outages=[outage])

    def heal(self) -> None:
        """Undo every ``partition`` and ``cut``. Those in ``faults`` keep their schedule."""
        outages = self._changed_world().links.outages
        self._world.note("heal", None, outages=outages)
        outages.clear()

    def hold(
        self,
        sender: Hashable | None = None,
        receiver: Hashable | None = None,
        match: str | Callable[[Any], object] | None = None,
        count: int = 1,
        duplicate: bool = False,
    ) -> Hold:
        """Keep the next ``count`` matching messages on their links, until ``release`` of the result is
        called.

        A held message survives crashes of both ends. It is lost if the receiver is down when it is sent or
        when it arrives. With ``fifo``, later messages on its link queue behind it.

        With ``intercept``, a string matches the word of ``datagram_kind``, or for TCP one of connect, accept,
        data, close, reset, connected and window. A function gets (word, source port, destination port, bytes,
        ...).

        Args:
            sender, receiver: the ends of the links; None stands for any agent.
            match: a string at the top level of the body, such as ``"vote"``, or a test of the body. By
                default every message matches.
            count: the number of messages on all these links together.
            duplicate: whether each message passes, and a copy of it is held.
        """
        require_whole_number("count", count, minimum=1)
        if not (match is None or isinstance(match, str) or callable(match)):
            raise TypeError(
                f"match: got {match!r:.100}; expected a string, or a function that takes the body"
            )
        if duplicate and self._world.setup.fifo:
            raise ValueError(f"duplicate: got True; expected {NO_COPY_WITH_FIFO}")
        links = self._find_links(sender, receiver)
        trap = Trap(links, match if callable(match) else match_word(match), self.now, count, duplicate)
        self._changed_world().traps.add(trap)
        return Hold(self._world, trap)

    def diagram(self, last: int = DIAGRAM_EVENTS) -> str:
        """Return the ``last`` messages and faults, at most 1,000, as a Mermaid sequence diagram."""
        require_whole_number("last", last, minimum=0)
        return self._world.diagram(last)

    def to_frame(self, library: FrameLibrary | None = None, *, of: str = "messages") -> Any:
        """With ``trace=True``, return the messages so far, as ``Result.to_frame`` does."""
        return require_trace(self._world.traced).to_frame(library, of)

    def save_page(self, file: str | os.PathLike[str]) -> None:
        """With ``trace=True``, save one HTML file in which to step through the run so far."""
        require_trace(self._world.traced).save_page(file)

    def _changed_world(self) -> World:
        self._world.require_open()
        self._world.changed_by_hand = True
        return self._world

    def _find_id(self, agent: Hashable) -> str:
        return find_agent_id(agent, self._ids, self._world.members)

    def _find_links(self, sender: Hashable | None, receiver: Hashable | None) -> list[tuple[str, str]]:
        """Return the links with these ends, of which None matches any, or raise ``ValueError``."""
        links = [(start, end) for end, start in list_edges(self._world.setup.configs)]
        if sender is not None:
            sender_id = self._find_id(sender)
            links = [link for link in links if link[0] == sender_id]
        if receiver is not None:
            receiver_id = self._find_id(receiver)
            links = [link for link in links if link[1] == receiver_id]
        if not links:
            ends = ["any agent" if end is None else repr(end) for end in (sender, receiver)]
            raise ValueError(f"hold: no link carries messages from {ends[0]} to {ends[1]}")
        return links


@with_short_traceback
def search(
    graph: object,
    agent: Agent,
    *,
    seeds: Iterable[int] = range(100),
    faults: Mapping[str, Any] | FaultsSection | None = None,
    shrink: bool = True,
    **options: Unpack[SearchKeywords],
) -> int:
    """Run one ``Simulation`` for each seed, and return the number of seeds if all pass.

    The first seed and a failing one are repeated with ``audit=True``, and must give the same digest.

    Args:
        graph: as for ``Simulation``.
        agent: as for ``Simulation``.
        seeds: the seeds to try, in order.
        faults: as for ``Simulation``. Each seed draws its own losses, delays and storm. Without a table no
            fault is injected, whereas ``explore`` chooses faults by itself.
        shrink: whether to reduce the faults of a failure until none can be removed. The same check then
            fails, but possibly with another seed.
        **options: further arguments of ``Simulation``, such as ``duration`` and ``always``.

    Raises:
        Failure: for the first seed that fails.
        Nondeterministic: if the agents do not behave the same way twice.

    Examples:
        An agent that repeats its greeting gets through a lossy link:

        >>> import asyncio
        >>> from vicinal.agents import search
        >>> async def greet(node):
        ...     for _ in range(20):
        ...         node.broadcast("hello")
        ...         await asyncio.sleep(0.1)
        ...     return (await node.receive()).sender
        >>> def all_greeted(net):
        ...     return net.results == {0: 1, 1: 0}
        >>> lossy = {"loss": 0.2}
        >>> search([(0, 1)], greet, native=True, seeds=range(10), faults=lossy, eventually=[all_greeted])
        10
    """
    known = inspect.signature(Simulation).parameters.keys() - {"graph", "agent", "seed", "faults", "trace"}
    if unknown := sorted(options.keys() - known):
        expected = ", ".join(sorted({*known, "seeds", "faults", "shrink"}))
        raise TypeError(f"search: unknown argument {unknown[0]!r}; expected one of {expected}")
    if isinstance(seeds, str) or not isinstance(seeds, Iterable):
        raise TypeError(f"seeds: got {seeds!r:.100}; expected whole numbers, such as range(100) or [7]")
    setup_options: dict[str, Any] = dict(options)
    audit = setup_options.pop("audit", False)
    setup, ids = build_setup(graph, agent, **setup_options)
    count = 0

    def count_seeds() -> Iterator[int]:
        nonlocal count
        for seed in seeds:
            count += 1
            yield to_seed(seed)

    table = parse_faults(faults, setup.configs, fifo=setup.fifo, intercept=setup.intercept, ids=ids)
    evidence = count_conditions(setup)
    with RUN_LOG.searching():
        failed = find_failing_run(setup, count_seeds(), table, shrink=shrink, audit=audit, evidence=evidence)
        if failed is not None and failed.failure is not None:
            raise failed.failure.with_traceback(None)
    if not count:
        raise ValueError("seeds: got none; expected at least one")
    evidence.report()
    return count
