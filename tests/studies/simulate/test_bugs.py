"""Test that the simulator reports violations for agents and protocols with known bugs, and none for the
correct implementations.
"""

from dataclasses import replace

import pytest

from tests.studies.simulate import bugs
from tests.studies.simulate.drawn import cases_of, membership_cases
from vicinal._studies.simulate.instances import build_instance
from vicinal._studies.simulate.run_cases import simulate_case
from vicinal.mechanisms.goods._protocol import agent as allocating
from vicinal.node._driver.agent import AgentDriver
from vicinal.node.consensus.counters import NEVER
from vicinal.node.protocol import Say
from vicinal.topologies.faults import CrashEvent

pytestmark = pytest.mark.usefixtures("steady_draws")
SEEDS = 400


def small_cases(first=0, free=False):
    """Return small simulation cases, which take only a few milliseconds each, starting at the seed
    ``first``.
    """
    cases = cases_of(range(first, first + (10 * SEEDS if free else SEEDS)), 10, free)
    return (case for case in cases if not case.members)


def first_failure(driver, first=0, free=False):
    for case in small_cases(first, free):
        if driver is bugs.AcknowledgesReceipt:
            driver.delivered.clear()
        verdict = simulate_case(case, make_agent=driver)
        if verdict.violations:
            return case, verdict
    return None, None


@pytest.mark.extended(but=["AcknowledgesReceipt----"])
@pytest.mark.parametrize(
    # The test tries consecutive seeds, starting at `first`, until one exposes the bug. The values of `first`
    # are chosen so that few seeds are needed.
    ("driver", "first", "said"),
    [
        (bugs.OneRound, 13, "liveness: "),
        (bugs.AcknowledgesReceipt, 20, "liveness: "),
        (bugs.MixesEpochs, 51, ""),
        (bugs.SendsBeforeSaving, 27, ""),
        (bugs.Raises, 11, "uncaught: KeyError"),
    ],
    ids=lambda value: getattr(value, "__name__", "-"),
)
def test_buggy_driver_fails_on_some_seed_and_the_correct_one_does_not(driver, first, said):
    case, verdict = first_failure(driver, first)
    assert verdict is not None
    assert any(violation.startswith(said) for violation in verdict.violations), verdict.violations
    assert simulate_case(case, make_agent=AgentDriver).violations == []


@pytest.mark.parametrize(
    ("driver", "first", "every"),
    [(bugs.ForgetsPrevious, 159, 0.11), (bugs.LeavesEarly, 113, None)],
    ids=lambda value: getattr(value, "__name__", "-"),
)
def test_single_round_bug_fails_when_every_round_has_losses(driver, first, every):
    case = next(small_cases(first))
    names = sorted(case.instance.configs)
    # Set up the faults that expose each faulty agent class. ``ForgetsPrevious`` needs repeated crashes, each
    # right after a snapshot. ``LeavesEarly`` fails only if agents exit when they finish, as they then cannot
    # retransmit a lost goodbye message.
    crashes = [
        CrashEvent(kind="crash", at=0.3 + every * k, agents=(names[k % len(names)],), down=0.01)
        for k in range(40 if every else 0)
    ]
    losses = case.faults.model_copy(update={"loss": 0.3, "until": 5.0 if every else 30.0})
    changes = {"store": "memory", "snapshot_every": 1, "exits": not every, "slow": None}
    case = replace(case, faults=losses, events=crashes, finale=[], **changes)
    (violation,) = simulate_case(case, make_agent=driver).violations
    assert violation.startswith("liveness: ")
    assert simulate_case(case, make_agent=AgentDriver).violations == []


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("driver", "first", "said"),
    [
        (bugs.IgnoresStateLoss, 230, ""),
        (bugs.StopsRetransmitting, 699, "liveness: "),
        (bugs.SendsBeforeSaving, 220, ""),
    ],
    ids=lambda value: getattr(value, "__name__", "-"),
)
def test_asynchronous_bug_fails_on_some_seed_and_the_correct_driver_does_not(driver, first, said):
    case, verdict = first_failure(driver, first, free=True)
    assert verdict is not None
    assert any(violation.startswith(said) for violation in verdict.violations), verdict.violations
    assert simulate_case(case, make_agent=AgentDriver).violations == []


def hasty(diameter, resume=None):
    """Run a faulty stopping rule that stops as soon as one agent has converged."""
    stop, round_ = resume if resume is not None else (NEVER, 0)
    while True:
        heard = yield Say(stop, kind="hasty", report=stop if round_ > stop else None, snapshot=(stop, round_))
        stop = min([stop, *heard.messages.values()])
        if heard.report:
            stop = min(stop, round_ + 2 * diameter)
        round_ += 1


def stop_with_small_diameter(diameter, resume=None):
    """Run the stopping rule with an underestimated graph diameter, so that agents stop in different
    rounds.
    """
    from vicinal.node.consensus.counters import counters

    return counters(1, resume)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("counters", "said"), [(hasty, "early stop"), (stop_with_small_diameter, "Misaligned")]
)
def test_a_stopping_rule_that_is_wrong_is_found(monkeypatch, counters, said):
    monkeypatch.setattr(allocating, "counters", counters)
    build_instance.cache_clear()
    try:
        broken = [build_instance("small", "private-goods", k).reference_run().broken for k in range(6)]
    finally:
        build_instance.cache_clear()
    assert any(said in text for texts in broken for text in texts), broken


def test_failing_lockstep_run_is_reported_as_a_violation(monkeypatch):
    case = next(case for case in small_cases() if "private-goods" in case.instance.name)
    broken = replace(case.instance.reference_run(), results={}, broken=["Misaligned: round 3"])
    monkeypatch.setattr(case.instance, "_reference", broken)
    assert simulate_case(case).violations == ["fails even in lockstep: Misaligned: round 3"]


@pytest.mark.extended(but=["ForgetsWhoDidNotJoin----"])
@pytest.mark.parametrize(
    ("driver", "first", "said"),
    [
        (bugs.KeepsOldMessages, 4, ""),
        (bugs.ForgetsWhoDidNotJoin, 790, ""),
        (bugs.NeverReadmits, 449, "liveness: "),
    ],
    ids=lambda value: getattr(value, "__name__", "-"),
)
def test_driver_with_a_membership_bug_fails_and_the_correct_one_does_not(driver, first, said):
    cases = membership_cases(range(first, first + SEEDS), 10)
    case, verdict = next(
        ((case, v) for case in cases if (v := simulate_case(case, make_agent=driver)).violations),
        (None, None),
    )
    assert verdict is not None
    assert any(violation.startswith(said) for violation in verdict.violations), verdict.violations
    assert simulate_case(case, make_agent=AgentDriver).violations == []
