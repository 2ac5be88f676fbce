"""Conformance checks on how an agent's contract reads, produces and validates messages."""

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.testing.instance import TrackedMessages, are_bit_identical
from vicinal.mechanisms.testing.report import Finding, WorstCase

if TYPE_CHECKING:
    from vicinal.mechanisms.testing.instance import Instance, Profile
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix


def compute_response_and_outcome(instance: Instance, agent: AgentId, profile: Profile) -> tuple[Any, Any]:
    """Return an agent's best response, and its allocation, price and tax, given all agents' messages."""
    return instance.reply(agent, profile), instance.outcome(agent, profile)


def _are_results_identical(first: tuple[Any, ...], second: tuple[Any, ...]) -> bool:
    return all(are_bit_identical(a, b) for a, b in zip(first, second, strict=True))


def check_contract_deterministic(instance: Instance) -> Finding:
    """Check that an agent computes identical results from the same messages, both on repeated calls and after
    the mechanism is built again.
    """
    worst = WorstCase()
    profile, other = instance.random(0), instance.random(1)
    for i in instance.some:
        # Test each agent alone on a freshly built mechanism. State that leaks between agents then cannot fail
        # this check; a separate check, named "distributed", looks for it.
        answers = []
        for _ in range(2):
            fresh = replace(instance, contracts=instance.build(instance.in_neighbours, instance.utilities))
            opening, first = fresh.contracts[i].opening(), compute_response_and_outcome(fresh, i, profile)
            compute_response_and_outcome(fresh, i, other)
            if not _are_results_identical(first, compute_response_and_outcome(fresh, i, profile)):
                worst.count(f"{i} answers the same messages differently when asked again")
            answers.append((opening, *first))
        if not _are_results_identical(*answers):
            worst.count(f"{i} gives a different opening or response after its contract is rebuilt")
    return worst.finding("deterministic", 0)


def check_messages_unmodified(instance: Instance) -> Finding:
    """Check that a mechanism modifies neither the received messages nor the data that it extracts from them
    (its view).
    """
    worst = WorstCase()
    profile = instance.random(20)
    for i in instance.agents:
        contract = instance.contracts[i]
        inbox = TrackedMessages(profile, instance.in_neighbours[i])
        own_message = profile[i].copy()
        view = contract.view(inbox)
        steady = are_bit_identical(
            contract.outcome(own_message, view), before := contract.outcome(own_message, view)
        )
        contract.best_response(view)
        after = contract.outcome(own_message, view)
        for j, message in inbox.messages.items():
            if not are_bit_identical(message, profile[j]):
                worst.count(f"{i} writes into the message of {j}")
        if not are_bit_identical(own_message, profile[i]):
            worst.count(f"{i} writes into its own message")
        # Report a changed outcome only if the mechanism is deterministic. A separate check reports
        # nondeterminism.
        if steady and not are_bit_identical(before, after):
            worst.count(f"{i}: the outcome changes after best_response is called with the same view")
    return worst.finding("messages untouched", 0)


def check_messages_well_formed(instance: Instance) -> Finding:
    """Check the shapes and types of messages and outcomes.

    Messages must be finite float64 arrays of shape (rows, K), like the opening message. Allocation and price
    must have shape (K,), and the tax must be a float.
    """
    worst = WorstCase()
    for salt, scale in ((30, 1.0), (31, 1e-3), (32, 1e3)):
        profile = instance.random(salt, scale)
        for i in instance.agents:
            goods, opening = instance.utilities[i].goods, instance.contracts[i].opening()
            reply, outcome = compute_response_and_outcome(instance, i, profile)
            for name, message in (("opening", opening), ("best response", reply)):
                if not _is_valid_array(message, (len(opening), goods)):
                    worst.count(
                        f"{i}: its {name} is {_describe_value(message)}, "
                        f"expected float64 {(len(opening), goods)}"
                    )
            for name, numbers in (("allocation", outcome.allocation), ("price", outcome.price)):
                if not _is_valid_array(numbers, (goods,)):
                    worst.count(f"{i}: the {name} is {_describe_value(numbers)}, expected float64 {(goods,)}")
            if not (isinstance(outcome.tax, float) and np.isfinite(outcome.tax)):
                worst.count(f"{i}: the tax is {outcome.tax!r}, expected a finite float")
    return worst.finding("well formed", 0)


def _is_valid_array(value: Any, shape: tuple[int, ...]) -> bool:
    return (
        type(value) is np.ndarray
        and value.dtype == np.float64
        and value.shape == shape
        and bool(np.isfinite(value).all())
    )


def _describe_value(value: Any) -> str:
    if isinstance(value, np.ndarray):
        return f"{value.dtype} {value.shape}" + ("" if np.isfinite(value).all() else " with NaN or infinity")
    return type(value).__name__


