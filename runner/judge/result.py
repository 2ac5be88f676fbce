"""A finished run, whatever was played: the network's side of it, the numbers of its family, and what they
come to."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import MISSING, dataclass, field, fields, replace
from typing import TYPE_CHECKING, Any, Literal

from vicinal.interface import plugins
from vicinal.interface.game import FinishedRun
from vicinal.interface.outcome import OutcomeTable
from vicinal.node.protocol.imports import resolve
from vicinal.node.protocol.plain import plain
from vicinal.runner.errors import UserError
from vicinal.runner.judge._completion import complete_reports, require_outcome
from vicinal.runner.judge._shared_capacity import judge_shared_capacity, measure_shared_capacity
from vicinal.runner.judge.components import Component, common
from vicinal.runner.judge.facts import RunReports, RunStatistics, gather

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from vicinal.interface.checks import Check
    from vicinal.interface.legend import Quantity
    from vicinal.interface.mechanism import Mechanism
    from vicinal.runner.record.parquet import Record
    from vicinal.runner.show.frame import Library
    from vicinal.topologies import LoadedScenario

# Counted by every agent for itself where there are no rounds.
_COUNTS = ("play_rounds", "rounds")
# The views build on this module, so the convenience methods of ``Result`` look them up by name.
_VIEWS = {
    "html": "vicinal.runner.show.notebook:html_of",
    "frame": "vicinal.runner.show.frame:framed",
    "plot": "vicinal.runner.show.figures.python:plot",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Result(RunStatistics):
    """The facts of a finished run; ``--json`` prints the same ones.

    Attributes (beside those of ``RunStatistics``):
        mechanism: its name.
        play_rounds: rounds (or ticks) of play among all.
        stopped_unsatisfied: agents that were not at rest when they stopped.
        numbers: what its family says of the outcome, as ``Mechanism.judge`` tells; each is an attribute, too.
        nodes: agent -> the node that it is in the graph of a program; empty if the run had no such graph.
        stalled: why the agents stopped for lack of progress; None if they did not.
        notices: warnings about the input and the run, in the order in which they arose.
    """

    mechanism: str
    play_rounds: int
    stopped_unsatisfied: int
    numbers: dict[str, Any]
    nodes: dict[str, Any] = field(default_factory=dict, compare=False)
    stalled: str | None = None
    notices: list[str] = field(default_factory=list, compare=False)

    def __repr__(self) -> str:
        """One line with the verdict; ``as_dict`` has everything."""
        how = "passed" if self.passed else f"FAILED: {self.verdict}"
        where = f"; {self.run_dir}" if self.run_dir is not None else ""
        if negative := self._count_negative_shares():
            where += f"; negative shares: {negative}"
        if self.notices:
            where += f"; notices: {len(self.notices)}"
        return (
            f"<{self.scenario or self.mechanism}: {self.agents} agents, {self.rounds} rounds, {how}{where}>"
        )

    def _count_negative_shares(self) -> int:
        """Count the shares that are negative by more than the accuracy of the run."""
        shares = [x for q in self.quantities if q.share for own in q.values.values() for x in own]
        accuracy = (self.numbers.get("tolerance") or 0.0) * max(map(abs, shares), default=0.0)
        return sum(x < -accuracy for x in shares)

    def _repr_html_(self) -> str:
        """What a notebook shows: the tables of ``vicinal run --agents``."""
        return str(resolve(_VIEWS["html"])(self))

    def to_frame(self, library: Library | None = None, *, of: Literal["agent", "link"] = "agent") -> Any:
        """What everybody came to as a table with a row an agent, or a link.

        The columns are the quantities of the mechanism, as ``allocation``, ``price`` and ``tax``, and beside
        them what they should be, ``allocation_target``; of several goods ``allocation.0``, ``allocation.1``,
        ... Agents are called as in the graph that was run.

        Args:
            library: whose frame it is; None: pandas if it is installed, else polars, else pyarrow, which
                always is.
            of: what the rows are.
        Raises:
            UserError: if the library is not installed.
        """
        return resolve(_VIEWS["frame"])(self, library, of)

    def plot(self, what: str | Sequence[str] | None = None, *, ax: Any = None, **more: Any) -> Any:
        """Draw the run from its record: see ``vicinal.plot``, which also compares several.

        >>> result.plot("allocations", ax=axes)  # doctest: +SKIP
        >>> result.plot(width="column", out="figure.pdf")  # doctest: +SKIP
        """
        return resolve(_VIEWS["plot"])(self, what, ax=ax, **more)

    @classmethod
    def made(cls, **said: Any) -> Result:
        """A result from its attributes, those of the network's side and the family's numbers alike."""
        names = {known.name for known in fields(cls)}
        facts = {name: said.pop(name) for name in names & said.keys()}
        return cls(**facts, numbers=said)

    @classmethod
    def of_play(
        cls, mechanism: str, whole: Component, first: Mapping[str, Any], numbers: Mapping[str, Any]
    ) -> Result:
        """A result without a network's side: of play that was stepped, and not run."""
        rounds = whole.rounds or 0
        return cls(
            run="",
            scenario="",
            mode="lockstep",
            agents=whole.size,
            diameter=whole.diameter or 0,
            rounds=rounds,
            stopped_in_round=rounds - 1,
            messages=0,
            bytes=0,
            published=0,
            retransmissions=0,
            seconds=0.0,
            first_round_seconds=None,
            dropped={},
            run_dir=None,
            components=[whole],
            mechanism=mechanism,
            play_rounds=int(first.get("play_rounds", 0)),
            stopped_unsatisfied=0,
            numbers=dict(numbers),
            stalled=first.get("stalled"),
        )

    def __getattr__(self, name: str) -> Any:
        if name != "numbers" and not name.startswith("__") and name in self.numbers:
            return self.numbers[name]
        if isinstance(getattr(type(self), name, None), property):
            return object.__getattribute__(self, name)  # which says what it lacked itself
        raise AttributeError(f"a result of {self.mechanism!r} has no {name!r}" if name != "numbers" else name)

    @property
    def family(self) -> Mechanism:
        """What was played."""
        return plugins.family(self.mechanism)

    @property
    def checks(self) -> list[Check]:
        """What was promised, each with its verdict, and what else there is to see."""
        shared = self.numbers.get("shared_capacity")
        return [*self.family.checks(self), *([judge_shared_capacity(shared)] if shared else [])]

    @property
    def outcome_table(self) -> OutcomeTable | None:
        """The outcome with one row per agent, or None if the mechanism declares no outcome."""
        outcome = self.family._declared_outcome
        if outcome is None:
            return None
        columns = {column.name: self.numbers.get(column.key, {}) for column in outcome.columns}
        agents = sorted({agent for values in columns.values() for agent in values})
        rows = {agent: {name: values.get(agent) for name, values in columns.items()} for agent in agents}
        return OutcomeTable(tuple(columns), rows, None if outcome.payment is None else outcome.payment.name)

    def __dir__(self) -> list[str]:
        return sorted({*object.__dir__(self), *self.numbers})

    @property
    def quantities(self) -> list[Quantity]:
        """What agents came to."""
        return list(self.family.quantities(self))

    @property
    def passed(self) -> bool:
        """Whether every agent was at rest and has a result, and no law is broken."""
        return not (self.stopped_unsatisfied or self.stalled or self.stranded or self._broken)

    @property
    def _broken(self) -> list[Check]:
        return [law for law in self.checks if law.verdict == "fail"]

    @property
    def verdict(self) -> str:
        """In words: "kept", or what a broken promise comes to."""
        if self.passed:
            return "kept"
        broken = [
            f"{law.name} {law.text}, {law.flaw or f'promised {law.tolerance:.3g}'}" for law in self._broken
        ]
        if self.stalled:
            broken.insert(0, f"stalled: {self.stalled}")
        return "; ".join([*broken, f"{self.stopped_unsatisfied} agents stopped unsatisfied"]) + self.trouble

    def as_dict(self) -> dict[str, Any]:
        """JSON-able data."""
        facts = RunStatistics.as_dict(self)
        numbers = facts.pop("numbers")
        del facts["nodes"]  # whatever a program has for nodes
        laws = [law.as_dict() for law in self.checks]
        return {**facts, **numbers, "kept_promise": self.passed, "verdict": self.verdict, "laws": laws}


