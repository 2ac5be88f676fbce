"""Share the steps of a search between whole runs and shorter ones.

A run has about the same number of faults however long it is, and their lengths grow with it. So a long
``duration`` alone would give few runs, with outages far longer than the protocol's timeouts. Instead, each
run has a *horizon* by which its faults are over: the start of the quiet period, a third of that time, a
ninth, and so on. Most runs end soon after their faults. The whole ones show a bug that takes long to appear.

A short ``duration`` is not divided. It has been chosen to suit the protocol's timeouts, and a third of it
leaves no room for an outage that outlasts them. There, a fixed share of the runs ends early.
"""

import bisect
import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal._explore.searching.plans import draw_patience
from vicinal._explore.searching.search_options import checks_liveness
from vicinal.node._async.linearizability import list_history_checks

if TYPE_CHECKING:
    import random

    from vicinal._explore.setup import Setup

_LONGEST_UNDIVIDED_DURATION = 10.0  # in seconds; the longest of the benchmarks' own durations

# The numbers are arbitrary, but checked on ``benchmarks/planted_bugs.py`` and ``hard_bugs.py``.
_RATIO = 3  # of one horizon to the next
_SHORTEST_HORIZON = 1.0  # in seconds; it leaves room for the delays of links
# A horizon with fewer steps leaves the agents too little time, unless they have done most of their work.
_FEWEST_STEPS = 200
_FEWEST_STEPS_PER_AGENT = 30
_AMPLE_FACTOR = 2  # a horizon with more than this many times the fewest steps gets a smaller share
# The share of the steps for whole runs. A condition of `eventually` may hold for a while and then fail.
_WHOLE_SHARE = 0.2
_WHOLE_SHARE_WITH_LIVENESS = 1 / 3
# With these factors of the patience, about one run in eight ends too soon.
_PATIENCE_GROWTH = 2.0
_PATIENCE_DECAY = 0.9


@dataclass
class Horizon:
    """The runs whose faults are over by the time ``until``.

    Attributes:
        share: the part of the search's steps that they get.
        expected_steps: about those of one run.
        is_whole: whether they all go on to the end.
        runs, steps: those so far.
        least_patience: the seconds after the faults in which ``eventually`` usually comes to hold.
    """

    until: float
    share: float
    expected_steps: int
    is_whole: bool = False
    runs: int = 0
    steps: int = 0
    least_patience: float = 0.0

    def draw_patience(self, rng: random.Random) -> float:
        """Return the seconds that the next run lasts after its faults."""
        if self.is_whole:
            return math.inf
        return max(self.least_patience, draw_patience(rng, self.until))

    def count_run(self, steps: int, patience: float, *, has_ended_too_soon: bool) -> None:
        """Add a run, and learn from it how long the agents take to recover."""
        self.runs += 1
        self.steps += steps
        if has_ended_too_soon:
            self.least_patience = _PATIENCE_GROWTH * patience
        else:
            self.least_patience *= _PATIENCE_DECAY


def is_divided(setup: Setup) -> bool:
    """Return whether the duration is long enough for several horizons."""
    return setup.duration > _LONGEST_UNDIVIDED_DURATION


def choose_early_share(setup: Setup) -> float:
    """Return the share of runs that may end soon after their last fault, if the duration is not divided.

    They do not check liveness: in so short a run, waiting for it costs about as much as going to the end.
    """
    if not checks_liveness(setup):
        return 0.9
    checks_safety = setup.always or list_history_checks(setup.eventually)
    return 0.75 if checks_safety else 0.0


def list_horizons(setup: Setup, until: float, step_times: Sequence[float]) -> list[Horizon]:
    """Return the horizons of a search.

    Args:
        until: the start of the quiet period.
        step_times: those of the run without faults.
    """
    if not is_divided(setup):
        return [Horizon(until, 1.0, len(step_times))]

    fewest = max(_FEWEST_STEPS, _FEWEST_STEPS_PER_AGENT * len(setup.configs))
    steps_by_time = {until: bisect.bisect(step_times, until)}
    time = until
    while (time := time / _RATIO) >= _SHORTEST_HORIZON:
        steps = bisect.bisect(step_times, time)
        if steps < min(fewest, len(step_times) / 2):
            break
        steps_by_time[time] = steps

    weights = {time: 1 / max(steps, _AMPLE_FACTOR * fewest) for time, steps in steps_by_time.items()}
    whole_share = _WHOLE_SHARE_WITH_LIVENESS if checks_liveness(setup) else _WHOLE_SHARE
    scale = (1 - whole_share) / sum(weights.values())
    shorter = [Horizon(time, scale * weights[time], steps) for time, steps in steps_by_time.items()]
    return [Horizon(until, whole_share, len(step_times), is_whole=True), *shorter]


def choose_horizon(horizons: Sequence[Horizon]) -> Horizon:
    """Return the horizon that will be least ahead of its share after one more run."""
    return min(horizons, key=lambda horizon: (horizon.steps + horizon.expected_steps) / horizon.share)
