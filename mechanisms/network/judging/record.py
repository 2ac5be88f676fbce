"""What the record of a network run shows, step by step: errors, regrets, and whether capacities held."""

from __future__ import annotations

import itertools
import math
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.network.judging import best_response, checks

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from vicinal.interface.game import FinishedRun
    from vicinal.mechanisms.network.contracts.contract import NetworkContract, Tables
    from vicinal.runner.record.parquet import Record


# Best responses searched over all recorded steps of a run; about a millisecond each.
RECORDED = 4000


def with_record(run: FinishedRun, found: Mapping[str, Any]) -> dict[str, Any]:
    """What the record shows: feasibility of every epoch (``overshoot``), and ``errors`` and ``regrets``, step
    by step, of the last one of the largest part that has a result."""
    from vicinal.mechanisms.network.judging.judge import contracts_of  # which asks for this

    assert run.record is not None
    record, parts, everybody = run.record, run.finished_components, contracts_of(run.game)
    sides = [
        everybody if part.size == len(everybody) else contracts_of(run.game, part.agents) for part in parts
    ]
    overshoot = max(found["overshoot"], overshoot_of(record, everybody, record.epochs))
    for part, contracts in zip(parts, sides, strict=True):
        if contracts is not everybody:
            overshoot = max(overshoot, overshoot_of(record, contracts, (part.epoch,)))
    chosen = parts[0]
    unsatisfied = sum(not r["satisfied"] for r in run.results.values())
    optimal = {i: x[0] for i, x in found["optimal_allocation"].items() if i in chosen.reported}
    largest = checks._amount_scale(sides[0], optimal)
    # Parts end after different numbers of steps, of which the result holds the largest.
    last = last_step(found["steps"], unsatisfied) if len(parts) == 1 else None
    rounds, allocations, agents = to_outcome(record, last).series("allocation", chosen.epoch)
    errors: dict[int, float] = {}
    complete: list[int] = []
    if set(chosen.reported) <= set(agents):
        columns = [agents.index(i) for i in chosen.reported]
        for k, row in enumerate(allocations[:, columns]):
            if np.isnan(row).any():
                continue  # some agent has no row in this round
            amounts = zip(chosen.reported, row.tolist(), strict=True)
            errors[len(complete)] = max(abs(x - optimal[i]) for i, x in amounts) / largest
            complete.append(k)
    regrets: dict[int, float] = {}
    if not chosen.unheard:
        regrets = _regrets(sides[0], record, [int(rounds[k]) for k in complete], chosen.epoch)
    return {"overshoot": overshoot, "errors": errors, "regrets": regrets}


def overshoot_of(record: Record, contracts: Mapping[str, NetworkContract], epochs: Collection[int]) -> float:
    """The largest excess over a capacity, relative to it, of what was allocated and of what was in use.

    Whoever has no row in a round counts as one that uses nothing; rows of the linear mechanism with groups of
    which only some have one are left out.

    Args:
        record: of the run.
        contracts: of those whose rows count.
        epochs: in which.
    """
    most = 0.0
    for epoch in epochs:
        for what in ("allocation", "in_use"):
            _, values, agents = record.series(what, epoch)
            for row in values:
                amounts = {
                    i: float(v)
                    for i, v in zip(agents, row, strict=True)
                    if i in contracts and not math.isnan(v)
                }
                most = max([most, *(part - 1.0 for part in checks.used_by(contracts, amounts).values())])
    return most


def _regrets(
    contracts: Mapping[str, NetworkContract], record: Record, rounds: list[int], epoch: int
) -> dict[int, float]:
    """Step -> largest regret. Of every step, or of every k-th and the last one, with the smallest k by which
    no more than ``RECORDED`` best responses and those of the last step are searched."""
    if not rounds:
        return {}
    stride = max(1, math.ceil(len(rounds) * len(contracts) / RECORDED))
    steps = sorted({*range(0, len(rounds), stride), len(rounds) - 1})
    wanted = [rounds[k] for k in steps]
    # Channel -> step -> agent -> quote.
    quotes: dict[str, list[dict[str, list[float]]]] = {}
    for name, members in _members(contracts).items():
        tables: list[dict[str, list[float]]] = [{i: [] for i in members} for _ in steps]
        for field in itertools.count():
            at, values, agents = record.series(f"quote.{name}.{field}", epoch)
            if not len(at):
                break
            rows = values[np.searchsorted(at, wanted)][:, [agents.index(i) for i in members]].tolist()
            for table, row in zip(tables, rows, strict=True):
                for i, value in zip(members, row, strict=True):
                    table[i].append(value)
        quotes[name] = tables
    return {
        step: largest_regret(
            contracts,
            {name: {i: tuple(q) for i, q in tables[k].items()} for name, tables in quotes.items()},
            tuple(sorted(contracts)),
        )
        for k, step in enumerate(steps)
    }


def _members(contracts: Mapping[str, NetworkContract]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for i in sorted(contracts):
        for name in contracts[i].channels:
            found.setdefault(name, []).append(i)
    return {name: found[name] for name in sorted(found)}


def largest_regret(
    contracts: Mapping[str, NetworkContract], tables: Tables, agents: tuple[str, ...]
) -> float:
    """The largest gain of a one-shot deviation found, over these agents."""
    every = best_response.limits(contracts, tables)
    return max(
        best_response.best_response(
            contracts[i],
            {name: tables[name] for name in contracts[i].channels},
            best_response.rest_of(contracts[i], every),
        ).gain
        for i in agents
    )


def last_step(steps: int, unsatisfied: int) -> int:
    """The number, from 0, of the step whose allocations are the outcome.

    Agents prove in a step that the step two before it was good enough, and it is that one that counts. What
    is recorded of the step in between is not what came out, so curves and errors leave it out.

    Args:
        steps: that were played.
        unsatisfied: agents that were not satisfied in the end. They gave up, or were ended by ``max_rounds``,
            and keep the last step that was over before the last one.
    """
    return max(0, steps - (2 if unsatisfied else 3))


def to_outcome(record: Record, step: int | None) -> Record:
    """A record without what each agent measured after a step, in the last epoch in which it measured any.

    Args:
        record: of a run.
        step: the last one that stays; None: all of it.
    """
    if step is None or "step" not in record.names:
        return record
    of_steps = record.name == record.names.index("step")
    newest = np.full(len(record.agents), -1, np.int64)
    np.maximum.at(newest, record.agent[of_steps], record.epoch[of_steps])
    latest = record.epoch == newest[record.agent]
    late = of_steps & latest & (record.value > step)
    first = np.full(len(record.agents), np.iinfo(np.int64).max)
    np.minimum.at(first, record.agent[late], record.round[late])
    keep = ~latest | (record.round < first[record.agent])
    rows = {
        name: getattr(record, name)[keep] for name in ("agent", "epoch", "round", "time", "name", "value")
    }
    return replace(record, **rows)