def judge(
    loaded: LoadedScenario,
    ended: RunReports,
    record: Record | None = None,
    *,
    foreseen: Mapping[str, Any] | None = None,
    thorough: bool = False,
) -> Result:
    """Hold what the agents report against what somebody who knows everything would say.

    Args:
        loaded: the scenario.
        ended: the run.
        record: what was measured.
        foreseen: what was found out before it (``vicinal.runner.judge.guarantee.require``).
        thorough: as ``FinishedRun`` has it.
    Raises:
        RunFailed: if the agents' accounts contradict each other.
    """
    family, free = loaded.family, loaded.spec.synchrony.mode == "free"
    ended = replace(ended, reports=complete_reports(family, ended.reports, loaded.graph))
    facts, parts, results = gather(loaded, ended)
    for part in parts:
        for fact in family.agreed:
            if not (free and fact in _COUNTS):
                common(fact, {i: results[i][fact] for i in part.reported})
    run = FinishedRun(loaded.game(), facts["components"], results, free, record, thorough, loaded.environment)
    numbers = {**_evaluate(family, run), **(foreseen or {})}
    if shared := measure_shared_capacity(loaded, [{i: results[i] for i in part.reported} for part in parts]):
        numbers["shared_capacity"] = shared
    first = next(iter(results.values()))
    played = numbers.pop("play_rounds", None)
    if played is None:
        played = max(int(r["play_rounds"]) for r in results.values()) if "play_rounds" in first else 0
    unsatisfied = sum(not r["satisfied"] for r in results.values())
    # A judge may know a more specific reason than the agents do.
    reasons = (numbers.pop("stalled", None), *(r.get("stalled") for r in results.values()))
    result = Result(
        **facts,
        mechanism=family.name,
        play_rounds=played,
        stopped_unsatisfied=unsatisfied,
        numbers=numbers,
        nodes=loaded.nodes,
        stalled=next(filter(None, reasons), None),
    )
    for name in sorted(numbers.keys() & dir(Result)):
        if name in ("checks", "passed") or numbers[name] != getattr(result, name):
            raise UserError(
                f"mechanism {family.name}: judge() returns {name!r}, which Result.{name} would hide; rename it"
            )
    return result


