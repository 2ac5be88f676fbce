"""Conformance checks for custom learning dynamics.

They test the conditions of adaptive learning (thesis section 4.5): a belief lies in the convex hull of the
received messages, and old messages are eventually forgotten.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.broker import codec
from vicinal.interface.learning.dynamics import OWN
from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods
from vicinal.mechanisms.testing import samples
from vicinal.mechanisms.testing.equilibrium import find_nash
from vicinal.mechanisms.testing.instance import Instance, are_bit_identical, flatten_profile
from vicinal.mechanisms.testing.report import Finding, Report, WorstCase
from vicinal.node.utilities import Quadratic

if TYPE_CHECKING:
    from vicinal.interface.contract import Contract
    from vicinal.interface.learning import Learning
    from vicinal.mechanisms.testing.instance import Build, InNeighbourMap
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix
    from vicinal.node.utilities import Utility

type MessagesBySender = dict["AgentId", "Matrix"]

# The shapes of the test messages, for one agent and its two neighbours. The shapes differ on purpose, because
# real agents in a tree network also send arrays of different shapes.
_MESSAGE_SHAPES = {OWN: (2, 2), "n01": (4, 2), "n02": (3, 2)}
_BURN_IN_ROUNDS = 7
# A learning rule passes a convergence check if at most this fraction of its initial error remains. Depending
# on the check, the error is that of its prediction of a neighbour's message, or the distance to the
# equilibrium. The slowest built-in rule, fictitious play, leaves 7/407 (about 0.017) after 400 rounds.
_MAX_REMAINING_ERROR = 0.05


def _draw_message_history(seed: int, rounds: int) -> list[MessagesBySender]:
    rng = np.random.default_rng([seed, 5])
    return [{j: rng.normal(0, 10, shape) for j, shape in _MESSAGE_SHAPES.items()} for _ in range(rounds)]


def _copy_messages(messages: Mapping[AgentId, Matrix]) -> MessagesBySender:
    return {j: np.array(message) for j, message in messages.items()}


def _are_messages_identical(first: Mapping[AgentId, Matrix], second: Mapping[AgentId, Matrix]) -> bool:
    return sorted(first) == sorted(second) and all(are_bit_identical(first[j], second[j]) for j in first)


def _collect_beliefs(learning: Learning, history: list[MessagesBySender]) -> list[MessagesBySender]:
    """Feed the messages in ``history`` to a learning rule, and return its beliefs after each round. They are
    copied, because the rule may return its internal state.
    """
    return [_copy_messages(learning.update(_copy_messages(messages))) for messages in history]


def check_beliefs_well_formed(make: Callable[[], Learning], seed: int) -> Finding:
    """Check that the learning rule returns a valid belief (a predicted next message) for each sender. It must
    be a finite float64 array with the shape of that sender's message.
    """
    worst, learning = WorstCase(), make()
    for k, messages in enumerate(_draw_message_history(seed, _BURN_IN_ROUNDS)):
        belief = learning.update(_copy_messages(messages))
        if sorted(belief) != sorted(messages):
            worst.count(f"round {k}: beliefs about {sorted(belief)}, but messages from {sorted(messages)}")
            continue
        for j, message in belief.items():
            good = isinstance(message, np.ndarray) and message.dtype == np.float64
            if not good or message.shape != messages[j].shape or not np.isfinite(message).all():
                worst.count(
                    f"round {k}: the belief about {j!r} is {message!r}, but the message has shape "
                    f"{messages[j].shape}"
                )
    return worst.finding("well formed", 0)


def check_beliefs_deterministic(make: Callable[[], Learning], seed: int) -> Finding:
    """Check that two instances of a learning rule form identical beliefs from the same messages. A third
    instance processes other messages meanwhile, to expose shared state.
    """
    worst, history = WorstCase(), _draw_message_history(seed, _BURN_IN_ROUNDS)
    expected = _collect_beliefs(make(), history)
    first, second = make(), make()
    for k, (messages, noise) in enumerate(
        zip(history, _draw_message_history(seed + 1, _BURN_IN_ROUNDS), strict=True)
    ):
        belief = _copy_messages(first.update(_copy_messages(messages)))
        second.update(noise)
        if not _are_messages_identical(belief, expected[k]):
            worst.count(f"round {k}: the same messages gave a different belief; do instances share state?")
    return worst.finding("deterministic", 0)


def check_history_unmodified(make: Callable[[], Learning], seed: int) -> Finding:
    """Check that the learning rule never modifies received messages, even in later rounds."""
    worst = WorstCase()
    learning = make()
    history = _draw_message_history(seed, _BURN_IN_ROUNDS)
    copies = [_copy_messages(messages) for messages in history]
    for messages in copies:
        learning.update(messages)
    for k, (messages, before) in enumerate(zip(copies, history, strict=True)):
        if not _are_messages_identical(messages, before):
            worst.count(f"the messages of round {k} were modified")
    return worst.finding("messages untouched", 0)


def check_beliefs_in_convex_hull(make: Callable[[], Learning], seed: int) -> Finding:
    """Check that the belief about each agent lies in the convex hull of the messages received from it. The
    check compares projections onto the axes and 300 random directions.
    """
    worst = WorstCase()
    learning = make()
    history = _draw_message_history(seed, _BURN_IN_ROUNDS)
    rng = np.random.default_rng([seed, 6])
    for k, messages in enumerate(history):
        belief = learning.update(_copy_messages(messages))
        for j, message in belief.items():
            received = np.array([past[j].ravel() for past in history[: k + 1]])
            directions = np.vstack([np.eye(message.size), rng.normal(size=(300, message.size))])
            values, projections = received @ directions.T, directions @ np.asarray(message).ravel()
            outside = np.maximum(projections - values.max(axis=0), values.min(axis=0) - projections).max()
            worst.see(
                float(outside) / float(np.abs(received).max()),
                f"round {k}: the belief about {j} is {outside:.3g} outside the convex hull of its messages",
            )
    return worst.finding("within what was heard", 1e-12)


def check_learns_repeated_message(make: Callable[[], Learning], seed: int, rounds: int) -> Finding:
    """Check that if a neighbour repeats one message, the learning rule's prediction converges to it."""
    worst, learning = WorstCase(), make()
    for messages in _draw_message_history(seed, _BURN_IN_ROUNDS):
        belief = learning.update(messages)
    constant = _draw_message_history(seed + 2, 1)[0]
    first = {j: float(np.abs(belief[j] - constant[j]).max()) for j in constant}
    for _ in range(rounds):
        belief = learning.update(_copy_messages(constant))
    for j, before in first.items():
        remaining = float(np.abs(belief[j] - constant[j]).max()) / before
        worst.see(
            remaining,
            f"{format_count(rounds, 'round')} after {j!r} changed its message, {remaining:.3g} of the old "
            "belief remains",
        )
    return worst.finding("adaptive", _MAX_REMAINING_ERROR)


