"""Test that each invariant of a simulated run is violated alone, and that its nearest valid state passes.

The checkers are shown hand-made states of the agents on the path a - b - c.
"""

import math
from types import SimpleNamespace

import pytest

from tests.harness.network import parts_of
from tests.studies.simulate.made_cases import PATH, ROUNDS, make_case
from vicinal._studies.simulate.async_checker import AsyncInvariantChecker
from vicinal._studies.simulate.invariant_checker import (
    MAX_VIOLATIONS,
    SyncInvariantChecker,
    TooManyViolations,
)
from vicinal.node._driver.states import GONE, JOINING, LINGERING, PLAYING
from vicinal.node.protocol import Say

LAST = ROUNDS - 1


def agent(round_, name="b", *, epoch=0, message=..., kept=1, finished=False, **changes):
    """Return the state of an agent's driver, which by default is right for its round."""
    protocol = SimpleNamespace(
        current_message=Say((epoch, round_)) if message is ... else message,
        recent_messages=[None] * kept,
        finished=finished,
    )
    fields = {"state": LINGERING if finished else PLAYING, "incarnation": 0, "rejected": {}, "result": name}
    return SimpleNamespace(id=name, epoch=epoch, round=round_, protocol_instance=protocol, **fields | changes)


def world_of(*agents):
    lives = {each.id: SimpleNamespace(agent=each) for each in agents}
    return SimpleNamespace(lives=lives, agents={each.id: each for each in agents})


def show(checker, steps, others=()):
    """Show a checker one state or fault event per second, and return it."""
    checker.attach(world_of(*others))
    for now, step in enumerate(steps):
        (checker.happened if isinstance(step, str) else checker.stepped)(float(now), step)
    return checker


def count_in_rounds(*steps, others=(), store="memory"):
    return len(show(SyncInvariantChecker(make_case(store=store)), steps, others).violations)


SYNC_STATES = {
    "round": (agent(LAST), agent(LAST + 1)),
    "message": (agent(2, message=None), agent(2, message=Say((0, 3)))),
    "message after a restart": (agent(2, epoch=1), agent(2, epoch=1, message=Say((2, 2)))),
    "kept messages": (agent(2, kept=2), agent(2, kept=3)),
    "stop round": (agent(LAST, finished=True), agent(LAST - 1, finished=True)),
    "result": (agent(LAST, state=GONE, result=None), agent(LAST, state=GONE, result=None, finished=True)),
    "replayed result": (agent(2, state=JOINING, finished=True), agent(2, finished=True)),
}


@pytest.mark.parametrize(("valid", "invalid"), SYNC_STATES.values(), ids=SYNC_STATES)
def test_a_state_must_match_the_lockstep_run(valid, invalid):
    assert (count_in_rounds(valid), count_in_rounds(invalid)) == (0, 1)


@pytest.mark.parametrize(
    ("store", "steps", "violations"),
    [
        ("torn", [agent(3), agent(2)], 1),
        ("torn", [agent(3), agent(2, incarnation=1)], 0),
        ("full", [agent(3), agent(2, incarnation=1)], 0),
        ("memory", [agent(3), agent(0, epoch=1)], 0),
        ("memory", [agent(0, epoch=1), agent(3)], 1),
        ("memory", [agent(0, epoch=1), agent(3, incarnation=1)], 0),
        ("memory", [agent(3), "crash b 1.0", agent(3, incarnation=1)], 0),
        ("memory", [agent(3), "crash b 1.0", agent(2, incarnation=1)], 1),
        ("memory", [agent(3), "amnesia b 1.0", agent(0)], 0),
        ("memory", [agent(3), "amnesia a 1.0", agent(0)], 1),
        ("none", [agent(3), "crash b 1.0", agent(0)], 0),
        ("none", [agent(3), "pause b 1.0", agent(0)], 1),
    ],
)
def test_only_an_agent_that_lost_its_state_may_go_back(store, steps, violations):
    assert count_in_rounds(*steps, store=store) == violations


def test_neighbours_are_at_most_one_round_apart():
    assert [count_in_rounds(agent(2), others=[agent(k, "c")]) for k in range(5)] == [1, 0, 0, 0, 1]


def test_rounds_may_differ_while_an_agent_recovers():
    assert count_in_rounds(agent(4), others=[agent(0, "c", state=JOINING)]) == 0
    assert count_in_rounds(agent(0, state=JOINING), others=[agent(4, "c")]) == 0
    assert count_in_rounds(agent(4), others=[agent(0, "c", epoch=1)]) == 0
    assert count_in_rounds(agent(4), others=[agent(0, "c")], store="torn") == 0


@pytest.mark.parametrize(
    ("other", "violations"),
    [
        (agent(LAST, rejected={"duplicate": 3}), 0),
        (agent(LAST, rejected={"body": 1}), 1),
        (agent(LAST - 1), 1),
        (agent(LAST, epoch=1), 1),
    ],
)
def test_all_agents_end_together_and_without_unexpected_drops(other, violations):
    checker = SyncInvariantChecker(make_case())
    checker.check_final_state(world_of(agent(LAST, "a"), other))
    assert len(checker.violations) == violations


def test_a_run_is_aborted_at_the_limit_of_violations():
    checker = SyncInvariantChecker(make_case())
    for _ in range(MAX_VIOLATIONS - 1):
        checker.record_violation("wrong")
    with pytest.raises(TooManyViolations):
        checker.record_violation("wrong")


def test_steps_are_counted_and_the_first_result_is_timed():
    steps = [agent(0), agent(0), agent(LAST, finished=True), agent(LAST, finished=True, state=GONE)]
    checker = show(SyncInvariantChecker(make_case()), steps)
    assert (checker.steps, checker.finished_at) == (4, 2.0)


