"""Supervision of an agent's repeated play. It detects stalls, and adds the results of the set-up phase to the
agent's crash-recovery snapshots.
"""

import math
from collections.abc import Callable, Generator
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from vicinal.interface import learning
from vicinal.mechanisms.game._stalls import mark_if_stalled, sufficient_rounds
from vicinal.mechanisms.game.play import Answering, LocalGame, PlayResult, repeated_play
from vicinal.node.consensus.extremes import maximum
from vicinal.node.protocol import together

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.node.protocol import AgentId, Heard, Protocol, Say

# Stall detection divides the rounds of play into windows of equal length, and finds the largest residual in
# each. Play has stalled if that residual exceeds this fraction of its value in the previous window.
STALLED_RESIDUAL_RATIO = 0.999


def play_with_stopping_rule(
    agent: AgentId,
    game: LocalGame,
    stopping: Callable[[Any], Protocol],
    rules: GoodsRules,
    size: tuple[int, int],
    bound: float,
    setup: tuple[Any, ...],
    resume: Any,
    answering: Answering | None,
    *,
    measure: bool = True,
) -> Generator[Say, Heard, PlayResult]:
    """Run ``repeated_play`` concurrently with the protocol that decides when to stop, and return the
    result of play.

    With ``rules["detect_stall"]`` the agents pause after every window of rounds and flood the window's
    largest residual. If it has not fallen, all of them stop in the next round.

    Args:
        agent: the id of the agent that plays.
        game: its contract and its convergence test.
        stopping: makes the stopping rule from a snapshot.
        rules: the public rules.
        size: the number of agents and the diameter.
        bound: the contraction bound. Below 1 it limits the rounds; see ``sufficient_rounds``.
        setup: the result of the set-up. Snapshots are this tuple with one more element.
        resume: the last element of a snapshot, or None.
        answering: a deviating strategy, or None to play best responses.
        measure: as for ``repeated_play``.
    """

    def play(max_rounds: int | None, state: Any) -> Protocol:
        dynamics = learning.build(rules["learning"], agent)
        answer = None if answering is None else answering(game.contract)
        return repeated_play(
            game.contract, dynamics, game.rest, max_rounds, game.facts, state, measure=measure, answer=answer
        )

    agents, diameter = size
    window = max(1000, 20 * agents * diameter) if rules.get("detect_stall") else 0
    peak, previous = 0.0, math.inf
    if window and resume is not None:
        resume, peak, previous = resume
    limit = sufficient_rounds(rules, bound, diameter)
    running = together(partial(play, limit or rules["stopping"].get("max_rounds")), stopping, resume)
    say = next(running)
    while True:
        if say.snapshot is not None:
            say.snapshot = (*setup, (say.snapshot, peak, previous) if window else say.snapshot)
        heard = yield say
        try:
            say = running.send(heard)
        except StopIteration as stop:
            return mark_if_stalled(stop.value, limit)
        if not window:
            continue
        state = say.snapshot[0]
        _, residual, _, rounds, _ = state
        peak = max(peak, residual)
        if rounds % window == 0:
            (peak,) = yield from maximum((peak,), diameter)
            if peak > STALLED_RESIDUAL_RATIO * previous:
                break
            peak, previous = 0.0, peak
    # Play has stalled, so run one last round to get a result. In this round, a dummy protocol replaces the
    # stopping rule. The dummy takes no snapshots, so a restarted agent never resumes from this round.
    result: PlayResult = yield from together(lambda _: play(rounds + 1, state), lambda _: maximum((), 2))
    reason = f"best responses made no progress in {window} rounds"
    if "contract" not in rules:
        reason += '; try mechanism.solver = "auto"'
    return replace(result, satisfied=False, stalled=reason)
