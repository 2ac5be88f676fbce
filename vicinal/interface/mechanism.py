"""What a family of mechanisms is: everything that differs from one to another, and nothing else.

Two objects, since they are combined freely: an ``Environment`` (what there is, and who wants it) and a
``Mechanism`` (how it is dealt out). Both belong to the runner. Of the agents' side a family has names only
(``lives``), so that agents import neither this module nor what reads scenario files.
docs/adding-a-mechanism.md builds one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.interface.outcome import OutcomeSpec

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    import networkx as nx
    from _typeshed import DataclassInstance

    from vicinal.interface.checks import Check
    from vicinal.interface.deviations import DeviationModel
    from vicinal.interface.game import (
        FinishedRun,
        Game,
        Precheck,
        Rules,
        Workload,
    )
    from vicinal.interface.legend import Quantity as Quantity
    from vicinal.interface.section import Section
    from vicinal.runner.judge.recorded_run import RecordedRun
    from vicinal.runner.judge.result import Result
    from vicinal.runner.record.parquet import Record
    from vicinal.topologies.model import Scenario

# The kind of the default environment.
PRIVATE_INPUTS = "private-inputs"


def later(place: str) -> Any:
    """A method of a family that is ``module:function``, which does not take the family itself; or one that
    gives ``module:CONSTANT``.

    It is imported when it is called: whoever reads a scenario need not wait for what judges it.
    """

    def method(self: Any, *arguments: Any, **options: Any) -> Any:
        from vicinal.node.protocol.imports import resolve

        found = resolve(place)
        return found(*arguments, **options) if callable(found) else found

    return method


class Mechanism:
    """How it is dealt out. What a method has no use for it leaves to these defaults.

    Class attributes:
        name: ``mechanism.name``.
        environments: kinds that it can be played on, the usual one first.
        section: the model of [mechanism].
        lives: ``rounds`` and, if it can, ``free`` -> ``module:function`` of (part, resume), which agents
            play. Its result has ``agents``, ``diameter``, ``play_rounds`` and ``satisfied``.
        agreed: keys of results that are the same at all agents of a part of the network.
        diagnostics: fields of an agent's result that describe the search and not its outcome.
            ``vicinal check`` must recompute all other fields.
        outcome_keys: keys of ``judge`` that hold the outcome. ``vicinal check`` compares them with
            ``result.json``; keys that ``judge`` does not return are ignored.
        takes_learning: whether [learning] belongs to it.
        leaving: after what the others go on: ``leave`` (for good, and said so), ``silence``.
        lies: absent where there is no payoff.
        lacks: laws that most mechanisms have and this one does not -> why.
        measures: columns that it adds to a ``vicinal sweep`` -> what they are; keys of ``judge``.
        says: what a message of play holds, in a clause that follows "a message holds".
    """

    name: ClassVar[str]
    environments: ClassVar[tuple[str, ...]] = (PRIVATE_INPUTS,)
    section: ClassVar[type[Section]]
    protocols: ClassVar[Mapping[str, str]]
    outcome: ClassVar[OutcomeSpec | None] = None
    agreed: ClassVar[tuple[str, ...]] = ("play_rounds",)
    diagnostics: ClassVar[frozenset[str]] = frozenset()
    outcome_keys: ClassVar[frozenset[str]] = frozenset(
        {"allocation", "values", "drawn", "actions_of", "believed", "utilities", "payoffs", "welfare"}
        | {"price", "prices", "bids", "taxes", "spent", "used"}
    )
    takes_learning: ClassVar[bool] = False
    leaving: ClassVar[frozenset[str]] = frozenset({"leave", "silence"})
    deviations: ClassVar[DeviationModel | None] = None
    not_applicable: ClassVar[Mapping[str, str]] = {}
    measures: ClassVar[Mapping[str, str]] = {}
    says: ClassVar[str] = ""

    # -- a scenario ----------------------------------------------------------------------------------

    def check(self, spec: Scenario) -> None:
        """Whether its sections belong together; raises Invalid."""

    def check_graph(self, spec: Scenario, graph: nx.DiGraph, directed: bool) -> None:
        """Whether it can be played on this graph; raises Invalid."""

    def classes(self, spec: Scenario) -> Mapping[str, str]:
        """Key -> ``module:Class`` that its section names, beside the one that is the mechanism: each is
        found in the scenario's folder, also by agents, before any method but ``check`` is asked."""
        return {}

    def rules(self, spec: Scenario) -> Rules:
        """The public rules: by default the mechanism's section, where it is played, and when to stop."""
        stopping = spec.stopping.model_dump(include={"tolerance", "max_rounds"}, exclude_none=True)
        own = spec.mechanism.model_dump(mode="json", exclude={"name"}, exclude_none=True)
        life = self.protocols[spec.synchrony.mode]
        return {"mechanism": spec.mechanism.name, "life": life, **own, "stopping": stopping}

    def forecast(self, game: Game, *, thorough: bool = False) -> Precheck | None:
        """What is known before the run.

        Args:
            thorough: for somebody who reads it, and not only to know whether the run may start.
        """
        return None

    # -- a finished run --------------------------------------------------------------------------------

    def judge(self, run: FinishedRun) -> Mapping[str, object] | DataclassInstance:
        """Evaluate a finished run and return its numbers, as a dataclass or a mapping of JSON data.

        Each number becomes an attribute of the ``Result`` and a key of ``result.json``, so its name must differ
        from the attributes of ``Result``. The runner adds the columns of ``outcome``. By default, compare the
        welfare with that of the environment's optimum.
        """
        from vicinal.interface._defaults import evaluate

        return evaluate(self._declared_outcome, run)

    def checks(self, found: Result) -> Iterable[Check]:
        """Return the checks on the numbers from ``judge``. By default, check efficiency."""
        from vicinal.interface._defaults import list_checks

        return list_checks(found)

    @property
    def _declared_outcome(self) -> OutcomeSpec | None:
        """``outcome``, unless a subclass written for version 0.1 uses that name for something else."""
        return self.outcome if isinstance(self.outcome, OutcomeSpec) else None

    @property
    def _bundled(self) -> bool:
        """Whether this mechanism is or extends a bundled one, whose judge recomputes the outcome itself."""
        return any(base.__module__.startswith("vicinal.mechanisms.") for base in type(self).__mro__)

    def silent(self, rules: Rules) -> bool:
        """Whether agents measure nothing on the way, so that a run without a record is whole."""
        return self._declared_outcome is not None and not self._bundled

    def upgraded(self, found: Mapping[str, Any]) -> dict[str, Any]:
        """What ``result.json`` of an earlier version holds, with what this one says beside it."""
        return dict(found)

    def counted(self, record: Record, found: Mapping[str, Any]) -> Record:
        """The part of a record that leads to the outcome.

        Args:
            found: as ``result.json`` holds it.
        """
        return record

    def quantities(self, found: Result) -> Iterable[Quantity]:
        """What came out, for table, figures and page. The first one is what the distance is measured of."""
        from vicinal.interface._defaults import list_quantities

        outcome = self._declared_outcome
        return () if outcome is None else list_quantities(outcome, found)

    def target(self, game: Game) -> Quantity | None:
        """The first of ``quantities`` with its targets alone, for a page that shows a run while it goes
        on."""
        return None

    def verify(self, evidence: RecordedRun) -> Iterable[Check]:
        """The laws by what a run has left on file, for ``vicinal check``: nothing that it says of itself is
        believed. By default those of ``laws``, judged again and thoroughly."""
        from vicinal.interface._defaults import check_replay

        checks = list(self.checks(evidence.judged()))
        if self._declared_outcome is not None and not self._bundled:
            checks.append(check_replay(self._declared_outcome, evidence))
        return checks

    # -- simulation ------------------------------------------------------------------------------------

    def workloads(self) -> Mapping[str, Workload]:
        """``rounds`` and, if it can, ``free`` -> how it is simulated; empty: it is not."""
        return {}