def check_spread_bounds_memory(make: Callable[[], Learning], seed: int, rounds: int) -> Finding:
    """Check that a learning rule does not understate how much old messages can still affect its predictions.
    The rule reports this through its ``spread`` method.

    If an agent keeps repeating its last message, no later belief about that agent may differ from the message
    by more than ``spread`` reported.
    """
    worst, history = WorstCase(), _draw_message_history(seed, 2 * _BURN_IN_ROUNDS)
    for k in range(1, len(history) + 1):
        learning = make()
        for messages in history[:k]:
            learning.update(_copy_messages(messages))
        spread = {j: learning.spread(j) for j in messages}
        for _ in range(min(rounds, 30)):
            belief = learning.update(_copy_messages(messages))
            for j, reported_spread in spread.items():
                error = float(np.abs(belief[j] - messages[j]).max())
                # Allow 1e-9 for rounding, since some learning rules accumulate sums over many rounds.
                excess = error - reported_spread - 1e-9 * float(np.abs(messages[j]).max())
                worst.see(
                    excess if reported_spread >= 0 else float("inf"),
                    f"round {k}: spread is {reported_spread:.3g} for {j!r}, "
                    f"and a later belief is off by {error:.3g}",
                )
    return worst.finding("spread", 0)


def check_state_restores(make: Callable[[], Learning], seed: int) -> Finding:
    """Check that a learning rule's state is serialisable, and that an instance restored from it forms
    bit-identical beliefs.
    """
    worst, history = WorstCase(), _draw_message_history(seed, 3 * _BURN_IN_ROUNDS)
    expected = _collect_beliefs(make(), history)
    learning = make()
    for k, messages in enumerate(history):
        state = learning.state()
        if state is None:
            worst.count(f"round {k}: the state is None, which is reserved for a missing snapshot")
        packed = codec.pack(state)
        learning.update(_copy_messages(messages))
        fresh = make()
        fresh.restore(codec.unpack(packed))
        if not _are_messages_identical(
            _collect_beliefs(fresh, history[k : k + 3])[-1], expected[min(k + 2, len(history) - 1)]
        ):
            worst.count(f"after a restore in round {k}, beliefs differ from those of an uninterrupted run")
    return worst.finding("snapshot and restore", 0)


