"""Compute weighted averages of arrays among asynchronous agents. These agents share no round number, so on a
time-varying graph each uses its own step count to decide which edges are active.
"""

from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.consensus._gossip.accuracy import (
    InputScaling,
    SpreadTest,
    estimate_measurements,
    flood_input_range,
    ignores_relays,
    merge_ranges,
    point_range,
)
from vicinal.node.consensus._gossip.edge_schedule import EdgeSchedule
from vicinal.node.consensus._gossip.mixers import array_validator
from vicinal.node.consensus._primitives.catalogue import GOSSIP_AVERAGES
from vicinal.node.consensus._primitives.result import (
    ConsensusAgentResult,
    ResultWithoutRelays,
    graph_size_measurements,
)
from vicinal.node.consensus._runs.relative_tolerance import find_finest_spread
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import Say, shapes
from vicinal.node.protocol.free_run import AsynchronousPlan
from vicinal.node.protocol.in_rounds import newest

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Protocol
    from vicinal.node.protocol.numbers import Vector

# What the agents learn before averaging: their number, the graph's diameter and the range of their inputs.
type AveragingSetup = tuple[int, int, Any]
# The longest vector that can be averaged asynchronously without exceeding the message size limit. One message
# may carry several arrays of this length: the minimum and maximum estimates of two rounds, the net value
# transferred over a link, an average and the result.
MAX_COORDINATES = 16_000


def _merge_reports(old: tuple[Vector | None], new: tuple[Vector | None]) -> tuple[Vector | None]:
    return (merge_ranges(old[0], new),)


class AsynchronousAverage:
    """One agent's averaging protocol and its stopping rule."""

    def __init__(self, config: AgentConfig) -> None:
        self._config, self._primitive = config, config.rules["primitive"]
        self._values = np.array(config.private["value"], dtype=np.float64)
        self._stalled: str | None = None

    def build_plan(self) -> AsynchronousPlan[AveragingSetup]:
        """Return the three protocols of an asynchronous averaging run: set-up, averaging and stopping. The
        function ``run_asynchronously`` executes them.
        """
        return AsynchronousPlan(
            self._set_up,
            self._run_stopping_rule,
            _merge_reports if GOSSIP_AVERAGES[self._primitive].is_convex else newest,
            self._run_averaging,
            self._build_result,
            tuple,
            tuple,
        )

    def _set_up(self) -> Protocol:
        routes = yield from survey(self._config.agent)
        bounds = yield from flood_input_range(self._config, self._values, routes.diameter)
        return len(routes.agents), routes.diameter, bounds

    def _run_averaging(self, setup: AveragingSetup, resume: Any) -> Protocol:
        config = self._config
        scaling, schedule = InputScaling(config, self._values, setup[2]), EdgeSchedule(config)
        create_mixer = GOSSIP_AVERAGES[self._primitive].asynchronous_mixer
        assert create_mixer is not None
        mixer = create_mixer(scaling.mass)
        tick, values, mixer.mass, links = resume or (0, self._values, scaling.mass, ())
        mixer.links = dict(links)
        while True:
            snapshot = (tick, values, mixer.mass, tuple(mixer.links.items()))
            if (estimate := scaling.scaled_estimate(mixer.mass)) is not None:
                values = scaling.to_input_units(estimate)
            heard = yield Say(
                to=mixer.send(schedule.recipients_in_round(tick), tick),
                kind=f"{self._primitive}-arrays",
                accepts_direct=mixer.accepts,
                report=(point_range(estimate),),
                record=estimate_measurements(values) | ({} if tick else graph_size_measurements(*setup[:2])),
                snapshot=snapshot,
            )
            tick += 1
            if heard.decision is not None or tick == config.rules["stopping"].get("max_rounds"):
                return tuple(values.tolist())
            # Drop invalid messages. Messages that arrived before averaging began have not been validated yet.
            mixer.receive({j: body for j, body in heard.direct.items() if mixer.accepts(body)})

    def _run_stopping_rule(self, setup: AveragingSetup, resume: Any) -> Protocol:
        """Decide when asynchronous averaging stops, based on how far apart the agents' estimates are.

        In each window of several rounds, the agents flood the minimum and maximum of all estimates sampled
        during the previous window. For ratio consensus the samples cover every tick, so their range also
        contains the shares in transit; see ``asynchronous_windows``.
        """
        length = max(4, setup[1])
        step, bounds, samples, state = resume or (0, None, None, None)
        test = SpreadTest(
            self._config,
            InputScaling(self._config, self._values, setup[2]),
            setup[0],
            state,
            finest=lambda windows: find_finest_spread(self._config, windows * length, setup[1]),
        )
        accepts = shapes.row(shapes.optional(array_validator(2, len(self._values))))
        while True:
            self._stalled = test.state[4]
            heard = yield Say(
                (bounds,),
                kind="ranges",
                accepts=accepts,
                report=test.ended or None,
                snapshot=(step, bounds, samples, test.state),
            )
            bounds = merge_ranges(bounds, (body[0] for body in heard.messages.values()))
            sample = heard.report[0] if heard.report else None
            step, samples = step + 1, merge_ranges(samples, [sample])
            if step % length == 0:
                test.check_convergence(bounds)
                bounds, samples = samples, sample

    def _build_result(
        self, setup: AveragingSetup, value: Any, stopped: int | None, ticks: int
    ) -> ConsensusAgentResult:
        converged = stopped is not None and not self._stalled
        result_type = ResultWithoutRelays if ignores_relays(setup[2]) else ConsensusAgentResult
        return result_type(
            self._primitive,
            value,
            *setup[:2],
            ticks,
            False,
            converged,
            stopped=stopped,
            stalled=self._stalled,
        )
