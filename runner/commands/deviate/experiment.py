"""The experiment: one strategy in several sizes, against others that stand still and others that learn."""

from __future__ import annotations

import functools
import math
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

from vicinal.interface.strategies import STRATEGIES, Strategy, build
from vicinal.interface.strategies.deviating import protocol_of, with_strategy
from vicinal.runner.commands.deviate.play import ExperimentSetup, _transcript, play
from vicinal.runner.errors import RunFailed

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from vicinal.interface.deviations import Payoff
    from vicinal.runner.commands.deviate.play import TrialResult

# A gain at the equilibrium counts as one from this part of the numbers that it is a difference of.
EXACT = 1e-9
# Of a strategy that draws numbers the mean over so many draws.
DRAWS = 64
# Rounds of play for deviators: so many times those of honest play, and some.
TIMES, EXTRA = 4, 100
# Allocations so many times the largest honest one are those of play that diverges.
FAR = 1e6


@dataclass(frozen=True, slots=True)
class DeviateOptions:
    """What is to be tried.

    Attributes:
        agents: who deviates, ascending.
        strategy: its name.
        sizes: ascending.
        seed: of strategies that draw.
        rounds: of play, at most; None: ``TIMES`` those of honest play, and ``EXTRA``.
    """

    agents: tuple[str, ...]
    strategy: str
    sizes: tuple[float, ...]
    seed: int = 0
    rounds: int | None = None


@dataclass(frozen=True, slots=True)
class DeviationPoint:
    """One size.

    Attributes:
        size: of the lie.
        held: deviator -> what it, alone, gains over honesty while all others keep their messages.
        learning: how the run ended in which the deviators keep to the lie and the others learn.
        gains: agent -> what it gains in that run over the honest one; empty if that diverged.
        naive: deviator -> what it gains over honesty in the naive price iteration; empty without links.
        changes_report: False if the deviators send exactly the messages of honest play and expect the same
            payoff. Such a size is no evidence for honesty.
    """

    size: float
    held: dict[str, float]
    learning: TrialResult
    gains: dict[str, float]
    naive: dict[str, float]
    changes_report: bool = True


