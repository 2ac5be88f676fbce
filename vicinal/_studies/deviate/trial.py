"""Run one trial of a deviation experiment, and compute the agents' payoffs from their true utility
functions.
"""

import hashlib
import math
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.spelling import format_count
from vicinal._caller.scenario_variables import separate_variables
from vicinal._caller.threads.blocking import run_blocking
from vicinal._results.judge.result_defaults import fill_report_defaults, require_outcome_fields
from vicinal.broker import codec
from vicinal.errors import RunFailed
from vicinal.node.protocol._exceptions.user_traceback import is_caused_by_divergence
from vicinal.node.protocol.errors import Diverged
from vicinal.node.utilities import UtilityError
from vicinal.runner._modes.engines import run_in_this_process
from vicinal.runner._modes.lockstep import step_agents
from vicinal.runner._observers import RunObservers

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from vicinal.interface.deviations import DeviationModel
    from vicinal.node.protocol import AgentConfig, Protocol, Say
    from vicinal.node.protocol.block import BlockMessages
    from vicinal.node.protocol.numbers import Vector
    from vicinal.topologies import LoadedScenario

    ProtocolFactory = Callable[[AgentConfig, Any], Protocol]
    UtilityFunction = Callable[[Vector], float]

DEVIATING_PROTOCOL = "vicinal.interface.strategies.deviating:protocol_of"
# A run that does not converge is evaluated by averaging its allocations and payments over its final rounds.
# The average covers the last quarter of the rounds, up to a limit.
TAIL_DIVISOR = 4
MAX_TAIL_ROUNDS = 1000


@dataclass(frozen=True, slots=True)
class TrialResult:
    """The allocations, payments and payoffs of one trial (a single run) of a deviation experiment.

    If the trial did not converge, the values are means over its last rounds, or the final values if no rounds
    were recorded. If it diverged, they are empty or None.

    Attributes:
        rest: whether every agent converged.
        how: a description of how the trial ended.
        rounds: the length of the trial, in ``unit``.
        allocation, taxes: each agent's amounts and payment.
        payoffs: each agent's v_i(x_i) - t_i, using its true utility.
        welfare: the value of ``Environment.welfare``.
        tax_sum: the sum of all payments.
        unit: ``rounds``, the ``play_rounds`` of a run; or the ``steps`` of a network mechanism.
    """

    rest: bool
    how: str
    rounds: int
    allocation: dict[str, list[float]]
    taxes: dict[str, float]
    payoffs: dict[str, float]
    welfare: float | None
    tax_sum: float | None
    unit: str = "rounds"


@dataclass(frozen=True, slots=True)
class ExperimentSetup:
    """The settings that all trials of an experiment share.

    Attributes:
        loaded: the scenario.
        values: each agent's true utility function, if it depends only on the agent's own amounts.
        over: ``lockstep``, ``virtual`` or ``broker``.
        directory: the output directory for trials over a broker; otherwise None.
    """

    loaded: LoadedScenario
    values: Mapping[str, UtilityFunction]
    over: str = "lockstep"
    directory: Path | None = None

    @classmethod
    def of(
        cls, loaded: LoadedScenario, over: str = "lockstep", directory: Path | None = None
    ) -> ExperimentSetup:
        """Create the experiment's setup from a scenario. The scenario's mechanism must produce an
        allocation.
        """
        return cls(loaded, true_utility_functions(loaded), over, directory)

    @property
    def lies(self) -> DeviationModel:
        """The mechanism's ``DeviationModel``, which defines the possible deviations from honest behaviour and
        the payoff of each.
        """
        model = self.loaded.family.deviations
        assert model is not None
        return model

    @property
    def _allocation_field(self) -> str:
        """The name of the field that holds an agent's allocation, in its final result and in its
        telemetry.
        """
        outcome = self.loaded.family.outcome
        return "allocation" if outcome is None or outcome.allocation is None else outcome.allocation.name

    def _read_payment(self, fields: Mapping[str, float]) -> float | None:
        """Return an agent's payment from its final result or from one round of its telemetry. Return None if
        the payment field that the mechanism declares is absent.
        """
        outcome = self.loaded.family.outcome
        # A mechanism need not declare its outcome, so try the usual names of a payment.
        if outcome is None:
            return float(fields.get("tax", fields.get("payment", 0.0)))
        if outcome.payment is None:
            return 0.0
        return float(fields[outcome.payment.name]) if outcome.payment.name in fields else None

    def separate_variables(self) -> AbstractContextManager[None]:
        """Give each agent of one run its own variables. Raise ``RunFailed`` if they share state anyway."""
        return separate_variables(self.loaded, None)

    def parts(self, bound: int | None) -> dict[str, AgentConfig]:
        """Return each agent's configuration for a trial of at most ``bound`` rounds."""
        rules = self.loaded.rules
        stopping = self.lies.stopping(rules)
        if bound is not None:
            stopping["max_rounds"] = bound
        rules = {**rules, "stopping": stopping}
        configs = self.loaded.parts("deviate")
        return {i: replace(config, rules=rules, record_every=1) for i, config in configs.items()}


