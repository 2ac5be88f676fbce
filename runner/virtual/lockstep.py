"""Run and record a scenario in lockstep: one process, no network, all agents stepped in turn.

This uses the reference loop in ``vicinal.node.protocol.lockstep``, so allocations, prices, taxes, rounds and
message counts are identical to those of a networked run. There are no delays, retransmissions, faults or byte
counts. Lockstep is about ten times faster than the virtual network and suits many thousands of agents.
"""

from __future__ import annotations

import time
from collections import Counter
from typing import TYPE_CHECKING, Any

from vicinal.interface.registry import block_of, protocol_of
from vicinal.node.driver.telemetry import Telemetry
from vicinal.node.process.account import counts_of
from vicinal.node.protocol import AgentConfig, lockstep
from vicinal.node.protocol._user_code import locate
from vicinal.node.protocol.errors import AgentError
from vicinal.node.protocol.plain import plain
from vicinal.runner.errors import Interrupted, RunFailed
from vicinal.runner.record.batch import decode_batch
from vicinal.runner.record.parquet import ChunkWriter

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path

    from vicinal.node.protocol import Say
    from vicinal.node.protocol.block import BlockMessages
    from vicinal.runner.virtual.world import ProtocolOf

# Progress is reported every REPORT_EVERY seconds. To keep a slow display from delaying the run, the interval
# is at least REPORT_SHARE times the duration of the last update.
REPORT_EVERY, REPORT_SHARE = 0.5, 20.0
# Rounds between two writes of telemetry to disk.
FLUSH_EVERY = 256


def in_turn(
    parts: Mapping[str, AgentConfig],
    protocol: ProtocolOf,
    observe: Callable[[int, Mapping[str, Say]], None],
    passed: type[Exception],
) -> lockstep.LockstepResult:
    """Run a protocol by stepping all agents in turn without a network. Convert its errors to RunFailed.

    Args:
        parts: agent -> its configuration.
        protocol: the protocol that every agent runs.
        observe: called with each round number and the messages of that round.
        passed: an exception type to propagate unchanged.
    Raises:
        RunFailed: naming the agent that failed.
    """
    return _play(parts, protocol, lambda round_, spoken: observe(round_, spoken.says), passed)


def _play(
    parts: Mapping[str, AgentConfig],
    protocol: ProtocolOf,
    observe: Callable[[int, BlockMessages], None],
    passed: type[Exception],
) -> lockstep.LockstepResult:
    try:
        return lockstep.play(block_of(parts, protocol), observe)
    except passed:
        raise
    except AgentError as error:
        raise RunFailed(str(error)) from error
    except Exception as error:
        # Protocols are user code and may raise anything. Report the error with its agent and round.
        where = "; ".join(getattr(error, "__notes__", []))
        raise RunFailed(f"{where}: {type(error).__name__}: {error}{locate(error)}") from error


def run_stepped(
    parts: Mapping[str, AgentConfig],
    directory: Path | None = None,
    watch: Callable[[str, dict[str, Any]], None] | None = None,
    *,
    protocol: ProtocolOf = protocol_of,
    stopped: Callable[[], bool] = lambda: False,
) -> tuple[dict[str, dict[str, Any]], float]:
    """Run the agents of a scenario in lockstep.

    Args:
        parts: agent -> its configuration.
        directory: where to write the record; None disables recording.
        watch: called periodically with (agent, progress).
        protocol: the protocol that every agent runs.
        stopped: polled in every round; True interrupts the run.
    Returns:
        Each agent's final report, and the elapsed seconds.
    Raises:
        RunFailed: naming the agent that failed.
        Interrupted: if ``stopped()`` returned True.
    """
    began = time.monotonic()
    scribe = _LockstepRecorder(parts, directory)
    report_at, first = began, next(iter(parts))
    # The progress display shows the latest measurements of the first agent. Keep them between rounds, because
    # an agent records constant values only once.
    facts: dict[str, float] = {}
    # For each agent, count the rounds in which it sent direct messages, as opposed to broadcasts.
    private: Counter[str] = Counter()

    def observe(round_: int, spoken: BlockMessages) -> None:
        nonlocal report_at
        says = spoken.says
        if stopped():
            raise Interrupted("stopped")
        scribe.take(round_, says)
        private.update(spoken.private)
        facts.update(says[first].record or {})
        now = time.monotonic()
        if watch is not None and now >= report_at:
            for name, say in says.items():
                known = facts if name == first else say.record
                watch(name, {"state": "playing", "round": round_, "kind": say.kind, "record": known})
            after = time.monotonic()
            report_at = after + max(REPORT_EVERY, REPORT_SHARE * (after - now))

    try:
        ended = _play(parts, protocol, observe, Interrupted)
    finally:
        scribe.close()
    seconds = time.monotonic() - began
    return {name: _account(part, ended, private[name]) for name, part in parts.items()}, seconds


class _LockstepRecorder:
    """A recorder that writes the agents' measurements in a lockstep run. It uses
    ``vicinal.node.driver.telemetry``, so it records the same rounds as a networked run.
    """

    def __init__(self, parts: Mapping[str, AgentConfig], directory: Path | None) -> None:
        self._telemetry: dict[str, Telemetry] = {}
        if directory is not None:
            self._writer = ChunkWriter(directory, next(iter(parts.values())).run)
            self._telemetry = {
                name: Telemetry(part.run, name, 0, part.record_every)
                for name, part in parts.items()
                if part.record_every
            }

    def take(self, round_: int, says: Mapping[str, Say]) -> None:
        """Record the previous round's measurements, which are attached to this round's messages."""
        for name, telemetry in self._telemetry.items():
            if (record := says[name].record) is not None:
                telemetry.add(max(round_ - 1, 0), record)
        if round_ % FLUSH_EVERY == FLUSH_EVERY - 1:
            self._write(last=False)

    def close(self) -> None:
        """Write the telemetry that is still buffered. This is called even if the run failed."""
        if self._telemetry:
            self._write(last=True)
            self._writer.flush()

    def _write(self, *, last: bool) -> None:
        for name, telemetry in self._telemetry.items():
            for payload in telemetry.take(0.0, last=last):
                self._writer.append(decode_batch(payload, name))
            telemetry.discard()


def _account(part: AgentConfig, ended: lockstep.LockstepResult, private: int) -> dict[str, Any]:
    """Return an agent's final report in the format of ``vicinal.node.process.account.describe``."""
    return {
        "agent": part.agent,
        "result": plain(ended.results[part.agent]),
        "stranded": None,
        "neighbours": tuple(sorted({*part.hears, *part.heard_by})),
        "absent": {},
        "rounds": ended.rounds,
        **counts_of(part, ended.rounds, private),
        "sent_bytes": 0,
        "received_bytes": 0,
        "resent": 0,
        "restarts": 0,
        "rejected": {},
        "restarted_by": {},
        "first_round_at": None,
        "incarnation": 0,
        "epoch": 0,
        "replayed": 0,
        "not_durable": None,
    }
