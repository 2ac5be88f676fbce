"""Measure how much agents gain by deviating from honest behaviour, for several sizes of deviation. The other
agents either keep their equilibrium messages or continue to learn in response.
"""

import functools
import itertools
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, fields
from typing import TYPE_CHECKING, Any

from vicinal._studies.deviate.trial import ExperimentSetup, TrialResult, hash_sent_messages, run_trial
from vicinal.errors import RunFailed
from vicinal.interface.strategies import STRATEGIES, Strategy, build
from vicinal.interface.strategies.deviating import protocol_of, with_strategy

if TYPE_CHECKING:
    from vicinal.interface.deviations import Payoff
    from vicinal.node.protocol import AgentConfig

# The tolerance for deciding that a deviation from the equilibrium is profitable. The gain must exceed this
# fraction of the payoffs' magnitude (see ``_payoff_scale``).
GAIN_TOLERANCE = 1e-9
# A gain while the others learn counts if it exceeds this fraction, since those runs end at a tolerance.
SIGNIFICANT_GAIN = 1e-6
# Number of samples over which the payoff of a randomised strategy is averaged.
PAYOFF_SAMPLES = 64
# The default round limit for a run with deviating agents is this multiple of the honest run's rounds, plus
# the extra ones.
ROUND_LIMIT_FACTOR = 4
EXTRA_ROUNDS = 100
# A run has diverged if an allocation exceeds the largest allocation of the honest run by this factor.
DIVERGENCE_FACTOR = 1e6


@dataclass(frozen=True, slots=True)
class DeviateOptions:
    """The settings of a deviation experiment.

    Attributes:
        agents: the deviating agents, in ascending order.
        strategy: the strategy's name.
        sizes: the deviation sizes, in ascending order.
        seed: the seed for randomised strategies.
        rounds: the round limit. If None, ``ROUND_LIMIT_FACTOR`` times the rounds of the honest run, plus
            ``EXTRA_ROUNDS``.
        refine: whether to try sizes closer to the honest one if none of ``sizes`` gains.
    """

    agents: tuple[str, ...]
    strategy: str
    sizes: tuple[float, ...]
    seed: int = 0
    rounds: int | None = None
    refine: bool = False


@dataclass(frozen=True, slots=True)
class DeviationPoint:
    """The agents' payoff gains for one size (strength) of deviation from honest behaviour.

    Attributes:
        size: the size of the deviation.
        held: each deviator's unilateral gain over honesty, with all other messages fixed.
        learning: the result of the run in which the deviators persist and the others learn.
        gains: each agent's gain in that run over the honest run; empty if the run diverged.
        naive: each deviator's gain over honesty under naive price iteration; empty without links.
        changes_report: False if the deviators send exactly the honest messages and expect the same payoff.
            Such a size is no evidence for honesty.
    """

    size: float
    held: dict[str, float]
    learning: TrialResult
    gains: dict[str, float]
    naive: dict[str, float]
    changes_report: bool = True