def _evaluate(mechanism: Mechanism, run: FinishedRun) -> dict[str, Any]:
    """Return the numbers from the mechanism's judge, and the declared outcome of a user's mechanism."""
    columns = {}
    if mechanism._declared_outcome is not None and not mechanism._bundled:
        from vicinal.interface._defaults import collect_columns

        require_outcome(mechanism, run.results)
        columns = collect_columns(mechanism._declared_outcome, run)
    judged = mechanism.judge(run)
    return {**columns, **(judged if isinstance(judged, Mapping) else plain(judged))}


def read(path: Path, data: dict[str, Any], loaded: LoadedScenario) -> Result:
    """A result as a runner wrote it, this version's or an earlier one's.

    Raises:
        UserError: if it is none.
    """
    found = {"mechanism": loaded.spec.mechanism.name, **loaded.family.upgraded(data)}
    known = {f.name: f for f in fields(Result) if f.name not in ("numbers", "nodes")}
    needed = {name for name, f in known.items() if f.default is MISSING and f.default_factory is MISSING}
    if missing := sorted(needed - found.keys()):
        raise UserError(f"{path}: {missing[0]!r} is missing; expected what a run writes when it has ended")
    if isinstance(found.get("components"), list):
        found["components"] = [_component(path, part) for part in found["components"]]
    for said in ("finished", "component_size", "kept_promise", "verdict", "laws"):  # beside the numbers
        found.pop(said, None)
    return Result.made(**found)


def _component(path: Path, part: Any) -> Component:
    try:
        lists = tuple(part["agents"]), tuple(part["unheard"])
        return Component(*lists, *(part[key] for key in ("epoch", "diameter", "rounds", "stranded")))
    except (KeyError, TypeError) as error:
        raise UserError(f"{path}: a component without {error}; expected what a run writes") from None