def check_converges_to_nash(make: Callable[[], Learning], play: Instance, rounds: int) -> Finding:
    """Check that agents approach the Nash equilibrium if they best respond to the learning rule's beliefs."""
    assert play.nash is not None
    learnings = {i: make() for i in play.agents}
    profile = play.opening()
    start = distance = float(np.abs(flatten_profile(profile) - flatten_profile(play.nash)).max())
    for _ in range(rounds):
        messages = {
            i: {OWN: profile[i].copy(), **{j: profile[j].copy() for j in play.in_neighbours[i]}}
            for i in play.agents
        }
        beliefs = {i: learnings[i].update(messages[i]) for i in play.agents}
        profile = {
            i: play.contracts[i].best_response(play.contracts[i].view(beliefs[i])) for i in play.agents
        }
        distance = float(np.abs(flatten_profile(profile) - flatten_profile(play.nash)).max())
    remaining = distance / start
    worst = WorstCase()
    worst.see(
        remaining,
        f"after {format_count(rounds, 'round')} of play {remaining:.3g} of the distance to the Nash message "
        "is left",
    )
    return worst.finding("converges", _MAX_REMAINING_ERROR)


def _build_default_mechanism(
    in_neighbours: InNeighbourMap, utilities: Mapping[AgentId, Utility]
) -> dict[AgentId, Contract[Any]]:
    """Build the private-goods mechanism on which a learning rule's convergence is checked by default.

    All N agents' utilities must have the same curvature 1/a. The parameter delta = (N-1) a then halves errors
    in each round.
    """
    routes = samples.routes(in_neighbours)
    a = 1.0 / float(next(iter(utilities.values())).curvature[0][0])
    return {
        i: PrivateGoods(routes[i], in_neighbours[i], utilities[i], [5.0], 0.99, (len(in_neighbours) - 1) * a)
        for i in in_neighbours
    }


def check_learning(
    make: Callable[[], Learning],
    *,
    build: Build = _build_default_mechanism,
    in_neighbours: InNeighbourMap | None = None,
    utilities: Mapping[AgentId, Utility] | None = None,
    rounds: int = 400,
    without: Collection[str] = (),
    seed: int = 0,
) -> Report:
    """Run the conformance checks on a learning dynamic.

    Args:
        make: returns a new instance of the dynamic with no history.
        build: builds the contracts for the convergence check, as in ``check_mechanism``.
        in_neighbours, utilities: the test problem; by default three agents on a ring with equal curvatures.
        rounds: the number of rounds in which an old belief, and the distance to the Nash message, must shrink
            to 5 %.
        without: checks to skip, such as "beliefs in convex hull" for dynamics that extrapolate.
        seed: the random seed. The same arguments always give the same report.
    Raises:
        ValueError: for an unknown name in ``without``, or contracts without a Nash message.
    """
    in_neighbours = samples.ring(3) if in_neighbours is None else in_neighbours
    if utilities is None:
        utilities = {
            i: Quadratic(np.array([-0.5]), np.array([10.0 + k])) for k, i in enumerate(sorted(in_neighbours))
        }
    instance = Instance(
        build, in_neighbours, utilities, None, None, seed, None, build(in_neighbours, utilities)
    )
    nash, method = find_nash(instance)
    if nash is None:
        raise ValueError(f"the contracts have no Nash message to converge to: {method}")
    instance = replace(instance, nash=nash, found=method)
    checks: dict[str, Callable[[], Finding]] = {
        "well formed": lambda: check_beliefs_well_formed(make, seed),
        "deterministic": lambda: check_beliefs_deterministic(make, seed),
        "messages untouched": lambda: check_history_unmodified(make, seed),
        "within what was heard": lambda: check_beliefs_in_convex_hull(make, seed),
        "adaptive": lambda: check_learns_repeated_message(make, seed, rounds),
        "spread": lambda: check_spread_bounds_memory(make, seed, rounds),
        "snapshot and restore": lambda: check_state_restores(make, seed),
        "converges": lambda: check_converges_to_nash(make, instance, rounds),
    }
    return Report.of(f"{type(make()).__name__}, seed {seed}", checks, without)
