"""Present a user's generator function (a bare protocol) as a mechanism. The runner can then record it, plot
it and use it in parameter sweeps.
"""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING, ClassVar

import numpy as np
from pydantic import Field, JsonValue

from vicinal.interface import _default_evaluation
from vicinal.interface.checks import shown, unchecked
from vicinal.interface.game import Precheck
from vicinal.interface.mechanism import Mechanism
from vicinal.interface.outcome import Column, OutcomeSpec
from vicinal.interface.section import Section
from vicinal.node.protocol.imports import import_object

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from vicinal.interface.checks import Check
    from vicinal.interface.game import FinishedRun, Game
    from vicinal.runner._judge.recorded_run import RecordedRun
    from vicinal.runner._judge.result import Result
    from vicinal.topologies.model import Scenario

_OUTCOME = OutcomeSpec(allocation=None, payment=None, extra=(Column("value", "values"),))


class BareProtocolSection(Section):
    """The scenario settings that name a user's protocol function and its public parameters."""

    name: str = Field(description='"protocol"')
    function: str = Field(
        pattern=r"^[\w.]+:\w+$", title="the function that every agent runs", description='"module:function"'
    )
    rules: dict[str, JsonValue] = Field(
        default_factory=dict,
        title="the public parameters: `config.rules` in a protocol, `node.rules` in an async agent",
        description="a table of public parameters",
    )


class BareProtocol(Mechanism):
    """A mechanism that runs any protocol function. The function's return values are reported but not
    checked.
    """

    section = BareProtocolSection
    protocols: ClassVar[Mapping[str, str]] = dict.fromkeys(
        ("rounds", "free"), "vicinal.interface._generic.bare_agent:run_agent"
    )
    outcome = _OUTCOME
    judge_accepts_sampled_record = True
    stop_text = "finished"
    measures: ClassVar[Mapping[str, str]] = {
        "mean": "mean of all numbers that the agents returned",
        "spread": "largest difference between the values of two agents",
    }

    def classes(self, spec: Scenario) -> Mapping[str, str]:
        # Do not declare a function from ``__main__`` as a required import. Other processes cannot import it,
        # so they would fail to open the stored run.
        function = spec.mechanism.function
        return {} if function.startswith("__main__:") else {"mechanism.function": function}

    def precheck_game(self, game: Game, *, thorough: bool = False) -> Precheck | None:
        problem = _why_not_runnable(game.rules["function"])
        return None if problem is None else Precheck(refuse=f"mechanism.function: {problem}")

    def judge(self, run: FinishedRun) -> dict[str, object]:
        rows = [_default_evaluation.flatten_numbers(result["value"]) or [] for result in run.results.values()]
        if not all(rows) or len(set(map(len, rows))) > 1:
            return {}
        return {"mean": float(np.mean(rows)), "spread": float(np.ptp(rows, axis=0).max())}

    def checks(self, found: Result) -> Iterator[Check]:
        for name, meaning in self.measures.items():
            if name in found.numbers:
                yield shown(name, found.numbers[name], meaning)

    def verify(self, evidence: RecordedRun) -> Iterator[Check]:
        problem = _why_not_runnable(evidence.rules["function"])
        yield (
            unchecked(_default_evaluation.REPLAY_CHECK, problem)
            if problem
            else _default_evaluation.check_replay(_OUTCOME, evidence)
        )


def _why_not_runnable(name: str) -> str | None:
    """Return the reason why ``module:function`` cannot be run, or None if it can."""
    try:
        function = import_object(name)
    except ValueError as error:
        return str(error)
    if inspect.iscoroutinefunction(function):
        return (
            f"{name} is an `async def` agent; expected a generator function. Set mechanism.name = "
            '"async", or use vicinal.agents.Simulation'
        )
    return (
        None if inspect.isfunction(function) else f"{name} is not a function; expected a generator function"
    )