@dataclass(frozen=True, slots=True)
class DeviationReport:
    """What came of it.

    Attributes:
        scenario, mechanism: names.
        agents: who deviates.
        strategy, honest_size: what it plays; None: no size is honest.
        over: where the runs were played.
        bound: rounds of play after which a run is judged as it is.
        optimal_welfare: of the planner; None where there is none.
        honest: the run without deviators.
        naive: deviator -> its payoff, all honest, in the naive price iteration.
        scale: the size of the numbers that the deviators' payoffs are differences of.
        points: sizes ascending.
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
    def best_held(self) -> tuple[float, str, float]:
        """(gain, agent, size) of the best deviation from the equilibrium message."""
        return max((p.held[i], i, p.size) for p in self.points for i in self.agents)

    @property
    def held_peaks_at_honesty(self) -> bool:
        """Whether nobody gains by any of the sizes while the others stand still."""
        return self.best_held[0] <= EXACT * self.scale

    @property
    def lies(self) -> tuple[DeviationPoint, ...]:
        """The points that change a report. Without any, the experiment has no verdict."""
        return tuple(point for point in self.points if point.changes_report)

    def total(self, gains: dict[str, float], *, deviators: bool = True) -> float | None:
        """The sum of gains over the deviators, or over all others; None if there are none."""
        if not gains:
            return None
        return math.fsum(g for i, g in gains.items() if (i in self.agents) == deviators)

    def as_dict(self) -> dict[str, Any]:
        """JSON-able data."""
        gain, agent, size = self.best_held
        return {
            **asdict(self),
            "held_peaks_at_honesty": self.held_peaks_at_honesty,
            "changes_report": bool(self.lies),
            "best_held": {"gain": gain, "agent": agent, "size": size},
        }


def experiment(
    stage: ExperimentSetup,
    wish: DeviateOptions,
    told: Callable[[str], None] = lambda text: None,
    known: tuple[TrialResult, Mapping[str, Payoff]] | None = None,
) -> DeviationReport:
    """Play honestly, then once for every size.

    Args:
        stage: the scenario and where it is played.
        wish: what is to be tried.
        told: called with a line when a run has ended.
        known: what ``honestly`` returned for these deviators, if it has been played before.
    Raises:
        ValueError: if a size is out of the strategy's range.
        RunFailed: if honest play does not come to rest, or an agent cannot go on.
    """
    strategies = {size: build(_spec(stage, wish, size)) for size in wish.sizes}
    honest, held = known or honestly(stage, wish.agents)
    told(f"honest: {honest.how}")
    plain = {i: _paid(payoff, Strategy(0.0)) for i, payoff in held.items()}
    bound = wish.rounds if wish.rounds is not None else TIMES * honest.rounds + EXTRA
    game = stage.loaded.game()
    naive = stage.lies.naive(game, {})
    far = FAR * max((abs(x) for row in honest.allocation.values() for x in row), default=0.0) or math.inf
    scale = _payoff_scale(honest, plain)
    honest_messages = functools.cache(lambda: _transcript(stage.parts(bound), protocol_of, wish.agents))
    points: list[DeviationPoint] = []
    for size, strategy in strategies.items():
        parts = {
            i: with_strategy(part, {**_spec(stage, wish, size), "life": stage.lies.protocol})
            if i in wish.agents
            else part
            for i, part in stage.parts(bound).items()
        }
        ended, _ = play(stage, parts, protocol_of, f"size-{len(points)}", far)
        told(f"{wish.strategy} {size:g}: {ended.how}")
        lied = stage.lies.naive(game, dict.fromkeys(wish.agents, strategy)) if naive else {}
        held_gains = {i: _paid(payoff, strategy) - plain[i] for i, payoff in held.items()}
        # Comparing messages takes another run, so it is done only where the payoffs show no difference.
        changes_report = size != strategy.honest and (
            ended.welfare is None
            or any(abs(gain) > EXACT * scale for gain in held_gains.values())
            or _transcript(parts, protocol_of, wish.agents) != honest_messages()
        )
        points.append(
            DeviationPoint(
                size=size,
                held=held_gains,
                learning=ended,
                gains={i: p - honest.payoffs[i] for i, p in ended.payoffs.items()},
                naive={i: lied[i] - naive[i] for i in wish.agents} if lied else {},
                changes_report=changes_report,
            )
        )
    return DeviationReport(
        scenario=str(stage.loaded.spec.name),
        mechanism=stage.loaded.contract()["mechanism"],
        agents=wish.agents,
        strategy=wish.strategy,
        honest_size=type(strategies[wish.sizes[0]]).honest,
        over=stage.over,
        bound=bound,
        optimal_welfare=_optimal_welfare(stage),
        honest=honest,
        naive={i: naive[i] for i in wish.agents} if all(p.naive for p in points) else {},
        scale=scale,
        points=tuple(points),
    )


def _payoff_scale(honest: TrialResult, held: Mapping[str, float]) -> float:
    """Return the size of the deviators' payoffs and taxes; at least the mean of all, as theirs may be 0."""
    sizes = {i: max(abs(payoff), abs(honest.taxes[i])) for i, payoff in honest.payoffs.items()}
    return max(math.fsum(sizes.values()) / len(sizes), *(max(sizes[i], abs(held[i])) for i in held))


def _spec(stage: ExperimentSetup, wish: DeviateOptions, size: float) -> dict[str, Any]:
    """As ``build`` takes it, also in the processes of agents: what only this mechanism knows by name is
    called by its class."""
    own = stage.lies.strategies.get(wish.strategy) if wish.strategy not in STRATEGIES else None
    name = wish.strategy if own is None else f"{own.__module__}:{own.__qualname__}"
    return {"name": name, "size": size, "seed": wish.seed}


def honestly(stage: ExperimentSetup, agents: tuple[str, ...]) -> tuple[TrialResult, Mapping[str, Payoff]]:
    """The honest run, and what every deviator is paid while the others keep the messages that it ended with.

    It is played in lockstep whatever the others are: its result is the same, bit for bit.
    """
    here = ExperimentSetup.of(stage.loaded)
    ended, results = play(here, here.parts(stage.loaded.spec.stopping.max_rounds), protocol_of)
    if not ended.rest:
        raise RunFailed(f"honest play: {ended.how}; without an equilibrium there is nothing to compare with")
    return ended, here.lies.unilateral_payoffs(here.loaded.game(), results, agents)


def _paid(payoff: Payoff, strategy: Strategy) -> float:
    """What a strategy is paid, its mean if it draws numbers."""
    draws = DRAWS if strategy.random and strategy.size != strategy.honest else 1
    return math.fsum(payoff(strategy, k) for k in range(1, draws + 1)) / draws


def _optimal_welfare(stage: ExperimentSetup) -> float | None:
    game, environment = stage.loaded.game(), stage.loaded.environment
    best = environment.optimum(game)
    return None if best is None else environment.welfare(game, best)


def shown_agents(agents: Sequence[str], most: int = 4) -> str:
    """Names for a title."""
    return ", ".join(agents[:most]) + (f" and {len(agents) - most} more" if len(agents) > most else "")
