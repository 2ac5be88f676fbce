"""Fuzz message validators with mutated messages from a real run. A validator must never raise."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.broker import codec
from vicinal.interface.registry import protocol_of
from vicinal.mechanisms.testing.report import Finding, WorstCase
from vicinal.node.protocol._contract import format_round
from vicinal.node.protocol.block import step_protocols_in_turn

if TYPE_CHECKING:
    from vicinal.node.protocol import Accepts, AgentConfig, AgentId

VALIDATOR_CHECK_NAME = "checks of words answer"
MAX_SAMPLED_ROUNDS = 150
# Only this many leading elements of a tuple are mutated.
MAX_MUTATED_ELEMENTS = 8
# The values that the fuzzer substitutes into messages: one of each type that a message can carry, plus some
# extreme values.
REPLACEMENT_VALUES: tuple[Any, ...] = (
    None,
    True,
    -1,
    2**63,
    -1.0,
    0.0,
    1e308,
    "",
    "?" * 65,
    b"",
    (),
    {},
    np.zeros(2),
)


def check_validators_never_raise(configs: Mapping[AgentId, AgentConfig]) -> Finding:
    """Check that no message validator (``accepts``) raises an exception on malformed input. Such an exception
    would let a neighbour crash an agent with a single message.
    """
    worst = WorstCase()
    for location, accepts, body, src in _collect_sample_messages(configs):
        for mutated in mutate_message(body):
            try:
                bool(accepts(mutated, src))
            except Exception as error:  # any exception from the mechanism's validator is a finding
                worst.count(f"{location}: {type(error).__name__}: {error}, when {src} sends {mutated!r:.200}")
    return worst.finding(VALIDATOR_CHECK_NAME, 0.0)


def _collect_sample_messages(
    configs: Mapping[AgentId, AgentConfig],
) -> Iterator[tuple[str, Accepts, Any, AgentId]]:
    """Run the agents to collect real messages for the fuzzer to mutate, one of each kind and structure.

    Yield each as (where it was received, the receiver's validator, the message body, the sender).
    """
    in_neighbours = {i: config.in_neighbours for i, config in configs.items()}
    block = step_protocols_in_turn({i: protocol_of(config) for i, config in configs.items()}, in_neighbours)
    outgoing, sampled_forms = next(block), set()
    for round_ in range(MAX_SAMPLED_ROUNDS):
        for i, say in outgoing.says.items():
            for j in in_neighbours[i]:
                incoming = (
                    (say.accepts, outgoing.says[j].body),
                    (say.accepts_direct, outgoing.says[j].to.get(i)),
                )
                for is_direct, (accepts, body) in enumerate(incoming):
                    if (
                        accepts is not None
                        and (form := (say.kind, is_direct, _describe_structure(body))) not in sampled_forms
                    ):
                        sampled_forms.add(form)
                        arrived = codec.unpack(codec.pack(body))
                        yield format_round(i, round_, say.kind), accepts, arrived, j
        try:
            outgoing = block.send({})
        except StopIteration:
            return


def _describe_structure(body: Any) -> object:
    if type(body) is tuple:
        return frozenset(map(_describe_structure, body[:MAX_MUTATED_ELEMENTS]))
    return type(body)


def mutate_message(word: Any) -> Iterator[Any]:
    """Yield variants of a message with one element replaced, removed or repeated, at every depth."""
    yield from REPLACEMENT_VALUES
    if type(word) is dict:
        for key, piece in word.items():
            yield from ({**word, key: mutated} for mutated in mutate_message(piece))
    if type(word) is tuple:
        yield from (word[:-1], (*word, *word[-1:]))
        for k, piece in enumerate(word[:MAX_MUTATED_ELEMENTS]):
            yield from ((*word[:k], mutated, *word[k + 1 :]) for mutated in mutate_message(piece))
