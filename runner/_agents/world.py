"""One seeded run of async agents in virtual time: it delivers messages, injects faults, checks conditions."""

from __future__ import annotations

import contextlib
import functools
import json
import math
import random
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NoReturn, assert_never

from vicinal.broker import codec
from vicinal.node._async.agent_function import (
    describe_exception,
    first_exception,
    function_name,
    to_json_data,
)
from vicinal.node._async.conditions import Snapshot, find_violation, is_misled_by_json
from vicinal.node._async.history import History
from vicinal.node._async.linearizability import CAUSE_TIME, Undecided
from vicinal.node._async.port import describe_flood
from vicinal.runner._agents.audit import run_audited
from vicinal.runner._agents.clock import VirtualClock
from vicinal.runner._agents.diagram import draw_diagram
from vicinal.runner._agents.errors import Failure, Nondeterministic, is_verdict
from vicinal.runner._agents.incarnation import Incarnation
from vicinal.runner._agents.links import Links
from vicinal.runner._agents.loop import OutsideSimulation, Spinning, virtual_loops
from vicinal.runner._agents.member import Member
from vicinal.runner._agents.setup import list_edges, log_notice
from vicinal.runner._agents.trace import DELIVERED, KEPT_EVENTS, LOST, Trace, TraceEvent, shorten
from vicinal.runner._agents.watchdog import watch_for_endless_steps
from vicinal.runner._garbage import collect_garbage_rarely
from vicinal.topologies.faults import schedule

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from vicinal.node._async.conditions import Condition
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.runner._agents.setup import Setup
    from vicinal.topologies.faults import AnyEvent, FaultsSection

__tracebackhide__ = is_verdict

START_SPREAD = 0.01  # agents start at random times within this many seconds
DIAGRAM_EVENTS = 40