@dataclass(frozen=True, slots=True)
class DeviationReport:
    """The results of a deviation experiment.

    Attributes:
        scenario, mechanism: the names of the scenario and the mechanism.
        agents: the deviating agents.
        strategy: the strategy's name.
        honest_size: the size at which the strategy is honest, or None if there is none.
        over: the transport: ``lockstep``, ``virtual`` or ``broker``.
        bound: the number of rounds after which a run is evaluated even if it has not converged.
        optimal_welfare: the planner's welfare, or None if the environment has no planner.
        honest: the result of the run without deviators.
        naive: each deviator's payoff under naive price iteration when all agents are honest.
        scale: the magnitude of payoffs and taxes, against which gains are compared.
        points: one entry per size, in ascending order.
    """

    scenario: str
    mechanism: str
    agents: tuple[str, ...]
    strategy: str
    honest_size: float | None
    over: str
    bound: int
    optimal_welfare: float | None
    honest: TrialResult
    naive: dict[str, float]
    scale: float
    points: tuple[DeviationPoint, ...]

    @property
    def best_unilateral_deviation(self) -> tuple[float, str, float]:
        """The most profitable deviation while the other agents keep their equilibrium messages, as a tuple
        (gain, deviating agent, size of the deviation).
        """
        return max((p.held[i], i, p.size) for p in self.points for i in self.agents)

    @property
    def honesty_is_best_response(self) -> bool:
        """Whether honesty is at least as profitable as every tested deviation, when the other agents'
        messages stay fixed.
        """
        return self.best_unilateral_deviation[0] <= GAIN_TOLERANCE * self.scale

    @property
    def effective_deviations(self) -> tuple[DeviationPoint, ...]:
        """The results of the trials in which deviating actually changed the agents' messages. Without such a
        trial, the experiment cannot tell whether honesty is best.
        """
        return tuple(point for point in self.points if point.changes_report)

    @property
    def has_verdict(self) -> bool:
        """Whether the experiment says anything about honesty. It does not if every trial was honest."""
        return bool(self.effective_deviations) or not self.honesty_is_best_response

    @property
    def learning_matters(self) -> bool:
        """Whether some gain depends on whether the others keep learning. It does not if each agent reports
        once, and only one deviates.
        """
        return not all(
            p.gains and abs(p.gains[i] - p.held[i]) <= GAIN_TOLERANCE * self.scale
            for p in self.points
            for i in self.agents
        )

    def total_gain(self, gains: dict[str, float], *, deviators: bool = True) -> float | None:
        """Return the total payoff gain of the deviating agents, or of the honest agents if ``deviators`` is
        false. Return None if ``gains`` is empty.
        """
        if not gains:
            return None
        return math.fsum(g for i, g in gains.items() if (i in self.agents) == deviators)

    def as_dict(self) -> dict[str, object]:
        """Return the experiment's results as a JSON-serialisable dict."""
        gain, agent, size = self.best_unilateral_deviation
        return {
            **asdict(self),
            "held_peaks_at_honesty": self.honesty_is_best_response if self.has_verdict else None,
            "changes_report": bool(self.effective_deviations),
            "best_held": {"gain": gain, "agent": agent, "size": size},
        }

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> DeviationReport:
        """Rebuild a report from the output of ``as_dict``."""
        stored = {field.name: data[field.name] for field in fields(cls)}
        points = (DeviationPoint(**{**p, "learning": TrialResult(**p["learning"])}) for p in data["points"])
        stored.update(
            agents=tuple(data["agents"]), honest=TrialResult(**data["honest"]), points=tuple(points)
        )
        return cls(**stored)


def measure_deviation_gains(
    stage: ExperimentSetup,
    wish: DeviateOptions,
    told: Callable[[str], None] = lambda text: None,
    known: tuple[TrialResult, Mapping[str, Payoff]] | None = None,
) -> DeviationReport:
    """Measure the gains from deviating. Run the scenario once with all agents honest, and then once for each
    size (strength) of deviation.

    Args:
        stage: the scenario and the transport.
        wish: the deviators, strategy and sizes.
        told: called with a progress line after each run.
        known: an earlier result of ``run_honest_baseline`` for these deviators, to avoid repeating the honest
            run.
    Raises:
        ValueError: if a size is out of the strategy's range.
        RunFailed: if the honest run does not converge, or an agent fails.
    """
    strategies = {size: build(_strategy_spec(stage, wish, size)) for size in wish.sizes}
    honest, unilateral_payoffs = known or run_honest_baseline(stage, wish.agents)
    told(f"honest: {honest.how}")
    experiment = _Experiment(stage, wish, honest, unilateral_payoffs, told)
    points = [experiment.measure(size, strategy) for size, strategy in strategies.items()]
    first = strategies[wish.sizes[0]]
    can_refine = wish.refine and not first.random
    if (
        can_refine
        and first.honest is not None
        and (finer := experiment.find_finer_gain(points, first.honest))
    ):
        points = sorted([*points, finer], key=lambda point: point.size)
    return DeviationReport(
        scenario=str(stage.loaded.spec.name),
        mechanism=stage.loaded.rules["mechanism"],
        agents=wish.agents,
        strategy=wish.strategy,
        honest_size=type(first).honest,
        over=stage.over,
        bound=experiment.round_limit,
        optimal_welfare=_optimal_welfare(stage),
        honest=honest,
        naive={i: experiment.naive_payoffs[i] for i in wish.agents} if all(p.naive for p in points) else {},
        scale=experiment.scale,
        points=tuple(points),
    )