def true_utility_functions(loaded: LoadedScenario) -> dict[str, UtilityFunction]:
    """Return each agent's true utility function, which maps the agent's allocation (an array) to its value
    for that agent.
    """
    environment = loaded.environment

    def of(private_input: dict[str, Any]) -> UtilityFunction:
        return lambda x: environment.value(private_input, x.tolist())

    return {i: of(private_input) for i, private_input in loaded.private.items()}


def run_trial(
    stage: ExperimentSetup,
    configs: Mapping[str, AgentConfig],
    protocol: ProtocolFactory,
    name: str = "run",
    far: float = math.inf,
) -> tuple[TrialResult, dict[str, dict[str, Any]]]:
    """Run the agents once with the given configurations, and evaluate the outcome by their true utilities.

    Args:
        stage: the experiment's setup.
        configs: each agent's configuration.
        protocol: the function that starts an agent's protocol, for trials in this process.
        name: the run's name, for trials over a broker.
        far: a trial that has not converged counts as diverged if an allocation exceeds this.
    Returns:
        The outcome, and each agent's result; no results if the trial diverged.
    Raises:
        RunFailed: if an agent fails. The message names the agent.
    """
    limit = next(iter(configs.values())).rules["stopping"].get("max_rounds")
    try:
        if stage.over in ("lockstep", "virtual"):
            results, last_rounds = _simulate(stage, configs, protocol, limit)
        else:
            results, last_rounds = _run_over_broker(stage, configs, name), {}
    except Diverged as error:
        return _diverged_result(str(error), limit or 0), {}
    except UtilityError as error:
        raise RunFailed(str(error)) from error
    require_outcome_fields(stage.loaded.family, results)
    largest = max(
        float(np.abs(result[stage._allocation_field]).max(initial=0.0)) for result in results.values()
    )
    if largest > far and not all(result["satisfied"] for result in results.values()):
        return _diverged_result(f"allocations of {largest:.3g}", limit or 0), {}
    return _evaluate_trial(stage, results, last_rounds), results


def hash_sent_messages(
    configs: Mapping[str, AgentConfig], protocol: ProtocolFactory, agents: tuple[str, ...]
) -> bytes:
    """Run all agents in turn without a network, and return one hash of all messages that ``agents`` send."""
    digest = hashlib.sha256()

    def observe(round_: int, messages: BlockMessages) -> None:
        says = messages.says
        digest.update(codec.pack([(says[i].body, sorted(says[i].to.items())) for i in agents]))

    step_agents(configs, protocol, observe, Diverged)
    return digest.digest()


def _diverged_result(reason: str, rounds: int) -> TrialResult:
    return TrialResult(False, f"diverges: {reason}", rounds, {}, {}, {}, None, None)


