"""Functions from the first release that are kept only for users' programs. Each docstring names the
function's replacement.

``vicinal._compat.unprefixed`` serves them under their former module names.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface.checks import Check
    from vicinal.interface.strategies import Strategy
    from vicinal.mechanisms.game.play import Answer, Answering
    from vicinal.mechanisms.goods._evaluation.precheck import ContractionEstimate
    from vicinal.mechanisms.summary._protocol.weights import SummaryParameters
    from vicinal.runner._deviate.trial import ExperimentSetup, UtilityFunction
    from vicinal.runner._judge.recorded_run import RecordedRun
    from vicinal.runner._judge.result import Result
    from vicinal.runner._judge.run_statistics import RunReports
    from vicinal.runner._show.figures.plotted_run import PlottedRun
    from vicinal.runner._show.figures.series import QuantitySeries
    from vicinal.topologies import LoadedScenario, Scenario


def judge(loaded: LoadedScenario, ended: RunReports) -> Result:
    """Evaluate a finished run of any mechanism. Replaced by
    ``vicinal.runner._judge.result.evaluate_reports``.
    """
    from vicinal.runner._judge import result

    return result.evaluate_reports(loaded, ended)


def judged(loaded: LoadedScenario, ended: RunReports, warn: Callable[[str], None]) -> Result:
    """Evaluate a finished run without saving its reports. Replaced by
    ``vicinal.runner.api.evaluate_and_save_run``.
    """
    return judge(loaded, ended)


def of_series(key: str) -> Callable[[PlottedRun], list[QuantitySeries]]:
    """Return a reader of one recorded quantity. Replaced by
    ``vicinal.runner._show.figures.series.series_by_key``.
    """

    def found(run: PlottedRun) -> list[QuantitySeries]:
        from vicinal.runner._show.figures.series import series_by_key

        return series_by_key(run, key)

    return found


allocations, prices, taxes = of_series("allocations"), of_series("prices"), of_series("taxes")
residuals, estimates = of_series("residuals"), of_series("estimates")
counts, loads = of_series("counts"), of_series("loads")


def sought(result: Result) -> str:
    """Describe a run's reference solution. Replaced by ``Quantity.target``."""
    return result.quantities[0].target


def places(graph: Any, directed: bool = False) -> Any:
    """Lay out a graph. Replaced by ``vicinal.runner._show.graph_layout.lay_out_graph``."""
    from vicinal.runner._show.graph_layout import lay_out_graph

    return lay_out_graph(graph, tuple(graph))


def outlook(loaded: LoadedScenario) -> ContractionEstimate | None:
    """Predict a run's contraction bound. Replaced by ``Mechanism.forecast``."""
    from vicinal.mechanisms.goods._evaluation import precheck

    return precheck.estimate_contraction(loaded.game()) if "xi" in _facts(loaded) else None


def summary_outlook(loaded: LoadedScenario) -> SummaryParameters:
    """Predict the summary mechanism's parameters. Replaced by ``Mechanism.forecast``."""
    from vicinal.mechanisms.summary.mechanism import predict_parameters

    return predict_parameters(loaded.game())


def robust(loaded: LoadedScenario) -> str | None:
    """Return the reason why convergence is not guaranteed for this scenario, or None. Replaced by
    ``Mechanism.forecast``.
    """
    precheck = loaded.family.precheck_game(loaded.game())
    return None if precheck is None else precheck.doubt


def require(loaded: LoadedScenario) -> None:
    """Check a scenario before its run. Replaced by ``vicinal.runner._judge.precheck.require_solvable``."""
    from vicinal.runner._judge import precheck

    precheck.require_solvable(loaded, lambda text: None)


def is_network(what: Scenario | LoadedScenario) -> bool:
    """Return whether the scenario describes a network. Replaced by ``environment.kind``."""
    return bool(getattr(what, "spec", what).environment.kind == "network")


def check_rules(spec: Scenario) -> None:
    """Validate a scenario's sections. Replaced by ``Mechanism.check``."""
    from vicinal.interface import plugins

    plugins.load_mechanism(spec.mechanism.name).check(spec)


def check_graph(spec: Scenario, graph: Any, directed: bool) -> None:
    """Validate a scenario's graph. Replaced by ``Mechanism.check_graph``."""
    from vicinal.interface import plugins

    plugins.load_mechanism(spec.mechanism.name).check_graph(spec, graph, directed)


def contract(spec: Scenario, shared: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Return the public rules. Replaced by ``Mechanism.rules``."""
    from vicinal.interface import plugins

    return plugins.load_mechanism(spec.mechanism.name).rules(spec)


def lines(evidence: RecordedRun) -> list[Check]:
    """Check a recorded run. Replaced by ``Mechanism.verify``."""
    return list(evidence.loaded.family.plugin_hooks.verify(evidence))


def last_step_of(result: Mapping[str, Any] | None) -> int | None:
    """Return the index of the iteration that produced a network run's final allocation. Replaced by
    ``vicinal.mechanisms.network._evaluation.iteration_metrics.final_iteration_index``.
    """
    from vicinal.mechanisms.network._evaluation.iteration_metrics import final_iteration_index

    if result is None or "link_prices" not in result:
        return None
    return final_iteration_index(int(result["steps"]), int(result["stopped_unsatisfied"]))


def _facts(loaded: LoadedScenario) -> Mapping[str, Any]:
    precheck = loaded.family.precheck_game(loaded.game(), thorough=True)
    return {} if precheck is None else precheck.facts


def load_network(spec: Scenario, folder: Path) -> tuple[Any, bool, dict[str, dict[str, Any]]]:
    """Build a network scenario. Replaced by ``Environment.graph`` and ``Environment.build``."""
    from vicinal.mechanisms.network._scenario import rules

    rules.check_sections(spec)
    graph, directed = rules.communication_graph(spec, folder)
    return (
        graph,
        directed,
        {
            i: dict(private_input)
            for i, private_input in rules.build_private_inputs(spec, graph, folder).items()
        },
    )


def locate_network(loc: tuple[str | int, ...]) -> tuple[tuple[str | int, ...], Any]:
    """Locate a validation error. Replaced by ``Section.located``."""
    from vicinal.mechanisms.network._scenario.sections import LinkEnvironmentSection

    keys, model = LinkEnvironmentSection.located(loc[2:])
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

    def held(self, agent: str, value: UtilityFunction) -> Held:
        """Return an agent's payoff as a function of its strategy, with its neighbours' last messages
        fixed.
        """
        contract, view = self.last[agent]

        def payoff(strategy: Strategy, round_: int) -> float:
            from vicinal.mechanisms.goods._protocol.strategies import misreported_contract, strategic_message

            message = strategic_message(
                agent, strategy, contract, misreported_contract(contract, strategy), view, round_
            )
            outcome = contract.outcome(message, view)
            return value(outcome.allocation) - float(outcome.tax)

        return Held(payoff)


def on_network(
    stage: ExperimentSetup, results: Mapping[str, Mapping[str, Any]], agents: tuple[str, ...]
) -> dict[str, Held]:
    """Return the agents' payoffs from unilateral deviations in a network mechanism. Replaced by
    ``DeviationModel.unilateral_payoffs``.
    """
    return {
        i: Held(payoff)
        for i, payoff in stage.lies.plugin_hooks.unilateral_payoffs(
            stage.loaded.game(), results, agents
        ).items()
    }


def is_bundled(definition: object) -> bool:
    """Return whether a class or function is defined in vicinal."""
    return definition.__module__.startswith("vicinal.")