class _Experiment:
    """Runs one strategy at several sizes, and compares each run with the honest one.

    Attributes:
        round_limit: the number of rounds after which a run is evaluated even if it has not converged.
        naive_payoffs: the honest agents' payoffs under naive price iteration, if the mechanism has one.
        scale: the magnitude of payoffs and taxes, against which gains are compared.
    """

    def __init__(
        self,
        setup: ExperimentSetup,
        options: DeviateOptions,
        honest: TrialResult,
        unilateral_payoffs: Mapping[str, Payoff],
        progress: Callable[[str], None],
    ) -> None:
        self._setup = setup
        self._options = options
        self._honest = honest
        self._unilateral_payoffs = unilateral_payoffs
        self._progress = progress
        self._honest_payoffs = {
            i: _expected_payoff(payoff, Strategy(0.0)) for i, payoff in unilateral_payoffs.items()
        }
        default_limit = ROUND_LIMIT_FACTOR * honest.rounds + EXTRA_ROUNDS
        self.round_limit = default_limit if options.rounds is None else options.rounds
        self._game = setup.loaded.game()
        self.naive_payoffs = setup.lies.naive(self._game, {})
        largest = max((abs(x) for row in honest.allocation.values() for x in row), default=0.0)
        self._diverged_above = DIVERGENCE_FACTOR * largest or math.inf
        self.scale = _payoff_scale(honest, self._honest_payoffs)
        self._trial_numbers = itertools.count()

    def measure(self, size: float, strategy: Strategy) -> DeviationPoint:
        """Run the deviation of one size, and return the gains."""
        configs = self._configure_agents(size)
        name = f"size-{next(self._trial_numbers)}"
        trial_result, _ = run_trial(self._setup, configs, protocol_of, name, self._diverged_above)
        self._progress(f"{self._options.strategy} {size:g}: {trial_result.how}")
        naive_gains = self._measure_naive_gains(strategy)
        unilateral_gains = {
            i: _expected_payoff(payoff, strategy) - self._honest_payoffs[i]
            for i, payoff in self._unilateral_payoffs.items()
        }
        # A changed payoff proves that the deviators' messages changed. Compare the messages themselves only
        # as a last resort, because that takes another run.
        changes_report = size != strategy.honest and (
            trial_result.welfare is None
            or any(abs(gain) > GAIN_TOLERANCE * self.scale for gain in unilateral_gains.values())
            or self._hash_messages(configs) != self._honest_messages
        )
        return DeviationPoint(
            size=size,
            held=unilateral_gains,
            learning=trial_result,
            gains={i: payoff - self._honest.payoffs[i] for i, payoff in trial_result.payoffs.items()},
            naive=naive_gains,
            changes_report=changes_report,
        )

    def find_finer_gain(self, points: Sequence[DeviationPoint], honest_size: float) -> DeviationPoint | None:
        """If none of the ``points`` gains, return the first size closer to the honest one that does."""
        agents = self._options.agents
        for size in _list_finer_sizes(points, agents, honest_size, self.scale):
            try:
                strategy = build(_strategy_spec(self._setup, self._options, size))
            except ValueError:
                return None  # the strategy has only certain sizes
            point = self.measure(size, strategy)
            if _learning_gain(point, agents) > SIGNIFICANT_GAIN * self.scale:
                return point
        return None

    def _configure_agents(self, size: float) -> dict[str, AgentConfig]:
        configs = self._setup.parts(self.round_limit)
        for agent in self._options.agents:
            strategy_spec = _strategy_spec(self._setup, self._options, size)
            strategy_spec["life"] = self._setup.lies.protocol
            configs[agent] = with_strategy(configs[agent], strategy_spec)
        return configs

    def _measure_naive_gains(self, strategy: Strategy) -> dict[str, float]:
        if not self.naive_payoffs:
            return {}
        agents = self._options.agents
        payoffs = self._setup.lies.naive(self._game, dict.fromkeys(agents, strategy))
        return {i: payoffs[i] - self.naive_payoffs[i] for i in agents} if payoffs else {}

    @functools.cached_property
    def _honest_messages(self) -> bytes:
        return self._hash_messages(self._setup.parts(self.round_limit))

    def _hash_messages(self, configs: Mapping[str, AgentConfig]) -> bytes:
        with self._setup.separate_variables():
            return hash_sent_messages(configs, protocol_of, self._options.agents)