def _simulate(
    setup: ExperimentSetup, configs: Mapping[str, AgentConfig], protocol: ProtocolFactory, limit: int | None
) -> tuple[dict[str, dict[str, Any]], dict[str, deque[tuple[Vector, float]]]]:
    """Run all agents in this process. Return their final results and, in lockstep, their allocations and
    taxes in the last rounds.

    If the run did not converge, it is evaluated by the average of those rounds.
    """
    tail_length = min(MAX_TAIL_ROUNDS, max(1, limit // TAIL_DIVISOR)) if limit else 1
    last_rounds: dict[str, deque[tuple[Vector, float]]] = {i: deque(maxlen=tail_length) for i in configs}

    def observe(says: Mapping[str, Say]) -> None:
        for i, say in says.items():
            record = say.record or {}
            x = [v for key, v in record.items() if key.partition(".")[0] == setup._allocation_field]
            if x and (payment := setup._read_payment(record)) is not None:
                last_rounds[i].append((np.array(x), payment))

    # An experiment repeats the run for each deviation, and shows none of their notices.
    observers = RunObservers(on_round=observe, inspects_messages=False, warn=lambda text: None)
    lockstep = setup.over == "lockstep"
    try:
        with setup.separate_variables():
            run = run_in_this_process(setup.loaded, configs, observers, lockstep=lockstep, protocol=protocol)
    except RunFailed as error:
        if not lockstep:
            _reraise(error)
        if isinstance(error.__cause__, Diverged):
            raise error.__cause__ from None
        raise
    reports = fill_report_defaults(setup.loaded.family, run.reports, setup.loaded.graph)
    return _require_all_results(configs, reports), last_rounds


def _run_over_broker(
    setup: ExperimentSetup, configs: Mapping[str, AgentConfig], name: str
) -> dict[str, dict[str, Any]]:
    from vicinal.runner._launch.broker_run import LaunchSettings, run_processes

    assert setup.directory is not None
    directory = setup.directory / name
    directory.mkdir(mode=0o700)
    run = f"{setup.loaded.spec.name}-{name}"[:64]
    run_configs = {i: replace(config, run=run) for i, config in configs.items()}
    strategy_folders = (str(setup.loaded.path.parent.resolve()), str(Path.cwd()))
    settings = LaunchSettings(
        None,
        None,
        directory,
        lambda agent, progress: None,
        lambda text: None,
        protocol=DEVIATING_PROTOCOL,
        import_path=tuple(dict.fromkeys((*setup.loaded.import_path, *strategy_folders))),
    )
    try:
        reports, _, _ = run_blocking(run_processes(setup.loaded, run_configs, run, settings))
    except RunFailed as error:
        _reraise(error)
    return _require_all_results(
        configs, fill_report_defaults(setup.loaded.family, reports, setup.loaded.graph)
    )


def _require_all_results(
    configs: Mapping[str, AgentConfig], reports: Mapping[str, Mapping[str, Any]]
) -> dict[str, dict[str, Any]]:
    """Return every agent's result, or raise ``RunFailed`` if an agent has none."""
    absent = [i for i in configs if not reports.get(i, {}).get("result")]
    if absent:
        raise RunFailed(
            f"{', '.join(absent)} ended without a result; expected a scenario whose agents all stay"
        )
    return {i: dict(reports[i]["result"]) for i in configs}


def _reraise(error: RunFailed) -> None:
    """Re-raise a run's failure, as ``Diverged`` if an agent raised that exception."""
    if error._host_diverged or is_caused_by_divergence(error):
        raise Diverged(str(error)) from error
    raise error


def _evaluate_trial(
    setup: ExperimentSetup,
    results: Mapping[str, Mapping[str, Any]],
    last_rounds: Mapping[str, deque[tuple[Vector, float]]],
) -> TrialResult:
    converged = all(result["satisfied"] for result in results.values())
    rounds = max(int(result.get("steps", result.get("play_rounds", 0))) for result in results.values())
    unit = "steps" if any("steps" in result for result in results.values()) else "rounds"
    span = 0 if converged else min(map(len, last_rounds.values()), default=0)
    if span:
        rows = {i: list(last_rounds[i])[-span:] for i in results}
    else:
        rows = {i: [_read_final_outcome(setup, result)] for i, result in results.items()}
    length = format_count(rounds, unit.removesuffix("s"))
    utilities, welfare = _average_utilities_and_welfare(setup.loaded, rows)
    taxes = {i: _mean([tax for _, tax in row]) for i, row in rows.items()}
    return TrialResult(
        rest=converged,
        how=f"converged after {length}" if converged else _describe_unconverged(length, span, rows),
        rounds=rounds,
        allocation={i: np.mean([x for x, _ in row], axis=0).tolist() for i, row in rows.items()},
        taxes=taxes,
        payoffs={i: utilities[i] - taxes[i] for i in results},
        welfare=welfare,
        tax_sum=math.fsum(taxes.values()),
        unit=unit,
    )


def _read_final_outcome(setup: ExperimentSetup, result: Mapping[str, Any]) -> tuple[Vector, float]:
    """Return the allocation and the payment in an agent's result."""
    return np.atleast_1d(np.asarray(result[setup._allocation_field])), setup._read_payment(result) or 0.0


def _average_utilities_and_welfare(
    loaded: LoadedScenario, rows: Mapping[str, list[tuple[Vector, float]]]
) -> tuple[dict[str, float], float]:
    """Return each agent's mean true utility over the given rounds, and the mean welfare."""
    environment = loaded.environment
    game = loaded.game()
    rounds = zip(*([x.tolist() for x, _ in row] for row in rows.values()), strict=True)
    allocations = [dict(zip(rows, amounts, strict=True)) for amounts in rounds]
    by_round = [environment.utilities_of_allocation(game, amounts) for amounts in allocations]
    utilities = {i: _mean([in_round[i] for in_round in by_round]) for i in rows}
    return utilities, _mean([environment.welfare(game, amounts) for amounts in allocations])


def _mean(values: list[float]) -> float:
    return math.fsum(values) / len(values)


def _describe_unconverged(length: str, span: int, rows: Mapping[str, list[tuple[Vector, float]]]) -> str:
    if span > 1 and _allocations_are_constant(rows):
        return f"not converged within {length}: allocations are constant, but a residual remains"
    judged = f"the mean of the last {span}" if span else "the last one"
    return f"not converged within {length}; {judged} is judged"


def _allocations_are_constant(rows: Mapping[str, list[tuple[Vector, float]]]) -> bool:
    """Return whether every agent's allocation stayed constant over the given rounds, to within the relative
    precision that is used for payoffs (1e-9).
    """
    tracks = [np.array([x for x, _ in row]) for row in rows.values()]
    largest = max(float(np.abs(track).max(initial=0.0)) for track in tracks)
    return max(float(np.ptp(track, axis=0).max(initial=0.0)) for track in tracks) <= 1e-9 * largest