def test_each_delivery_change_and_fault_enters_the_trace_and_its_hash():
    checker = show(SyncInvariantChecker(make_case()), [])
    hashes = {checker.trace_hash()}
    for notify, *arguments in (
        (checker.delivered, "b", "sim/a/say", b"hello"),
        (checker.stepped, agent(0)),
        (checker.stepped, agent(0)),  # no change
        (checker.happened, "pause b 1.0"),
    ):
        notify(1.0, *arguments)
        hashes.add(checker.trace_hash())
    assert len(hashes) == 4


# Asynchronous mode ---------------------------------------------------------------------------------------


def async_checker(stopping=None, store="memory", **workload):
    inputs = {"a": {"value": [3.0]}, "b": {"value": [1.0]}, "c": {"value": [5.0]}}
    configs = parts_of(PATH, rules={"stopping": stopping or {}}, private=inputs)
    return AsyncInvariantChecker(make_case(configs, workload=workload, store=store))


def tick(number, rule_round, report=True, name="b", **changes):
    """Return an agent that reports its convergence, or its estimate, in a round of the stopping rule."""
    message = Say((0.0, (rule_round,)), kind="play+rounds(stop)", snapshot=(None, None, report))
    return agent(number, name, message=message, **changes)


def ended(**result):
    return agent(99, message=None, finished=True, result=SimpleNamespace(**result))


@pytest.mark.parametrize(
    ("steps", "violations"),
    [
        ([agent(3), agent(2)], 1),
        ([agent(3), agent(3, state=GONE)], 0),
        ([agent(3), agent(2, incarnation=1)], 0),
        ([agent(3), agent(2, epoch=1)], 0),
        ([agent(3, kept=2)], 1),
        ([tick(0, 4), tick(1, 4), tick(2, 5)], 0),
        ([tick(0, 4), tick(1, 6)], 1),
        ([tick(0, 4), tick(1, 3)], 1),
        ([tick(0, 4), tick(1, 5), tick(2, 6), tick(1, 4, incarnation=1)], 0),
        ([agent(0, message=Say((0.0, (0,)), kind="play+rounds(stop)"))], 0),
    ],
)
def test_ticks_and_rounds_of_the_stopping_rule_advance_in_order(steps, violations):
    assert len(show(async_checker(), steps).violations) == violations


@pytest.mark.parametrize(
    ("result", "violations"),
    [
        ({}, 0),
        ({"satisfied": False}, 1),
        ({"satisfied": True, "stopped": 8}, 0),
        ({"satisfied": False, "stopped": 8}, 1),
        ({"satisfied": True, "stopped": None}, 1),
    ],
)
def test_an_agent_with_a_stopping_rule_of_its_own_must_have_converged(result, violations):
    assert len(show(async_checker(), [agent(0), ended(**result)]).violations) == violations


def test_a_stop_needs_no_reports_only_if_they_cannot_be_unwrapped():
    steps = [tick(0, 0), ended(satisfied=True, stopped=6)]
    assert show(async_checker(), steps).violations
    assert not show(async_checker(unwrap=lambda config, say: None), steps).violations


@pytest.mark.parametrize(
    ("workload", "deciding"),
    # The news and the announcement each take hops + extra rounds: 9 - 2 (2 + 1) = 3, and 9 - 2 (1 + 0) = 7.
    [({}, [3, 4]), ({"hops": lambda configs: 1, "extra": 0}, [7])],
)
def test_a_stop_is_early_if_an_agent_had_not_converged_in_a_deciding_round(workload, deciding):
    def is_early(bad_round):
        # Each round has two ticks, and c fails to converge in only one of them.
        steps = [tick(k, k // 2, (i, k) != ("c", 2 * bad_round), i) for k in range(20) for i in "abc"]
        return show(async_checker(**workload), [*steps, ended(satisfied=True, stopped=9)]).violations

    assert list(filter(is_early, range(10))) == deciding


@pytest.mark.parametrize("stopping", [{"tolerance": 1.0}, {"tolerance": 0.25, "relative": True}])
@pytest.mark.parametrize(
    ("estimate", "named"),
    [(3.0, None), (3.125, "1.12"), (1.25, "1.25"), (None, "round 3"), (math.nan, "round 3")],
)
def test_a_stop_is_early_if_the_estimates_were_apart_one_diameter_before(stopping, estimate, named):
    estimates = {"a": 2.0, "b": 2.5, "c": estimate}  # the inputs span 4, so both limits are 1
    steps = [tick(k, k // 2, estimates[i] if k == 7 else None, i) for k in range(12) for i in "abc"]
    checker = show(
        async_checker(stopping, windows=lambda rules: True), [*steps, ended(satisfied=True, stopped=5)]
    )
    assert [named in violation for violation in checker.violations] == ([True] if named else [])


def test_the_mechanisms_invariant_and_guarantees_are_checked():
    checker = async_checker(
        invariant=lambda config, say: "mass is lost" if config.agent == "c" else None,
        promises=lambda configs, results, records: [f"{i} is wrong" for i in results if results[i] == 7],
    )
    show(checker, [tick(0, 0, name=i) for i in "abc"])
    checker.check_final_state(world_of(agent(1, "a", result=7), agent(2, "b")))
    assert [text.rpartition(": ")[2] for text in checker.violations] == ["mass is lost", "a is wrong"]


@pytest.mark.parametrize(("store", "violations"), [("memory", 1), ("torn", 0), ("full", 0)])
def test_only_an_agent_with_a_faulty_store_may_drop_a_body(store, violations):
    checker = async_checker(store=store)
    checker.check_final_state(world_of(agent(1, rejected={"body": 1})))
    assert len(checker.violations) == violations
