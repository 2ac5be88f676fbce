"""Functions from the first release that are kept only for users' programs. Each docstring names the
function's replacement.

``vicinal._compat.unprefixed`` serves them under their former module names.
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
    from vicinal.mechanisms.summary.weights import SummaryParameters
    from vicinal.runner.commands.deviate.play import ExperimentSetup, Value
    from vicinal.runner.judge.facts import RunReports
    from vicinal.runner.judge.recorded_run import RecordedRun
    from vicinal.runner.judge.result import Result
    from vicinal.runner.show.figures.run import Run
    from vicinal.runner.show.figures.series import Series
    from vicinal.topologies import LoadedScenario, Scenario


def judge(loaded: LoadedScenario, ended: RunReports) -> Result:
    """Evaluate a finished run of any mechanism. Replaced by ``vicinal.runner.judge.result.judge``."""
    from vicinal.runner.judge import result

    return result.judge(loaded, ended)


def judged(loaded: LoadedScenario, ended: RunReports, warn: Callable[[str], None]) -> Result:
    """Evaluate a finished run without saving its reports. Replaced by ``vicinal.runner.api.finish``."""
    return judge(loaded, ended)


def of_series(key: str) -> Callable[[Run], list[Series]]:
    """Return a reader of one recorded quantity. Replaced by ``vicinal.runner.show.figures.series.called``."""

    def found(run: Run) -> list[Series]:
        from vicinal.runner.show.figures.series import called

        return called(run, key)

    return found


allocations, prices, taxes = of_series("allocations"), of_series("prices"), of_series("taxes")
residuals, estimates = of_series("residuals"), of_series("estimates")
counts, loads = of_series("counts"), of_series("loads")


def sought(result: Result) -> str:
    """Describe a run's reference solution. Replaced by ``Quantity.target``."""
    return result.quantities[0].target


def places(graph: Any, directed: bool = False) -> Any:
    """Lay out a graph. Replaced by ``vicinal.runner.show.placing.place``."""
    from vicinal.runner.show.placing import place

    return place(graph, tuple(graph))


def outlook(loaded: LoadedScenario) -> ContractionEstimate | None:
    """Predict a run's contraction bound. Replaced by ``Mechanism.forecast``."""
    from vicinal.mechanisms.goods import precheck

    return precheck.outlook(loaded.game()) if "xi" in _facts(loaded) else None


def summary_outlook(loaded: LoadedScenario) -> SummaryParameters:
    """Predict the summary mechanism's parameters. Replaced by ``Mechanism.forecast``."""
    from vicinal.mechanisms.summary.mechanism import foreseen_terms

    return foreseen_terms(loaded.game())


def robust(loaded: LoadedScenario) -> str | None:
    """Return the reason why convergence is not guaranteed for this scenario, or None. Replaced by
    ``Mechanism.forecast``.
    """
    seen = loaded.family.precheck_game(loaded.game())
    return None if seen is None else seen.doubt


def require(loaded: LoadedScenario) -> None:
    """Check a scenario before its run. Replaced by ``vicinal.runner.judge.guarantee.require``."""
    from vicinal.runner.judge import guarantee

    guarantee.require(loaded, lambda text: None)


def is_network(what: Scenario | LoadedScenario) -> bool:
    """Return whether the scenario describes a network. Replaced by ``environment.kind``."""
    return bool(getattr(what, "spec", what).environment.kind == "network")


def check_rules(spec: Scenario) -> None:
    """Validate a scenario's sections. Replaced by ``Mechanism.check``."""
    from vicinal.interface import plugins

    plugins.family(spec.mechanism.name).check(spec)


def check_graph(spec: Scenario, graph: Any, directed: bool) -> None:
    """Validate a scenario's graph. Replaced by ``Mechanism.check_graph``."""
    from vicinal.interface import plugins

    plugins.family(spec.mechanism.name).check_graph(spec, graph, directed)


def contract(spec: Scenario, shared: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Return the public rules. Replaced by ``Mechanism.rules``."""
    from vicinal.interface import plugins

    return plugins.family(spec.mechanism.name).rules(spec)


def lines(evidence: RecordedRun) -> list[Check]:
    """Check a recorded run. Replaced by ``Mechanism.verify``."""
    return list(evidence.loaded.family.plugin_hooks.verify(evidence))


def last_step_of(result: Mapping[str, Any] | None) -> int | None:
    """Return the index of the iteration that produced a network run's final allocation. Replaced by
    ``vicinal.mechanisms.network.judging.record.last_step``.
    """
    from vicinal.mechanisms.network.judging.record import last_step

    if result is None or "link_prices" not in result:
        return None
    return last_step(int(result["steps"]), int(result["stopped_unsatisfied"]))


def _facts(loaded: LoadedScenario) -> Mapping[str, Any]:
    seen = loaded.family.precheck_game(loaded.game(), thorough=True)
    return {} if seen is None else seen.facts


def load_network(spec: Scenario, folder: Path) -> tuple[Any, bool, dict[str, dict[str, Any]]]:
    """Build a network scenario. Replaced by ``Environment.graph`` and ``Environment.build``."""
    from vicinal.mechanisms.network.environment import rules

    rules.check(spec)
    graph, directed = rules.graph_of(spec, folder)
    return graph, directed, {i: dict(own) for i, own in rules.told(spec, graph, folder).items()}


def locate_network(loc: tuple[str | int, ...]) -> tuple[tuple[str | int, ...], Any]:
    """Locate a validation error. Replaced by ``Section.located``."""
    from vicinal.mechanisms.network.environment.sections import NetworkEnvironment

    keys, model = NetworkEnvironment.located(loc[2:])
    return ("environment", *keys), model


# The number of samples over which a randomised strategy's payoff is averaged.
DRAWS = 64


@dataclass(frozen=True, slots=True)
class Held:
    """An agent's payoff from a unilateral deviation, with the others' messages fixed.

    Attributes:
        payoff: (strategy, round) -> v_i(x_i) - t_i.
    """

    payoff: Callable[[Strategy, int], float]

    def of(self, strategy: Strategy) -> float:
        """Return the payoff of a strategy, averaged if the strategy is randomised."""
        draws = DRAWS if strategy.random and strategy.size != strategy.honest else 1
        return math.fsum(self.payoff(strategy, k) for k in range(1, draws + 1)) / draws


@dataclass(slots=True)
class Watch:
    """An observer that stores each honest agent's last view, which is the data that the agent derived from
    its neighbours' messages.

    Attributes:
        last: each agent's contract and the last view that it responded to.
    """

    last: dict[str, tuple[Any, Any]] = field(default_factory=dict)

    def answering(self, agent: str) -> Answering:
        """Return an agent's best-response function, wrapped to store its most recent input in ``last``."""

        def of(contract: Any) -> Answer:
            def answer(round_: int, view: Any) -> Any:
                self.last[agent] = (contract, view)
                return contract.best_response(view)

            return answer

        return of

    def held(self, agent: str, value: Value) -> Held:
        """Return an agent's payoff as a function of its strategy, with its neighbours' last messages
        fixed.
        """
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
    """Return the agents' payoffs from unilateral deviations in a network mechanism. Replaced by
    ``DeviationModel.unilateral_payoffs``.
    """
    return {
        i: Held(pay)
        for i, pay in stage.lies.plugin_hooks.unilateral_payoffs(stage.loaded.game(), results, agents).items()
    }
