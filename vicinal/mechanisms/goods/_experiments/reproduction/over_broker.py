"""Reproduction of one curve over an MQTT broker, with one process per agent.

Each agent records its messages as well as its outcome, so no observer needs access to the agents' topics. The
recorder collects the rows over the same broker, and the distances are computed from the record.
"""

from collections.abc import Callable, Generator
from typing import TYPE_CHECKING, Any, cast

import numpy as np

from vicinal._caller.threads.blocking import run_blocking
from vicinal._results.record.measurements import parquet as record
from vicinal.errors import RunFailed
from vicinal.interface.registry import protocol_of
from vicinal.mechanisms.goods._experiments.reproduction.cases import GoodsCase
from vicinal.mechanisms.goods._experiments.reproduction.curve import ConvergenceCurve
from vicinal.mechanisms.goods._experiments.reproduction.lockstep_run import ReferenceEquilibrium
from vicinal.runner._launch.broker_run import LaunchSettings, run_processes

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.mechanisms.game.outcome import AllocationResult
    from vicinal.node.protocol import AgentConfig, Heard, Say
    from vicinal.topologies import LoadedScenario

# The experiment that is repeated over an MQTT broker. It needs 31 processes and about 230 rounds.
BROKER_CASE = GoodsCase("public-goods", "tree", "exponential", 0)
PROTOCOL = "vicinal.mechanisms.goods._experiments.reproduction.over_broker:traced"
_SAID = "said"


def traced(config: AgentConfig, resume: Any = None) -> Generator[Say, Heard, AllocationResult]:
    """Run the agent's usual protocol, and also record each message that it sends while playing the game.

    Row k of a message is recorded as ``said.k``. The record's column limit allows one good and at most 59
    agents.
    """
    protocol = protocol_of(config, resume)
    say: Say = next(protocol)
    previous: Say | None = None
    while True:
        # Record the previous message, not the current one. The measurements sent with a message describe the
        # round before it.
        if say.record is not None and previous is not None and previous.kind.startswith("play"):
            rows = previous.body[0][:, 0].tolist()
            say.record = {**say.record, **{f"{_SAID}.{k}": value for k, value in enumerate(rows)}}
        previous = say
        heard = yield say
        try:
            say = protocol.send(heard)
        except StopIteration as stop:
            return cast("AllocationResult", stop.value)


def repeat_over_broker(
    lockstep: ConvergenceCurve,
    directory: Path,
    *,
    hosts: int | None = None,
    warn: Callable[[str], None] = lambda text: None,
) -> ConvergenceCurve:
    """Repeat an in-process (lockstep) run over the embedded broker, for the same number of rounds.

    Args:
        lockstep: the run to repeat.
        directory: an existing directory for the record.
        hosts: the number of agent processes, or None for one per agent.
        warn: called with each warning for the user.

    Raises:
        RunFailed, UserError: as for any run.
        RecordError: if the record is incomplete.
    """
    # Allow two extra rounds: one to deliver the last round's measurements, and one for the agents to stop.
    loaded = lockstep.case.scenario(f"stopping.max_rounds={lockstep.played + 2}", "record.every=1")
    run = f"reproduce-{lockstep.case.name}"
    settings = LaunchSettings(hosts, None, directory, lambda agent, info: None, warn, protocol=PROTOCOL)
    run_blocking(run_processes(loaded, loaded.parts(run), run, settings))
    record.merge_chunks(directory)
    return curve_from_recorded_messages(record.read_record(directory), lockstep.case, loaded)


def curve_from_recorded_messages(
    recorded: record.Record, case: GoodsCase, loaded: LoadedScenario
) -> ConvergenceCurve:
    """Compute each round's distances from the equilibrium, using the messages that ``traced`` recorded.

    Raises:
        RunFailed: if some agent's row of some round is missing.
    """
    agreed = {name: set(recorded.latest(name).values()) for name in ("xi", "delta")}
    if any(len(values) != 1 for values in agreed.values()):
        raise RunFailed(f"{case.name}: expected one xi and one delta at all agents, got {agreed}")
    (xi,), (delta,) = agreed["xi"], agreed["delta"]
    reference = ReferenceEquilibrium.from_scenario(loaded, xi, delta)
    rounds, messages, _ = recorded.goods(_SAID)
    _, allocation, _ = recorded.goods("allocation")
    _, price, _ = recorded.goods("price")
    if not rounds.size or any(np.isnan(series).any() for series in (messages, allocation, price)):
        raise RunFailed(f"{case.name}: the record is incomplete: {rounds.size} rounds, some with gaps")
    distances = np.array([reference.message_distance(message[:, :, None]) for message in messages])
    close = np.flatnonzero(distances <= case.tolerance)
    return ConvergenceCurve(
        case=case,
        xi=xi,
        delta=delta,
        nash_norm1=float(np.abs(reference.message).sum()),
        reached=int(close[0]) if close.size else None,
        played=rounds.size - 1,
        over="broker",
        rounds=rounds - rounds[0],
        message=distances,
        allocation=np.array([reference.allocation_distance(x) for x in allocation]),
        price=np.array([reference.price_distance(p) for p in price]),
    )