def measure_unilateral_gain(
    setup: ExperimentSetup, options: DeviateOptions, size: float, payoff: Payoff
) -> float:
    """Return one agent's gain from a size of deviation while the others keep their equilibrium messages."""
    deviating_payoff = _expected_payoff(payoff, build(_strategy_spec(setup, options, size)))
    return deviating_payoff - _expected_payoff(payoff, Strategy(0.0))


def _learning_gain(point: DeviationPoint, agents: Sequence[str]) -> float:
    return math.fsum(point.gains[i] for i in agents) if point.gains else -math.inf


def _list_finer_sizes(
    points: Sequence[DeviationPoint], agents: Sequence[str], honest: float, scale: float
) -> Iterator[float]:
    """Yield sizes between the honest one and its neighbours, unless some size gains already. An agent with
    little market power gains only from a small deviation.

    The first is the peak of the parabola through the neighbours' gains. Ever smaller steps follow.
    """
    gains = {p.size - honest: _learning_gain(p, agents) for p in points if p.changes_report}
    if not gains or max(gains.values()) > SIGNIFICANT_GAIN * scale:
        return
    below, above = [step for step in gains if step < 0], [step for step in gains if step > 0]
    nearest = [pick(steps) for pick, steps in ((max, below), (min, above)) if steps]
    if len(nearest) == 2:
        low, high = nearest
        curvature = (gains[high] / high - gains[low] / low) / (high - low)
        if -math.inf < curvature < 0:
            yield honest + float(f"{(high - gains[high] / (high * curvature)) / 2:.2g}")
    for divisor in (4, 16, 64):
        yield from (honest + float(f"{step / divisor:.2g}") for step in nearest)


def _payoff_scale(honest: TrialResult, unilateral_payoffs: Mapping[str, float]) -> float:
    """Return the scale for deciding whether a gain from deviating is significant. It is the magnitude of the
    deviating agents' payoffs and taxes.

    These payoffs and taxes may be 0, so the mean magnitude over all agents is used as a lower bound.
    """
    sizes = {i: max(abs(payoff), abs(honest.taxes[i])) for i, payoff in honest.payoffs.items()}
    return max(
        math.fsum(sizes.values()) / len(sizes),
        *(max(sizes[i], abs(unilateral_payoffs[i])) for i in unilateral_payoffs),
    )


def _strategy_spec(setup: ExperimentSetup, options: DeviateOptions, size: float) -> dict[str, object]:
    """Describe the deviating agents' strategy as plain data: its name, the size of the deviation and a random
    seed. ``build`` creates the strategy from this description.

    Mechanism-specific strategies are named by import path so that agent processes can load them.
    """
    strategy_class = (
        setup.lies.strategies.get(options.strategy) if options.strategy not in STRATEGIES else None
    )
    name = (
        options.strategy
        if strategy_class is None
        else f"{strategy_class.__module__}:{strategy_class.__qualname__}"
    )
    return {"name": name, "size": size, "seed": options.seed}


def run_honest_baseline(
    stage: ExperimentSetup, agents: tuple[str, ...]
) -> tuple[TrialResult, Mapping[str, Payoff]]:
    """Run the scenario with all agents honest, as the baseline for measuring gains from deviating.

    Return the outcome and a payoff function for each of ``agents``. The function maps a strategy to the
    agent's payoff, assuming that the other agents keep their equilibrium messages.

    The honest run always uses lockstep, since every transport gives the same result bit for bit.
    """
    lockstep_setup = ExperimentSetup.of(stage.loaded)
    trial_result, results = run_trial(
        lockstep_setup, lockstep_setup.parts(stage.loaded.spec.stopping.max_rounds), protocol_of
    )
    if not trial_result.rest:
        raise RunFailed(
            f"honest play: {trial_result.how}; without an equilibrium there is nothing to compare with"
        )
    return trial_result, lockstep_setup.lies.unilateral_payoffs(lockstep_setup.loaded.game(), results, agents)


def _expected_payoff(payoff: Payoff, strategy: Strategy) -> float:
    """Return a strategy's payoff, averaged over samples if the strategy is randomised."""
    draws = PAYOFF_SAMPLES if strategy.random and strategy.size != strategy.honest else 1
    return math.fsum(payoff(strategy, k) for k in range(1, draws + 1)) / draws


def _optimal_welfare(setup: ExperimentSetup) -> float | None:
    game, environment = setup.loaded.game(), setup.loaded.environment
    optimum = environment.optimum(game)
    return None if optimum is None else environment.welfare(game, optimum)