def check_honest_messages_accepted(instance: Instance) -> Finding:
    """Check that an honest agent's messages pass its recipients' validation. This covers its first message
    and its best responses.
    """
    worst = WorstCase()
    profiles = [instance.opening(), *([] if instance.nash is None else [instance.nash])]
    profiles += [instance.replies(profile) for profile in (*profiles, instance.random(40))]
    for profile in profiles:
        for i in instance.agents:
            for j in instance.listeners(i):
                if not instance.contracts[j].accepts(profile[i], i):
                    worst.count(f"{j} rejects a valid message from {i}")
    return worst.finding("accepts its own messages", 0)


def check_invalid_messages_rejected(instance: Instance) -> Finding:
    """Check that messages of the wrong type, dtype or shape are rejected without raising."""
    worst = WorstCase()
    for i in instance.agents:
        for j in instance.in_neighbours[i]:
            for description, body in _generate_invalid_messages(instance.contracts[j].opening()):
                try:
                    accepted = instance.contracts[i].accepts(body, j)
                except Exception as error:  # a validator must reject a bad message without raising
                    worst.count(
                        f"{i}.accepts raises {type(error).__name__} ({error}) on {description} from {j}"
                    )
                    continue
                if accepted:
                    worst.count(f"{i} accepts {description} from {j}")
    return worst.finding("refuses other bodies", 0)


def _generate_invalid_messages(message: Matrix) -> Iterator[tuple[str, Any]]:
    rows, goods = message.shape
    for plain in (None, True, 3, 1.5, "text", b"bytes", (), (1.0, 2.0)):
        yield repr(plain), plain
    yield "a tuple of tuples", tuple(tuple(row) for row in message.tolist())
    for dtype in (np.float32, np.int64):
        yield f"an array of {np.dtype(dtype)}", np.zeros(message.shape, dtype)
    for shape in (
        (rows + 1, goods),
        (rows - 1, goods),
        (rows, goods + 1),
        (rows * goods,),
        (1, rows, goods),
        (0, 0),
    ):
        if shape != message.shape and min(shape) >= 0:
            yield f"an array of shape {shape}", np.zeros(shape)
    if rows != goods:
        yield f"an array of shape {(goods, rows)}", np.zeros((goods, rows))


def check_uses_only_neighbours(instance: Instance) -> Finding:
    """Check that an agent's results do not depend on messages from non-neighbours, and that its best response
    does not depend on its own previous message.
    """
    worst = WorstCase()
    profile = instance.random(50)
    noise = instance.random(51)
    unrelated = instance.random(52)
    for i in instance.agents:
        contract, inbox = instance.contracts[i], TrackedMessages(profile, instance.in_neighbours[i])
        view = contract.view(inbox)
        first = contract.best_response(view), contract.outcome(profile[i].copy(), view)
        for j in inbox.strangers:
            description = (
                "its own message" if j == i else f"the message of {j}, which is not its in-neighbour"
            )
            worst.count(f"{i} reads {description}")
        if not _are_results_identical(first, compute_response_and_outcome(instance, i, profile)):
            return Finding("distributed", None, 0, f"{i} is not deterministic")
        # Look for state that leaks between agents: run all other agents on unrelated messages, then check
        # that this agent's results are unchanged.
        neighbourhood = {i, *instance.in_neighbours[i]}
        scrambled = {j: message if j in neighbourhood else noise[j] for j, message in profile.items()}
        for j in instance.agents:
            if j != i:
                compute_response_and_outcome(instance, j, unrelated)
        if not _are_results_identical(first, compute_response_and_outcome(instance, i, scrambled)):
            worst.count(f"{i} responds differently when non-neighbours change their messages")
        contract.outcome(unrelated[i].copy(), view)
        if not are_bit_identical(first[0], contract.best_response(view)):
            worst.count(f"the best response of {i} depends on its own message")
    return worst.finding("distributed", 0)


def check_no_effect_on_own_price(instance: Instance) -> Finding:
    """Check that an agent's own message has no effect at all on the price that it faces."""
    worst = WorstCase()
    profile = instance.random(60)
    for i in instance.agents:
        contract, view = instance.contracts[i], instance.view(i, profile)
        first = contract.outcome(profile[i].copy(), view).price
        for salt, scale in ((61, 1.0), (62, 30.0), (63, 1e-3)):
            price = contract.outcome(instance.random(salt, scale)[i], view).price
            if not are_bit_identical(price, first):
                worst.see(
                    float(np.abs(price - first).max()), f"{i} moves its own price from {first} to {price}"
                )
    return worst.finding("own price", 0)
