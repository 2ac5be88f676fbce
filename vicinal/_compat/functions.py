"""Functions that programs written for earlier versions call, and nothing of ours does; each says what took
its place.

``vicinal._compat.unprefixed`` finds them, and what has moved to another module, by their old names.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path

    from vicinal.interface.checks import Check
    from vicinal.interface.strategies import Strategy
    from vicinal.mechanisms.game.play import Answer, Answering
    from vicinal.mechanisms.goods.precheck import ContractionEstimate
    from vicinal.mechanisms.summary import SummaryParameters
    from vicinal.runner.commands.deviate.play import ExperimentSetup, Value
    from vicinal.runner.judge.facts import RunReports
    from vicinal.runner.judge.recorded_run import RecordedRun
    from vicinal.runner.judge.result import Result
    from vicinal.runner.show.figures.run import Run
    from vicinal.runner.show.figures.series import Series
    from vicinal.topologies import LoadedScenario, Scenario


def judge(loaded: LoadedScenario, ended: RunReports) -> Result:
    """``vicinal.runner.judge.result.judge``, whatever was played."""
    from vicinal.runner.judge import result

    return result.judge(loaded, ended)


def judged(loaded: LoadedScenario, ended: RunReports, warn: Callable[[str], None]) -> Result:
    """``vicinal.runner.judge.result.judge``; ``vicinal.runner.api.finish`` puts the accounts on file."""
    return judge(loaded, ended)


def of_series(key: str) -> Callable[[Run], list[Series]]:
    """``vicinal.runner.show.figures.series.called``."""

    def found(run: Run) -> list[Series]:
        from vicinal.runner.show.figures.series import called

        return called(run, key)

    return found


allocations, prices, taxes = of_series("allocations"), of_series("prices"), of_series("taxes")
residuals, estimates = of_series("residuals"), of_series("estimates")
counts, loads = of_series("counts"), of_series("loads")


def sought(result: Result) -> str:
    """``Quantity.target`` of the first quantity."""
    return result.quantities[0].target


def places(graph: Any, directed: bool = False) -> Any:
    """``vicinal.runner.show.placing.place``."""
    from vicinal.runner.show.placing import place

    return place(graph, tuple(graph))


def outlook(loaded: LoadedScenario) -> ContractionEstimate | None:
    """``Mechanism.forecast``."""
    from vicinal.mechanisms.goods import precheck

    return precheck.outlook(loaded.game()) if "xi" in _facts(loaded) else None


def summary_outlook(loaded: LoadedScenario) -> SummaryParameters:
    """``Mechanism.forecast``."""
    from vicinal.mechanisms.summary.mechanism import foreseen_terms

    return foreseen_terms(loaded.game())


def robust(loaded: LoadedScenario) -> str | None:
    """``Mechanism.forecast``."""
    seen = loaded.family.forecast(loaded.game())
    return None if seen is None else seen.doubt


def require(loaded: LoadedScenario) -> None:
    """``vicinal.runner.judge.guarantee.require``."""
    from vicinal.runner.judge import guarantee

    guarantee.require(loaded, lambda text: None)


def is_network(what: Scenario | LoadedScenario) -> bool:
    """``environment.kind`` says it."""
    return bool(getattr(what, "spec", what).environment.kind == "network")


def check_rules(spec: Scenario) -> None:
    """``Mechanism.check``."""
    from vicinal.interface import plugins

    plugins.family(spec.mechanism.name).check(spec)


def check_graph(spec: Scenario, graph: Any, directed: bool) -> None:
    """``Mechanism.check_graph``."""
    from vicinal.interface import plugins

    plugins.family(spec.mechanism.name).check_graph(spec, graph, directed)


def contract(spec: Scenario, shared: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """``Mechanism.rules``."""
    from vicinal.interface import plugins

    return plugins.family(spec.mechanism.name).rules(spec)


def lines(evidence: RecordedRun) -> list[Check]:
    """``Mechanism.verify``."""
    return list(evidence.loaded.family.verify(evidence))


def last_step_of(result: Mapping[str, Any] | None) -> int | None:
    """``vicinal.mechanisms.network.judging.record.last_step``."""
    from vicinal.mechanisms.network.judging.record import last_step

    if result is None or "link_prices" not in result:
        return None
    return last_step(int(result["steps"]), int(result["stopped_unsatisfied"]))


def _facts(loaded: LoadedScenario) -> Mapping[str, Any]:
    seen = loaded.family.forecast(loaded.game(), thorough=True)
    return {} if seen is None else seen.facts


def load_network(spec: Scenario, folder: Path) -> tuple[Any, bool, dict[str, dict[str, Any]]]:
    """``Environment.graph`` and ``Environment.build``."""
    from vicinal.mechanisms.network.environment import rules

    rules.check(spec)
    graph, directed = rules.graph_of(spec, folder)
    return graph, directed, rules.told(spec, graph, folder)


def locate_network(loc: tuple[str | int, ...]) -> tuple[tuple[str | int, ...], Any]:
    """``Section.located``."""
    from vicinal.mechanisms.network.environment.sections import NetworkEnvironment

    keys, model = NetworkEnvironment.located(loc[2:])
    return ("environment", *keys), model


# Of a strategy that draws numbers the mean over so many draws.
DRAWS = 64


@dataclass(frozen=True, slots=True)
class Held:
    """Somebody's payoff at a message of its own, the others' as they are.

    Attributes:
        payoff: (strategy, round) -> v_i(x_i) - t_i.
    """

    payoff: Callable[[Strategy, int], float]

    def of(self, strategy: Strategy) -> float:
        """The payoff of a strategy, its mean if it draws numbers."""
        draws = DRAWS if strategy.random and strategy.size != strategy.honest else 1
        return math.fsum(self.payoff(strategy, k) for k in range(1, draws + 1)) / draws


@dataclass(slots=True)
class Watch:
    """Honest agents that remember what they saw last, for one who knows them all.

    Attributes:
        last: agent -> its side of the contract and what it read out of the last messages it answered.
    """

    last: dict[str, tuple[Any, Any]] = field(default_factory=dict)

    def answering(self, agent: str) -> Answering:
        """An agent's best responses."""

        def of(contract: Any) -> Answer:
            def answer(round_: int, view: Any) -> Any:
                self.last[agent] = (contract, view)
                return contract.best_response(view)

            return answer

        return of

    def held(self, agent: str, value: Value) -> Held:
        """The agent against the messages it saw last."""
        contract, view = self.last[agent]

        def payoff(strategy: Strategy, round_: int) -> float:
            from vicinal.mechanisms.goods.strategies import claiming, message

            said = message(agent, strategy, contract, claiming(contract, strategy), view, round_)
            outcome = contract.outcome(said, view)
            return value(outcome.allocation) - float(outcome.tax)

        return Held(payoff)


def on_network(
    stage: ExperimentSetup, results: Mapping[str, Mapping[str, Any]], agents: tuple[str, ...]
) -> dict[str, Held]:
    """``DeviationModel.unilateral_payoffs``."""
    return {
        i: Held(pay) for i, pay in stage.lies.unilateral_payoffs(stage.loaded.game(), results, agents).items()
    }
