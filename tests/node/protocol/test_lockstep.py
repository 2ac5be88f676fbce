"""Test that the lockstep runner refuses what a network would, and says where it happened."""

import gc
import math

import numpy as np
import pytest

from tests.node.stepping import result_after, script, trace, trace_block
from vicinal.broker import codec
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol._stepping.declarations import TwoWaySay
from vicinal.node.protocol._stepping.validation import as_decoded_by_receiver
from vicinal.node.protocol.block import all_stop_together, has_only_rules, step_protocols_in_turn
from vicinal.node.protocol.errors import AgentError, ProtocolMisaligned
from vicinal.node.protocol.lockstep import run
from vicinal.node.protocol.shapes import REAL


def says(word):
    yield Say(None, kind="before")
    yield Say(word, kind="odd")


@pytest.mark.parametrize("word", [{1: 2.0}, {2.0}, float("nan")])
def test_unencodable_messages_also_fail_in_lockstep(word):
    with pytest.raises((TypeError, ValueError)) as failed:
        run({"a": says(word), "b": says(word)}, {"a": ["b"], "b": ["a"]})
    assert failed.value.__notes__ == ["agent a, round 1 (odd)"]


PAIR = {"a": "b", "b": "a"}


def nest(depth):
    return (nest(depth - 1),) if depth else 1.0


@pytest.mark.parametrize(
    "body",
    [(1, math.inf), np.array([1.0, math.nan]), np.ones(1, np.float32), {1.0}, nest(codec.NEST_LIMIT + 1)],
)
def test_a_message_is_checked_in_later_rounds_too(body):
    with pytest.raises((TypeError, ValueError), match="agent b, round 1"):
        run({"a": script(Say(), Say()), "b": script(Say(), Say(body))}, PAIR)


def test_validators_see_a_message_as_it_would_arrive():
    assert as_decoded_by_receiver((1, [2.0])) == (1, (2.0,))
    assert as_decoded_by_receiver(nest(codec.NEST_LIMIT)) == nest(codec.NEST_LIMIT)


@pytest.mark.parametrize(
    ("validators", "cause"),
    [
        ({"accepts": REAL}, "accepts rejected.*'all' from b"),
        ({"accepts_direct": REAL}, "accepts_direct rejected.*'you' from b"),
        ({"accepts": lambda body, src: 1 / 0}, "ZeroDivisionError"),
    ],
)
def test_a_validator_that_rejects_or_raises_ends_the_run(validators, cause):
    with pytest.raises(AgentError, match=cause):
        run({"a": script(Say(**validators)), "b": script(Say("all", to={"a": "you"}))}, PAIR)


def test_a_block_without_validation_checks_the_first_messages_and_on_request_one_per_round():
    def run_unvalidated(*bodies, **options):
        protocols = {"a": script(Say(), Say()), "b": script(*map(Say, bodies))}
        return trace_block(step_protocols_in_turn(protocols, PAIR, **options))[0]["a"][-1].messages

    assert run_unvalidated(1.0, math.inf) == {"b": math.inf}
    with pytest.raises(ValueError, match="agent b, round 0"):
        run_unvalidated(math.inf, 1.0)
    with pytest.raises(ValueError, match="agent b, round 1"):
        run_unvalidated(1.0, math.inf, spot_check=True)


def test_a_block_delivers_messages_from_outside_and_from_its_members():
    protocols = {"a": script(Say(accepts=REAL)), "b": script(Say(1.0, to={"a": 2}))}
    block = step_protocols_in_turn(protocols, {"a": "bx", "b": "a"}, validate=True)
    results = result_after(block, {"x": Say(3.0, to={"a": 4})})
    assert results["a"] == [Heard({"b": 1.0, "x": 3.0}, {"b": 2, "x": 4})]


def test_a_steady_agent_is_told_how_many_rounds_were_skipped():
    protocols = {"a": script(Say(steady=9), Say(steady=2)), "b": script(*[Say()] * 4)}
    seen = []
    result = run(protocols, {"a": "", "b": "a"}, lambda round_, says: seen.append(round_))
    assert [heard.skipped for heard in result.results["a"]] == [0, 2]
    assert seen == [0, 1, 2, 3]


def test_agents_may_all_return_without_a_message():
    assert trace(PAIR, lambda i: script()) == ({"a": [], "b": []}, [])


@pytest.mark.parametrize("before", [[], [Say()]])
def test_an_agent_that_yields_no_message_is_named(before):
    with pytest.raises(TypeError, match=f"agent b, round {len(before)}"):
        run({"a": script(Say(), Say()), "b": script(*before, 3.0)}, PAIR)


def test_agents_must_send_the_same_kind_and_stop_together():
    with pytest.raises(ProtocolMisaligned, match="'a', 'b'"):
        trace(PAIR, lambda i: script(Say(kind=i)))
    with pytest.raises(ProtocolMisaligned, match="1 of 3"):
        all_stop_together(np.array([False, True, False]), 7)


@pytest.mark.parametrize("first", [TwoWaySay, Say])
def test_one_way_edges_are_suspected_only_if_all_remaining_agents_were_electing_a_tree(first):
    protocols = {"a": script(Say()), "b": script(TwoWaySay(), TwoWaySay()), "c": script(first(), TwoWaySay())}
    with pytest.raises(ProtocolMisaligned) as failure:
        run(protocols, dict.fromkeys("abc", ""))
    assert ("convergecast" in str(failure.value)) == (first is TwoWaySay)


def test_a_run_leaves_the_garbage_collector_on(request):
    request.addfinalizer(gc.enable if gc.isenabled() else gc.disable)
    gc.enable()
    trace(PAIR, lambda i: script(Say()))
    assert gc.isenabled()


def test_a_vectorised_form_serves_rules_that_use_all_of_its_keys():
    rules = {"mechanism": "m", "life": "f", "rho": 0.5, "stopping": {"rule": "windows"}}
    assert has_only_rules(rules, "rho stopping.rule")
    assert not has_only_rules(rules, "rho")