class World:
    """A run of ``setup``. Arguments are trusted; ``Simulation`` validates those of users.

    Args:
        audit: whether to look for calls that the seed does not control.
        on_note: called with the time, kind, agent and text of every traced event that is not a message.
    Attributes:
        members: agent id -> its counters, measurements and store.
        snapshot: what conditions see. It remains readable after a failure.
        events: the scheduled faults, including those of the storm.
        first_losses: the time, sender and receiver of the first messages that links lost.
        changed_by_hand: set by callers that inject faults beyond the table, which a replay would lack.
        failure: the ``Failure`` that ended the run, if any.
    """

    def __init__(
        self,
        setup: Setup,
        seed: int,
        faults: FaultsSection,
        *,
        audit: bool = False,
        on_note: Callable[[float, str, AgentId | None, str], None] | None = None,
    ) -> None:
        self.setup, self.seed, self.faults = setup, seed, faults
        self.clock, self.trace, self.snapshot = VirtualClock(), Trace(), Snapshot()
        self.history = History(self.clock.time)
        self.snapshot.history = self.history.operations
        self.events = schedule(faults, list(setup.configs), list_edges(setup.configs), seed)
        self.links = Links(seed, faults, self.events)
        # Messages carry the run's id, which must not affect the digest.
        self.members = {i: Member(replace(config, run="sim", seal="")) for i, config in setup.configs.items()}
        self.first_losses: list[tuple[float, AgentId, AgentId]] = []
        self.changed_by_hand = self.closed = False
        self.failure: Failure | None = None
        self._audit, self._on_note = audit, on_note
        self._delivered, self._unfinished = 0, set(self.members)
        self._floods: set[tuple[AgentId, AgentId]] = set()
        self._last_arrivals: dict[tuple[AgentId, AgentId], float] = {}
        for name in self.members if faults.drift else ():
            rate = 1 + faults.drift * random.Random(f"drift {seed} {name}").choice((-1, 1))
            self.snapshot.clock_rates[name] = rate
            self.note("drift", name, f"rate {rate:g}")
        for event in self.events:
            self.clock.call_at(event.at, self._inject, event)
            if event.kind == "join":
                for name in event.agents:
                    self.members[name].down_until = event.at
        starts = random.Random(f"start {seed}")
        for member in self.members.values():
            delay = starts.uniform(0.0, START_SPREAD)
            if member.down_until:
                self.clock.call_at(member.down_until, self._start, member, 0.0)
            else:
                self._start(member, delay)

    # Running

    def run(self) -> Snapshot:
        """Run until all agents have returned or the duration is over, check ``eventually``, and close."""
        with self.running():
            self.clock.run(self.setup.duration, lambda: not self._unfinished)
            self.check_background_tasks()
            final = self._final_snapshot()
            live = replace(final, states={name: self.snapshot.states[name] for name in final.states})
            self.snapshot = live if self.setup.live_states else final
            if not self.setup.live_states:
                self._compare_verdicts(final, live)
            self._check(self.setup.eventually)
        self.close()
        return final

    def advance(self, seconds: float) -> None:
        """Let ``seconds`` pass, including the events at their very end."""
        end = self.clock.now + seconds
        with self.running():
            self.clock.run(math.nextafter(end, math.inf), lambda: False)
            self.clock.now = self.snapshot.now = end

    def run_until(self, condition: Condition, limit: float) -> None:
        """Run until a condition holds, and fail if it does not within ``limit`` seconds."""

        def holds() -> bool:
            self.snapshot.now = self.clock.now
            return find_violation(condition, self.snapshot, explain=False) is None

        end = self.clock.now + limit
        with self.running():
            # Before the agents have started there are no states, and "all states agree" would hold at once.
            self.clock.run(min(START_SPREAD, end), lambda: False)
            if not self.clock.run(end, holds):
                self.check_background_tasks()
                self.changed_by_hand = True
                self._check([condition])

    def call_every(self, seconds: float, action: Callable[[int], None]) -> None:
        """Call ``action(k)`` at each time ``k * seconds``, for k >= 1. This does not change the run."""

        def tick(number: int) -> None:
            action(number)
            self.clock.call_at((number + 1) * seconds, tick, number + 1)

        self.clock.call_at(seconds, tick, 1)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Return the context in which agents can run or be killed. Any exception in it ends the run."""
        self.require_open()
        try:
            with virtual_loops(), watch_for_endless_steps(), collect_garbage_rarely():
                yield
        except BaseException:
            self.close()
            raise

    def require_open(self) -> None:
        """Raise ``RuntimeError`` if the run has ended."""
        if self.closed:
            raise RuntimeError("this simulation has ended; create a new one")

    def close(self) -> None:
        """End all agents without further checks."""
        if not self.closed:
            self.closed = True
            with virtual_loops(), watch_for_endless_steps():
                for member in self.members.values():
                    self._stop(member)
            self.clock.clear()

    # Agents

    def _start(self, member: Member, delay: float) -> None:
        if member.incarnation is not None or self.clock.now < member.down_until:
            return  # another crash has prolonged the downtime
        if member.starts:
            self.note("restart", member.id)
        member.incarnation = Incarnation(self, member.config, member.starts, member.stored)
        member.starts += 1
        self.clock.call_at(self.clock.now + delay, self._call_agent, member.incarnation)

    def _call_agent(self, incarnation: Incarnation) -> None:
        if not incarnation.port.closed:
            incarnation.task = incarnation.loop.create_task(self.setup.agent(incarnation.node))
            self.run_agent(incarnation)

    def run_agent(self, incarnation: Incarnation) -> None:
        """Run the callbacks that are ready in an agent's loop, unless it is paused or has not started."""
        task, loop = incarnation.task, incarnation.loop
        if task is None or incarnation.port.closed or self.clock.now < incarnation.paused_until:
            return
        after_each = functools.partial(self._after_step, incarnation) if self.setup.always else None
        if self._audit:
            run_audited(loop, after_each)
        else:
            loop.run_ready(after_each)
        self.snapshot.states[incarnation.id] = incarnation.node.state
        if loop.error is not None:
            self._fail_with_exception(incarnation.id, loop.error)
        if task.done():
            try:
                result = to_json_data(task.result(), "the return value")
            except BaseException as error:
                self._fail_with_exception(incarnation.id, error)
            self._finish(self.members[incarnation.id], result)

    def _after_step(self, incarnation: Incarnation) -> None:
        # After the last step, `run_agent` reports the exception, or checks the conditions with the result.
        if incarnation.task is not None and not incarnation.task.done():
            self.snapshot.states[incarnation.id] = incarnation.node.state
            self._check(self.setup.always)

    def _finish(self, member: Member, result: object) -> None:
        self.snapshot.results[member.id] = result
        self._unfinished.discard(member.id)
        self.note("return", member.id)
        self.trace.add_to_digest(json.dumps(result, sort_keys=True))
        self.check_background_tasks([member])
        self._stop(member)
        self._check(self.setup.always)

    def _stop(self, member: Member) -> None:
        # Keep the state from before the agent's `finally` blocks run.
        if isinstance(state := self.snapshot.states.get(member.id), dict):
            self.snapshot.states[member.id] = dict(state)
        member.stop()

    # Messages

    def transmit(self, sender: AgentId, receiver: AgentId, payload: bytes) -> None:
        """Put a message on a link. It is lost if its receiver is down now or when it arrives."""
        now, member = self.clock.now, self.members[receiver]
        delays = self.links.sample_delays(sender, receiver, now)
        if delays and member.incarnation is not None:
            for delay in delays:
                arrival = now + delay
                if self.setup.fifo:
                    link = (sender, receiver)
                    arrival = self._last_arrivals[link] = max(arrival, self._last_arrivals.get(link, 0.0))
                self.clock.call_at(arrival, self._deliver, sender, member, payload, now)
            return
        self.trace.add(now, LOST, receiver, sender, payload)
        if not delays and len(self.first_losses) < KEPT_EVENTS:
            self.first_losses.append((now, sender, receiver))

    def _deliver(self, sender: AgentId, member: Member, payload: bytes, sent: float) -> None:
        incarnation = member.incarnation
        kind = LOST if incarnation is None else DELIVERED
        self.trace.add(self.clock.now, kind, member.id, sender, payload, sent)
        if incarnation is not None:
            self._delivered += 1
            incarnation.port.deliver(codec.decode(payload))
            if incarnation.loop.ready:
                self.run_agent(incarnation)

    def report_flood(self, sender: AgentId, receiver: AgentId) -> None:
        """Trace that an inbox has overflowed, and warn once for each link."""
        self.note("flood", receiver, f"from {sender}")
        if (sender, receiver) not in self._floods:
            self._floods.add((sender, receiver))
            self.setup.warn(describe_flood(sender, receiver))

    # Faults

    def kill(self, name: AgentId, down: float, kind: str) -> None:
        """Stop an agent for ``down`` seconds. The ``kind`` is ``crash``, ``amnesia`` or ``leave``."""
        member = self.members[name]
        if name not in self._unfinished:
            return
        self.check_background_tasks([member])
        self.note(kind, name, f"for {down:g} s" if down < math.inf else "for ever")
        self.snapshot.states.pop(name, None)
        member.stop()
        if kind == "amnesia":
            member.stored = {}
        member.down_until = max(member.down_until, self.clock.now + down)
        if down < math.inf:
            self.clock.call_at(member.down_until, self._start, member, 0.0)
        else:
            self._unfinished.discard(name)

    def pause(self, name: AgentId, seconds: float) -> None:
        """Hold an agent's timers and messages."""
        if (incarnation := self.members[name].incarnation) is not None:
            self.note("pause", name, f"for {seconds:g} s")
            incarnation.paused_until = max(incarnation.paused_until, self.clock.now + seconds)
            self.clock.call_at(incarnation.paused_until, self._resume, incarnation)

    def _resume(self, incarnation: Incarnation) -> None:
        if incarnation.loop.ready:
            self.run_agent(incarnation)

    def _inject(self, event: AnyEvent) -> None:
        # Cuts and partitions need only a note, because `Links` knows their times.
        if event.kind == "cut":
            links = ", ".join(f"{i} to {j}" for i, j in event.links)
            self.note("cut", None, f"{links} for {event.lasts:g} s")
        elif event.kind == "partition":
            self.note("partition", None, f"{describe_groups(event.groups)} for {event.lasts:g} s")
        elif event.kind == "broker-kill":
            self.note("broker-kill", None, f"for {event.down:g} s")
            self.links.broker_down_until = max(self.links.broker_down_until, event.at + event.down)
        else:
            for name in event.agents:
                if event.kind == "join":
                    self.note("join", name)
                elif event.kind == "pause":
                    self.pause(name, event.lasts)
                elif event.kind == "leave":
                    self.kill(name, math.inf, "leave")
                elif event.kind == "crash":
                    self.kill(name, event.downtime, "crash")
                elif event.kind == "amnesia":
                    self.kill(name, event.down, "amnesia")
                else:
                    assert_never(event)

    def note(self, kind: str, agent: AgentId | None, text: str = "") -> None:
        """Trace an event that is not a message."""
        self.trace.add(self.clock.now, kind, agent, None, text)
        if self._on_note is not None:
            self._on_note(self.clock.now, kind, agent, text)

    # Verdicts

    def diagram(self, last: int = DIAGRAM_EVENTS) -> str:
        """Return the latest events as a Mermaid sequence diagram."""
        return draw_diagram(self.trace.last_events(last), list(self.members))

    def summarise(self) -> list[TraceEvent]:
        """Return the events that explain a failure: the rates, the faults and the last messages."""
        rates = self.faults.model_dump(
            mode="json", exclude_defaults=True, exclude={"seed", "event", "storm", "drift"}
        )
        text = ", ".join(f"{key} {value}" for key, value in rates.items())
        heading = (
            [TraceEvent(0.0, "rates", None, None, shorten(text, 200))] if rates.keys() - {"until"} else []
        )
        return heading + self.trace.summarise(DIAGRAM_EVENTS, self.snapshot.memory.get(CAUSE_TIME, math.inf))

    def check_background_tasks(self, members: Iterable[Member] | None = None) -> None:
        """Fail if a task has raised an exception that its agent has not retrieved."""
        for member in self.members.values() if members is None else members:
            if found := member.find_unretrieved_exception():
                self.snapshot.memory[CAUSE_TIME] = found[0]
                self._fail_with_exception(member.id, found[1], f" in a background task at {found[0]:.3f} s")
            if (found := member.find_held_exception()) and "TaskGroup" not in self.setup.noticed:
                self.setup.noticed.add("TaskGroup")
                log_notice(
                    f"a task of agent {member.id} raised {describe_exception(found[1])} at {found[0]:.3f} s "
                    f"with seed {self.seed}, but its TaskGroup still waits for a task that it has cancelled"
                )

    def _final_snapshot(self) -> Snapshot:
        states, dropped = {}, dict[str, int]()
        for name, member in self.members.items():
            if name in self.snapshot.states:
                try:
                    states[name] = to_json_data(self.snapshot.states[name], "node.state")
                except ValueError as error:
                    self._fail("ValueError", f"agent {name}: {error}")
            for reason, count in member.count_dropped().items():
                dropped[reason] = dropped.get(reason, 0) + count
        self.trace.add_to_digest(json.dumps(states, sort_keys=True))
        results = dict(sorted(self.snapshot.results.items()))
        totals: dict[str, Any] = {
            "delivered": self._delivered,
            "dropped": dropped,
            "digest": self.trace.digest(),
        }
        return replace(self.snapshot, now=self.clock.now, states=states, results=results, **totals)

    def _compare_verdicts(self, final: Snapshot, live: Snapshot) -> None:
        for condition in self.setup.eventually:
            name = function_name(condition)
            if name not in self.setup.noticed and is_misled_by_json(condition, final, live):
                self.setup.noticed.add(name)
                log_notice(
                    f"{name} sees the final states as JSON data, and would give another verdict on the live "
                    "ones; set live_states, or use explore"
                )

    def _check(self, conditions: Iterable[Condition]) -> None:
        self.snapshot.now = self.clock.now
        for condition in conditions:
            try:
                reason = find_violation(condition, self.snapshot)
            except Undecided as error:
                self._fail("undecided", str(error))
            except Exception as error:
                name = function_name(condition)
                error.add_note(
                    f"The condition {name} raised this at {self.clock.now:.3f} s.\n{self._replay()}"
                )
                raise
            if reason is not None:
                # The agent might still retrieve such an exception, but it is the likely cause.
                for member in self.members.values():
                    if found := member.find_unretrieved_exception() or member.find_held_exception():
                        self.snapshot.memory.setdefault(CAUSE_TIME, found[0])
                        reason += (
                            f"\nBefore, a task of agent {member.id} raised {describe_exception(found[1])}"
                        )
                self._fail(function_name(condition), reason)

    def _fail_with_exception(self, name: AgentId, error: BaseException, where: str = "") -> NoReturn:
        error = first_exception(error)
        if isinstance(error, KeyboardInterrupt):
            raise error
        if isinstance(error, OutsideSimulation):
            raise Nondeterministic(
                f"agent {name} uses {error}; a simulated agent takes time from node.time() and "
                "asyncio.sleep, random numbers from node.random, and input from its node"
            ) from None
        if isinstance(error, Spinning):
            self._fail("spin", f"agent {name} {error} without letting time pass", error)
        self._fail(type(error).__name__, f"agent {name}{where} raised {describe_exception(error)}", error)

    def _fail(self, check: str, reason: str, cause: BaseException | None = None) -> NoReturn:
        now, diagram = self.clock.now, draw_diagram(self.summarise(), list(self.members))
        self.failure = Failure(
            f"{check} at {now:.3f} s: {reason}\n\n{self._replay()}\n\n{diagram}",
            check=check,
            reason=reason,
            time=now,
            seed=self.seed,
            faults=self.faults.model_dump(mode="json", exclude_defaults=True),
            digest=self.trace.digest(),
            diagram=diagram,
        )
        raise self.failure from cause

    def _replay(self) -> str:
        faults = self.faults.model_dump(mode="json", exclude_defaults=True)
        line = self.setup.describe_replay(self.seed, faults)
        if self.changed_by_hand:
            return f"To reproduce, repeat the same calls on: {line.removesuffix('.run()')}"
        return f"To reproduce: {line}"


def describe_groups(groups: Iterable[Iterable[AgentId]]) -> str:
    """Return the groups of a partition as text for the trace."""
    return " | ".join(", ".join(group) for group in groups)
