"""Allocation of goods in asynchronous mode, where each agent responds to its neighbours' newest messages. The
accuracy guarantee is the same as with synchronous rounds.
"""

import math
from collections.abc import Generator
from functools import partial
from typing import Any

from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.game._stalls import AsynchronousStallDetector
from vicinal.mechanisms.game.play import DIVERGED, ROUNDING, LocalGame, PlayResult, measurements
from vicinal.mechanisms.goods._protocol.agent import GoodsSetup, game_of, prepare, utility_of
from vicinal.node.consensus.counters import counters
from vicinal.node.protocol import AgentConfig, Heard, Protocol, Say
from vicinal.node.protocol.errors import Diverged
from vicinal.node.protocol.free_run import AsynchronousPlan, run_asynchronously
from vicinal.node.protocol.in_rounds import throughout
from vicinal.node.protocol.numbers import Matrix

Snapshot = tuple[Matrix, Matrix, float, bool, int]


def allocate_freely(config: AgentConfig, resume: Any = None) -> Protocol:
    """Find this agent's allocation, price and tax asynchronously, so that agents do not wait for each
    other during play.

    Discovery and the agreement on parameters run in rounds, as in
    ``vicinal.mechanisms.goods._protocol.agent``. Play then runs asynchronously, and only the stop counters
    keep rounds.

    Args:
        config: the agent's configuration.
        resume: a snapshot taken during play, or None.

    Returns:
        A protocol that returns an ``AllocationResult``, whose ``play_rounds`` counts this agent's ticks.

    Raises:
        ValueError: for an unknown mechanism.
        NoConvergenceGuarantee: see ``vicinal.mechanisms.goods._protocol.agent.prepare``.
    """
    rules = goods_rules(config.rules)
    utility = utility_of(config)

    limit = rules["stopping"].get("max_rounds")
    stalls = AsynchronousStallDetector(rules)
    plan = AsynchronousPlan(
        set_up=partial(prepare, config, utility),
        # Pass diameter + 1 to the stopping rule. The accuracy proof in ``play_asynchronously`` requires the
        # extra round.
        rule=lambda setup, state: stalls.wrap_stopping_rule(
            partial(counters, setup.routes.diameter + 1),
            setup.certificate.bound,
            setup.routes.diameter,
            state,
        ),
        fold=throughout,
        work=lambda setup, state: stalls.run_and_record_stall(
            play_asynchronously(game_of(config, utility, setup), len(config.in_neighbours), limit, state)
        ),
        result=lambda setup, played, stopped, ticks: setup.result(played, stopped),
        pack=GoodsSetup.pack,
        unpack=GoodsSetup.unpack,
    )
    return run_asynchronously(plan, config, resume)


def play_asynchronously(
    game: LocalGame, neighbours: int, max_ticks: int | None = None, resume: Snapshot | None = None
) -> Generator[Say, Heard, PlayResult]:
    """Respond to each neighbour's newest message until the stopping rule decides to stop.

    Each tick reports whether this agent has converged. There is no common round in which to compare
    residuals, so the agent keeps a reference message, the *anchor*. It counts as converged while its best
    responses stay within half the threshold of the anchor. A response further away becomes the new anchor,
    and that tick is not converged. Until it has a message from every neighbour, the agent sends its initial
    message and is not converged.

    Guarantee: let best response contract by L < 1, and let ``in_rounds(counters(D + 1), fold=throughout)``
    travel in the same messages. When the agents stop, every message is within threshold / (1 - L) of the
    equilibrium, as after ``repeated_play``. Proof:

    1. Tag each message with the stopping rule's round in which it is sent. A message with tag k is the best
       response to messages with tags from k-1 to k+1. An agent's first one responds to tags k-1 and k only.
    2. Counts grow by one per round and hop. A count of D + 2 after round k means that the agents within d
       hops were converged in round k-d, for d up to D + 1. No agent is more than D hops away, so all were
       converged throughout rounds t = k-D-1 and t+1. Agent i therefore kept one anchor a_i in both rounds,
       and all its messages in them are within threshold / 2 of a_i.
    3. The first message of i with tag t+1 responds to messages with tags t and t+1, each within
       threshold / 2 of its anchor, and is itself within threshold / 2 of a_i. Hence the profile of anchors
       has |beta(a) - a| <= (1 + L) threshold / 2, and is within (1 + L) threshold / (2 (1 - L)) of the
       equilibrium.
    4. Messages with tags t and t+1 are at most threshold / 2 further away, which gives threshold / (1 - L).
       Later messages respond to these or to one another, so they are closer still, even if an agent changes
       its anchor before the stop.

    Liveness: messages converge, so eventually every best response is within threshold / 4 of the equilibrium.
    An anchor set after that is never replaced.

    Args:
        game: the contract, the threshold, and values to record with the first message.
        neighbours: the number of in-neighbours.
        max_ticks: the limit on ticks, counted once every neighbour has sent a message.
        resume: a snapshot, or None.

    Raises:
        Diverged: if the messages grow without bound.
    """
    contract, threshold = game.contract, game.rest.threshold
    if resume is None:
        message = anchor = contract.opening()
        residual = math.inf
        converged = False
        ticks = 0
    else:
        message, anchor, residual, converged, ticks = resume
    record = game.facts if ticks == 0 else None
    while True:
        heard = yield Say(
            message,
            kind="play",
            accepts=contract.accepts,
            report=converged,
            record=record,
            snapshot=(message, anchor, residual, converged, ticks),
        )
        record = None
        if len(heard.messages) < neighbours:
            continue
        ticks += 1
        view = contract.view(heard.messages)
        outcome = contract.outcome(message, view)
        if heard.decision is not None or ticks == max_ticks:
            return PlayResult(outcome, ticks, residual, heard.decision is not None, message)
        reply = contract.best_response(view)
        residual = contract.residual(reply, message, view)
        size = contract.size(reply)
        if not size < DIVERGED:
            raise Diverged(f"the next message has size {size:g} and residual {residual:g}")
        converged = contract.size(reply - anchor) <= max(threshold / 2.0, ROUNDING * size)
        if not converged:
            anchor = reply
        message = reply
        record = measurements(outcome, residual)
